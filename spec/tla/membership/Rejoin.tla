--------------------------------------- MODULE Rejoin ---------------------------------------
(* An uncommitted store switches to another list and later returns to the first. What may it forget?    *)
(* There are five addresses and one counter. Node 1 has completed phase 1 of ballot 1 and its accept is *)
(* in flight, while node 2 prepares ballot 2. Node 3 leaves and returns, and in between it at most      *)
(* makes promises.                                                                                      *)
(*                                                                                                      *)
(* Not modeled: its pending increments, which keep their batch numbers.                                 *)
EXTENDS Naturals, FiniteSets
CONSTANT Keeps   \* whether a store keeps its promises when it switches lists
VARIABLES promised, voted, replies, base, met
vars == <<promised, voted, replies, base, met>>
Nodes == 1..5
Majority(s) == 2 * Cardinality(s) > 5
Init == promised = {} /\ voted = {} /\ replies = {} /\ base = "none" /\ met = {3}
\* Phase 1 of ballot 2. `replies` records who replied and whether each had voted in ballot 1. `met` holds the
\* stores that node 3 knows.
Promise(n) == /\ base = "none" /\ n \notin promised /\ promised' = promised \cup {n}
              /\ replies' = replies \cup {<<n, n \in voted>>} /\ met' = (IF n = 3 THEN met \cup {2} ELSE met)
              /\ UNCHANGED <<voted, base>>
Vote(n) == /\ n \notin promised /\ n \notin voted /\ voted' = voted \cup {n}
           /\ met' = (IF n = 3 THEN met \cup {1} ELSE met) /\ UNCHANGED <<promised, replies, base>>
Prepared == /\ base = "none" /\ Majority({h[1] : h \in replies})
            /\ base' = (IF \E h \in replies : h[2] THEN "with" ELSE "without") /\ UNCHANGED <<promised, voted, replies, met>>
\* Node 3 is free to switch lists while it holds no vote and knows fewer than a majority of the stores.
SwitchBack == /\ 3 \notin voted /\ ~Majority(met) /\ met # {3} /\ met' = {3}
              /\ promised' = (IF Keeps THEN promised ELSE promised \ {3}) /\ UNCHANGED <<voted, replies, base>>
Next == Prepared \/ SwitchBack \/ \E n \in Nodes : Promise(n) \/ Vote(n)
Spec == Init /\ [][Next]_vars
\* A vote that is chosen in ballot 1 is in the base of ballot 2.
No200IsLost == Majority(voted) => base # "without"
=============================================================================================

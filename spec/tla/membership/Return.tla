--------------------------------------- MODULE Return ---------------------------------------
(* A free store takes another list, and later the first one again: what may it forget? Five addresses, *)
(* one counter. Ballot 1 of node 1 has its promises, and its accept is under way. Node 2 prepares       *)
(* ballot 2. Node 3 is the store that leaves and returns. What it does meanwhile, as a free store, is    *)
(* to promise at most. Left out: its pending increments, which keep their numbers.                        *)
EXTENDS Naturals, FiniteSets
CONSTANT Keeps   \* its promises, when it takes another list
VARIABLES promised, voted, heard, base, met
vars == <<promised, voted, heard, base, met>>
Nodes == 1..5
Majority(s) == 2 * Cardinality(s) > 5
Init == promised = {} /\ voted = {} /\ heard = {} /\ base = "none" /\ met = {3}
\* Ballot 2. `heard`: the nodes that have answered, and whether each had voted in ballot 1. `met`: the stores that node 3 knows.
Promise(n) == /\ base = "none" /\ n \notin promised /\ promised' = promised \cup {n}
              /\ heard' = heard \cup {<<n, n \in voted>>} /\ met' = (IF n = 3 THEN met \cup {2} ELSE met)
              /\ UNCHANGED <<voted, base>>
Vote(n) == /\ n \notin promised /\ n \notin voted /\ voted' = voted \cup {n}
           /\ met' = (IF n = 3 THEN met \cup {1} ELSE met) /\ UNCHANGED <<promised, heard, base>>
Prepared == /\ base = "none" /\ Majority({h[1] : h \in heard})
            /\ base' = (IF \E h \in heard : h[2] THEN "with" ELSE "without") /\ UNCHANGED <<promised, voted, heard, met>>
\* It is free: no vote, and it knows fewer stores than a majority.
Return == /\ 3 \notin voted /\ ~Majority(met) /\ met # {3} /\ met' = {3}
          /\ promised' = (IF Keeps THEN promised ELSE promised \ {3}) /\ UNCHANGED <<voted, heard, base>>
Next == Prepared \/ Return \/ \E n \in Nodes : Promise(n) \/ Vote(n)
Spec == Init /\ [][Next]_vars
\* A vote that is chosen in ballot 1 is in the base of ballot 2.
No200IsLost == Majority(voted) => base # "without"
=============================================================================================

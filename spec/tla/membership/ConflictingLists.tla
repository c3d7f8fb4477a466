--------------------------------------- MODULE ConflictingLists ---------------------------------------
(* Different lists of three addresses are posted to different nodes, or the list for a membership       *)
(* change is mistakenly posted to the new nodes. When does that create two databases, and can posting a *)
(* list again repair it? All machines are up, and a node queries every address on its list before it    *)
(* votes.                                                                                               *)
(*                                                                                                      *)
(* Not modeled: wiped disks, and partitions, which make two databases unavoidable.                      *)
EXTENDS Naturals, FiniteSets
CONSTANTS Nodes, First, Second,
  Slow,   \* other nodes may vote between a node's query and its vote, so two databases can start at once
  DefersTo   \* which nodes with a different list block a vote: "nobody", "voters", or "counters" (nodes that
             \* know a chosen vote)
VARIABLES list, known, queried, voted, hasSecond
vars == <<list, known, queried, voted, hasSecond>>
Majority(s) == Cardinality(s) >= 2
Lists == {First, Second}
In(l) == {n \in Nodes : list[n] = l}
Serves(l) == Majority(In(l) \cap voted)
IsFree(n) == list[n] = {} \/ (n \notin voted /\ ~Majority(known[n]))
Others(n) == {m \in list[n] \cap voted : list[m] # list[n]}
Blockers(n) == IF DefersTo = "nobody" THEN {} ELSE {m \in Others(n) : DefersTo = "voters" \/ Serves(list[m])}
Init == /\ list = [n \in Nodes |-> {}] /\ known = [n \in Nodes |-> {n}] /\ queried = {} /\ voted = {} /\ hasSecond = FALSE
Post(n, l) == /\ n \in l /\ IsFree(n) /\ list[n] # l /\ list' = [list EXCEPT ![n] = l] /\ known' = [known EXCEPT ![n] = {n}]
              /\ queried' = queried \ {n} /\ UNCHANGED <<voted, hasSecond>>
Connect(a, b) == /\ a < b /\ list[a] = list[b] /\ list[a] # {} /\ known[a] \cup known[b] \cup {a, b} # known[a] \cap known[b]
                 /\ known' = [known EXCEPT ![a] = known[a] \cup known[b], ![b] = known[a] \cup known[b]]
                 /\ UNCHANGED <<list, queried, voted, hasSecond>>
MayVote(n) == list[n] # {} /\ n \notin voted /\ Majority(In(list[n]) \cap known[n]) /\ Blockers(n) = {}
Query(n) == Slow /\ n \notin queried /\ MayVote(n) /\ queried' = queried \cup {n} /\ UNCHANGED <<list, known, voted, hasSecond>>
Vote(n) == /\ n \notin voted /\ (IF Slow THEN n \in queried ELSE MayVote(n))
           /\ voted' = voted \cup {n}
           \* This vote makes its list operational, although the list names a node that already serves another
           \* database.
           /\ hasSecond' = (hasSecond \/ (Majority(In(list[n]) \cap voted') /\ ~Serves(list[n]) /\ \E m \in Others(n) : Serves(list[m])))
           /\ UNCHANGED <<list, known, queried>>
Next == (\E n \in Nodes : Query(n) \/ Vote(n) \/ (\E l \in Lists : Post(n, l))) \/ \E a, b \in Nodes : Connect(a, b)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
\* No empty second database starts while a reachable node on its list is serving the first one.
NoSecondDatabase == ~hasSecond
\* Some list is operational, or can become so if it is posted again to the nodes that are free to switch.
IsRecoverable == \E l \in Lists :
  Majority({n \in l : (list[n] = l \/ IsFree(n)) /\ (n \in voted \/ ~\E m \in l \cap voted : list[m] # l /\ (DefersTo = "voters" \/ (DefersTo = "counters" /\ Serves(list[m]))))})
=============================================================================================

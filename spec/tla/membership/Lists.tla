--------------------------------------- MODULE Lists ---------------------------------------
(* Different lists are posted to different nodes at once, or the list of a change to new nodes by      *)
(* mistake: when do two databases come to be where the operator wanted one, and can it be mended by      *)
(* posting again? Lists of three addresses. All machines are up, and a node asks all addresses of its     *)
(* list before it votes. Left out: partitions (there two databases cannot be avoided), emptied disks.     *)
EXTENDS Naturals, FiniteSets
CONSTANTS Nodes, First, Second,
  Slow,   \* others may vote between the answers and the vote: two databases may begin at the same moment
  Heeds   \* whose other list keeps a node from voting: "nobody" (as written), "voters" or "counters", which know a chosen vote
VARIABLES list, known, asked, voted, beside
vars == <<list, known, asked, voted, beside>>
Majority(s) == Cardinality(s) >= 2
Lists == {First, Second}
In(l) == {n \in Nodes : list[n] = l}
Serves(l) == Majority(In(l) \cap voted)
IsFree(n) == list[n] = {} \/ (n \notin voted /\ ~Majority(known[n]))
Others(n) == {m \in list[n] \cap voted : list[m] # list[n]}
Heeded(n) == IF Heeds = "nobody" THEN {} ELSE {m \in Others(n) : Heeds = "voters" \/ Serves(list[m])}
Init == /\ list = [n \in Nodes |-> {}] /\ known = [n \in Nodes |-> {n}] /\ asked = {} /\ voted = {} /\ beside = FALSE
Post(n, l) == /\ n \in l /\ IsFree(n) /\ list[n] # l /\ list' = [list EXCEPT ![n] = l] /\ known' = [known EXCEPT ![n] = {n}]
              /\ asked' = asked \ {n} /\ UNCHANGED <<voted, beside>>
Meet(a, b) == /\ a < b /\ list[a] = list[b] /\ list[a] # {} /\ known[a] \cup known[b] \cup {a, b} # known[a] \cap known[b]
              /\ known' = [known EXCEPT ![a] = known[a] \cup known[b], ![b] = known[a] \cup known[b]]
              /\ UNCHANGED <<list, asked, voted, beside>>
MayVote(n) == list[n] # {} /\ n \notin voted /\ Majority(In(list[n]) \cap known[n]) /\ Heeded(n) = {}
Ask(n) == Slow /\ n \notin asked /\ MayVote(n) /\ asked' = asked \cup {n} /\ UNCHANGED <<list, known, voted, beside>>
Vote(n) == /\ n \notin voted /\ (IF Slow THEN n \in asked ELSE MayVote(n))
           /\ voted' = voted \cup {n}
           \* Now its list counts increments, and a node that counts them elsewhere is named in it.
           /\ beside' = (beside \/ (Majority(In(list[n]) \cap voted') /\ ~Serves(list[n]) /\ \E m \in Others(n) : Serves(list[m])))
           /\ UNCHANGED <<list, known, asked>>
Next == (\E n \in Nodes : Ask(n) \/ Vote(n) \/ (\E l \in Lists : Post(n, l))) \/ \E a, b \in Nodes : Meet(a, b)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
\* No second database begins at zero while a node that it names, and that can be reached, counts in the first one.
NoEmptyDatabaseBeside == ~beside
\* Some list can count increments, now or after it was posted again to those that are free.
CanBeMended == \E l \in Lists :
  Majority({n \in l : (list[n] = l \/ IsFree(n)) /\ (n \in voted \/ ~\E m \in l \cap voted : list[m] # l /\ (Heeds = "voters" \/ (Heeds = "counters" /\ Serves(list[m]))))})
=============================================================================================

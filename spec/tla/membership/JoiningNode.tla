-------------------------------------- MODULE JoiningNode --------------------------------------
(* A membership change adds two stores that already have their own list, either because they were wiped *)
(* and not yet rejected, or because they were sent the wrong list. They may apply increments under that *)
(* list during the change. A joining node must never drop an increment that was acknowledged with 200.  *)
(*                                                                                                      *)
(* Not modeled: the decision itself (Decision.tla), and a coordinator that crashes, in which case the   *)
(* stores wait for the next change.                                                                     *)
EXTENDS FiniteSets
CONSTANTS New,
  Checks,  \* a store that holds a vote can't join, and the change fails with 409
  Holds    \* a store that has been probed stops voting under its own list
VARIABLES voted, rejected, queried, decided, closed, acked
vars == <<voted, rejected, queried, decided, closed, acked>>
Init == voted = {} /\ rejected = {} /\ queried = {} /\ decided = FALSE /\ closed = {} /\ acked = FALSE
\* A vote under the stores' own list, in which the two form a majority.
Vote(n) == /\ n \notin voted \cup rejected \cup closed /\ voted' = voted \cup {n}
           /\ acked' = (acked \/ voted' = New) /\ UNCHANGED <<rejected, queried, decided, closed>>
\* The store finally reaches a peer that knows a different store at its address, and is rejected.
Reject(n) == n \notin rejected /\ rejected' = rejected \cup {n} /\ UNCHANGED <<voted, queried, decided, closed, acked>>
\* The coordinator probes the joining node before it proposes the change.
Query(n) == /\ n \notin queried /\ (n \in rejected \/ n \notin voted) /\ (Checks => n \notin voted) /\ queried' = queried \cup {n}
            /\ rejected' = (IF Holds THEN rejected \cup {n} ELSE rejected) /\ UNCHANGED <<voted, decided, closed, acked>>
Decide == queried = New /\ ~decided /\ decided' = TRUE /\ UNCHANGED <<voted, rejected, queried, closed, acked>>
MayClose(n) == n \in rejected \/ n \notin voted
Close(n) == /\ decided /\ n \notin closed /\ MayClose(n) /\ closed' = closed \cup {n} /\ voted' = voted \ {n}
            /\ UNCHANGED <<rejected, queried, decided, acked>>
Next == Decide \/ \E n \in New : Vote(n) \/ Reject(n) \/ Query(n) \/ Close(n)
Spec == Init /\ [][Next]_vars
\* If an increment was acknowledged with 200, both stores still hold its vote.
No200IsDropped == acked => voted = New
\* Once the change is decided, every joining store can adopt the new configuration.
NodesCanJoin == decided => \A n \in New : n \in closed \/ MayClose(n)
=============================================================================================

-------------------------------------- MODULE Newcomer --------------------------------------
(* A change lists two stores that have a list of their own: emptied disks that were refused late, or    *)
(* new nodes that were sent a wrong list. They may count increments there while the change goes on. A   *)
(* newcomer must not drop an increment that was answered 200. Left out: the steps of the driver's       *)
(* majority (Decision.tla), and a driver that stops: then the stores wait for the next change.          *)
EXTENDS FiniteSets
CONSTANTS New,
  Checks,  \* a store that holds a vote is no newcomer: the change is answered 409
  Holds    \* a store that was asked, and is none of the cluster's yet, is refused from then on: it votes no more
VARIABLES voted, refused, asked, decided, closed, told200
vars == <<voted, refused, asked, decided, closed, told200>>
Init == voted = {} /\ refused = {} /\ asked = {} /\ decided = FALSE /\ closed = {} /\ told200 = FALSE
\* In their own list, where the two are a majority.
Vote(n) == /\ n \notin voted \cup refused \cup closed /\ voted' = voted \cup {n}
           /\ told200' = (told200 \/ voted' = New) /\ UNCHANGED <<refused, asked, decided, closed>>
\* A peer that knows another store at that address is reached at last: rule 10.
Refuse(n) == n \notin refused /\ refused' = refused \cup {n} /\ UNCHANGED <<voted, asked, decided, closed, told200>>
\* Steps 1 to 3 of a change.
Ask(n) == /\ n \notin asked /\ (n \in refused \/ n \notin voted) /\ (Checks => n \notin voted) /\ asked' = asked \cup {n}
          /\ refused' = (IF Holds THEN refused \cup {n} ELSE refused) /\ UNCHANGED <<voted, decided, closed, told200>>
Decide == asked = New /\ ~decided /\ decided' = TRUE /\ UNCHANGED <<voted, refused, asked, closed, told200>>
MayClose(n) == n \in refused \/ n \notin voted
Close(n) == /\ decided /\ n \notin closed /\ MayClose(n) /\ closed' = closed \cup {n} /\ voted' = voted \ {n}
            /\ UNCHANGED <<refused, asked, decided, told200>>
Next == Decide \/ \E n \in New : Vote(n) \/ Refuse(n) \/ Ask(n) \/ Close(n)
Spec == Init /\ [][Next]_vars
\* While both held a vote, an increment was answered 200.
No200IsDropped == told200 => voted = New
\* The stores that the voters have decided on can follow the configuration.
NewcomersCanJoin == decided => \A n \in New : n \in closed \/ MayClose(n)
=============================================================================================

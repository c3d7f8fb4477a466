--------------------------------------- MODULE Takeover ---------------------------------------
(* Extends Decision.tla with takeover: a node that holds a vote and learns no result starts             *)
(* coordinating the change itself. The node that received the request may stop at any time and resume   *)
(* later.                                                                                               *)
EXTENDS Decision
CONSTANT Requesters   \* the nodes that received a request; the others only take over
TakeoverNext ==
  \/ \E d \in Coordinators \cap Up :
       \/ (d \in Requesters \/ disk[d].ballot # None) /\ Prepare(d)
       \/ Propose(d) \/ \E a \in Up : Promise(a, d)
  \/ \E a \in Up : Transfer(a) \/ Lose(a) \/ (\E m \in sent : Accept(a, m)) \/ (\E c \in decided : Close(a, c))
TakeoverSpec == Init /\ [][TakeoverNext]_vars
\* Only a configuration that was actually requested is ever proposed.
OnlyRequested == \A m \in sent : \E d \in Requesters : m.value = Requested(d)
=============================================================================================

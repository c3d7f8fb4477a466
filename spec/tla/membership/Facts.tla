--------------------------------------- MODULE Facts ---------------------------------------
(* Membership.tla with each node's chosen vote (`learned`), and `value`. A chosen vote of any     *)
(* epoch may reach any node, at any time, in any epoch: rule 1's facts.                           *)
EXTENDS Membership
CONSTANTS
  Adopts,      \* a node that learns a chosen vote above its own also holds it as its vote from then on
  ZeroIfNone   \* a node that has carried the counter over and knows no chosen vote answers 0, also if it holds a vote
VARIABLES learned, missed
Merged == [a \in Nodes |->
  LET new == {m.from : m \in memory'[a].heard \ memory[a].heard} IN Highest({learned[a]} \cup {learned[b] : b \in new})]
Learn(a, v) ==
  /\ VoteBelow(learned[a], v) /\ learned' = [learned EXCEPT ![a] = v]
  /\ disk' = IF Adopts /\ VoteBelow(disk[a].vote, v) THEN [disk EXCEPT ![a].vote = v] ELSE disk
  /\ UNCHANGED <<chain, memory, votes, made, reads, copies, missed>>
\* Missed: a chosen vote of an earlier epoch, with an increment, that some node knows by now.
Value(a) ==
  /\ HasSeat(a) /\ (ZeroIfNone => a \notin First) /\ disk[a].carried /\ learned[a] = NoVote /\ (ZeroIfNone \/ disk[a].vote = NoVote)
  /\ missed' = (missed \/ \E p \in Nodes : learned[p].state.total # <<>> /\ learned[p].ballot[1] < disk[a].epoch)
  /\ UNCHANGED <<vars, learned>>
FactsSpec == /\ Init /\ learned = [a \in Nodes |-> NoVote] /\ missed = FALSE
             /\ [][\/ Next /\ learned' = Merged /\ UNCHANGED missed
                   \/ \E a \in Up : Value(a) \/ \E v \in chosen : Learn(a, v)]_<<vars, learned, missed>>
NeverZero == ~missed
ValueGrows == [][\A a \in Nodes : learned'[a] = learned[a] \/ (VoteBelow(learned[a], learned'[a]) /\ learned[a].slot < learned'[a].slot)]_learned
============================================================================================

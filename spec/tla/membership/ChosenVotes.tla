--------------------------------------- MODULE ChosenVotes ---------------------------------------
(* Extends Membership.tla with each node's chosen vote (`learned`) and with local reads. Unlike other   *)
(* messages, a chosen vote from any epoch may reach any node at any time, whatever epoch that node is   *)
(* in.                                                                                                  *)
EXTENDS Membership
CONSTANTS
  Adopts,     \* a node that learns a chosen vote above its own vote also adopts it as its vote
  ZeroIfNone  \* a node that has transferred the counter but knows no chosen vote returns 0, even if it holds
              \* a vote
VARIABLES learned, missed
Merged == [a \in Nodes |->
  LET new == {m.from : m \in memory'[a].replies \ memory[a].replies} IN Highest({learned[a]} \cup {learned[b] : b \in new})]
Learn(a, v) ==
  /\ VoteBelow(learned[a], v) /\ learned' = [learned EXCEPT ![a] = v]
  /\ disk' = IF Adopts /\ VoteBelow(disk[a].vote, v) THEN [disk EXCEPT ![a].vote = v] ELSE disk
  /\ UNCHANGED <<chain, memory, votes, batchCount, reads, copies, missed>>
\* A local read returns 0. That is wrong (`missed`) if some node already knows a nonzero chosen vote from an
\* earlier epoch.
Value(a) ==
  /\ IsVoter(a) /\ (ZeroIfNone => a \notin First) /\ disk[a].transferred /\ learned[a] = NoVote /\ (ZeroIfNone \/ disk[a].vote = NoVote)
  /\ missed' = (missed \/ \E p \in Nodes : learned[p].state.total # <<>> /\ learned[p].ballot[1] < disk[a].epoch)
  /\ UNCHANGED <<vars, learned>>
ChosenSpec == /\ Init /\ learned = [a \in Nodes |-> NoVote] /\ missed = FALSE
              /\ [][\/ Next /\ learned' = Merged /\ UNCHANGED missed
                    \/ \E a \in Up : Value(a) \/ \E v \in chosen : Learn(a, v)]_<<vars, learned, missed>>
NeverZero == ~missed
ValueIsMonotonic == [][\A a \in Nodes : learned'[a] = learned[a] \/ (VoteBelow(learned[a], learned'[a]) /\ learned[a].slot < learned'[a].slot)]_learned
============================================================================================

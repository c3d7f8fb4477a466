---------------------------------------- MODULE Types ----------------------------------------
(* Ballots, votes, batches, and the state that batches are applied to.                                  *)
(*                                                                                                      *)
(* Amounts and totals are modeled as sequences of increments instead of numbers. A total therefore      *)
(* shows which increments it includes, in what order and how often, and "at least" becomes "has as a    *)
(* prefix".                                                                                             *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
  Nodes,   \* integers, because node ids break ties between ballots
  Origins  \* the nodes that clients send increments to

Empty == <<>>

Plus(total, amount) == total \o amount

NoBallot == [round |-> 0, node |-> 0]

BallotBelow(b1, b2) == b1.round < b2.round \/ (b1.round = b2.round /\ b1.node < b2.node)

\* A batch number is <<incarnation, sequence>>.
NoNumber == <<0, 0>>

NumberBelow(n1, n2) == n1[1] < n2[1] \/ (n1[1] = n2[1] /\ n1[2] < n2[2])

NoBatch == [origin |-> 0, number |-> NoNumber, amount |-> Empty]

Zero == [total |-> Empty, origins |-> [o \in Origins |-> [number |-> NoNumber, total |-> Empty]]]

NoVote == [ballot |-> NoBallot, slot |-> 0, state |-> Zero]

VoteBelow(v1, v2) == BallotBelow(v1.ballot, v2.ballot) \/ (v1.ballot = v2.ballot /\ v1.slot < v2.slot)

SameVote(v1, v2) == v1.ballot = v2.ballot /\ v1.slot = v2.slot

Higher(v1, v2) == IF VoteBelow(v1, v2) THEN v2 ELSE v1

HighestVote(votes) == CHOOSE highest \in votes : \A vote \in votes : ~VoteBelow(highest, vote)

Majority(nodes) == 2 * Cardinality(nodes) > Cardinality(Nodes)

----------------------------------------------------------------------------------------------
(* State machine *)

IsApplied(state, origin, number) == ~NumberBelow(state.origins[origin].number, number)

Apply(state, batch) ==
  IF IsApplied(state, batch.origin, batch.number) THEN state
  ELSE LET total == Plus(state.total, batch.amount)
           entry == [number |-> batch.number, total |-> total]
       IN [total |-> total, origins |-> [state.origins EXCEPT ![batch.origin] = entry]]

\* Applies the batches in order of origin, whereas the code uses arrival order. This affects only which
\* increment gets which result.
RECURSIVE ApplyAll(_, _)
ApplyAll(state, batches) ==
  IF batches = {} THEN state
  ELSE LET first == CHOOSE b \in batches : \A c \in batches : b.origin <= c.origin
       IN ApplyAll(Apply(state, first), batches \ {first})
==============================================================================================

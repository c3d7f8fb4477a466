--------------------------------------- MODULE Records ---------------------------------------
(* Ballots, votes, and what a node stores. This module has no variables.                                        *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
  Nodes,        \* integers from 1 to 9
  Voters,       \* a sequence: the voters of each epoch
  LastRegister  \* the registers are named 1, 2, ..., and each page covers one name

Registers == 1..LastRegister

Max(numbers) == CHOOSE highest \in numbers : \A number \in numbers : number <= highest

Min(numbers) == CHOOSE lowest \in numbers : \A number \in numbers : lowest <= number

IsMajority(some, ofEpoch) == 2 * Cardinality(some \cap Voters[ofEpoch]) > Cardinality(Voters[ofEpoch])

----------------------------------------------------------------------------------------------
(* Ballots and vote ids *)

\* Each field is one decimal digit, so `<` is the protocol's order and traces are easy to read: vote id 12034 is
\* epoch 1, term 2, round 0, node 3, slot 4. Zero stands for null.
Ballot(epoch, term, round, node) == 1000 * epoch + 100 * term + 10 * round + node

EpochOf(ballot) == ballot \div 1000

TermOf(ballot) == (ballot \div 100) % 10

RoundOf(ballot) == (ballot \div 10) % 10

Id(ballot, slot) == 10 * ballot + slot

BallotOf(voteId) == voteId \div 10

----------------------------------------------------------------------------------------------
(* States and votes *)

\* A state is the sequence of operations that produced it. An increment is the id of the vote that first
\* proposed it, and a delete is the negation of that id. The protocol looks only at whether a state is dead.
Zero == <<>>

IsDead(state) == IF state = Zero THEN TRUE ELSE state[Len(state)] < 0

\* The increments since the last delete. They stand for the total that a client sees.
Total(state) == {state[i] : i \in {j \in 1..Len(state) : \A k \in j..Len(state) : state[k] > 0}}

NoVote == [id |-> 0, state |-> Zero]

Higher(first, second) == IF second.id > first.id THEN second ELSE first

Highest(votes) == CHOOSE highest \in votes : \A vote \in votes : vote.id <= highest.id

----------------------------------------------------------------------------------------------
(* A node's store *)

NoRecord == [promise |-> 0, vote |-> NoVote, chosen |-> NoVote]

\* `accepted` is a history variable: every <<register, vote id>> that the node has accepted.
EmptyStore == [epoch |-> 1, standing |-> 0, commitPoint |-> 0, purgePoint |-> 0,
               records |-> [r \in Registers |-> NoRecord], accepted |-> {}]

\* Rule 1.
PromiseOf(s, r) == Max({s.standing, s.records[r].promise})

\* Rule 5: the effective chosen vote.
Effective(s, r) == [s.records[r].chosen EXCEPT !.id = Max({@, s.commitPoint})]

\* What a reply reports as its vote: nothing, unless the vote is above the effective chosen vote.
OpenVote(s, r) == IF s.records[r].vote.id > Effective(s, r).id THEN s.records[r].vote ELSE NoVote

\* The node's candidate for a proposer's base.
Latest(s, r) == Higher(Effective(s, r), OpenVote(s, r))

WithChosen(s, r, v) == IF v.id > Effective(s, r).id THEN [s EXCEPT !.records[r].chosen = v] ELSE s

CanAccept(s, r, v) ==
  /\ BallotOf(v.id) >= PromiseOf(s, r)
  /\ v.id > s.records[r].vote.id
  /\ v.id > Effective(s, r).id

WithVote(s, r, v) ==
  [s EXCEPT !.records[r].promise = BallotOf(v.id), !.records[r].vote = v, !.accepted = @ \cup {<<r, v.id>>}]

\* Rule 9. Acks.tla covers batch records, and ../entries/Entries.tla covers entries.
CanPurge(s, r) ==
  /\ s.records[r] # NoRecord
  /\ s.records[r].vote.id <= s.commitPoint
  /\ s.records[r].chosen.id <= s.commitPoint
  /\ s.records[r].promise <= BallotOf(s.commitPoint)
  /\ IsDead(s.records[r].chosen.state)

Purged(s, r) == [s EXCEPT !.records[r] = NoRecord, !.purgePoint = Max({@, s.records[r].chosen.id})]

\* Rule 11: a commit point in the node's epoch transfers all registers, and a register's own promise in that
\* epoch transfers that one. Both always hold in epoch 1.
CarriesAll(commitPoint, inEpoch) == inEpoch = 1 \/ EpochOf(BallotOf(commitPoint)) = inEpoch

IsCarried(s, r) == CarriesAll(s.commitPoint, s.epoch) \/ EpochOf(s.records[r].promise) = s.epoch
==============================================================================================

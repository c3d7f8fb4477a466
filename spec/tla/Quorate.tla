--------------------------------------- MODULE Quorate ---------------------------------------
(*********************************************************************************************)
(* The protocol of docs/protocol.md for one counter, in its words.                           *)
(*                                                                                           *)
(* Each action is one step of a role, named after the role and its input, as in src/paxos    *)
(* and src/counter: AcceptorAccept is an acceptor's step on an `accept`. A step and the      *)
(* flush that its answer waits for are one action: no other node sees the step before the    *)
(* flush.                                                                                    *)
(*                                                                                           *)
(* Messages are never taken away. A node may receive its messages at any time, in any order, *)
(* again and again: that is delay, reordering and duplication. Never to receive one is loss. *)
(* A submitted batch may reach any proposer: that covers forwarding, handing over and        *)
(* sending again.                                                                            *)
(*********************************************************************************************)
EXTENDS Words

CONSTANTS
  Proposers,      \* the nodes that run phase 1
  Readers,        \* the nodes at which a client reads, once at each
  Answering,      \* the nodes whose answers reach a reader
  Learners,       \* the nodes that chosen notices reach
  Crashing,       \* the nodes that may crash
  Connected,      \* the nodes that stay connected: only their steps have to happen
  MaxRound,       \* the highest round
  MaxSlot,        \* the highest slot
  MaxIncrements,  \* how many increments there are
  MaxCrashes,     \* how many crashes there are, of all nodes together
  ReadsAfter,     \* how many accepts were sent before a client reads
  MayRecord,      \* whether increments may be answered 202
  IsLazy          \* whether chosen votes are written later than they are known

VARIABLES
  disk,           \* per node, the state that survives a crash
  memory,         \* per node, the state that a crash loses
  sent,           \* all messages that were ever sent, by type
  increments,     \* what clients know of their increments
  reads,          \* the read rounds, and what clients know of their reads
  shown           \* per node, the highest vote that `value` has shown a client

vars == <<disk, memory, sent, increments, reads, shown>>

----------------------------------------------------------------------------------------------
(* Words: besides those of Words.tla *)

\* The nodes that have accepted `v`, whatever they have accepted since.
Accepters(v) == {m.from : m \in {answer \in sent.accepted : SameVote(answer, v)}}

Chosen == {v \in sent.accept : Majority(Accepters(v))}

\* The read rounds, by their readers: under way, and answered by a majority.
Asking == {r \in Readers : reads[r].stage = "asking"}

Heard(r) == {x.from : x \in reads[r].answers}

Answered == {r \in Asking : Majority(Heard(r))}

Elements(s) == {s[k] : k \in 1..Len(s)}

IsPrefix(t1, t2) == Len(t1) <= Len(t2) /\ SubSeq(t2, 1, Len(t1)) = t1

----------------------------------------------------------------------------------------------
(* What an increment is answered *)

Waiting(batch) == {i \in Elements(batch.amount) : increments[i].answer = "none"}

\* total - amount + running sum, in sequences.
Result(total, amount, i) ==
  LET place == CHOOSE k \in 1..Len(amount) : amount[k] = i
  IN SubSeq(total, 1, Len(total) - Len(amount) + place)

Answered200(batch, state) ==
  [i \in 1..Len(increments) |->
    IF i \in Waiting(batch)
    THEN [increments[i] EXCEPT
           !.answer = "200",
           !.total = Result(state.origins[batch.origin].total, batch.amount, i)]
    ELSE increments[i]]

Answered202(batch) ==
  [i \in 1..Len(increments) |->
    IF i \in Waiting(batch) THEN [increments[i] EXCEPT !.answer = "202"] ELSE increments[i]]

IsRecorded(a, batch) ==
  batch # NoBatch /\ batch.number \in {disk[a].sealed.number, disk[a].open.number}

----------------------------------------------------------------------------------------------
(* Durability: src/engine/group-commit.ts      *)

\* A flush also writes the lazy changes: the chosen vote, and the records that it has settled.
Flushed(a) ==
  [disk[a] EXCEPT !.chosen = memory[a].chosen,
                  !.sealed = IF memory[a].sealed.number = @.number THEN @ ELSE NoBatch]

\* Clients ask for `value` all the time, and are shown the chosen vote that is durable.
Write(a, register) ==
  /\ disk' = [disk EXCEPT ![a] = register]
  /\ shown' = [shown EXCEPT ![a] = Higher(@, register.chosen)]

Flush(a) ==
  /\ disk[a].chosen # memory[a].chosen
  /\ Write(a, Flushed(a))
  /\ UNCHANGED <<memory, sent, increments, reads>>

----------------------------------------------------------------------------------------------
(* Proposer: src/paxos/proposer.ts *)

PromiseOf(a, ballot) == [ballot |-> ballot, from |-> a, vote |-> disk[a].vote, chosen |-> memory[a].chosen]

\* A read that its round has not settled has the base carried on (consistent_value, 3).
Carries == Answered # {}

\* The protocol has no highest round. Here the connected have one more than the others, to get past them.
LastRound(a) == IF a \in Connected THEN MaxRound ELSE MaxRound - 1

\* Phase 1, 1. The own acceptor's promise is durable before the `prepare` leaves.
ProposerPrepare(a) ==
  LET rounds == {disk[a].promise.round, memory[a].chosen.ballot.round, memory[a].ballot.round}
      highest == CHOOSE r \in rounds : \A s \in rounds : s <= r
      ballot == [round |-> highest + 1, node |-> a]
  IN /\ memory[a].phase = "idle"
     /\ sent.submit # {} \/ Carries
     /\ ballot.round <= LastRound(a)
     /\ Write(a, [Flushed(a) EXCEPT !.promise = ballot])
     /\ memory' = [memory EXCEPT ![a].phase = "preparing", ![a].ballot = ballot]
     /\ sent' = [sent EXCEPT !.prepare = @ \cup {ballot}, !.promise = @ \cup {PromiseOf(a, ballot)}]
     /\ UNCHANGED <<increments, reads>>

\* `batches` wait at the proposer, one per origin. An earlier state may have counted some.
IsOnePerOrigin(batches) == \A b, c \in batches : b.origin = c.origin => b = c

VoteAfter(latest, ballot, batches) ==
  [ballot |-> ballot, slot |-> latest.slot + 1, state |-> ApplyAll(latest.state, batches)]

\* Phase 1, 3, and the first accept of the ballot. There is none if the base is chosen and nothing is new.
\* The proposer's own promise is the first one, so it is in `quorum`, the first majority.
ProposerPromised(a, quorum, batches) ==
  LET promises == {m \in sent.promise : m.ballot = memory[a].ballot /\ m.from \in quorum}
  IN /\ memory[a].phase = "preparing"
     /\ IsOnePerOrigin(batches)
     /\ batches # {} \/ Carries
     /\ LET base == HighestVote({m.vote : m \in promises})
            chosen == HighestVote({m.chosen : m \in promises})
            vote == VoteAfter(base, memory[a].ballot, batches)
            isNews == vote.state # base.state \/ ~SameVote(chosen, base) \/ Carries
        IN /\ isNews => vote.slot <= MaxSlot
           /\ memory' = [memory EXCEPT ![a].phase = IF isNews THEN "accepting" ELSE "leading",
                                       ![a].latest = IF isNews THEN vote ELSE base]
           /\ sent' = IF isNews THEN [sent EXCEPT !.accept = @ \cup {vote}] ELSE sent
     /\ UNCHANGED <<disk, increments, reads, shown>>

\* Phase 2, 4: the batches that arrived while no accept was under way, or during the last one.
ProposerSubmitted(a, batches) ==
  LET latest == memory[a].latest
      vote == VoteAfter(latest, memory[a].ballot, batches)
  IN /\ memory[a].phase = "leading"
     /\ disk[a].promise = memory[a].ballot
     /\ latest.slot < MaxSlot
     /\ IsOnePerOrigin(batches)
     /\ vote.state # latest.state \/ Carries
     /\ memory' = [memory EXCEPT ![a].phase = "accepting", ![a].latest = vote]
     /\ sent' = [sent EXCEPT !.accept = @ \cup {vote}]
     /\ UNCHANGED <<disk, increments, reads, shown>>

\* Phase 2, 7. A nack is not among the messages: the promise that it tells of is kept as it is.
ProposerRefused(a, c) ==
  /\ memory[a].phase # "idle"
  /\ BallotBelow(memory[a].ballot, disk[c].promise)
  /\ memory' = [memory EXCEPT ![a].phase = "idle", ![a].ballot = disk[c].promise, ![a].latest = NoVote]
  /\ UNCHANGED <<disk, sent, increments, reads, shown>>

----------------------------------------------------------------------------------------------
(* Acceptor: src/paxos/acceptor.ts *)

\* Phase 1, 2.
AcceptorPrepare(a, ballot) ==
  /\ BallotBelow(disk[a].promise, ballot)
  /\ Write(a, [Flushed(a) EXCEPT !.promise = ballot])
  /\ sent' = [sent EXCEPT !.promise = @ \cup {PromiseOf(a, ballot)}]
  /\ UNCHANGED <<memory, increments, reads>>

\* Phase 2, 5.
AcceptorAccept(a, vote) ==
  /\ ~BallotBelow(vote.ballot, disk[a].promise)
  /\ VoteBelow(disk[a].vote, vote)
  /\ Write(a, [Flushed(a) EXCEPT !.promise = vote.ballot, !.vote = vote])
  /\ sent' = [sent EXCEPT !.accepted = @ \cup {[ballot |-> vote.ballot, slot |-> vote.slot, from |-> a]}]
  /\ UNCHANGED <<memory, increments, reads>>

----------------------------------------------------------------------------------------------
(* Learner: src/paxos/learner.ts, and Counter, which lets a chosen vote settle the batch under way *)

\* The chosen vote of `a` becomes `v`. In the same step it settles the batch that it counts, with its record: a reader
\* that hears this node hears of a 202 from the watermark or from the chosen vote.
Learn(a, v, phase) ==
  LET batch == memory[a].sealed
      isSettled == batch # NoBatch /\ Counts(v.state, a, batch.number)
      sealed == IF isSettled THEN NoBatch ELSE batch
      written == IF isSettled THEN NoBatch ELSE disk[a].sealed
  IN /\ memory' = [memory EXCEPT ![a].chosen = v, ![a].sealed = sealed, ![a].phase = phase]
     /\ increments' = IF isSettled THEN Answered200(batch, v.state) ELSE increments
     /\ Write(a, IF IsLazy THEN disk[a] ELSE [disk[a] EXCEPT !.chosen = v, !.sealed = written])

\* Phase 2, 6. The notice is told to all nodes, with the totals of its batches to their origins.
ProposerAccepted(a) ==
  LET vote == memory[a].latest
  IN /\ memory[a].phase = "accepting"
     /\ Majority(Accepters(vote))
     /\ Learn(a, Higher(memory[a].chosen, vote), "leading")
     /\ sent' = [sent EXCEPT !.chosen = @ \cup {vote}]
     /\ UNCHANGED reads

\* A notice carries no state: a node that holds that very vote learns it ...
LearnerNotice(a, v) ==
  /\ VoteBelow(memory[a].chosen, v)
  /\ SameVote(disk[a].vote, v)
  /\ Learn(a, disk[a].vote, memory[a].phase)
  /\ UNCHANGED <<sent, reads>>

\* ... and any other node fetches the state from one that learned it.
LearnerLearn(a, v) ==
  /\ VoteBelow(memory[a].chosen, v)
  /\ Learn(a, v, memory[a].phase)
  /\ UNCHANGED <<sent, reads>>

----------------------------------------------------------------------------------------------
(* Origin: src/counter/sum-batcher.ts *)

OriginIncrement(a) ==
  LET i == Len(increments) + 1
      number == <<memory[a].incarnation, memory[a].sequence + 1>>
      opened == [origin |-> a, number |-> number, amount |-> <<i>>]
  IN /\ i <= MaxIncrements
     /\ increments' = Append(increments, [at |-> a, answer |-> "none", total |-> <<>>])
     /\ memory' = IF memory[a].open = NoBatch
                  THEN [memory EXCEPT ![a].open = opened, ![a].sequence = @ + 1]
                  ELSE [memory EXCEPT ![a].open.amount = Append(@, i)]
     /\ UNCHANGED <<disk, sent, reads, shown>>

\* The end of a turn seals the open batch if no other is under way. If it is on record, the record gets the
\* final amount, durably, before the batch leaves.
OriginTurn(a) ==
  LET batch == memory[a].open
  IN /\ batch # NoBatch
     /\ memory[a].sealed = NoBatch
     /\ memory' = [memory EXCEPT ![a].sealed = batch, ![a].open = NoBatch]
     /\ Write(a, IF IsRecorded(a, batch)
                 THEN [Flushed(a) EXCEPT !.sealed = batch, !.open = NoBatch]
                 ELSE disk[a])
     /\ sent' = [sent EXCEPT !.submit = @ \cup {batch}]
     /\ UNCHANGED <<increments, reads>>

\* The batch under way is sent again until it is counted. Here that adds something only after a crash.
OriginTick(a) ==
  /\ memory[a].sealed \notin sent.submit \cup {NoBatch}
  /\ sent' = [sent EXCEPT !.submit = @ \cup {memory[a].sealed}]
  /\ UNCHANGED <<disk, memory, increments, reads, shown>>

\* The time is over, or no majority is reachable. The batch is durable before the 202 is given.
OriginRecord(a, which) ==
  LET batch == memory[a][which]
  IN /\ MayRecord
     /\ Waiting(batch) # {}
     /\ Write(a, [Flushed(a) EXCEPT ![which] = batch])
     /\ increments' = Answered202(batch)
     /\ UNCHANGED <<memory, sent, reads>>

\* The proposer's word answers waiting clients before the chosen vote is known here. It does not settle a record.
OriginCounted(a, v) ==
  LET batch == memory[a].sealed
      isRecorded == IsRecorded(a, batch)
  IN /\ batch # NoBatch
     /\ v.state.origins[a].number = batch.number
     /\ isRecorded => Waiting(batch) # {}
     /\ increments' = Answered200(batch, v.state)
     /\ memory' = IF isRecorded THEN memory ELSE [memory EXCEPT ![a].sealed = NoBatch]
     /\ UNCHANGED <<disk, sent, reads, shown>>

----------------------------------------------------------------------------------------------
(* Reader: src/paxos/reader.ts *)

\* All totals that clients were told.
Told ==
  {<<>>} \cup {increments[i].total : i \in {j \in 1..Len(increments) : increments[j].answer = "200"}}
         \cup {reads[r].total : r \in {s \in Readers : reads[s].stage = "answered"}}

\* The read has to include `due` and `recorded`. Only the invariants look at them.
ReaderAsk(r) ==
  LET told == Told
  IN /\ reads[r].stage = "none"
     /\ Cardinality(sent.accept) >= ReadsAfter
     /\ reads' = [reads EXCEPT
                   ![r].stage = "asking",
                   ![r].due = CHOOSE t \in told : \A u \in told : Len(u) <= Len(t),
                   ![r].recorded = {i \in 1..Len(increments) : increments[i].answer = "202"}]
     /\ UNCHANGED <<disk, memory, sent, increments, shown>>

Watermark(a) ==
  IF IsRecorded(a, memory[a].open) THEN memory[a].open.number
  ELSE IF IsRecorded(a, memory[a].sealed) THEN memory[a].sealed.number
  ELSE NoNumber

\* consistent_value, 1. An answer that never arrives, or too late, is one that was not given.
ReplicaAsked(a, r) ==
  LET answer == [from |-> a, vote |-> disk[a].vote, chosen |-> memory[a].chosen, watermark |-> Watermark(a)]
  IN /\ r \in Asking
     /\ a \notin Heard(r)
     /\ reads' = [reads EXCEPT ![r].answers = @ \cup {answer}]
     /\ UNCHANGED <<disk, memory, sent, increments, shown>>

\* consistent_value, 2: m, and the exact rule for it. If there is no vote at all, the zero state counts as chosen.
HighestHeard(r) == HighestVote({x.vote : x \in reads[r].answers})

IsKnownToBeChosen(r, m) ==
  \/ \E x \in reads[r].answers : SameVote(x.chosen, m)
  \/ Majority({x.from : x \in {y \in reads[r].answers : SameVote(y.vote, m)}})

\* consistent_value, 4, and the chosen votes that the answers named.
Covers(v, r) ==
  \A x \in reads[r].answers :
    /\ ~VoteBelow(v, x.chosen)
    /\ x.watermark # NoNumber => Counts(v.state, x.from, x.watermark)

\* A reader learns the vote that it finds chosen.
ReaderFinds(r, m) ==
  /\ r \in Answered
  /\ IsKnownToBeChosen(r, m)
  /\ VoteBelow(memory[r].chosen, m)
  /\ Learn(r, m, memory[r].phase)
  /\ UNCHANGED <<sent, reads>>

\* The answer is m if it is known to be chosen, or else this node's later chosen vote if that is not below m.
ReaderSettles(r, m, v) ==
  /\ r \in Answered
  /\ \/ v = m /\ IsKnownToBeChosen(r, m)
     \/ v = memory[r].chosen /\ ~VoteBelow(v, m)
  /\ Covers(v, r)
  /\ reads' = [reads EXCEPT ![r].stage = "answered", ![r].answers = {}, ![r].heard = Heard(r),
                            ![r].total = v.state.total]
  /\ UNCHANGED <<disk, memory, sent, increments, shown>>

----------------------------------------------------------------------------------------------
(* Crashes *)

Awake(register, incarnation) ==
  [incarnation |-> incarnation, sequence |-> 0, phase |-> "idle", ballot |-> NoBallot, latest |-> NoVote,
   chosen |-> register.chosen, sealed |-> register.sealed, open |-> register.open]

RECURSIVE CrashesOf(_)
CrashesOf(nodes) ==
  IF nodes = {} THEN 0
  ELSE LET one == CHOOSE a \in nodes : TRUE
       IN memory[one].incarnation - 1 + CrashesOf(nodes \ {one})

\* The node stops and comes back with its durable state. A node that stays down takes no steps. An origin's submitted
\* batches may be lost with it: then no other node can be relied on to have them.
Crash(a) ==
  /\ CrashesOf(Nodes) < MaxCrashes
  /\ \E lost \in {{}, {batch \in sent.submit : batch.origin = a}} : sent' = [sent EXCEPT !.submit = @ \ lost]
  /\ memory' = [memory EXCEPT ![a] = Awake(disk[a], @.incarnation + 1)]
  /\ increments' = [i \in 1..Len(increments) |->
                     IF increments[i].at = a /\ increments[i].answer = "none"
                     THEN [increments[i] EXCEPT !.answer = "lost"]
                     ELSE increments[i]]
  /\ reads' = [r \in Readers |->
                IF r = a /\ r \in Asking
                THEN [reads[r] EXCEPT !.stage = "lost", !.answers = {}]
                ELSE reads[r]]
  /\ UNCHANGED <<disk, shown>>

Init ==
  LET blank == [promise |-> NoBallot, vote |-> NoVote, chosen |-> NoVote, sealed |-> NoBatch, open |-> NoBatch]
      read == [stage |-> "none", due |-> <<>>, recorded |-> {}, answers |-> {}, heard |-> {}, total |-> <<>>]
  IN /\ disk = [a \in Nodes |-> blank]
     /\ memory = [a \in Nodes |-> Awake(blank, 1)]
     /\ sent = [prepare |-> {}, promise |-> {}, accept |-> {}, accepted |-> {}, chosen |-> {}, submit |-> {}]
     /\ increments = <<>>
     /\ reads = [r \in Readers |-> read]
     /\ shown = [a \in Nodes |-> NoVote]

\* The sets after `\E a \in` only spare a checker the steps that cannot be taken.
In(phase, nodes) == {a \in nodes \cap Proposers : memory[a].phase = phase}

FirstMajorities(a) ==
  {q \in SUBSET {m.from : m \in {p \in sent.promise : p.ballot = memory[a].ballot}} :
    a \in q /\ Majority(q) /\ \A b \in q : ~Majority(q \ {b})}

\* The steps that the nodes take by themselves.
Steps(nodes) ==
  \/ \E a \in In("idle", nodes) : ProposerPrepare(a)
  \/ \E a \in In("preparing", nodes) : \E quorum \in FirstMajorities(a) : \E batches \in SUBSET sent.submit :
       ProposerPromised(a, quorum, batches)
  \/ \E a \in In("leading", nodes) : \E batches \in SUBSET sent.submit : ProposerSubmitted(a, batches)
  \/ \E a \in In("accepting", nodes) : ProposerAccepted(a)
  \/ \E a \in (nodes \cap Proposers) \ In("idle", nodes) :
       \E c \in {d \in Nodes : BallotBelow(memory[a].ballot, disk[d].promise)} : ProposerRefused(a, c)
  \/ \E a \in nodes : \E ballot \in {b \in sent.prepare : BallotBelow(disk[a].promise, b)} :
       AcceptorPrepare(a, ballot)
  \/ \E a \in nodes : \E vote \in {v \in sent.accept : VoteBelow(disk[a].vote, v)} : AcceptorAccept(a, vote)
  \/ \E a \in nodes \cap Learners : \E v \in sent.chosen : LearnerNotice(a, v)
  \/ \E a \in nodes \cap Learners : \E v \in sent.chosen \cup {memory[c].chosen : c \in Nodes} :
       LearnerLearn(a, v)
  \/ \E a \in {o \in nodes \cap Origins : memory[o].open # NoBatch} : OriginTurn(a)
  \/ \E a \in {o \in nodes \cap Origins : memory[o].sealed \notin sent.submit \cup {NoBatch}} : OriginTick(a)
  \/ \E a \in {o \in nodes \cap Origins : memory[o].sealed # NoBatch} : \E v \in sent.chosen :
       OriginCounted(a, v)
  \/ \E a \in nodes \cap Answering : \E r \in Asking : ReplicaAsked(a, r)
  \/ \E r \in nodes \cap Answered : \E m \in {HighestHeard(r)} : \E v \in {m, memory[r].chosen} :
       ReaderSettles(r, m, v)
  \/ \E r \in nodes \cap Answered : \E m \in {HighestHeard(r)} : ReaderFinds(r, m)

\* The steps that happen to them.
Events ==
  \/ \E a \in IF Len(increments) < MaxIncrements THEN Origins ELSE {} : OriginIncrement(a)
  \/ \E a \in IF MayRecord THEN Origins ELSE {} : \E which \in {"sealed", "open"} : OriginRecord(a, which)
  \/ \E r \in Readers : ReaderAsk(r)
  \/ \E a \in {b \in Nodes : disk[b].chosen # memory[b].chosen} : Flush(a)
  \/ \E a \in Crashing : Crash(a)

Next == Steps(Nodes) \/ Events

Spec == Init /\ [][Next]_vars

\* A connected node takes every step that it can, and receives every message that it is sent.
FairSpec == Spec /\ WF_vars(Steps(Connected))

----------------------------------------------------------------------------------------------
(* Invariants *)
(* and        *)
(* properties *)

\* A ballot and slot never carry two states.
OneStatePerVote == \A u, v \in sent.accept : SameVote(u, v) => u = v

\* Chosen states form one chain, and the slot grows with the ballot along it.
OneChain ==
  \A u, v \in Chosen :
    /\ VoteBelow(u, v) => IsPrefix(u.state.total, v.state.total)
    /\ BallotBelow(u.ballot, v.ballot) => u.slot < v.slot

\* A batch counts at most once, in any state that is proposed.
CountedOnce == \A v \in sent.accept : Cardinality(Elements(v.state.total)) = Len(v.state.total)

\* A number that may have left the node is never used for other content.
OneContentPerNumber ==
  \A b, c \in sent.submit : b.origin = c.origin /\ b.number = c.number => b.amount = c.amount

\* 200: counted in a chosen state; the total is the one right after this increment.
Kept200 ==
  \A i \in 1..Len(increments) : increments[i].answer = "200" =>
    /\ increments[i].total # <<>>
    /\ increments[i].total[Len(increments[i].total)] = i
    /\ \E v \in Chosen : IsPrefix(increments[i].total, v.state.total)

\* 202: counted in a chosen state, or durable at its origin, restart or not.
Kept202 ==
  \A i \in 1..Len(increments) : increments[i].answer = "202" =>
    \/ i \in Elements(disk[increments[i].at].sealed.amount)
    \/ i \in Elements(disk[increments[i].at].open.amount)
    \/ \E v \in Chosen : i \in Elements(v.state.total)

\* Each node's chosen vote, and so `value`, really is chosen.
LearnedIsChosen == \A a \in Nodes : memory[a].chosen \in Chosen \cup {NoVote}

\* Chosen votes only grow: `value` never goes down, restart or not.
ChosenOnlyGrows == \A a \in Nodes : disk[a].chosen = shown[a] /\ ~VoteBelow(memory[a].chosen, shown[a])

\* Consistent reads are linearizable. So are the results of increments: they are totals of the same chain, and
\* end with an increment that no client could have seen before it was made.
ReadsAreLinearizable ==
  \A r \in Readers : reads[r].stage = "answered" =>
    /\ \E v \in Chosen \cup {NoVote} : v.state.total = reads[r].total
    /\ IsPrefix(reads[r].due, reads[r].total)

\* A consistent read that reaches a node includes all that it has answered 202.
ReadsInclude202 ==
  \A r \in Readers : reads[r].stage = "answered" =>
    \A i \in reads[r].recorded : increments[i].at \in reads[r].heard => i \in Elements(reads[r].total)

IsMade(i) == i <= Len(increments) /\ increments[i].at \in Connected

IsLost(i) == i <= Len(increments) /\ increments[i].answer = "lost"

IsCounted(i) == \E v \in Chosen : i \in Elements(v.state.total)

\* With FairSpec: an increment at a connected node is counted, unless a crash took it before it was answered.
EveryIncrementIsCounted == \A i \in 1..MaxIncrements : IsMade(i) ~> (IsCounted(i) \/ IsLost(i))
==============================================================================================

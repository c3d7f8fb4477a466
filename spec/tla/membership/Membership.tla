------------------------------------- MODULE Membership -------------------------------------
(* Membership changes for one counter. Messages are never removed, which models delay, reordering and   *)
(* duplication; never receiving one models loss. A crashed node takes no steps, and a restarted one     *)
(* keeps its disk and starts a new ballot. The next configuration is decided in a single step here;     *)
(* Decision.tla models that decision with Paxos.                                                        *)
EXTENDS Naturals, FiniteSets, Sequences

CONSTANTS
  Nodes,      \* every node that ever exists, each with its own store
  First,      \* the nodes of epoch 1
  Plan,       \* selects the sequence of configurations that may be requested: see Plans
  Proposers, Origins, Readers,
  MaxRound,   \* per epoch
  MaxSlot, MaxBatches,
  Losable,    \* the nodes whose disk may be lost
  MaxLost,
  Restorable  \* the nodes whose disk may be replaced by an old copy; used only by mutants

VARIABLES
  chain,       \* the configurations that were decided, by epoch
  disk,        \* each node's durable state
  memory,      \* each proposer's ballot
  sent,        \* every accept ever sent
  accepted,    \* which node accepted which vote
  chosen,      \* the votes that a majority has accepted at some point
  batchCount,  \* the number of durable batches at each origin; each was acknowledged with 200 or 202
  reads, copies

vars == <<chain, disk, memory, sent, accepted, chosen, batchCount, reads, copies>>
votes == <<sent, accepted, chosen>>

Plans ==
  CASE Plan = "Replace" -> <<{{1, 2, 4}}>>
    [] Plan = "Add" -> <<{{1, 2}}>>
    [] Plan = "Grow" -> <<{{1, 2, 3}}>>
    [] Plan = "Shrink" -> <<{{1}}>>
    [] Plan = "ShrinkTwice" -> <<{{1, 2}}, {{2}}>>
    [] Plan = "Swap" -> <<{{2}}>>
    [] Plan = "SwapTwice" -> <<{{2}}, {{3}}>>
    [] Plan = "Narrow" -> <<{{3}}>>
    [] Plan = "NarrowElsewhere" -> <<{{2}}>>
    [] Plan = "Same" -> <<{{1, 2, 3}}>>
    [] Plan = "None" -> <<>>
    [] Plan = "Either2" -> <<{{1, 3}, {1}}>>
    [] Plan = "Replace2" -> <<{{1, 3}}>>

NoBallot == <<0, 0, 0>>
Below(b, c) == \/ b[1] < c[1]
               \/ b[1] = c[1] /\ b[2] < c[2]
               \/ b[1] = c[1] /\ b[2] = c[2] /\ b[3] < c[3]
MaxOf(b, c) == IF Below(b, c) THEN c ELSE b

Zero == [total |-> <<>>, last |-> [o \in Origins |-> 0]]
NoVote == [ballot |-> NoBallot, slot |-> 0, state |-> Zero]
VoteBelow(u, v) == Below(u.ballot, v.ballot) \/ (u.ballot = v.ballot /\ u.slot < v.slot)
Highest(some) == CHOOSE x \in some : \A y \in some : ~VoteBelow(x, y)

IsPrefix(s, t) == Len(s) <= Len(t) /\ SubSeq(t, 1, Len(s)) = s
Elements(s) == {s[i] : i \in 1..Len(s)}

Epoch == Len(chain)
Members(e) == chain[e].nodes
Listed(e) == chain[e].nodes \cup chain[e].departing
IsMajority(some, all) == 2 * Cardinality(some \cap all) > Cardinality(all)

IsApplied(o, n) == \E v \in chosen : <<o, n>> \in Elements(v.state.total)

IsUp(a) == ~disk[a].lost
\* Node a is a voter in the epoch that it knows.
IsVoter(a) == disk[a].epoch > 0 /\ a \in Members(disk[a].epoch)
Idle == [phase |-> "idle", ballot |-> NoBallot, latest |-> NoVote, promises |-> {}, replies |-> {}]
----------------------------------------------------------------------------------------------
(* Membership changes *)

\* A departing node may be dropped once it has drained, or if its disk is lost and it is forgotten.
HasDrained(o) == /\ disk[o].epoch > 0 /\ ~IsVoter(o)
                 /\ \A n \in 1..batchCount[o] : IsApplied(o, n)
MayDrop(o) == o \in Origins => (disk[o].lost \/ HasDrained(o))

Ready(e) == {a \in Members(e) : disk[a].epoch = e /\ disk[a].transferred}

Decide(nodes) ==
  /\ IsMajority(Ready(Epoch), Members(Epoch))
  /\ \E gone \in SUBSET {o \in chain[Epoch].departing : MayDrop(o)} :
       chain' = Append(chain, [nodes |-> nodes,
                               departing |-> (Listed(Epoch) \ nodes) \ gone])
  /\ UNCHANGED <<disk, memory, votes, batchCount, reads, copies>>

\* Node a durably learns that its epoch has ended, and accepts no more ballots from it.
Close(a, e) ==
  /\ disk' = [disk EXCEPT ![a].epoch = e, ![a].transferred = FALSE, ![a].promise = <<e, 0, 0>>]
  /\ memory' = [memory EXCEPT ![a] = Idle]
  /\ UNCHANGED <<chain, votes, batchCount, reads, copies>>

\* Node a fetches b's vote, and whether b has transferred the counter in this epoch. Both have closed all
\* earlier epochs.
Fetch(a, b) ==
  /\ disk[b].epoch = disk[a].epoch
  /\ b \in Members(disk[a].epoch - 1) \/ (IsVoter(b) /\ disk[b].transferred)
  /\ \A m \in memory[a].replies : m.from # b
  /\ memory' = [memory EXCEPT ![a].replies =
                  @ \cup {[from |-> b, vote |-> disk[b].vote, transferred |-> IsVoter(b) /\ disk[b].transferred]}]
  /\ UNCHANGED <<chain, disk, votes, batchCount, reads, copies>>

\* A transfer needs replies from a majority of the previous epoch, or from one current voter that has already
\* transferred the counter.
CanTransfer(a) ==
  \/ \E m \in memory[a].replies : m.transferred
  \/ IsMajority({m.from : m \in memory[a].replies}, Members(disk[a].epoch - 1))

RecordAccept(a, vote) ==
  /\ accepted' = accepted \cup {<<a, vote.ballot, vote.slot>>}
  /\ chosen' = IF IsMajority({b \in Nodes : <<b, vote.ballot, vote.slot>> \in accepted'}, Members(vote.ballot[1]))
               THEN chosen \cup {vote} ELSE chosen

\* If the highest vote belongs to the current epoch, it is treated like a delayed accept.
Transfer(a) ==
  LET vote == Highest({m.vote : m \in memory[a].replies} \cup {disk[a].vote}) IN
  /\ CanTransfer(a)
  /\ disk' = [disk EXCEPT ![a].transferred = TRUE, ![a].vote = vote, ![a].promise = MaxOf(@, vote.ballot)]
  /\ memory' = [memory EXCEPT ![a] = Idle]
  /\ IF vote.ballot[1] = disk[a].epoch THEN RecordAccept(a, vote) ELSE UNCHANGED <<accepted, chosen>>
  /\ UNCHANGED <<chain, sent, batchCount, reads, copies>>
----------------------------------------------------------------------------------------------
(* The counter: ordinary Paxos within one epoch *)

Prepare(a) ==
  LET ballot == <<disk[a].epoch, disk[a].promise[2] + 1, a>> IN
  /\ disk[a].transferred /\ ballot[2] <= MaxRound
  /\ disk' = [disk EXCEPT ![a].promise = ballot]
  /\ memory' = [memory EXCEPT ![a] = [Idle EXCEPT !.phase = "preparing", !.ballot = ballot,
                                                  !.promises = {[from |-> a, vote |-> disk[a].vote]}]]
  /\ UNCHANGED <<chain, votes, batchCount, reads, copies>>

Promise(a, p) ==
  LET ballot == memory[p].ballot IN
  /\ disk[a].epoch = ballot[1] /\ disk[a].transferred
  /\ Below(disk[a].promise, ballot)
  /\ disk' = [disk EXCEPT ![a].promise = ballot]
  /\ memory' = [memory EXCEPT ![p].promises = @ \cup {[from |-> a, vote |-> disk[a].vote]}]
  /\ UNCHANGED <<chain, votes, batchCount, reads, copies>>

\* Only batches from voters and departing nodes are applied. The state's entries for all other origins are
\* dropped.
Deliverable(e) == {b \in {<<o, n>> : o \in Origins \cap Listed(e), n \in 1..MaxBatches} : b[2] <= batchCount[b[1]]}

RECURSIVE Apply(_, _)
Apply(state, batches) ==
  IF batches = {} THEN state
  ELSE LET b == CHOOSE c \in batches : \A d \in batches : c[1] < d[1] \/ (c[1] = d[1] /\ c[2] <= d[2]) IN
       Apply(IF b[2] <= state.last[b[1]] THEN state
             ELSE [total |-> Append(state.total, b), last |-> [state.last EXCEPT ![b[1]] = b[2]]],
             batches \ {b})

Kept(e, state) == [state EXCEPT !.last = [o \in Origins |-> IF o \in Listed(e) THEN state.last[o] ELSE 0]]

Propose(a, base, batches) ==
  LET vote == [ballot |-> memory[a].ballot, slot |-> base.slot + 1,
               state |-> Apply(Kept(disk[a].epoch, base.state), batches)] IN
  /\ vote.slot <= MaxSlot
  /\ memory' = [memory EXCEPT ![a].phase = "accepting", ![a].latest = vote, ![a].promises = {}]
  /\ sent' = sent \cup {vote}
  /\ UNCHANGED <<chain, disk, accepted, chosen, batchCount, reads, copies>>

Promised(a, batches) ==
  /\ IsMajority({m.from : m \in memory[a].promises}, Members(disk[a].epoch))
  /\ Propose(a, Highest({m.vote : m \in memory[a].promises}), batches)

Accept(a, vote) ==
  /\ disk[a].epoch = vote.ballot[1] /\ IsVoter(a)
  /\ ~Below(vote.ballot, disk[a].promise)
  /\ VoteBelow(disk[a].vote, vote)
  /\ disk' = [disk EXCEPT ![a].promise = vote.ballot, ![a].vote = vote, ![a].transferred = TRUE]
  /\ RecordAccept(a, vote)
  /\ UNCHANGED <<chain, memory, sent, batchCount, reads, copies>>

Submitted(a, batches) ==
  /\ memory[a].latest \in chosen
  /\ \E b \in batches : b[2] > memory[a].latest.state.last[b[1]]
  /\ Propose(a, memory[a].latest, batches)
----------------------------------------------------------------------------------------------
(* Clients and faults           *)

\* An origin submits its next batch once the previous one has been applied.
Submit(o) ==
  /\ IsVoter(o) /\ batchCount[o] < MaxBatches
  /\ batchCount[o] > 0 => IsApplied(o, batchCount[o])
  /\ batchCount' = [batchCount EXCEPT ![o] = @ + 1]
  /\ UNCHANGED <<chain, disk, memory, votes, reads, copies>>

Query(r) ==
  /\ reads[r].stage = "none" /\ IsVoter(r)
  /\ reads' = [reads EXCEPT ![r] = [stage |-> "asking", epoch |-> disk[r].epoch, responses |-> {}, total |-> <<>>,
                                    required |-> Highest(chosen \cup {NoVote}).state.total]]
  /\ UNCHANGED <<chain, disk, memory, votes, batchCount, copies>>

Reply(a, r) ==
  /\ reads[r].stage = "asking" /\ disk[a].epoch = reads[r].epoch /\ IsVoter(a) /\ disk[a].transferred
  /\ \A x \in reads[r].responses : x.from # a
  /\ reads' = [reads EXCEPT ![r].responses = @ \cup {[from |-> a, vote |-> disk[a].vote]}]
  /\ UNCHANGED <<chain, disk, memory, votes, batchCount, copies>>

\* A vote is known to be chosen if a node reports it as chosen, or if a majority accepted exactly this vote in
\* the current epoch.
IsKnown(r, m) ==
  \/ m \in chosen \cup {NoVote}
  \/ /\ m.ballot[1] = reads[r].epoch
     /\ IsMajority({x.from : x \in {y \in reads[r].responses : y.vote = m}}, Members(reads[r].epoch))

Complete(r) ==
  /\ reads[r].stage = "asking"
  /\ IsMajority({x.from : x \in reads[r].responses}, Members(reads[r].epoch))
  /\ LET m == Highest({x.vote : x \in reads[r].responses}) IN
     /\ IsKnown(r, m)
     /\ reads' = [reads EXCEPT ![r].stage = "answered", ![r].responses = {}, ![r].total = m.state.total]
  /\ UNCHANGED <<chain, disk, memory, votes, batchCount, copies>>

\* Losing the disk means losing the node, because a new store has a new identity.
Lose(a) ==
  /\ Cardinality({b \in Nodes : disk[b].lost}) < MaxLost
  /\ disk' = [disk EXCEPT ![a].lost = TRUE]
  /\ memory' = [memory EXCEPT ![a] = Idle]
  /\ UNCHANGED <<chain, votes, batchCount, reads, copies>>

Copy(a) == /\ copies[a] = <<>>
           /\ copies' = [copies EXCEPT ![a] = <<disk[a]>>]
           /\ UNCHANGED <<chain, disk, memory, votes, batchCount, reads>>

Restore(a) == /\ Len(copies[a]) = 1
              /\ copies' = [copies EXCEPT ![a] = <<copies[a][1], copies[a][1]>>]
              /\ disk' = [disk EXCEPT ![a] = copies[a][1]]
              /\ memory' = [memory EXCEPT ![a] = Idle]
              /\ UNCHANGED <<chain, votes, batchCount, reads>>
----------------------------------------------------------------------------------------------
Init ==
  /\ chain = <<[nodes |-> First, departing |-> {}]>>
  /\ disk = [a \in Nodes |-> [epoch |-> IF a \in First THEN 1 ELSE 0, transferred |-> a \in First,
                               promise |-> NoBallot, vote |-> NoVote, lost |-> FALSE]]
  /\ memory = [a \in Nodes |-> Idle]
  /\ sent = {} /\ accepted = {} /\ chosen = {}
  /\ batchCount = [o \in Origins |-> 0]
  /\ reads = [r \in Readers |-> [stage |-> "none", epoch |-> 0, responses |-> {}, required |-> <<>>, total |-> <<>>]]
  /\ copies = [a \in Restorable |-> <<>>]

Up == {a \in Nodes : IsUp(a)}
LiveVoters == {a \in Up : IsVoter(a)}

Steps ==
  \/ \E a \in Up : \E e \in (disk[a].epoch + 1)..Epoch : Close(a, e)
  \/ \E a \in {b \in LiveVoters : ~disk[b].transferred} : Transfer(a) \/ \E b \in Up : Fetch(a, b)
  \/ \E a \in LiveVoters \cap Proposers : Prepare(a)
  \/ \E p \in {q \in Proposers : memory[q].phase = "preparing"} : \E a \in LiveVoters : Promise(a, p)
  \/ \E a \in {p \in LiveVoters \cap Proposers : memory[p].phase = "preparing"} :
       \E batches \in SUBSET Deliverable(disk[a].epoch) : Promised(a, batches)
  \/ \E a \in {p \in LiveVoters \cap Proposers : memory[p].phase = "accepting"} :
       \E batches \in SUBSET Deliverable(disk[a].epoch) : Submitted(a, batches)
  \/ \E a \in LiveVoters : \E vote \in sent : Accept(a, vote)

Events ==
  \/ Epoch <= Len(Plans) /\ \E nodes \in Plans[Epoch] : Decide(nodes)
  \/ \E o \in Origins \cap Up : Submit(o)
  \/ \E r \in Readers \cap Up : Query(r)
  \/ \E r \in Readers : Complete(r) \/ \E a \in Up : Reply(a, r)
  \/ \E a \in Up \cap Losable : Lose(a)
  \/ \E a \in Up \cap Restorable : Copy(a) \/ Restore(a)

Next == Steps \/ Events
Spec == Init /\ [][Next]_vars
FairSpec == Spec /\ WF_vars(Steps)

\* An initial state with two competing votes from epoch 1, neither of them chosen: ballot 1 at node 1, and
\* ballot 3 at node 3.
Unchosen(a) == [ballot |-> <<1, 1, a>>, slot |-> 1,
                state |-> [total |-> <<<<a, 1>>>>, last |-> [o \in Origins |-> IF o = a THEN 1 ELSE 0]]]
InitSplit ==
  /\ chain = <<[nodes |-> {1, 2, 3}, departing |-> {}]>>
  /\ disk = [a \in Nodes |-> [epoch |-> 1, transferred |-> TRUE, promise |-> <<1, 1, IF a = 1 THEN 1 ELSE 3>>,
                               vote |-> IF a = 2 THEN NoVote ELSE Unchosen(a), lost |-> FALSE]]
  /\ memory = [a \in Nodes |-> Idle]
  /\ sent = {Unchosen(1), Unchosen(3)}
  /\ accepted = {<<1, <<1, 1, 1>>, 1>>, <<3, <<1, 1, 3>>, 1>>}
  /\ chosen = {}
  /\ batchCount = [o \in Origins |-> 1]
  /\ reads = [r \in Readers |-> [stage |-> "none", epoch |-> 0, responses |-> {}, required |-> <<>>, total |-> <<>>]]
  /\ copies = [a \in Restorable |-> <<>>]
SplitSpec == InitSplit /\ [][Next]_vars
----------------------------------------------------------------------------------------------
(* Invariants and properties *)

OneStatePerVote == \A u, v \in sent : (u.ballot = v.ballot /\ u.slot = v.slot) => u = v

\* Agreement across epochs: chosen states form one chain, with one state per slot. An increment acknowledged
\* with 200 is never lost.
OneChain ==
  \A u, v \in chosen :
    /\ VoteBelow(u, v) => (IsPrefix(u.state.total, v.state.total) /\ u.slot < v.slot)
    /\ u.slot = v.slot => u = v

CountedOnce == \A v \in chosen : Cardinality(Elements(v.state.total)) = Len(v.state.total)

\* An increment acknowledged with 202 is applied, or its origin can still submit it, unless the origin's disk
\* is lost.
Kept202 ==
  \A o \in Origins : disk[o].lost \/
    \A n \in 1..batchCount[o] : o \in Listed(Epoch) \/ IsApplied(o, n)

ReadsAreLinearizable ==
  \A r \in Readers : reads[r].stage = "answered" =>
    /\ \E v \in chosen \cup {NoVote} : v.state.total = reads[r].total
    /\ IsPrefix(reads[r].required, reads[r].total)

\* A value that was read is never rolled back.
ReadsStay ==
  \A r \in Readers : reads[r].stage = "answered" =>
    \A v \in chosen : IsPrefix(reads[r].total, v.state.total) \/ IsPrefix(v.state.total, reads[r].total)

\* Under FairSpec and without faults, every voter eventually transfers the counter, whichever node coordinated
\* the change.
ChangesComplete == <>[](\A a \in Members(Epoch) : disk[a].epoch = Epoch /\ disk[a].transferred)
==============================================================================================

------------------------------------- MODULE Membership -------------------------------------
(*********************************************************************************************)
(* The design for one counter.                     Messages are never taken away: delay,        *)
(* reordering, doubling; never to receive one is loss. A node that stops takes no steps;   *)
(* one that comes back has its disk and begins a new ballot. Which configuration follows on   *)
(* an epoch is decided in one step here, and by Paxos in Decision.tla.                       *)
(*********************************************************************************************)
EXTENDS Naturals, FiniteSets, Sequences

CONSTANTS
  Nodes,      \* all nodes that there ever are, each with a store of its own
  First,       \* the nodes of epoch 1
  Plan,        \* names which sets of nodes may be asked for after epoch 1, 2, ...: see Plans
  Proposers, Origins, Readers,
  MaxRound,    \* in each epoch
  MaxSlot, MaxBatches,
  Losable,     \* the nodes whose disk may be lost
  MaxLost,
  Restorable   \* the nodes whose disk may be exchanged for an old copy of it: only in mutants

VARIABLES
  chain,       \* the configurations that were decided, by epoch
  disk,        \* each node's durable state
  memory,      \* each proposer's ballot
  sent,        \* every accept that ever left
  took,        \* which node took which accept
  chosen,      \* the votes that a majority took at some moment
  made,        \* how many batches each origin has durably: all are answered 202 at least
  reads, copies

vars == <<chain, disk, memory, sent, took, chosen, made, reads, copies>>
votes == <<sent, took, chosen>>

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
Listed(e) == chain[e].nodes \cup chain[e].leaving
IsMajority(some, all) == 2 * Cardinality(some \cap all) > Cardinality(all)

IsCounted(o, n) == \E v \in chosen : <<o, n>> \in Elements(v.state.total)

IsUp(a) == ~disk[a].lost
\* a has a seat in its own epoch.
HasSeat(a) == disk[a].epoch > 0 /\ a \in Members(disk[a].epoch)
Idle == [phase |-> "idle", ballot |-> NoBallot, latest |-> NoVote, promises |-> {}, heard |-> {}]
----------------------------------------------------------------------------------------------
(* The change *)

\* A leaver may be dropped when it has drained, or when it is lost and given up.
HasDrained(o) == /\ disk[o].epoch > 0 /\ ~HasSeat(o)
                 /\ \A n \in 1..made[o] : IsCounted(o, n)
MayGo(o) == o \in Origins => (disk[o].lost \/ HasDrained(o))

Ready(e) == {a \in Members(e) : disk[a].epoch = e /\ disk[a].carried}

Decide(nodes) ==
  /\ IsMajority(Ready(Epoch), Members(Epoch))
  /\ \E gone \in SUBSET {o \in chain[Epoch].leaving : MayGo(o)} :
       chain' = Append(chain, [nodes |-> nodes,
                               leaving |-> (Listed(Epoch) \ nodes) \ gone])
  /\ UNCHANGED <<disk, memory, votes, made, reads, copies>>

\* Learns that its epoch is over, durably. From then on it takes no ballot of it.
Close(a, e) ==
  /\ disk' = [disk EXCEPT ![a].epoch = e, ![a].carried = FALSE, ![a].promise = <<e, 0, 0>>]
  /\ memory' = [memory EXCEPT ![a] = Idle]
  /\ UNCHANGED <<chain, votes, made, reads, copies>>

\* a hears b's vote, once, and whether b has carried in this epoch. b has closed the earlier epochs, as a has.
Hear(a, b) ==
  /\ disk[b].epoch = disk[a].epoch
  /\ b \in Members(disk[a].epoch - 1) \/ (HasSeat(b) /\ disk[b].carried)
  /\ \A m \in memory[a].heard : m.from # b
  /\ memory' = [memory EXCEPT ![a].heard =
                  @ \cup {[from |-> b, vote |-> disk[b].vote, carried |-> HasSeat(b) /\ disk[b].carried]}]
  /\ UNCHANGED <<chain, disk, votes, made, reads, copies>>

\* From a majority of the epoch before, or from one node of this epoch that has carried already.
IsEnough(a) ==
  \/ \E m \in memory[a].heard : m.carried
  \/ IsMajority({m.from : m \in memory[a].heard}, Members(disk[a].epoch - 1))

Took(a, vote) ==
  /\ took' = took \cup {<<a, vote.ballot, vote.slot>>}
  /\ chosen' = IF IsMajority({b \in Nodes : <<b, vote.ballot, vote.slot>> \in took'}, Members(vote.ballot[1]))
               THEN chosen \cup {vote} ELSE chosen

\* A vote of this epoch that is heard so is taken like a late accept.
Carry(a) ==
  LET vote == Highest({m.vote : m \in memory[a].heard} \cup {disk[a].vote}) IN
  /\ IsEnough(a)
  /\ disk' = [disk EXCEPT ![a].carried = TRUE, ![a].vote = vote, ![a].promise = MaxOf(@, vote.ballot)]
  /\ memory' = [memory EXCEPT ![a] = Idle]
  /\ IF vote.ballot[1] = disk[a].epoch THEN Took(a, vote) ELSE UNCHANGED <<took, chosen>>
  /\ UNCHANGED <<chain, sent, made, reads, copies>>
----------------------------------------------------------------------------------------------
(* The counter: phase 1 and phase 2 as ever, within one epoch *)

Prepare(a) ==
  LET ballot == <<disk[a].epoch, disk[a].promise[2] + 1, a>> IN
  /\ disk[a].carried /\ ballot[2] <= MaxRound
  /\ disk' = [disk EXCEPT ![a].promise = ballot]
  /\ memory' = [memory EXCEPT ![a] = [Idle EXCEPT !.phase = "preparing", !.ballot = ballot,
                                                  !.promises = {[from |-> a, vote |-> disk[a].vote]}]]
  /\ UNCHANGED <<chain, votes, made, reads, copies>>

Promise(a, p) ==
  LET ballot == memory[p].ballot IN
  /\ disk[a].epoch = ballot[1] /\ disk[a].carried
  /\ Below(disk[a].promise, ballot)
  /\ disk' = [disk EXCEPT ![a].promise = ballot]
  /\ memory' = [memory EXCEPT ![p].promises = @ \cup {[from |-> a, vote |-> disk[a].vote]}]
  /\ UNCHANGED <<chain, votes, made, reads, copies>>

\* Batches of listed nodes, at most one of each origin; the entries of all others are dropped.
Deliverable(e) == {b \in {<<o, n>> : o \in Origins \cap Listed(e), n \in 1..MaxBatches} : b[2] <= made[b[1]]}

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
  /\ UNCHANGED <<chain, disk, took, chosen, made, reads, copies>>

Promised(a, batches) ==
  /\ IsMajority({m.from : m \in memory[a].promises}, Members(disk[a].epoch))
  /\ Propose(a, Highest({m.vote : m \in memory[a].promises}), batches)

Accept(a, vote) ==
  /\ disk[a].epoch = vote.ballot[1] /\ HasSeat(a)
  /\ ~Below(vote.ballot, disk[a].promise)
  /\ VoteBelow(disk[a].vote, vote)
  /\ disk' = [disk EXCEPT ![a].promise = vote.ballot, ![a].vote = vote, ![a].carried = TRUE]
  /\ Took(a, vote)
  /\ UNCHANGED <<chain, memory, sent, made, reads, copies>>

Submitted(a, batches) ==
  /\ memory[a].latest \in chosen
  /\ \E b \in batches : b[2] > memory[a].latest.state.last[b[1]]
  /\ Propose(a, memory[a].latest, batches)
----------------------------------------------------------------------------------------------
(* Clients and faults           *)

\* The next batch of an origin is made when the one before is known to be counted.
Make(o) ==
  /\ HasSeat(o) /\ made[o] < MaxBatches
  /\ made[o] > 0 => IsCounted(o, made[o])
  /\ made' = [made EXCEPT ![o] = @ + 1]
  /\ UNCHANGED <<chain, disk, memory, votes, reads, copies>>

Ask(r) ==
  /\ reads[r].stage = "none" /\ HasSeat(r)
  /\ reads' = [reads EXCEPT ![r] = [stage |-> "asking", epoch |-> disk[r].epoch, answers |-> {}, total |-> <<>>,
                                    due |-> Highest(chosen \cup {NoVote}).state.total]]
  /\ UNCHANGED <<chain, disk, memory, votes, made, copies>>

Answer(a, r) ==
  /\ reads[r].stage = "asking" /\ disk[a].epoch = reads[r].epoch /\ HasSeat(a) /\ disk[a].carried
  /\ \A x \in reads[r].answers : x.from # a
  /\ reads' = [reads EXCEPT ![r].answers = @ \cup {[from |-> a, vote |-> disk[a].vote]}]
  /\ UNCHANGED <<chain, disk, memory, votes, made, copies>>

\* Known to be chosen: by a node's chosen vote, which is a fact; or a majority has taken exactly this vote, in this epoch.
IsKnown(r, m) ==
  \/ m \in chosen \cup {NoVote}
  \/ /\ m.ballot[1] = reads[r].epoch
     /\ IsMajority({x.from : x \in {y \in reads[r].answers : y.vote = m}}, Members(reads[r].epoch))

Settle(r) ==
  /\ reads[r].stage = "asking"
  /\ IsMajority({x.from : x \in reads[r].answers}, Members(reads[r].epoch))
  /\ LET m == Highest({x.vote : x \in reads[r].answers}) IN
     /\ IsKnown(r, m)
     /\ reads' = [reads EXCEPT ![r].stage = "answered", ![r].answers = {}, ![r].total = m.state.total]
  /\ UNCHANGED <<chain, disk, memory, votes, made, copies>>

\* The disk is lost, and with it the node: a new store is another node.
Lose(a) ==
  /\ Cardinality({b \in Nodes : disk[b].lost}) < MaxLost
  /\ disk' = [disk EXCEPT ![a].lost = TRUE]
  /\ memory' = [memory EXCEPT ![a] = Idle]
  /\ UNCHANGED <<chain, votes, made, reads, copies>>

Copy(a) == /\ copies[a] = <<>>
           /\ copies' = [copies EXCEPT ![a] = <<disk[a]>>]
           /\ UNCHANGED <<chain, disk, memory, votes, made, reads>>

Restore(a) == /\ Len(copies[a]) = 1
              /\ copies' = [copies EXCEPT ![a] = <<copies[a][1], copies[a][1]>>]
              /\ disk' = [disk EXCEPT ![a] = copies[a][1]]
              /\ memory' = [memory EXCEPT ![a] = Idle]
              /\ UNCHANGED <<chain, votes, made, reads>>
----------------------------------------------------------------------------------------------
Init ==
  /\ chain = <<[nodes |-> First, leaving |-> {}]>>
  /\ disk = [a \in Nodes |-> [epoch |-> IF a \in First THEN 1 ELSE 0, carried |-> a \in First,
                               promise |-> NoBallot, vote |-> NoVote, lost |-> FALSE]]
  /\ memory = [a \in Nodes |-> Idle]
  /\ sent = {} /\ took = {} /\ chosen = {}
  /\ made = [o \in Origins |-> 0]
  /\ reads = [r \in Readers |-> [stage |-> "none", epoch |-> 0, answers |-> {}, due |-> <<>>, total |-> <<>>]]
  /\ copies = [a \in Restorable |-> <<>>]

Up == {a \in Nodes : IsUp(a)}
Seated == {a \in Up : HasSeat(a)}

Steps ==
  \/ \E a \in Up : \E e \in (disk[a].epoch + 1)..Epoch : Close(a, e)
  \/ \E a \in {b \in Seated : ~disk[b].carried} : Carry(a) \/ \E b \in Up : Hear(a, b)
  \/ \E a \in Seated \cap Proposers : Prepare(a)
  \/ \E p \in {q \in Proposers : memory[q].phase = "preparing"} : \E a \in Seated : Promise(a, p)
  \/ \E a \in {p \in Seated \cap Proposers : memory[p].phase = "preparing"} :
       \E batches \in SUBSET Deliverable(disk[a].epoch) : Promised(a, batches)
  \/ \E a \in {p \in Seated \cap Proposers : memory[p].phase = "accepting"} :
       \E batches \in SUBSET Deliverable(disk[a].epoch) : Submitted(a, batches)
  \/ \E a \in Seated : \E vote \in sent : Accept(a, vote)

Events ==
  \/ Epoch <= Len(Plans) /\ \E nodes \in Plans[Epoch] : Decide(nodes)
  \/ \E o \in Origins \cap Up : Make(o)
  \/ \E r \in Readers \cap Up : Ask(r)
  \/ \E r \in Readers : Settle(r) \/ \E a \in Up : Answer(a, r)
  \/ \E a \in Up \cap Losable : Lose(a)
  \/ \E a \in Up \cap Restorable : Copy(a) \/ Restore(a)

Next == Steps \/ Events
Spec == Init /\ [][Next]_vars
FairSpec == Spec /\ WF_vars(Steps)

\* A start in which epoch 1 has left two votes behind, neither of them chosen: of ballot 1 at node 1, of ballot 3 at 3.
LeftBehind(a) == [ballot |-> <<1, 1, a>>, slot |-> 1,
                  state |-> [total |-> <<<<a, 1>>>>, last |-> [o \in Origins |-> IF o = a THEN 1 ELSE 0]]]
InitSplit ==
  /\ chain = <<[nodes |-> {1, 2, 3}, leaving |-> {}]>>
  /\ disk = [a \in Nodes |-> [epoch |-> 1, carried |-> TRUE, promise |-> <<1, 1, IF a = 1 THEN 1 ELSE 3>>,
                               vote |-> IF a = 2 THEN NoVote ELSE LeftBehind(a), lost |-> FALSE]]
  /\ memory = [a \in Nodes |-> Idle]
  /\ sent = {LeftBehind(1), LeftBehind(3)}
  /\ took = {<<1, <<1, 1, 1>>, 1>>, <<3, <<1, 1, 3>>, 1>>}
  /\ chosen = {}
  /\ made = [o \in Origins |-> 1]
  /\ reads = [r \in Readers |-> [stage |-> "none", epoch |-> 0, answers |-> {}, due |-> <<>>, total |-> <<>>]]
  /\ copies = [a \in Restorable |-> <<>>]
SplitSpec == InitSplit /\ [][Next]_vars
----------------------------------------------------------------------------------------------
(* Invariants *)
(* and        *)
(* properties *)

OneStatePerVote == \A u, v \in sent : (u.ballot = v.ballot /\ u.slot = v.slot) => u = v

\* Agreement, across epochs: chosen states form one chain; one state per slot. An increment that was answered 200 stays counted.
OneChain ==
  \A u, v \in chosen :
    /\ VoteBelow(u, v) => (IsPrefix(u.state.total, v.state.total) /\ u.slot < v.slot)
    /\ u.slot = v.slot => u = v

CountedOnce == \A v \in chosen : Cardinality(Elements(v.state.total)) = Len(v.state.total)

\* 202: counted, or its origin has it and will still be listened to; unless the disk that had it is lost.
Kept202 ==
  \A o \in Origins : disk[o].lost \/
    \A n \in 1..made[o] : o \in Listed(Epoch) \/ IsCounted(o, n)

ReadsAreLinearizable ==
  \A r \in Readers : reads[r].stage = "answered" =>
    /\ \E v \in chosen \cup {NoVote} : v.state.total = reads[r].total
    /\ IsPrefix(reads[r].due, reads[r].total)

\* A value that was read is never taken back.
ReadsStay ==
  \A r \in Readers : reads[r].stage = "answered" =>
    \A v \in chosen : IsPrefix(reads[r].total, v.state.total) \/ IsPrefix(v.state.total, reads[r].total)

\* With FairSpec, if nothing is lost and nothing else happens: all nodes carry over, whichever one drove the change.
ChangesEnd == <>[](\A a \in Members(Epoch) : disk[a].epoch = Epoch /\ disk[a].carried)
==============================================================================================

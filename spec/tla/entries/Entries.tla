---------------------------------------- MODULE Entries ----------------------------------------
(* The entries of one counter: recent entries, rows, eviction and purging (rules 1 to 8 in README.md).          *)
(*                                                                                                              *)
(* This module assumes what ../terms/Terms.tla shows: the counter's chosen states form one chain, and a commit  *)
(* point passes a chosen vote only at a node that has learned it, or a later one. A vote is proposed and        *)
(* decided in one step, but nodes learn of that separately. The counter has no value, so any state may be dead. *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
  Nodes,
  Keys,        \* 1, 2, ...; each page of rows covers one key
  Clocks,      \* what a proposer's clock may show, in any order
  Outcomes,    \* "chosen", or "open" for a vote that is never chosen but becomes the base of the next one
  \* The keys that each vote may write. 0 stands for a retry or an operation without a key, which write nothing.
  \* Shortens + k stands for a sweep, which lowers the expiry of the key k.
  First, Second, Third,
  \* The nodes that may take each kind of step:
  Proposers,   \* propose, and advance over their own slots
  Hasty,       \* propose before their commit point has passed the last vote
  Successors,  \* establish a new term
  Learners,    \* learn any chosen vote, or a peer's effective chosen vote
  Followers,   \* follow advances
  Laggards,    \* catch up
  Purgers,     \* purge the record
  Expirers,    \* purge rows
  Lazy         \* flush in a separate step, and crash

VARIABLES
  votes,    \* the chain of votes that are chosen, or that a chosen one builds on
  slots,    \* per vote, the chosen vote that allowed its proposer to advance over it
  store,    \* per node, everything that it has written
  disk,     \* per node, its store as of the last flush
  catchUp   \* per node, the catch-up in progress

vars == <<votes, slots, store, disk, catchUp>>

Max(numbers) == CHOOSE highest \in numbers : \A number \in numbers : number <= highest

IsMajority(some) == 2 * Cardinality(some) > Cardinality(Nodes)

\* Votes have even ids. The commit point with which a term is established lies between two votes, and is odd.
Id(index) == 2 * index

Writes == <<First, Second, Third>>

MaxVotes == Len(Writes)

Retention == 1

Shortens == 100

\* `content` is the id of the vote that wrote the entry. Unlike the stamp, it survives restamping.
None == [stamp |-> 0, content |-> 0, expiry |-> 0]

NoEntries == [k \in Keys |-> None]

Zero == [recent |-> NoEntries, floor |-> 0]

Stamps(entries) == {entries[k].stamp : k \in Keys}

Above(entries, id) == [k \in Keys |-> IF entries[k].stamp > id THEN entries[k] ELSE None]

NoVote == [id |-> 0, state |-> Zero]

\* The node's entry floor and its horizon, which are stored and sent with the ack numbers.
NoAcks == [floor |-> 0, horizon |-> 0]

EmptyStore == [chosen |-> NoVote, commitPoint |-> 0, rows |-> NoEntries, highestStamp |-> 0, acks |-> NoAcks]

OpenSlot == [vote |-> NoVote, acks |-> NoAcks]

NoCatchUp == [start |-> 0, target |-> 0, next |-> 0]

Init ==
  /\ votes = <<>>
  /\ slots = [i \in 1..MaxVotes |-> OpenSlot]
  /\ store = [n \in Nodes |-> EmptyStore]
  /\ disk = store
  /\ catchUp = [n \in Nodes |-> NoCatchUp]

Effective(s) == [s.chosen EXCEPT !.id = Max({@, s.commitPoint})]

ChosenUpTo(id) == {i \in 1..Len(votes) : votes[i].outcome = "chosen" /\ Id(i) <= id}

----------------------------------------------------------------------------------------------
(* Durability *)

Write(n, s) ==
  /\ store' = [store EXCEPT ![n] = s]
  /\ disk' = IF n \in Lazy THEN disk ELSE [disk EXCEPT ![n] = s]

Flush(n) ==
  /\ disk' = [disk EXCEPT ![n] = store[n]]
  /\ UNCHANGED <<votes, slots, store, catchUp>>

Crash(n) ==
  /\ store' = [store EXCEPT ![n] = disk[n]]
  /\ catchUp' = [catchUp EXCEPT ![n] = NoCatchUp]
  /\ UNCHANGED <<votes, slots, disk>>

----------------------------------------------------------------------------------------------
(* Learning *)

\* Every message brings its sender's ack numbers. Each action uses the lowest that can accompany its message.
WithAcks(s, acks) ==
  [s EXCEPT !.acks = [floor |-> Max({s.acks.floor, acks.floor}), horizon |-> Max({s.acks.horizon, acks.horizon})]]

\* Rule 2. The commit point vouches for a row even after it was purged.
WithRows(s, entries) ==
  LET new == Above(entries, s.commitPoint)
      rows == [k \in Keys |-> IF new[k].stamp > s.rows[k].stamp THEN new[k] ELSE s.rows[k]]
  IN [s EXCEPT !.rows = rows, !.highestStamp = Max({@} \cup Stamps(rows))]

\* An earlier chosen state has already provided the entries up to its id, unless it is the zero state of a purge.
WithChosen(s, v) ==
  LET known == IF s.chosen.state.recent # NoEntries /\ s.chosen.id <= v.id THEN s.chosen.id ELSE 0
      stored == WithRows(s, Above(v.state.recent, known))
  IN IF v.id > Effective(s).id THEN [stored EXCEPT !.chosen = v] ELSE stored

Learn(n, i) ==
  /\ votes[i].outcome = "chosen"
  /\ Write(n, WithChosen(WithAcks(store[n], votes[i].acks), [id |-> Id(i), state |-> votes[i].state]))
  /\ UNCHANGED <<votes, slots, catchUp>>

\* A reply reports the effective chosen vote, which has the zero state if the peer has purged its record.
Fetch(n, peer) ==
  /\ Write(n, WithChosen(WithAcks(store[n], store[peer].acks), Effective(store[peer])))
  /\ UNCHANGED <<votes, slots, catchUp>>

----------------------------------------------------------------------------------------------
(* Proposers *)

KnowsBase(n) == Effective(store[n]).id >= Id(Len(votes))

\* The node as a proposer. Unless it knows that the last vote is chosen, it gets that vote with a promise.
AsProposer(n) == IF KnowsBase(n) THEN store[n] ELSE WithAcks(store[n], votes[Len(votes)].acks)

\* Rule 3. Reports of durable commit points can be late, so any lower point is possible too.
IsOnMajority(id) == IsMajority({m \in Nodes : disk[m].commitPoint >= id})

EvictionPoints(n) == {0} \cup {id \in Stamps(store[n].chosen.state.recent) : IsOnMajority(id) /\ id <= store[n].commitPoint}

Evicted(state, point) == [recent |-> Above(state.recent, point), floor |-> Max({state.floor, point})]

\* Rule 1.
Restamped(state, id) ==
  [state EXCEPT !.recent = [k \in Keys |-> IF @[k] = None THEN None ELSE [@[k] EXCEPT !.stamp = id]]]

Bases(n) ==
  IF KnowsBase(n) THEN {Evicted(store[n].chosen.state, point) : point \in EvictionPoints(n)}
  ELSE {Restamped(votes[Len(votes)].state, Id(Len(votes) + 1))}

\* Rule 4.
MayLookUp(s, base, k) == base.recent[k] # None \/ s.commitPoint >= Max({base.floor, s.acks.floor})

LookUp(s, base, k) == IF base.recent[k] # None THEN base.recent[k] ELSE s.rows[k]

\* Rule 7.
Time(s, clock) == Max({clock, s.acks.horizon})

Live(entry, time) == IF entry.expiry > time THEN entry.content ELSE 0

\* Rule 8. An operation that finds no space waits, which needs no action.
IsIgnored(sentAt, clock) == sentAt + Retention <= clock

\* The operation may be a first request or a change to a hold.
Written(s, base, k, clock) ==
  LET id == Id(Len(votes) + 1)
      expiry == Max({LookUp(s, base, k).expiry, Time(s, clock) + Retention})
  IN [base EXCEPT !.recent[k] = [stamp |-> id, content |-> id, expiry |-> expiry]]

\* A sweep gives an entry the earliest expiry, unless it may have been purged (state-machine.md, "Sweeping").
Swept(s, base, k) ==
  LET entry == LookUp(s, base, k)
  IN IF entry.expiry <= Max({Retention, s.acks.horizon}) THEN base
     ELSE [base EXCEPT !.recent[k] = [stamp |-> Id(Len(votes) + 1), content |-> entry.content, expiry |-> Retention]]

ProposeOn(n, base, write, clock, outcome) ==
  LET s == AsProposer(n)
      k == IF write > Shortens THEN write - Shortens ELSE write
      state == IF k = 0 THEN base ELSE IF write > Shortens THEN Swept(s, base, k) ELSE Written(s, base, k, clock)
  IN /\ IF k = 0 THEN TRUE ELSE MayLookUp(s, base, k)
     /\ votes' = Append(votes, [state |-> state, outcome |-> outcome, proposer |-> n, acks |-> s.acks])
     /\ Write(n, s)
     /\ UNCHANGED <<slots, catchUp>>

Propose(n) ==
  /\ Len(votes) < MaxVotes
  /\ n \in Hasty \/ store[n].commitPoint >= Id(Len(votes))
  /\ \E base \in Bases(n) : \E k \in Writes[Len(votes) + 1] : \E clock \in Clocks : \E outcome \in Outcomes :
       ProposeOn(n, base, k, clock, outcome)

----------------------------------------------------------------------------------------------
(* Commit points *)

\* Rule 5: the node has the rows of all entries that its chosen vote no longer carries.
HasEvictedRows(s) == s.commitPoint >= Max({s.chosen.state.floor, s.acks.floor})

NextSlot(s) == s.commitPoint \div 2 + 1

Advance(n) ==
  LET s == store[n]
      i == NextSlot(s)
  IN /\ i <= Len(votes)
     /\ votes[i].proposer = n /\ slots[i] = OpenSlot
     /\ s.chosen.id = Id(i) \/ (s.chosen.id > Id(i) /\ HasEvictedRows(s))
     /\ slots' = [slots EXCEPT ![i] = [vote |-> s.chosen, acks |-> s.acks]]
     /\ Write(n, [s EXCEPT !.commitPoint = Id(i)])
     /\ UNCHANGED <<votes, catchUp>>

\* A new leader recovers whatever is chosen below its term. It may miss an open vote that its own first write builds on.
Establish(n, i) ==
  LET s == store[n]
      highest == Id(Max({0} \cup ChosenUpTo(Id(i))))
  IN /\ Id(i) + 1 > s.commitPoint
     /\ i < Len(votes) \/ votes[i].outcome = "chosen"
     /\ s.commitPoint >= highest \/ (s.chosen.id >= highest /\ HasEvictedRows(s))
     /\ Write(n, [s EXCEPT !.commitPoint = Id(i) + 1])
     /\ UNCHANGED <<votes, slots, catchUp>>

\* An advance has only the vote of its last slot. Of each earlier one, it carries the new entries as rows.
CarriedRows(from, to) ==
  [k \in Keys |->
     LET rows == {None} \cup {Above(slots[i].vote.state.recent, Id(i) - 1)[k] : i \in from..(to - 1)}
     IN CHOOSE row \in rows : \A other \in rows : other.stamp <= row.stamp]

Follow(n, to) ==
  LET from == NextSlot(store[n])
      s == WithRows(WithAcks(store[n], slots[to].acks), CarriedRows(from, to))
  IN /\ from <= to
     /\ \A i \in from..to : slots[i] # OpenSlot
     /\ Write(n, [WithChosen(s, slots[to].vote) EXCEPT !.commitPoint = Id(to)])
     /\ UNCHANGED <<votes, slots, catchUp>>

----------------------------------------------------------------------------------------------
(* Catch-up. Each page is a snapshot of the disk of any peer. *)

Finish(n, s, target) ==
  /\ Write(n, [s EXCEPT !.commitPoint = Max({@, target})])
  /\ catchUp' = [catchUp EXCEPT ![n] = NoCatchUp]

\* The first stage transfers the counters. It may replace a catch-up that was abandoned.
CountersPage(n, peer) ==
  LET page == disk[peer]
      start == store[n].commitPoint
      s == WithChosen(WithAcks(store[n], page.acks), Effective(page))
  IN /\ page.commitPoint > start
     /\ IF page.highestStamp > start
        THEN Write(n, s) /\ catchUp' = [catchUp EXCEPT ![n] = [start |-> start, target |-> page.commitPoint, next |-> 1]]
        ELSE Finish(n, s, page.commitPoint)
     /\ UNCHANGED <<votes, slots>>

\* The second stage transfers the rows above `start`, even those above `target`.
EntriesPage(n, peer) ==
  LET run == catchUp[n]
      sender == disk[peer]
      rows == [k \in Keys |-> IF k = run.next THEN sender.rows[k] ELSE None]
      s == WithRows(WithAcks(store[n], sender.acks), Above(rows, run.start))
  IN /\ run # NoCatchUp
     /\ sender.commitPoint >= run.target
     /\ IF run.next = Max(Keys) THEN Finish(n, s, run.target)
        ELSE Write(n, s) /\ catchUp' = [catchUp EXCEPT ![n].next = @ + 1]
     /\ UNCHANGED <<votes, slots>>

----------------------------------------------------------------------------------------------
(* Purging *)

\* Rule 6.
PurgeRecord(n) ==
  LET s == store[n]
      stamps == Stamps(s.chosen.state.recent)
  IN /\ s.chosen # NoVote /\ s.chosen.id <= s.commitPoint
     /\ IsOnMajority(Max(stamps))
     /\ Write(n, [s EXCEPT !.chosen = NoVote, !.acks.floor = Max({@, s.chosen.state.floor} \cup stamps)])
     /\ UNCHANGED <<votes, slots, catchUp>>

\* Rule 7. A row may be purged at any age: safety comes from the horizon, not from clocks.
\* If a sweep can lower its expiry, the horizon doesn't cover the earlier row, so every node must have replaced that.
MayBeSwept(k) == \E i \in 1..MaxVotes : Shortens + k \in Writes[i]

IsOnAll(stamp) == \A m \in Nodes : stamp <= disk[m].commitPoint

PurgeRow(n, k) ==
  /\ store[n].rows[k] # None
  /\ MayBeSwept(k) => IsOnAll(store[n].rows[k].stamp)
  /\ Write(n, [store[n] EXCEPT !.rows[k] = None, !.acks.horizon = Max({@, store[n].rows[k].expiry})])
  /\ UNCHANGED <<votes, slots, catchUp>>

----------------------------------------------------------------------------------------------

Next ==
  \/ \E n \in Lazy : Flush(n) \/ Crash(n)
  \/ \E n \in Proposers : Propose(n) \/ Advance(n)
  \/ \E n \in Proposers : \E i \in 1..Len(votes) : votes[i].proposer = n /\ Learn(n, i)
  \/ \E n \in Learners : (\E i \in 1..Len(votes) : Learn(n, i)) \/ (\E peer \in Nodes \ {n} : Fetch(n, peer))
  \/ \E n \in Successors : \E i \in 1..Len(votes) : Establish(n, i)
  \/ \E n \in Followers : \E to \in 1..Len(votes) : Follow(n, to)
  \/ \E n \in Laggards : \E peer \in Nodes \ {n} : CountersPage(n, peer) \/ EntriesPage(n, peer)
  \/ \E n \in Purgers : PurgeRecord(n)
  \/ \E n \in Expirers : \E k \in Keys : PurgeRow(n, k)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------------------------
(* Invariants *)

\* The entry as the last of these votes had it, whatever has been evicted or purged since.
LastIn(indexes, k) ==
  LET having == {i \in indexes : votes[i].state.recent[k] # None}
  IN IF having = {} THEN None ELSE votes[Max(having)].state.recent[k]

Covers(s, k, entry) == s.rows[k].stamp >= entry.stamp \/ entry.expiry <= s.acks.horizon

\* Whichever node proposes next finds exactly the chain's entry, unless that has expired by the node's time.
LookupsAgree ==
  \A n \in Nodes : \A base \in Bases(n) : \A k \in Keys : \A clock \in Clocks :
    LET s == AsProposer(n)
    IN MayLookUp(s, base, k) =>
         Live(LookUp(s, base, k), Time(s, clock)) = Live(LastIn(1..Len(votes), k), Time(s, clock))

\* A delayed copy of a request is never applied again, by a proposer whose clock isn't behind a purge.
AppliedOnce ==
  \A n \in Nodes : \A base \in Bases(n) : \A k \in Keys : \A clock \in Clocks :
    LET s == AsProposer(n)
        entry == LastIn(1..Len(votes), k)
    IN entry # None /\ MayLookUp(s, base, k) /\ clock >= s.acks.horizon =>
         IsIgnored(entry.expiry - Retention, clock) \/ Live(LookUp(s, base, k), Time(s, clock)) # 0

\* The commit point invariant for rows, in memory and on disk.
RowsAreComplete ==
  \A n \in Nodes : \A s \in {store[n], disk[n]} : \A k \in Keys : Covers(s, k, LastIn(ChosenUpTo(s.commitPoint), k))

\* An entry that a node's chosen state no longer carries is on the disks of a majority, unless they have purged it.
EntriesAreOnMajority ==
  \A n \in Nodes : \A k \in Keys :
    store[n].chosen.state.recent[k] = None =>
      IsMajority({m \in Nodes : Covers(disk[m], k, LastIn(ChosenUpTo(Effective(store[n]).id), k))})
==============================================================================================

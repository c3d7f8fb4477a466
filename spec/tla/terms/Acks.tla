----------------------------------------- MODULE Acks -----------------------------------------
(* Ack numbers and pending increments (rules 9 and 10 in README.md).                                            *)
(*                                                                                                              *)
(* This module assumes what Terms.tla shows: the chosen states of a register form one chain, and a node holds   *)
(* one of them, or the zero state in place of a dead one. A proposer extends the chain in one step if it holds  *)
(* the last state. Origins are independent of each other, so there is only one.                                 *)
EXTENDS Integers, Sequences, FiniteSets

CONSTANTS
  Nodes,
  Origin,
  Proposers,
  Readers,     \* one of these nodes may run a read
  Registers,
  Kinds,       \* the batches that clients send: "add" or "delete"
  Lazy,        \* the nodes that flush in a separate step, and may crash
  MaxBatches,
  MaxStates,   \* the length of a register's chain
  MaxCrashes

VARIABLES
  chain,     \* per register, the batch that each chosen state applied
  store,     \* per node, everything that it has written
  disk,      \* per node, its store as of the last flush
  waiting,   \* per register, the batch that the origin waits for
  next,      \* the origin's next batch number; the tens are its incarnation
  batches,   \* all batches that were ever submitted
  sent,      \* every state that was ever sent, with the ack number that goes ahead of it
  answered,  \* a history variable: the batches that were durably pending, and so may have had a 202
  read,
  crashes

vars == <<chain, store, disk, waiting, next, batches, sent, answered, read, crashes>>

Max(numbers) == CHOOSE highest \in numbers : \A number \in numbers : number <= highest

Min(numbers) == CHOOSE lowest \in numbers : \A number \in numbers : lowest <= number

NoBatch == [number |-> 0, register |-> 0, kind |-> "none"]

\* `record` is the origin's batch record: the number of its last batch, or 0.
Zero == [isLive |-> FALSE, record |-> 0]

\* `held` is the node's effective chosen vote: a position in the chain, and a state.
EmptyStore == [held |-> [r \in Registers |-> [index |-> 0, state |-> Zero]], ack |-> 0,
               pending |-> [r \in Registers |-> NoBatch]]

NoRead == [stage |-> "none", node |-> 0, register |-> 0, required |-> {}, floor |-> 0, pending |-> 0]

Init ==
  /\ chain = [r \in Registers |-> <<>>]
  /\ store = [n \in Nodes |-> EmptyStore]
  /\ disk = store
  /\ waiting = [r \in Registers |-> NoBatch]
  /\ next = 1
  /\ batches = {}
  /\ sent = {}
  /\ answered = {}
  /\ read = NoRead
  /\ crashes = 0

----------------------------------------------------------------------------------------------
(* Durability *)

Pending(s) == {s.pending[r] : r \in Registers} \ {NoBatch}

WriteAndFlush(n, s) ==
  /\ store' = [store EXCEPT ![n] = s]
  /\ disk' = [disk EXCEPT ![n] = s]
  /\ answered' = answered \cup Pending(s)

Write(n, s) ==
  IF n \in Lazy THEN store' = [store EXCEPT ![n] = s] /\ UNCHANGED <<disk, answered>> ELSE WriteAndFlush(n, s)

Flush(n) ==
  /\ disk[n] # store[n]
  /\ WriteAndFlush(n, store[n])
  /\ UNCHANGED <<chain, waiting, next, batches, sent, read, crashes>>

Crash(n) ==
  /\ crashes < MaxCrashes
  /\ crashes' = crashes + 1
  /\ WriteAndFlush(n, disk[n])
  /\ waiting' = IF n = Origin THEN disk[n].pending ELSE waiting
  /\ next' = IF n = Origin THEN 10 * (crashes + 1) + 1 ELSE next
  /\ read' = IF read.node = n THEN NoRead ELSE read
  /\ UNCHANGED <<chain, batches, sent>>

----------------------------------------------------------------------------------------------
(* The origin *)

Submit(r, kind) ==
  LET batch == [number |-> next, register |-> r, kind |-> kind]
  IN /\ waiting[r] = NoBatch
     /\ Cardinality(batches) < MaxBatches
     /\ waiting' = [waiting EXCEPT ![r] = batch]
     /\ next' = next + 1
     /\ batches' = batches \cup {batch}
     /\ UNCHANGED <<chain, store, disk, sent, answered, read, crashes>>

\* An increment that takes too long becomes pending ...
MakePending(r) ==
  /\ waiting[r].kind = "add" /\ store[Origin].pending[r] = NoBatch
  /\ Write(Origin, [store[Origin] EXCEPT !.pending[r] = waiting[r]])
  /\ UNCHANGED <<chain, waiting, next, batches, sent, read, crashes>>

\* ... and any other operation times out.
TimeOut(r) ==
  /\ waiting[r].kind = "delete"
  /\ waiting' = [waiting EXCEPT ![r] = NoBatch]
  /\ UNCHANGED <<chain, store, disk, next, batches, sent, answered, read, crashes>>

Complete(r) ==
  /\ waiting[r] # NoBatch
  /\ store[Origin].held[r].state.record >= waiting[r].number
  /\ waiting' = [waiting EXCEPT ![r] = NoBatch]
  /\ Write(Origin, [store[Origin] EXCEPT !.pending[r] = NoBatch])
  /\ UNCHANGED <<chain, next, batches, sent, read, crashes>>

\* The lowest number that the origin still waits for, or that a crash could bring back as pending.
RaiseAck ==
  LET open == ({waiting[r] : r \in Registers} \ {NoBatch}) \cup Pending(disk[Origin])
      ack == Min({next} \cup {batch.number : batch \in open})
  IN /\ ack > store[Origin].ack
     /\ Write(Origin, [store[Origin] EXCEPT !.ack = ack])
     /\ UNCHANGED <<chain, waiting, next, batches, sent, read, crashes>>

----------------------------------------------------------------------------------------------
(* Passing on states and ack numbers *)

WithAcks(s, source) == [s EXCEPT !.ack = Max({@, source.ack})]

\* A state is sent as soon as it exists, which gives it the lowest ack number that can accompany it.
WriteAndSend(n, r, s) ==
  /\ Write(n, s)
  /\ sent' = sent \cup {[register |-> r, held |-> s.held[r], ack |-> s.ack]}

Learn(n, m) ==
  /\ m.held.index >= store[n].held[m.register].index /\ m.held # store[n].held[m.register]
  /\ Write(n, [WithAcks(store[n], m) EXCEPT !.held[m.register] = m.held])
  /\ UNCHANGED <<chain, waiting, next, batches, sent, read, crashes>>

Heartbeat(n, peer) ==
  /\ WithAcks(store[n], store[peer]) # store[n]
  /\ Write(n, WithAcks(store[n], store[peer]))
  /\ UNCHANGED <<chain, waiting, next, batches, sent, read, crashes>>

----------------------------------------------------------------------------------------------
(* Proposers *)

Base(n, r) == store[n].held[r].state

\* A new state omits a batch record that is below the ack number.
Extend(n, r, batch, state) ==
  LET trimmed == [state EXCEPT !.record = IF @ < store[n].ack THEN 0 ELSE @]
  IN /\ store[n].held[r].index = Len(chain[r]) /\ Len(chain[r]) < MaxStates
     /\ chain' = [chain EXCEPT ![r] = Append(@, batch)]
     /\ WriteAndSend(n, r, [store[n] EXCEPT !.held[r] = [index |-> Len(chain[r]) + 1, state |-> trimmed]])
     /\ UNCHANGED <<waiting, next, batches, read, crashes>>

\* A batch may reach any proposer and wait in its queue for any time, so the ack number is checked only now.
Apply(n, batch) ==
  LET r == batch.register
      base == Base(n, r)
      state == [base EXCEPT !.isLive = batch.kind # "delete", !.record = batch.number]
  IN /\ batch.number > base.record /\ batch.number >= store[n].ack
     /\ Extend(n, r, batch, state)

\* A batch from another origin matters here only if the new state omits this origin's batch record.
Rewrite(n, r) ==
  /\ 0 < Base(n, r).record /\ Base(n, r).record < store[n].ack
  /\ Extend(n, r, NoBatch, Base(n, r))

Purge(n, r) ==
  LET state == store[n].held[r].state
  IN /\ state # Zero /\ ~state.isLive
     /\ state.record = 0 \/ state.record < store[n].ack
     /\ WriteAndSend(n, r, [store[n] EXCEPT !.held[r].state = Zero])
     /\ UNCHANGED <<chain, waiting, next, batches, read, crashes>>

----------------------------------------------------------------------------------------------
(* A read that the origin replies to *)

\* A round yields at least the last state that was chosen when it began. `required` is a history variable.
StartRead(n, r) ==
  /\ read = NoRead
  /\ read' = [stage |-> "asking", node |-> n, register |-> r, floor |-> Len(chain[r]), pending |-> 0,
              required |-> {batch \in answered : batch.register = r}]
  /\ UNCHANGED <<chain, store, disk, waiting, next, batches, sent, answered, crashes>>

AnswerRead ==
  /\ read.stage = "asking"
  /\ read' = [read EXCEPT !.stage = "answered", !.floor = Max({@, disk[Origin].held[read.register].index}),
                          !.pending = disk[Origin].pending[read.register].number]
  /\ UNCHANGED <<chain, store, disk, waiting, next, batches, sent, answered, crashes>>

ReadersVote == store[read.node].held[read.register]

\* No state may ever show an acknowledged watermark again. It was applied, so a new round includes it.
RestartRead ==
  /\ read.stage = "answered"
  /\ ReadersVote.state.record < read.pending /\ read.pending < store[read.node].ack
  /\ read' = [read EXCEPT !.floor = Len(chain[read.register]), !.pending = 0]
  /\ UNCHANGED <<chain, store, disk, waiting, next, batches, sent, answered, crashes>>

MayReturn ==
  /\ read.stage = "answered"
  /\ ReadersVote.index >= read.floor
  /\ read.pending <= ReadersVote.state.record

----------------------------------------------------------------------------------------------

Next ==
  \/ \E n \in Lazy : Flush(n) \/ Crash(n)
  \/ \E r \in Registers : MakePending(r) \/ TimeOut(r) \/ Complete(r) \/ \E kind \in Kinds : Submit(r, kind)
  \/ RaiseAck
  \/ \E n \in Nodes : (\E m \in sent : Learn(n, m)) \/ (\E peer \in Nodes : Heartbeat(n, peer))
  \/ \E n \in Proposers : \E batch \in batches : Apply(n, batch)
  \/ \E n \in Proposers : \E r \in Registers : Rewrite(n, r) \/ Purge(n, r)
  \/ \E n \in Readers : \E r \in Registers : StartRead(n, r)
  \/ AnswerRead
  \/ RestartRead

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------------------------
(* Invariants *)

AppliedUpTo(r, index) == {chain[r][i] : i \in 1..index}

\* No batch counts twice.
CountedOnce ==
  \A r \in Registers : \A i, j \in 1..Len(chain[r]) : chain[r][i] = chain[r][j] /\ chain[r][i] # NoBatch => i = j

\* The origin never waits for a batch that proposers ignore and that states may omit.
NeverStranded == \A r \in Registers : waiting[r] # NoBatch => \A n \in Nodes : waiting[r].number >= store[n].ack

\* An increment that was answered with 202 is applied, or is still durably pending.
Kept202 ==
  \A batch \in answered :
    batch \in Pending(disk[Origin]) \cup AppliedUpTo(batch.register, Len(chain[batch.register]))

\* A read includes every increment that the origin had answered with 202 when the read started.
ReadsInclude202 == MayReturn => read.required \subseteq AppliedUpTo(read.register, ReadersVote.index)
==============================================================================================

--------------------------------------- MODULE ClosedTime ---------------------------------------
(* The closed time (docs/internals/protocol.md, "Closed time" and "Finalizing"), with clocks that step forward and back.
   One value ends at the time `End`. It stands for a counter with a TTL, which `Closer` purges, and for a period,
   which it bills. Both are called sealing here. *)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
  Rivals,    \* The nodes that may propose in a ballot above the term: none, or one.
  Crashers,  \* The nodes that may crash.
  MaxSlots,
  MaxEra

VARIABLES
  walls,     \* A majority of the wall clocks is "before" End, "after" it, or "back" before it.
  wasBack,
  known,     \* Each node's closed times, as a set of <<era, time>>.
  disk,
  slots,     \* The states that the leader has proposed in its term. Each may be chosen, at any later time.
  leads,
  commit,    \* The commit point of Closer.
  promised,  \* The nodes that have promised the higher ballot.
  rival,     \* Empty, or the state that was proposed in that ballot.
  round      \* Closer's progress.

vars == <<walls, wasBack, known, disk, slots, leads, commit, promised, rival, round>>

Nodes == {1, 2, 3}
Leader == 1
Closer == 2
End == 1

\* A node's clock follows a step at any later time, so it may show any time that the wall clocks have had.
Clocks == IF walls = "before" THEN {0} ELSE {0, End}

IsMajority(some) == 2 * Cardinality(some) > Cardinality(Nodes)
EraOf(closed) == CHOOSE e \in 0..MaxEra : (\E c \in closed : c[1] = e) /\ (\A c \in closed : c[1] <= e)
IsClosedFor(closed, era) == \E c \in closed : c[1] >= era /\ c[2] >= End

\* `life` counts how often the value has started over. `isStillborn` is a history variable.
First == [exists |-> TRUE, life |-> 0, amount |-> 0, era |-> 0, isStillborn |-> FALSE]
StateAt(slot) == IF slot = 0 THEN First ELSE slots[slot]

Init ==
  /\ walls = "before"
  /\ wasBack = FALSE
  /\ known = [n \in Nodes |-> {<<0, 0>>}]
  /\ disk = [n \in Nodes |-> {<<0, 0>>}]
  /\ slots = <<>>
  /\ leads = TRUE
  /\ commit = 0
  /\ promised = {}
  /\ rival = {}
  /\ round = [phase |-> "idle", era |-> 0, replies |-> {}, last |-> 0]

Step ==
  /\ walls' = IF walls = "after" THEN "back" ELSE "after"
  /\ wasBack' = (wasBack \/ walls = "after")
  /\ UNCHANGED <<known, disk, slots, leads, commit, promised, rival, round>>

\* Rule 1: closed times precede every message.
Send(from, to) ==
  /\ known' = [known EXCEPT ![to] = known[to] \cup known[from]]
  /\ UNCHANGED <<walls, wasBack, disk, slots, leads, commit, promised, rival, round>>

Crash(n) ==
  /\ known' = [known EXCEPT ![n] = disk[n]]
  /\ leads' = (leads /\ n # Leader)
  /\ UNCHANGED <<walls, wasBack, disk, slots, commit, promised, rival, round>>

IsBehind(closed, now) == now < End /\ IsClosedFor(closed, EraOf(closed))

\* Rule 4.
BeginEra(n) ==
  /\ IsBehind(known[n], 0)
  /\ walls = "back"
  /\ EraOf(known[n]) < MaxEra
  /\ known' = [known EXCEPT ![n] = known[n] \cup {<<EraOf(known[n]) + 1, 0>>}]
  /\ UNCHANGED <<walls, wasBack, disk, slots, leads, commit, promised, rival, round>>

\* Rule 5. A write before End adds to the value, or starts it over if it has ended.
Write(base, closed, now) ==
  LET isLive == base.exists /\ ~IsClosedFor(closed, base.era)
      stamp == EraOf(closed)
  IN IF now >= End THEN [base EXCEPT !.exists = FALSE]
     ELSE [exists |-> TRUE, life |-> IF isLive THEN base.life ELSE base.life + 1,
           amount |-> IF isLive THEN base.amount + 1 ELSE 1,
           era |-> stamp, isStillborn |-> IsClosedFor(closed, stamp)]

\* Rule 3.
MayApply(closed, now) == ~IsBehind(closed, now)

Propose(now) ==
  /\ leads /\ Leader \notin promised
  /\ Len(slots) < MaxSlots
  /\ MayApply(known[Leader], now)
  /\ slots' = Append(slots, Write(StateAt(Len(slots)), known[Leader], now))
  /\ UNCHANGED <<walls, wasBack, known, disk, leads, commit, promised, rival, round>>

Advance ==
  /\ commit < Len(slots)
  /\ commit' = commit + 1
  /\ UNCHANGED <<walls, wasBack, known, disk, slots, leads, promised, rival, round>>

\* A promise is flushed, and then reaches the rival.
Promise(n, r) ==
  /\ n \notin promised
  /\ promised' = promised \cup {n}
  /\ disk' = [disk EXCEPT ![n] = known[n]]
  /\ known' = [known EXCEPT ![r] = known[r] \cup known[n]]
  /\ UNCHANGED <<walls, wasBack, slots, leads, commit, rival, round>>

ProposeAbove(r, now) ==
  /\ IsMajority(promised) /\ rival = {}
  /\ MayApply(known[r], now)
  /\ \E slot \in commit..Len(slots) : rival' = {Write(StateAt(slot), known[r], now)}
  /\ UNCHANGED <<walls, wasBack, known, disk, slots, leads, commit, promised, round>>

\* Rule 2, and Finalizing, 1.
Close ==
  /\ round.phase = "idle" /\ End \in Clocks
  /\ known' = [known EXCEPT ![Closer] = known[Closer] \cup {<<EraOf(known[Closer]), End>>}]
  /\ round' = [round EXCEPT !.phase = "asking", !.era = EraOf(known[Closer])]
  /\ UNCHANGED <<walls, wasBack, disk, slots, leads, commit, promised, rival>>

Reply(n) ==
  /\ round.phase = "asking"
  /\ n \notin promised \cup round.replies
  /\ (n = Leader => leads)
  /\ known' = [known EXCEPT ![n] = known[n] \cup {<<round.era, End>>}]
  /\ disk' = [disk EXCEPT ![n] = known[n] \cup {<<round.era, End>>}]
  /\ round' = [round EXCEPT !.replies = round.replies \cup {n},
                            !.last = IF n = Leader THEN Len(slots) ELSE round.last]
  /\ UNCHANGED <<walls, wasBack, slots, leads, commit, promised, rival>>

\* Finalizing, 2 and 3, and rule 6. From here on, `last` is the slot of the sealed state.
Seal ==
  /\ round.phase = "asking"
  /\ IsMajority(round.replies)
  /\ Leader \in round.replies
  /\ commit >= round.last
  /\ StateAt(commit).era <= round.era
  /\ round' = [round EXCEPT !.phase = "sealed", !.last = commit]
  /\ UNCHANGED <<walls, wasBack, known, disk, slots, leads, commit, promised, rival>>

Next ==
  \/ Step \/ Advance \/ Close \/ Seal
  \/ \E now \in Clocks : Propose(now)
  \/ \E n \in Nodes : Reply(n) \/ BeginEra(n)
  \/ \E n \in Nodes : \E m \in Nodes : Send(n, m)
  \/ \E n \in Crashers : Crash(n)
  \/ \E r \in Rivals : (\E n \in Nodes : Promise(n, r)) \/ (\E now \in Clocks : ProposeAbove(r, now))

Spec == Init /\ [][Next]_vars

Proposed == {slots[slot] : slot \in 1..Len(slots)} \cup rival
Sealed == StateAt(round.last)

\* No vote that may still be chosen adds to a value that was purged or billed.
EndIsFinal ==
  round.phase = "sealed" => \A s \in Proposed : s.life = Sealed.life => s.amount <= Sealed.amount

\* A linearizable read hears from a majority, and so learns that the value has ended, whatever its own clock shows.
ReadsSeeTheEnd ==
  round.phase = "sealed" => ~IsMajority({n \in Nodes : ~IsClosedFor(known[n], Sealed.era)})

\* Unless the wall clocks go back, a period gets no further row once it is billed.
NothingAppears ==
  (round.phase = "sealed" /\ ~wasBack) => \A s \in Proposed : s.life <= Sealed.life

\* A value that is written after the clocks were set back doesn't end at once.
NewValuesLast == \A s \in Proposed : ~s.isStillborn
================================================================================================

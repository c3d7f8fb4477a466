--------------------------------------- MODULE ClosedTime ---------------------------------------
(* The early purge of one counter by one node (docs/protocol.md, "Purging", rule 5, and src/sync/purge.ts).
   All nodes know that the counter expires at `Expiry`. A renewal removes its TTL. *)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
  Nodes,      \* The voters of the term's epoch.
  NextNodes,  \* The voters of the next epoch, or `Nodes` if there is none.
  Promisers,  \* The nodes that may promise a ballot above the term.
  MaxSlots,
  Skew        \* How far apart two synchronized clocks can be.

VARIABLES
  now,
  slots,      \* The votes of the term. Each renews the counter, or writes another one.
  commit,     \* Each node's commit point.
  promised,   \* The nodes that have promised the higher ballot.
  rival,      \* Whether a renewal was proposed in that ballot.
  own         \* The state of the node that purges.

vars == <<now, slots, commit, promised, rival, own>>

Self == 1
Expiry == 1
Clocks == now..(now + Skew)
Min(a, b) == IF a < b THEN a ELSE b
IsMajority(some, all) == 2 * Cardinality(some) > Cardinality(all)
IsRenewedBy(last) == \E s \in 1..last : slots[s].renews

Init ==
  /\ now = 0
  /\ slots = <<>>
  /\ commit = [n \in Nodes |-> 0]
  /\ promised = {}
  /\ rival = FALSE
  /\ own = [voters |-> Nodes, heard |-> [n \in Nodes |-> 0], higher |-> FALSE,
            witness |-> 0, time |-> 0, closed |-> 0, purged |-> FALSE]

Tick ==
  /\ now < Expiry
  /\ now' = now + 1
  /\ UNCHANGED <<slots, commit, promised, rival, own>>

\* A proposer renews only a counter that is alive by its own clock.
Propose ==
  /\ Len(slots) < MaxSlots
  /\ \E t \in Clocks : slots' = Append(slots, [time |-> t, renews |-> t < Expiry])
  /\ UNCHANGED <<now, commit, promised, rival, own>>

Advance(n) ==
  /\ commit[n] < Len(slots)
  /\ commit' = [commit EXCEPT ![n] = @ + 1]
  /\ UNCHANGED <<now, slots, promised, rival, own>>

Promise(n) ==
  /\ n \in Promisers
  /\ promised' = promised \cup {n}
  /\ own' = [own EXCEPT !.higher = (own.higher \/ n = Self)]
  /\ UNCHANGED <<now, slots, commit, rival>>

ProposeAbove ==
  /\ IsMajority(promised, Nodes)
  /\ now < Expiry
  /\ rival' = TRUE
  /\ UNCHANGED <<now, slots, commit, promised, own>>

\* Whatever a delayed heartbeat permits, one that arrives at once permits too.
Heartbeat(n) ==
  /\ n # Self
  /\ own' = [own EXCEPT !.heard[n] = commit[n], !.higher = (own.higher \/ n \in promised)]
  /\ UNCHANGED <<now, slots, commit, promised, rival>>

EnterEpoch ==
  /\ own' = [own EXCEPT !.voters = NextNodes]
  /\ UNCHANGED <<now, slots, commit, promised, rival>>

\* Votes are chosen out of order, so any of them can be the highest chosen one.
Witness ==
  /\ own.witness = 0
  /\ \E w \in 1..Len(slots) : \E c \in Clocks :
       own' = [own EXCEPT !.witness = w, !.time = Min(c, slots[w].time)]
  /\ UNCHANGED <<now, slots, commit, promised, rival>>

HasPassed(m) == (IF m = Self THEN commit[m] ELSE own.heard[m]) >= own.witness

Close ==
  /\ own.witness > 0
  /\ HasPassed(Self)
  /\ IsMajority({v \in own.voters : HasPassed(v)}, own.voters)
  /\ ~own.higher
  /\ own.voters = Nodes
  /\ own' = [own EXCEPT !.closed = own.time]
  /\ UNCHANGED <<now, slots, commit, promised, rival>>

\* The node sees no renewal before its commit point covers it, which is the worst case.
Purge ==
  /\ ~IsRenewedBy(commit[Self])
  /\ Expiry + Skew <= own.closed
  /\ own' = [own EXCEPT !.purged = TRUE]
  /\ UNCHANGED <<now, slots, commit, promised, rival>>

Next ==
  \/ Tick \/ Propose \/ ProposeAbove \/ EnterEpoch \/ Witness \/ Close \/ Purge
  \/ \E n \in Nodes : Advance(n) \/ Promise(n) \/ Heartbeat(n)

Spec == Init /\ [][Next]_vars

\* Any renewal that was proposed may yet be chosen, after a read has found the counter missing.
PurgeIsFinal == own.purged => (~rival /\ ~IsRenewedBy(Len(slots)))
================================================================================================

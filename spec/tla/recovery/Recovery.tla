---------------------------------------- MODULE Recovery ----------------------------------------
(* All-or-nothing requests under one key, and their recovery (docs/internals/state-machine.md, "Recovery").
   Each counter is a linearizable register. A fence has the same effect as a hold that is declined, so recovery is an attempt
   that places nothing. It may start at any time, because the hold that prompts it may come from a stale replica. *)
EXTENDS Naturals

CONSTANTS
  Requests,    \* A subset of 1..3. Request 2 is request 1 with other limits. Request 3 is a different one with the same key.
  Parts,       \* The counters of requests 1 and 2.
  OtherParts,  \* The counters of request 3.
  Nodes,       \* Each node runs any number of attempts, one at a time.
  Times,       \* The values that the clock takes, starting with 0.
  MaxLag,      \* How far a proposer's clock may be behind.
  Late,        \* The counters on which a hold may be chosen long after it was placed.
  Deletable,   \* The counters that may be deleted.
  SlowBarrier  \* Whether other steps can happen between the start of a barrier and its purge.

VARIABLES
  entry,       \* Each counter's entry for the key.
  attempt,     \* Each node's attempt.
  clock,
  horizon,
  barrier,     \* The horizon may be raised to below this time.
  commits      \* History: how often each counter has committed request 1 or 2.

vars == <<entry, attempt, clock, horizon, barrier, commits>>

\* The tightest case: an entry may expire as soon as the attempt that renewed it has timed out.
Timeout == 1
Retention == 1
Never == 99

Max(x1, x2) == IF x1 > x2 THEN x1 ELSE x2
Min(y1, y2) == IF y1 < y2 THEN y1 ELSE y2

Counters == Parts \cup OtherParts
PartsOf(pr) == IF pr = 3 THEN OtherParts ELSE Parts

\* Rule 8.
Identity(ir) == IF ir = 3 THEN 3 ELSE 1

\* The other statuses are "held", "committed", "rejected", and "open" for a hold whose vote isn't chosen yet.
Absent == [status |-> "absent", request |-> 0, isDeleted |-> FALSE,
           placedAt |-> 0, timestamp |-> 0, expiresAt |-> 0]

\* `lastHeld` is the latest placement of a held part, and `firstCommit` the earliest timestamp of a committed one.
Idle == [phase |-> "idle", request |-> 0, start |-> Never, replied |-> {},
         timestamp |-> 0, lastHeld |-> 0, firstCommit |-> Never]

NewAttempt(nr) == [Idle EXCEPT !.phase = "first", !.request = nr]

Init ==
  /\ entry = [c \in Counters |-> Absent]
  /\ attempt = [n \in Nodes |-> Idle]
  /\ clock = 0
  /\ horizon = 0
  /\ barrier = 0
  /\ commits = [c \in Counters |-> 0]

(* What an operation does to an entry. Parameters have unique names, because tla-checker confuses them otherwise. *)

ProposerClocks == {pc \in Times : pc <= clock /\ clock <= pc + MaxLag}
EntryTime(et) == Max(et, horizon)
Renewed(re, rt) == [re EXCEPT !.expiresAt = Max(@, EntryTime(rt) + Retention)]

\* Rule 5.
IsInTime(ia, it) == EntryTime(it) < ia.start + Timeout

Matches(me, ma) == Identity(me.request) = Identity(ma.request)

Created(na, ns, nt) ==
  Renewed([Absent EXCEPT !.status = ns, !.request = na.request,
                         !.placedAt = IF ns = "rejected" THEN 0 ELSE EntryTime(nt)], nt)

\* Rules 1 and 6.
AfterFirst(fe, fa, fs, ft) == IF fe.status = "absent" THEN Created(fa, fs, ft) ELSE Renewed(fe, ft)

\* Rules 2 and 7. A commit doesn't compare digests.
AfterCommit(ce, ca, ct) ==
  IF ce.status # "held" THEN ce
  ELSE Renewed([ce EXCEPT !.status = "committed", !.isDeleted = FALSE, !.timestamp = ca.timestamp],
               Max(ct, ca.timestamp))

AfterAbort(ae, aa, at) ==
  IF ae.status = "absent" THEN Created(aa, "rejected", at)
  ELSE IF ~Matches(ae, aa) THEN Renewed(ae, at)
  ELSE IF ae.status = "committed" THEN ae
  ELSE Renewed([ae EXCEPT !.status = "rejected", !.isDeleted = FALSE, !.placedAt = 0], at)

\* Rules 3 and 4.
Purged(pe, ph) ==
  IF pe.status = "open" \/ (pe.status = "held" /\ ~pe.isDeleted) THEN pe
  ELSE IF pe.expiresAt <= ph THEN Absent ELSE pe

(* Attempts *)

NextRound(xa, xp) ==
  [Idle EXCEPT !.phase = xp, !.request = xa.request, !.start = xa.start]

\* Rules 1, 5 and 7: the attempt `da` after the counter `dc` has replied with the entry `de` at the time `dt`.
AfterReply(da, dc, de, dt) ==
  LET seen == [da EXCEPT !.replied = @ \cup {dc},
                         !.start = Min(@, EntryTime(dt)),
                         !.timestamp = Max(@, de.placedAt),
                         !.lastHeld = IF de.status = "held" THEN Max(@, de.placedAt) ELSE @,
                         !.firstCommit = IF de.status = "committed" THEN Min(@, de.timestamp) ELSE @]
  IN IF ~Matches(de, da) \/ de.status = "rejected" THEN NextRound(seen, "abort")
     ELSE IF seen.lastHeld > seen.firstCommit THEN NextRound(seen, "abort")
     ELSE IF seen.replied = PartsOf(da.request) THEN [NextRound(seen, "commit") EXCEPT !.timestamp = seen.timestamp]
     ELSE seen

\* To keep the model small, each node sticks to one request if there is one for each.
RequestsOf(rn) == IF Requests = Nodes THEN {rn} ELSE Requests

\* This abandons the node's previous attempt, so it also stands for a crash.
Begin(n) ==
  /\ \E r \in RequestsOf(n) : attempt' = [attempt EXCEPT ![n] = NewAttempt(r)]
  /\ UNCHANGED <<entry, clock, horizon, barrier, commits>>

\* The parts are tried in any order, and a rejection ends the round. That includes trying a full part first.
First(n, c, now) ==
  /\ attempt[n].phase = "first"
  /\ c \notin attempt[n].replied
  /\ \E s \in {"held", "rejected"} : \E e \in {AfterFirst(entry[c], attempt[n], s, now)} :
       /\ entry' = [entry EXCEPT ![c] = e]
       /\ attempt' = [attempt EXCEPT ![n] = AfterReply(attempt[n], c, e, now)]
  /\ UNCHANGED <<clock, horizon, barrier, commits>>

Commit(n, c, now) ==
  /\ attempt[n].phase = "commit"
  /\ IsInTime(attempt[n], now)
  /\ \E e \in {AfterCommit(entry[c], attempt[n], now)} :
       /\ entry' = [entry EXCEPT ![c] = e]
       /\ commits' = [commits EXCEPT ![c] = IF e.status # entry[c].status /\ e.request # 3 THEN @ + 1 ELSE @]
  /\ UNCHANGED <<attempt, clock, horizon, barrier>>

\* `replied` collects the parts that confirm the rejection. Any other reply makes the answer a mismatch.
Abort(n, c, now) ==
  /\ attempt[n].phase = "abort"
  /\ IsInTime(attempt[n], now)
  /\ \E e \in {AfterAbort(entry[c], attempt[n], now)} :
       /\ entry' = [entry EXCEPT ![c] = e]
       /\ attempt' = IF Matches(e, attempt[n]) /\ e.status = "rejected"
                       THEN [attempt EXCEPT ![n].replied = @ \cup {c}] ELSE attempt
  /\ UNCHANGED <<clock, horizon, barrier, commits>>

(* The environment *)

\* An operation of a first round whose reply has no effect: it is lost, late or a duplicate, or the node has crashed.
Stray(c, now) ==
  /\ \E r \in Requests, s \in {"held", "rejected", "open"} :
       /\ c \in PartsOf(r)
       /\ s = "open" => c \in Late
       /\ entry' = [entry EXCEPT ![c] = AfterFirst(entry[c], NewAttempt(r), s, now)]
  /\ UNCHANGED <<attempt, clock, horizon, barrier, commits>>

Choose(c) ==
  /\ entry[c].status = "open"
  /\ entry' = [entry EXCEPT ![c].status = "held"]
  /\ UNCHANGED <<attempt, clock, horizon, barrier, commits>>

\* An erase. A delete keeps the hold, so it changes nothing here.
Delete(c) ==
  /\ entry[c].status = "held"
  /\ entry' = [entry EXCEPT ![c] = Purged([entry[c] EXCEPT !.isDeleted = TRUE], horizon)]
  /\ UNCHANGED <<attempt, clock, horizon, barrier, commits>>

Tick ==
  /\ \E t \in Times : t > clock /\ clock' = t
  /\ UNCHANGED <<entry, attempt, horizon, barrier, commits>>

\* Rule 4.
IsLowWaterMark(wt) == wt <= clock /\ \A wc \in Counters : entry[wc].status = "held" => wt <= entry[wc].placedAt

Barrier ==
  /\ SlowBarrier
  /\ \E t \in Times : t > Max(barrier, 1) /\ IsLowWaterMark(t) /\ barrier' = t
  /\ UNCHANGED <<entry, attempt, clock, horizon, commits>>

Purge ==
  /\ \E h \in (horizon + 1)..clock :
       /\ IF SlowBarrier THEN h < barrier ELSE IsLowWaterMark(h + 1)
       /\ horizon' = h
       /\ entry' = [c \in Counters |-> Purged(entry[c], h)]
  /\ UNCHANGED <<attempt, clock, barrier, commits>>

Operate(c, now) ==
  /\ entry[c].status # "open"
  /\ \/ Stray(c, now)
     \/ \E n \in Nodes : c \in PartsOf(attempt[n].request) /\ (First(n, c, now) \/ Commit(n, c, now) \/ Abort(n, c, now))

Next ==
  \/ Tick \/ Barrier \/ Purge
  \/ \E n \in Nodes : Begin(n)
  \/ \E c \in Counters, now \in ProposerClocks : Operate(c, now)
  \/ \E c \in Late : Choose(c)
  \/ \E c \in Deletable : Delete(c)

Spec == Init /\ [][Next]_vars

(* Invariants *)

Has(hc, hs) == entry[hc].status = hs /\ entry[hc].request # 3

AllOrNone == \A c \in Parts, d \in Parts : commits[c] <= commits[d] + (IF Has(d, "held") THEN 1 ELSE 0)

ReportsRejection(ra) == ra.phase = "abort" /\ ra.replied = Parts

\* A rejection lasts for the retention, by the slowest clock.
RejectionIsTrue ==
  \A n \in Nodes :
    (attempt[n].request # 3 /\ ReportsRejection(attempt[n]) /\ horizon + MaxLag < attempt[n].start + Retention)
      => \A c \in Parts : ~Has(c, "held") /\ ~Has(c, "committed")

\* The decision of a recovery that runs now and gets every reply.
RECURSIVE Decided(_)
Decided(ua) ==
  IF ua.phase # "first" THEN ua
  ELSE LET uc == CHOOSE part \in PartsOf(ua.request) : part \notin ua.replied
       IN Decided(AfterReply(ua, uc, AfterFirst(entry[uc], ua, "rejected", clock), clock))

RecoveryFinishes ==
  \A c \in Counters :
    (entry[c].status = "held" /\ \A d \in Late : entry[d].status # "open")
      => \A a \in {Decided(NewAttempt(entry[c].request))} :
           IF a.phase = "commit" THEN AfterCommit(entry[c], a, clock).status = "committed"
           ELSE AfterAbort(entry[c], a, clock).status = "rejected"
================================================================================================

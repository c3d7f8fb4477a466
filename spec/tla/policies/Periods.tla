---------------------------------------- MODULE Periods ----------------------------------------
(* When a period can be billed (docs/internals/state-machine.md, "Closed periods"). There are two periods, and the job
   bills the first. A vote is computed with its proposer's clock, and is chosen or lost any time later. *)
EXTENDS Naturals

CONSTANTS
  End,       \* Of the first period.
  Ends,      \* End, and the times to which a new anchor can move it.
  Expiry,    \* Of the only hold, which is placed in the first period.
  Skew,      \* Each clock reading is up to this much ahead of `time`.
  Grace,     \* FINAL_AFTER_MS.
  Limit,     \* Per period.
  MaxWrites

VARIABLES
  time,
  chosen,    \* The chosen state. `owed` counts what was admitted in the first period, and `total` everything.
  open,      \* Empty, or the state of a vote that may still be chosen.
  job        \* `at` is its clock when it began, and `passed` the end of the last range that lacked the period.

vars == <<time, chosen, open, job>>

Clocks == time..(time + Skew)

Init ==
  /\ time = 0
  /\ chosen = [first |-> 0, second |-> 0, end |-> End, ended |-> FALSE, hold |-> "none", owed |-> 0, total |-> 0]
  /\ open = {}
  /\ job = [phase |-> "idle", at |-> 0, billed |-> 0, passed |-> 0]

Tick ==
  /\ time + Skew < Expiry + Grace
  /\ time' = time + 1
  /\ UNCHANGED <<chosen, open, job>>

\* Rules 1 and 2: the chosen state as of the clock reading `now`.
At(now) ==
  [chosen EXCEPT !.ended = (chosen.ended \/ now >= chosen.end),
                 !.hold = IF chosen.hold = "live" /\ now >= Expiry THEN "over" ELSE chosen.hold]

HasRoom(s) == s.first + (IF s.hold = "live" THEN 1 ELSE 0) < Limit

Add(s) ==
  IF s.ended THEN (IF s.second < Limit THEN [s EXCEPT !.second = @ + 1, !.total = @ + 1] ELSE s)
  ELSE IF HasRoom(s) THEN [s EXCEPT !.total = @ + 1, !.owed = @ + 1, !.first = @ + 1]
  ELSE s

Hold(s) == IF s.hold = "none" /\ ~s.ended /\ HasRoom(s) THEN [s EXCEPT !.hold = "live"] ELSE s

\* Rule 4. The commit of an expired hold is an `Add`.
Commit(s) ==
  IF s.hold = "live" THEN [s EXCEPT !.hold = "over", !.first = @ + 1, !.owed = @ + 1, !.total = @ + 1] ELSE s

\* "Accounts", rule 7.
Move(s, now, e) == IF ~s.ended /\ now < e THEN [s EXCEPT !.end = e] ELSE s

Propose(c) ==
  /\ open = {}
  /\ chosen.total < MaxWrites
  /\ \E v \in ({Add(At(c)), Hold(At(c)), Commit(At(c))} \cup {Move(At(c), c, e) : e \in Ends \ {chosen.end}}) \ {chosen} : open' = {v}
  /\ UNCHANGED <<time, chosen, job>>

\* The vote is chosen, or a higher ballot supersedes it.
Decide ==
  /\ open # {}
  /\ \E v \in open \cup {chosen} : chosen' = v
  /\ open' = {}
  /\ UNCHANGED <<time, job>>

\* Rule 5. The job may start over.
Begin(c) ==
  /\ job.phase # "billed"
  /\ \E e \in Ends : e + Grace <= c
  /\ job' = [job EXCEPT !.phase = "begun", !.at = c]
  /\ UNCHANGED <<time, chosen, open>>

\* Rule 6.
Finalize ==
  /\ job.phase = "begun" /\ open = {}
  /\ job' = [job EXCEPT !.phase = "finalized"]
  /\ UNCHANGED <<time, chosen, open>>

\* Rule 5.
Bill ==
  /\ job.phase = "finalized"
  /\ chosen.end + Grace <= job.at
  /\ (chosen.hold # "live" \/ Expiry + Grace <= job.at)
  /\ job' = [phase |-> "billed", at |-> 0, billed |-> chosen.first, passed |-> job.passed]
  /\ UNCHANGED <<time, chosen, open>>

\* The period ends after the job's range, and the next run starts there.
Pass ==
  /\ job.phase = "finalized"
  /\ job.at < chosen.end + Grace
  /\ job' = [job EXCEPT !.phase = "idle", !.passed = job.at - Grace]
  /\ UNCHANGED <<time, chosen, open>>

Next == Tick \/ Decide \/ Finalize \/ Bill \/ Pass \/ \E c \in Clocks : Propose(c) \/ Begin(c)

Spec == Init /\ [][Next]_vars

BillIsFinal == job.phase = "billed" => job.billed = chosen.first

AddsUp == chosen.first = chosen.owed /\ chosen.first + chosen.second = chosen.total

WithinLimit == chosen.first <= Limit /\ chosen.second <= Limit

NeverSkipped == job.passed < chosen.end

StaysClosed == chosen.second > 0 => chosen.ended
================================================================================================

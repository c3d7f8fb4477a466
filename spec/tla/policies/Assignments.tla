-------------------------------------- MODULE Assignments --------------------------------------
(* How a write gets its customer's current plan (docs/internals/state-machine.md, "Assignments").
   Consensus is one atomic step. Each node makes one write, and any batch can arrive late or twice. *)
EXTENDS Naturals

CONSTANTS
  Nodes,
  Plans,      \* Positive numbers. Each assignment has one plan before its `until`, and another after it.
  MaxChanges  \* Of the assignment. It may change back to an earlier one.

VARIABLES
  assigned,   \* The assignment in the chosen state, or `None`.
  records,    \* Each origin's last batch in the chosen state.
  known,      \* The assignment in the latest chosen state that each node has learned.
  sent,       \* All batches ever sealed.
  write,      \* Each node's request. `valid` has the plans that were current at some time since it began.
  wanted,     \* The plan of the last acknowledged change.
  changes,
  late        \* Whether the proposer's time has reached `until`. An origin's time may be on either side of it.

vars == <<assigned, records, known, sent, write, wanted, changes, late>>

None == 0

PlanOf(assignment, isLate) == IF isLate /\ assignment # None THEN assignment + 100 ELSE assignment

Init ==
  /\ assigned = None
  /\ records = [n \in Nodes |-> [number |-> 0, skipped |-> FALSE, late |-> FALSE]]
  /\ known = [n \in Nodes |-> None]
  /\ sent = {}
  /\ write = [n \in Nodes |-> [phase |-> "idle", number |-> 0, valid |-> {}, late |-> {TRUE, FALSE}, used |-> {}, applied |-> 0]]
  /\ wanted = None
  /\ changes = 0
  /\ late = FALSE

Assign(p) ==
  /\ changes < MaxChanges
  /\ p # wanted
  /\ assigned' = p
  /\ wanted' = p
  /\ changes' = changes + 1
  /\ write' = [m \in Nodes |-> IF write[m].phase \in {"queued", "sealed"}
                               THEN [write[m] EXCEPT !.valid = @ \cup {PlanOf(p, late)}] ELSE write[m]]
  /\ UNCHANGED <<records, known, sent, late>>

ReachUntil ==
  /\ ~late
  /\ late' = TRUE
  /\ write' = [m \in Nodes |-> IF write[m].phase \in {"queued", "sealed"}
                               THEN [write[m] EXCEPT !.valid = @ \cup {PlanOf(wanted, TRUE)}] ELSE write[m]]
  /\ UNCHANGED <<assigned, records, known, sent, wanted, changes>>

Learn(n) ==
  /\ known' = [known EXCEPT ![n] = assigned]
  /\ UNCHANGED <<assigned, records, sent, write, wanted, changes, late>>

Begin(n) ==
  /\ write[n].phase = "idle"
  /\ write' = [write EXCEPT ![n].phase = "queued", ![n].valid = {PlanOf(wanted, late)}]
  /\ UNCHANGED <<assigned, records, known, sent, wanted, changes, late>>

\* Rule 1.
Seal(n) ==
  /\ write[n].phase = "queued"
  /\ \E isLate \in write[n].late :
       sent' = sent \cup {[origin |-> n, number |-> write[n].number + 1, assumed |-> known[n], late |-> isLate]}
  /\ write' = [write EXCEPT ![n].phase = "sealed", ![n].number = @ + 1]
  /\ UNCHANGED <<assigned, records, known, wanted, changes, late>>

IsStale(b) == b.assumed # assigned \/ PlanOf(assigned, b.late) # PlanOf(assigned, late)

\* Rule 2.
Vote(b) ==
  /\ b.number > records[b.origin].number
  /\ records' = [records EXCEPT ![b.origin] = [number |-> b.number, skipped |-> IsStale(b), late |-> late]]
  /\ write' = IF IsStale(b) THEN write
              ELSE [write EXCEPT ![b.origin].used = @ \cup {PlanOf(b.assumed, b.late)}, ![b.origin].applied = @ + 1]
  /\ UNCHANGED <<assigned, known, sent, wanted, changes, late>>

\* Rule 3.
Settle(n) ==
  /\ write[n].phase = "sealed"
  /\ records[n].number = write[n].number
  /\ write' = [write EXCEPT ![n].late = {records[n].late},
                            ![n].phase = IF records[n].skipped THEN "queued" ELSE "answered"]
  /\ known' = [known EXCEPT ![n] = assigned]
  /\ UNCHANGED <<assigned, records, sent, wanted, changes, late>>

\* Rule 5. The second condition is the linearizable read.
RejectWithoutPlan(n) ==
  /\ write[n].phase = "queued"
  /\ known[n] = None /\ assigned = None
  /\ write' = [write EXCEPT ![n].phase = "rejected", ![n].used = {None}]
  /\ UNCHANGED <<assigned, records, known, sent, wanted, changes, late>>

IsDead == assigned = None

\* Rule 6. The value may be deleted or expire at any time. Ack numbers take the place of `records`.
Purge ==
  /\ IsDead
  /\ assigned' = None
  /\ UNCHANGED <<records, known, sent, write, wanted, changes, late>>

Next ==
  \/ Purge \/ ReachUntil
  \/ \E p \in Plans \cup {None} : Assign(p)
  \/ \E b \in sent : Vote(b)
  \/ \E n \in Nodes : Learn(n) \/ Begin(n) \/ Seal(n) \/ Settle(n) \/ RejectWithoutPlan(n)

Spec == Init /\ [][Next]_vars

CurrentPlan == \A n \in Nodes : write[n].used \subseteq write[n].valid

AppliedOnce ==
  \A n \in Nodes :
    /\ write[n].applied <= 1
    /\ (write[n].phase = "answered" => write[n].applied = 1)
    /\ (write[n].phase = "rejected" => write[n].applied = 0)

RetriesAreBounded == \A n \in Nodes : write[n].number <= changes + 3
================================================================================================

--------------------------------------- MODULE DepartingNode ---------------------------------------
(* A linearizable read that reaches a departing node. That node acknowledged a batch with 202 before    *)
(* the read began, and the batch is applied in slot 1 while the read is in flight.                      *)
EXTENDS Naturals, FiniteSets
CONSTANTS ReportsChosen   \* the departing node also reports its chosen vote; FALSE: only its watermark
Voters == {1, 2, 3}
VARIABLES slot, chosen, knows, responses, departing, result
vars == <<slot, chosen, knows, responses, departing, result>>
Majority(s) == 2 * Cardinality(s) > 3
Init == slot = [v \in Voters |-> 0] /\ chosen = FALSE /\ knows = FALSE /\ responses = {} /\ departing = "not asked" /\ result = "none"
Accept(v) == /\ slot[v] = 0 /\ slot' = [slot EXCEPT ![v] = 1]
             /\ chosen' = Majority({w \in Voters : slot'[w] = 1}) /\ UNCHANGED <<knows, responses, departing, result>>
Learn == chosen /\ knows' = TRUE /\ UNCHANGED <<slot, chosen, responses, departing, result>>
Reply(v) == /\ (\A a \in responses : a[1] # v) /\ responses' = responses \cup {<<v, slot[v]>>}
            /\ UNCHANGED <<slot, chosen, knows, departing, result>>
\* If the departing node reports a watermark or a chosen vote, the read must wait for a result that includes
\* the batch.
Query == /\ departing = "not asked" /\ departing' = (IF ~knows THEN "watermark" ELSE IF ReportsChosen THEN "chosen" ELSE "nothing")
         /\ UNCHANGED <<slot, chosen, knows, responses, result>>
Complete == LET m == IF \E a \in responses : a[2] = 1 THEN 1 ELSE 0 IN
  /\ result = "none" /\ departing # "not asked" /\ Majority({a[1] : a \in responses})
  /\ Majority({a[1] : a \in {b \in responses : b[2] = m}})
  /\ m = 1 \/ departing = "nothing"
  /\ result' = (IF m = 1 THEN "with it" ELSE "without it") /\ UNCHANGED <<slot, chosen, knows, responses, departing>>
Next == Learn \/ Query \/ Complete \/ \E v \in Voters : Accept(v) \/ Reply(v)
Spec == Init /\ [][Next]_vars
Includes202 == result # "without it"
=============================================================================================

------------------------------------------ MODULE Keys ------------------------------------------
(* Idempotency keys of one counter (docs/protocol.md). Quorate.tla shows that a counter is a single     *)
(* chain of chosen states, so this module models only that chain. A key is represented by its creation  *)
(* time. Requests can be delayed, duplicated and reordered, and each proposer that evicts a key may     *)
(* have a different clock. A batch applies or skips its operations one at a time, so it corresponds to  *)
(* a sequence of Apply steps.                                                                           *)
EXTENDS Naturals, FiniteSets
CONSTANTS
  Keys,       \* creation times
  Capacity,   \* the number of keys that a state can store
  Retention,  \* the minimum time that a key is kept after its creation and its last use
  MaxClock,
  Horizon     \* "latest": the newest key ever evicted; "last": the most recently evicted key; or "none"
VARIABLES stored, lastUsed, horizon, count
vars == <<stored, lastUsed, horizon, count>>

Init == /\ stored = {} /\ lastUsed = [k \in Keys |-> 0] /\ horizon = 0 /\ count = [k \in Keys |-> 0]

Max(a, b) == IF a > b THEN a ELSE b
Evictable(now) == {k \in stored : Max(k, lastUsed[k]) + Retention < now}
NextHorizon(k) == CASE Horizon = "latest" -> Max(horizon, k) [] Horizon = "last" -> k [] Horizon = "none" -> 0

\* Applies a request whose key is neither stored nor behind the horizon.
Apply(k, now) ==
  /\ k \notin stored /\ k > horizon
  /\ \/ /\ Cardinality(stored) < Capacity /\ stored' = stored \cup {k} /\ horizon' = horizon
     \/ /\ Cardinality(stored) >= Capacity
        /\ \E first \in Evictable(now) :
             /\ \A other \in Evictable(now) : first <= other
             /\ stored' = (stored \ {first}) \cup {k} /\ horizon' = NextHorizon(first)
  /\ lastUsed' = [lastUsed EXCEPT ![k] = now] /\ count' = [count EXCEPT ![k] = @ + 1]

Next == \E k \in Keys, now \in 1..MaxClock : Apply(k, now)
Spec == Init /\ [][Next]_vars

AppliedOnce == \A k \in Keys : count[k] <= 1
WithinCapacity == Cardinality(stored) <= Capacity
=================================================================================================

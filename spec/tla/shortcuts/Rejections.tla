--------------------------------------- MODULE Rejections ---------------------------------------
(* One request that is rejected by a linearizable read instead of a vote (docs/internals/state-machine.md, "Operations", rule 9,
   and src/counter/batching/read-first.ts). The counter is either missing or full. *)
EXTENDS Naturals, Sequences

CONSTANTS MaxVotes, MaxTime

VARIABLES
  now,
  chain,    \* The proposed states. `life` counts how often the counter was created.
  chosen,   \* How many of them are chosen. At most one is in flight.
  request

vars == <<now, chain, chosen, request>>

Never == MaxTime + 2
IsAlive(s, t) == s.exists /\ t < s.ends
IsExpiring(s, t) == s.exists /\ t >= s.ends

\* "add" has a maximum and a window, which even a rejection starts. "replace" needs the counter to exist.
IsRejected(op, s, t) == IF op = "add" THEN IsAlive(s, t) ELSE ~IsAlive(s, t)
StartsWindow(op, s) == op = "add" /\ s.ends = Never

ChangesNothing(op, s, t) ==
  /\ ~IsExpiring(s, t)
  /\ IsRejected(op, s, t)
  /\ ~StartsWindow(op, s)

Init ==
  /\ now = 0
  /\ chain = <<[exists |-> FALSE, ends |-> Never, life |-> 0]>>
  /\ chosen = 1
  /\ request = [stage |-> "none", op |-> "add", since |-> 0, began |-> 0, read |-> 0]

Tick ==
  /\ now < MaxTime
  /\ now' = now + 1
  /\ UNCHANGED <<chain, chosen, request>>

\* Other clients create, renew and delete the counter.
Propose ==
  /\ chosen = Len(chain)
  /\ chosen <= MaxVotes
  /\ \/ chain' = Append(chain, [exists |-> FALSE, ends |-> Never, life |-> chain[chosen].life])
     \/ \E e \in {now + 1, Never} :
          chain' = Append(chain, [exists |-> TRUE, ends |-> e,
                                  life |-> chain[chosen].life + (IF IsAlive(chain[chosen], now) THEN 0 ELSE 1)])
  /\ UNCHANGED <<now, chosen, request>>

Choose ==
  /\ chosen' = Len(chain)
  /\ UNCHANGED <<now, chain, request>>

\* The origin predicts a rejection from a chosen state of any age, and begins a read round.
Predict ==
  /\ request.stage = "none"
  /\ \E o \in {"add", "replace"} : \E known \in 1..chosen :
       /\ ChangesNothing(o, chain[known], now)
       /\ request' = [stage |-> "reading", op |-> o, since |-> chosen, began |-> now, read |-> 0]
  /\ UNCHANGED <<now, chain, chosen>>

\* A request that is proposed after all is an ordinary write.
Confirm ==
  /\ request.stage = "reading"
  /\ \E found \in request.since..chosen :
       request' = [request EXCEPT !.read = found, !.stage =
         IF ChangesNothing(request.op, chain[found], request.began) THEN "rejected" ELSE "proposed"]
  /\ UNCHANGED <<now, chain, chosen>>

Next == Tick \/ Propose \/ Choose \/ Predict \/ Confirm

Spec == Init /\ [][Next]_vars

RejectionIsLinearizable ==
  request.stage = "rejected" =>
    \E i \in request.since..chosen : \E at \in request.began..now : IsRejected(request.op, chain[i], at)

RejectedClientGetsAWindow ==
  (request.stage = "rejected" /\ request.op = "add") => chain[request.read].ends # Never

ExpiryIsFinal ==
  (request.stage = "rejected" /\ request.op = "replace" /\ IsAlive(chain[chosen], now)) =>
    chain[chosen].life > chain[request.read].life
================================================================================================

---------------------------------------- MODULE Scripts ----------------------------------------
(* The optimistic commit of scripts, and the reservation for a retry (docs/internals/state-machine.md, "Scripts").
   Consensus is one atomic step, `Vote`. Every script reads the total and writes back that value plus 1. *)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
  Nodes,      \* Positive numbers. Each node has one round of scripts in flight at a time.
  MaxWrites,  \* No vote is proposed after this many writes.
  MayExpire   \* Whether a reservation can time out.

VARIABLES
  total,      \* The chosen value.
  writes,     \* How many scripts and plain increments have succeeded.
  round,      \* Each node's round. `guess` is the total that it ran against, or will run against next.
  queue,      \* The proposer's queue: nodes whose round is waiting, and `Plain`.
  reserved    \* The node whose retry the next vote waits for, or `Nobody`.

vars == <<total, writes, round, queue, reserved>>

Plain == 0
Nobody == 0
Idle == [phase |-> "idle", guess |-> 0, runs |-> 0, votes |-> 0]

Init ==
  /\ total = 0
  /\ writes = 0
  /\ round = [n \in Nodes |-> Idle]
  /\ queue = <<>>
  /\ reserved = Nobody

\* Rule 1. A node's latest value may be stale.
Run(n) ==
  /\ round[n].phase = "idle"
  /\ \E g \in {total, IF total = 0 THEN 0 ELSE total - 1} :
       round' = [round EXCEPT ![n] = [phase |-> "queued", guess |-> g, runs |-> 1, votes |-> 0]]
  /\ queue' = Append(queue, n)
  /\ UNCHANGED <<total, writes, reserved>>

Increment ==
  /\ \A i \in 1..Len(queue) : queue[i] # Plain
  /\ queue' = Append(queue, Plain)
  /\ UNCHANGED <<total, writes, round, reserved>>

\* Rules 2 and 6: the effect of the command `c` on the vote `p` that is being built.
Step(p, c) ==
  IF c = Plain THEN [p EXCEPT !.total = @ + 1, !.writes = @ + 1]
  ELSE IF round[c].guess = p.total
    THEN [p EXCEPT !.total = round[c].guess + 1, !.writes = @ + 1, !.done = @ \cup {c}]
  ELSE IF p.rejected = {} THEN [p EXCEPT !.rejected = {c}, !.reserved = c]
  ELSE [p EXCEPT !.deferred = Append(@, c)]

RECURSIVE Applied(_, _)
Applied(sofar, at) == IF at > Len(queue) THEN sofar ELSE Applied(Step(sofar, queue[at]), at + 1)

\* The origin of a rejected round learns the whole vote, including the commands after its own.
RoundAfter(m, result) ==
  IF round[m].phase # "queued" THEN round[m]
  ELSE IF m \in result.done THEN Idle
  ELSE IF m \in result.rejected
    THEN [round[m] EXCEPT !.phase = "rejected", !.guess = result.total, !.votes = @ + 1]
  ELSE [round[m] EXCEPT !.votes = @ + 1]

Vote ==
  /\ reserved = Nobody
  /\ queue # <<>>
  /\ writes < MaxWrites
  /\ LET v == Applied([total |-> total, writes |-> writes, done |-> {}, rejected |-> {},
                       deferred |-> <<>>, reserved |-> Nobody], 1)
     IN /\ total' = v.total
        /\ writes' = v.writes
        /\ round' = [n \in Nodes |-> RoundAfter(n, v)]
        /\ queue' = v.deferred
        /\ reserved' = v.reserved

\* Rule 5.
Retry(n) ==
  /\ round[n].phase = "rejected"
  /\ round' = [round EXCEPT ![n].phase = "queued", ![n].runs = @ + 1]
  /\ queue' = IF reserved = n THEN <<n>> \o queue ELSE Append(queue, n)
  /\ reserved' = IF reserved = n THEN Nobody ELSE reserved
  /\ UNCHANGED <<total, writes>>

\* Rule 7. This also stands for a change of leader.
Expire ==
  /\ MayExpire
  /\ reserved # Nobody
  /\ reserved' = Nobody
  /\ UNCHANGED <<total, writes, round, queue>>

Next == Increment \/ Vote \/ Expire \/ \E n \in Nodes : Run(n) \/ Retry(n)

Spec == Init /\ [][Next]_vars

NoLostUpdate == total = writes

\* The next two hold only if no reservation expires. Together, they rule out starvation.
RunsAtMostTwice == \A n \in Nodes : round[n].runs <= 2

\* `votes` doesn't include the vote that commits the round.
WaitIsBounded == \A n \in Nodes : round[n].votes <= Cardinality(Nodes)
================================================================================================

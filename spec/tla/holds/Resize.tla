---------------------------------------- MODULE Resize ----------------------------------------
(* Resizing one hold (docs/internals/state-machine.md, "Holds", rules 7 and 8). Each operation is one atomic step. Any request can
   arrive at any time, and any number of times, which covers delays, duplicates and callers that share a revision. *)
EXTENDS Naturals

CONSTANTS Max, MaxRevision

VARIABLES
  status,    \* "none", "held", "ended" or "committed".
  amount,
  last,      \* The latest resize that was decided.
  blocked,   \* Whether a commit was rejected.
  others,    \* What other clients have taken.
  accepted,  \* History: the resizes that got a success, as <<revision, amount>>.
  refused,   \* History: those that got a rejection. A commit has the revision 0.
  wanted     \* History: the amount of the last success that no higher revision preceded.

vars == <<status, amount, last, blocked, others, accepted, refused, wanted>>

Init ==
  /\ status = "none" /\ amount = 1 /\ wanted = 1 /\ others = 0 /\ blocked = FALSE
  /\ last = [revision |-> 0, size |-> 0, ok |-> FALSE]
  /\ accepted = {} /\ refused = {}

\* A retry changes nothing.
Place ==
  /\ status = "none" /\ others < Max
  /\ status' = "held" /\ amount' = 1
  /\ UNCHANGED <<last, blocked, others, accepted, refused, wanted>>

Compete ==
  /\ status = "held"
  /\ others' \in 0..(Max - amount)
  /\ UNCHANGED <<status, amount, last, blocked, accepted, refused, wanted>>

Reply(request, success) ==
  /\ accepted' = IF success THEN accepted \cup {request} ELSE accepted
  /\ refused' = IF success THEN refused ELSE refused \cup {request}

Decide(r, n) ==
  /\ status = "held"
  /\ r > last.revision
  /\ LET fits == n <= amount \/ (~blocked /\ others + n <= Max)
     IN /\ amount' = IF fits THEN n ELSE amount
        /\ last' = [revision |-> r, size |-> n, ok |-> fits]
        /\ wanted' = IF fits /\ (\A q \in accepted \cup refused : q[1] <= r) THEN n ELSE wanted
        /\ Reply(<<r, n>>, fits)
  /\ UNCHANGED <<status, blocked, others>>

\* A lower revision, or another amount, changes nothing, and its response promises nothing.
Replay ==
  /\ last.revision > 0
  /\ Reply(<<last.revision, last.size>>, last.ok)
  /\ UNCHANGED <<status, amount, last, blocked, others, wanted>>

NotFound(r, n) ==
  /\ status = "none"
  /\ status' = "ended"
  /\ Reply(<<r, n>>, FALSE)
  /\ UNCHANGED <<amount, last, blocked, others, wanted>>

Commit ==
  /\ status = "held"
  /\ LET counts == amount = Max \/ (others = 0 /\ ~blocked)
     IN /\ status' = IF counts THEN "committed" ELSE status
        /\ blocked' = ~counts
        /\ Reply(<<0, Max>>, counts)
  /\ UNCHANGED <<amount, last, others, wanted>>

Next ==
  \/ Place \/ Compete \/ Replay \/ Commit
  \/ \E r \in 1..MaxRevision : \E n \in 1..Max : Decide(r, n) \/ NotFound(r, n)

Spec == Init /\ [][Next]_vars

WithinBounds == amount + others <= Max
LatestWins == amount = wanted
OneOutcome == accepted \cap refused = {}
===============================================================================================

--------------------------------------- MODULE Scenarios ---------------------------------------
(* The whole state space of Terms.tla and Epochs.tla is far too large to search. A scenario first runs a        *)
(* `script` of steps that sets the stage, and then explores every interleaving of its `free` steps. A scenario  *)
(* only restricts EpochsNext, so any counterexample is a behavior of the full specification.                    *)
EXTENDS Epochs, TLC

CONSTANT Scenario

VARIABLE position  \* the number of scripted steps taken so far

\* A step is <<action, node, argument>>. The argument is a register, a peer, or 0.
OfNode == {"Flush", "Crash", "StartTerm", "PromiseAll", "Establish", "Advance", "Announce", "Follow", "Retain",
           "Jump", "FirstPage", "NextPage", "AbandonCatchUp", "AnswerRead", "Close"}

OfPeer == {"ListVotes", "SendPage"}

OfRegister == {"PrepareInTerm", "PrepareRound", "Promise", "Add", "Delete", "Rewrite", "Accept", "Learn", "Fetch",
               "Purge", "StartRead", "SendTransfer", "CarryOver"}

TermsStep(action, n, x) ==
  CASE action = "Flush" -> Flush(n)
    [] action = "Crash" -> Crash(n)
    [] action = "StartTerm" -> StartTerm(n)
    [] action = "PromiseAll" -> PromiseAll(n)
    [] action = "ListVotes" -> ListVotes(n, x)
    [] action = "Establish" -> Establish(n)
    [] action = "PrepareInTerm" -> PrepareInTerm(n, x)
    [] action = "PrepareRound" -> PrepareRound(n, x)
    [] action = "Promise" -> Promise(n, x)
    [] action = "Add" -> Propose(n, x, "add")
    [] action = "Delete" -> Propose(n, x, "delete")
    [] action = "Rewrite" -> Propose(n, x, "rewrite")
    [] action = "Accept" -> Accept(n, x)
    [] action = "Learn" -> Learn(n, x)
    [] action = "Fetch" -> Fetch(n, x)
    [] action = "Advance" -> Advance(n)
    [] action = "Announce" -> Announce(n)
    [] action = "Follow" -> Follow(n)
    [] action = "Retain" -> Retain(n)
    [] action = "Jump" -> Jump(n)
    [] action = "SendPage" -> SendPage(n, x)
    [] action = "FirstPage" -> FirstPage(n)
    [] action = "NextPage" -> NextPage(n)
    [] action = "AbandonCatchUp" -> AbandonCatchUp(n)
    [] action = "Purge" -> Purge(n, x)
    [] action = "StartRead" -> StartRead(n, x)
    [] action = "AnswerRead" -> AnswerRead(n)

Take(step) ==
  CASE step[1] = "Close" -> Close(step[2])
    [] step[1] = "SendTransfer" -> SendTransfer(step[2], step[3])
    [] step[1] = "CarryOver" -> CarryOver(step[2], step[3])
    [] OTHER -> TermsStep(step[1], step[2], step[3]) /\ UNCHANGED transfers

\* Each scripted step is flushed before the next one.
Scripted ==
  /\ position < Len(Scenario.script)
  /\ IF disk = store THEN Take(Scenario.script[position + 1]) /\ position' = position + 1
     ELSE \E n \in Nodes : Take(<<"Flush", n, 0>>) /\ UNCHANGED position

Free(step) == position = Len(Scenario.script) /\ Take(step) /\ UNCHANGED position

ScenarioInit == EpochsInit /\ position = 0

ScenarioNext == Scripted \/ \E step \in Scenario.free : Free(step)

ScenarioSpec == ScenarioInit /\ [][ScenarioNext]_<<vars, transfers, position>>

\* For simulation mode. A uniform random walk would spend its terms, votes and crashes before anything is chosen,
\* so these steps are enabled only once in so many tries.
Odds(action) ==
  CASE action \in {"StartTerm", "PrepareRound", "Crash"} -> 100
    [] action \in {"StartRead", "AbandonCatchUp", "Announce"} -> 30
    [] action \in {"Add", "Delete", "Rewrite", "Fetch", "SendPage", "SendTransfer", "Close"} -> 5
    [] OTHER -> 1

WalkNext ==
  \/ Scripted
  \/ \E step \in Scenario.free : RandomElement(1..Odds(step[1])) = 1 /\ Free(step)
  \/ UNCHANGED <<vars, transfers, position>>  \* otherwise the walk would end whenever every try fails

WalkSpec == ScenarioInit /\ [][WalkNext]_<<vars, transfers, position>>

----------------------------------------------------------------------------------------------
(* Building blocks *)

\* Not a Cartesian product, because tla-checker builds one of three sets from nested pairs.
Steps(actions, nodes, arguments) == {<<action, n, x>> : action \in actions, n \in nodes, x \in arguments}

\* These actions at these nodes, with any argument ...
All(actions, nodes) ==
  Steps(actions \cap OfNode, nodes, {0}) \cup Steps(actions \cap OfPeer, nodes, Nodes)
    \cup Steps(actions \cap OfRegister, nodes, Registers)

\* ... or with this one.
Only(actions, nodes, x) == Steps(actions, nodes, {x})

Do(action, n, x) == << <<action, n, x>> >>

AllPages(n, leader) == [r \in Registers |-> <<"ListVotes", n, leader>>]

\* Node `n` becomes the leader, or writes a register, in a majority with `peer`.
Lead(n, peer) ==
  Do("StartTerm", n, 0) \o Do("PromiseAll", peer, 0) \o AllPages(n, n) \o AllPages(peer, n)
    \o Do("Establish", n, 0)

Choose(action, n, peer, r) == Do(action, n, r) \o Do("Accept", peer, r) \o Do("Learn", n, r)

Commit(action, n, peer, r) == Choose(action, n, peer, r) \o Do("Advance", n, 0)

\* Node `n` learns the last write and follows its advance.
KeepUp(n, r) == Do("Learn", n, r) \o Do("Follow", n, 0)

CatchUp(n, peer) ==
  [i \in 1..2 * LastRegister |->
    IF i % 2 = 1 THEN <<"SendPage", peer, n>> ELSE <<IF i = 2 THEN "FirstPage" ELSE "NextPage", n, 0>>]

\* Node 1 leads, and all three nodes are at the first commit point of its term.
Started == Lead(1, 2) \o CatchUp(2, 1) \o CatchUp(3, 1)

Paging == {"FirstPage", "NextPage"}

Three == <<{1, 2, 3}>>

Five == <<{1, 2, 3, 4, 5}>>

Swapped == <<{1}, {2}>>

SwappedTwice == <<{1}, {2}, {3}>>

Grown == <<{1}, {1, 2, 3}>>

Narrowed == <<{1, 2, 3}, {3}>>

Replaced == <<{1, 2, 3}, {1, 2, 4}>>

ReplacedTwice == <<{1, 2, 3}, {1, 2, 4}, {2, 4, 5}>>

----------------------------------------------------------------------------------------------
(* Scenarios. The file in models/ that uses each one describes it. *)

Steady ==
  [script |-> Started,
   free |-> All({"Add", "Learn", "Advance"}, {1}) \cup Only({"Delete"}, {1}, 1) \cup All({"Accept"}, {2})
              \cup All({"Learn", "Follow"}, {3}) \cup Only({"Purge"}, {3}, 1)]

LeaderCrash ==
  [script |-> Started,
   free |-> All({"Add", "Delete", "Learn", "Advance", "Purge", "Flush", "Crash"}, {1})
              \cup All({"Accept"}, {1, 2}) \cup All({"Learn", "Follow"}, {2})]

Election ==
  [script |-> <<>>,
   free |-> All({"StartTerm", "Establish", "PrepareInTerm", "Add", "Learn", "Advance"}, {1, 3})
              \cup All({"PromiseAll", "Promise", "Accept"}, {2}) \cup All({"ListVotes"}, Nodes)]

Failover ==
  [script |-> Started \o Do("Add", 1, 1) \o Do("StartTerm", 3, 0) \o AllPages(3, 3),
   free |-> All({"Learn", "Advance"}, {1}) \cup Only({"ListVotes", "SendPage"}, {2}, 3)
              \cup All({"PromiseAll", "Promise", "Accept", "Learn", "Follow", "Purge"}, {2})
              \cup All({"Establish", "PrepareInTerm", "Add", "Learn", "Advance"} \cup Paging, {3})]

FailoverCrash ==
  [script |-> Failover.script,
   free |-> All({"PromiseAll", "ListVotes", "Promise", "Accept", "Flush", "Crash"}, {2})
              \cup All({"Establish", "PrepareInTerm", "Add", "Learn", "Advance"}, {3})]

FailoverPages ==
  [script |-> Started \o Choose("Add", 1, 2, 2) \o Do("StartTerm", 3, 0) \o AllPages(3, 3),
   free |-> All({"Add", "Learn", "Advance"}, {1})
              \cup All({"PromiseAll", "ListVotes", "Accept", "Learn", "Follow"}, {2})
              \cup Only({"SendPage"}, {2}, 3) \cup All({"Establish", "Learn"} \cup Paging, {3})]

Recovery ==
  [script |-> Started \o Choose("Add", 1, 2, 2) \o Do("StartTerm", 3, 0) \o AllPages(3, 3),
   free |-> All({"PromiseAll", "ListVotes", "Promise", "Accept"}, {2}) \cup Only({"Add"}, {3}, 1)
              \cup Only({"Rewrite"}, {3}, 2) \cup All({"Establish", "PrepareInTerm", "Learn", "Advance"}, {3})]

FailoverRounds ==
  [script |-> Started \o Choose("Add", 1, 2, 1) \o Do("StartTerm", 3, 0) \o AllPages(3, 3),
   free |-> All({"PromiseAll", "ListVotes", "PrepareRound"}, {2}) \cup All({"Promise", "Add", "Accept"}, {2, 3})
              \cup All({"Establish", "PrepareInTerm", "Learn"}, {3})]

LostVote ==
  [script |-> Started \o Commit("Add", 1, 2, 1) \o KeepUp(2, 1) \o Do("Delete", 1, 1) \o Lead(2, 3),
   free |-> All({"Add", "Learn", "Advance"}, {2}) \cup Only({"SendPage"}, {2}, 1)
              \cup All({"Accept", "Learn", "Fetch", "Follow", "Purge"} \cup Paging, {1})]

Rounds ==
  [script |-> Started,
   free |-> All({"Add", "Learn", "Advance"}, {1}) \cup All({"Promise", "Accept", "Learn", "Follow", "Purge"}, {2})
              \cup All({"PrepareRound", "Add"}, {3})]

\* Node 3 has accepted an increment, and misses the delete that follows.
MissedDelete ==
  Started \o Commit("Add", 1, 3, 1) \o KeepUp(2, 1) \o KeepUp(3, 1) \o Commit("Delete", 1, 2, 1)

StaleNode ==
  [script |-> MissedDelete,
   free |-> All({"Learn", "Follow", "Purge", "AnswerRead"}, {2, 3}) \cup All({"Promise", "Accept"}, {2})
              \cup All({"PrepareRound", "Add", "Fetch", "StartRead"}, {3})]

Reads ==
  [script |-> Started,
   free |-> All({"Add", "Learn", "Advance", "StartRead"}, {1}) \cup All({"Accept"}, {2})
              \cup All({"Learn", "Follow", "Flush"}, {3}) \cup All({"AnswerRead"}, Nodes)]

Retained ==
  [script |-> Started \o Commit("Add", 1, 2, 1) \o KeepUp(2, 1) \o Commit("Add", 1, 2, 2)
                \o Commit("Add", 1, 2, 1) \o Commit("Delete", 1, 2, 2),
   free |-> Only({"Learn"}, {2}, 2) \cup All({"Follow"}, {2}) \cup Only({"SendPage"}, {2}, 3)
              \cup All({"Learn", "Retain", "Jump"} \cup Paging, {3})]

\* Node 3 misses the whole life of a counter.
MissedLife == Started \o Commit("Add", 1, 2, 1) \o KeepUp(2, 1) \o Commit("Delete", 1, 2, 1)

Overlaps ==
  [script |-> MissedLife \o KeepUp(2, 1) \o Do("Purge", 2, 1) \o Commit("Add", 1, 2, 1),
   free |-> All({"Announce"}, {1}) \cup Only({"SendPage"}, {2}, 3)
              \cup All({"Learn", "Follow", "Retain", "Jump", "Purge"} \cup Paging, {3})]

Resync ==
  [script |-> MissedDelete,
   free |-> All({"Add", "Learn", "Advance", "Purge"}, {1}) \cup All({"Accept"}, {2})
              \cup Only({"SendPage"}, {1}, 3) \cup All({"Learn", "Purge"} \cup Paging, {3})]

ResyncPages ==
  [script |-> Started \o Commit("Add", 1, 3, 2) \o KeepUp(3, 2) \o Commit("Add", 1, 2, 1),
   free |-> All({"Delete", "Learn", "Advance", "Purge"}, {1}) \cup All({"Accept"}, {2})
              \cup Only({"SendPage"}, {1}, 3) \cup All(Paging, {3})]

LateLearn ==
  [script |-> MissedLife,
   free |-> All({"Purge"}, {1}) \cup Only({"SendPage"}, {1}, 3) \cup Only({"SendPage"}, {3}, 2)
              \cup All(Paging, {2, 3}) \cup All({"Learn", "Accept", "Purge", "AbandonCatchUp"}, {3})]

SenderCrash ==
  [script |-> Started \o Commit("Add", 1, 3, 2) \o KeepUp(2, 2) \o KeepUp(3, 2) \o Commit("Delete", 1, 2, 2),
   free |-> All({"Learn", "Follow", "Purge", "Flush", "Crash"}, {2}) \cup Only({"SendPage"}, {1, 2}, 3)
              \cup All(Paging, {3})]

\* Node 1 is the only voter of epoch 1, and has written the register.
Alone ==
  Do("StartTerm", 1, 0) \o AllPages(1, 1) \o Do("Establish", 1, 0) \o Do("Add", 1, 1)

Swap ==
  [script |-> Alone,
   free |-> All({"Close", "Learn"}, {1, 2}) \cup Only({"ListVotes", "SendPage"}, {1, 2}, 2)
              \cup All({"Advance", "PromiseAll", "SendTransfer"}, {1})
              \cup All({"StartTerm", "Establish", "CarryOver", "PrepareInTerm", "Add"} \cup Paging, {2})]

SwapTwice ==
  [script |-> Alone \o Do("Learn", 1, 1) \o Do("Advance", 1, 0) \o Do("Close", 1, 0) \o Do("Close", 2, 0),
   free |-> All({"PromiseAll"}, {1}) \cup Only({"ListVotes", "SendPage"}, {1}, 2)
              \cup All({"StartTerm", "Establish", "ListVotes", "Close", "SendTransfer", "Add"} \cup Paging, {2})
              \cup All({"Close", "CarryOver", "PrepareRound", "Add"}, {3})]

Grow ==
  [script |-> Alone \o Do("Close", 1, 0) \o Do("Close", 2, 0) \o Do("Close", 3, 0)
                \o Do("CarryOver", 1, 1) \o Do("SendTransfer", 1, 1) \o Do("CarryOver", 3, 1),
   free |-> All({"PrepareRound", "Add", "SendTransfer", "StartRead"}, {1}) \cup All({"AnswerRead"}, {1, 2})
              \cup All({"PromiseAll", "CarryOver"}, {2}) \cup All({"StartTerm", "Promise"}, {3})]

Narrow ==
  [script |-> MissedDelete \o KeepUp(2, 1),
   free |-> All({"Close", "SendTransfer", "PromiseAll", "ListVotes"}, {2, 3})
              \cup All({"Purge"}, {2}) \cup Only({"SendPage"}, {2}, 3)
              \cup All({"StartTerm", "Establish", "CarryOver", "PrepareInTerm", "Add", "Learn"} \cup Paging, {3})]

Replace ==
  [script |-> Started \o Do("Add", 1, 1) \o Do("Close", 2, 0) \o Do("Close", 4, 0) \o Do("StartTerm", 4, 0)
                \o AllPages(4, 4) \o Do("PromiseAll", 2, 0) \o AllPages(2, 4) \o Do("SendTransfer", 2, 1),
   free |-> All({"Accept", "Close", "PromiseAll", "ListVotes", "SendTransfer"}, {3})
              \cup All({"CarryOver", "Promise", "Accept"}, {2}) \cup Only({"SendPage"}, {2}, 4)
              \cup All({"CarryOver", "PrepareInTerm", "Add", "Learn", "Establish", "Advance"} \cup Paging, {4})]

Everything == [script |-> <<>>, free |-> All(OfNode \cup OfPeer \cup OfRegister, Nodes)]
==============================================================================================

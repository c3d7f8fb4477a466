-------------------------------------- MODULE Decision --------------------------------------
(*********************************************************************************************)
(* Which configuration follows on an epoch: Paxos among the nodes of that epoch, one value  *)
(* for each. The node that was asked for a change drives it; another node may drive another *)
(* change at the same time. A driver that dies takes no more steps, in any phase; a lost    *)
(* disk is a lost node. That all counters are carried over is one bit here                  *)
(* (Membership.tla).                                                                        *)
(*********************************************************************************************)
EXTENDS Naturals, FiniteSets
CONSTANTS Nodes, First, Drivers, AreApart, MaxEpoch, MaxRound, MaxLost
VARIABLES disk, driver, sent, took, decided
vars == <<disk, driver, sent, took, decided>>

\* The request of each driver: sets that have nothing in common, or a replacement and a removal.
Wanted(d) == IF AreApart THEN (IF d = 1 THEN {1} ELSE {3}) ELSE (IF d = 1 THEN {1, 2, 4} ELSE {2, 3})

Below(b, c) == b[1] < c[1] \/ (b[1] = c[1] /\ b[2] < c[2])
None == <<0, 0>>
IsMajority(some, all) == 2 * Cardinality(some \cap all) > Cardinality(all)
Blank(e, nodes, before, carried) ==
  [epoch |-> e, nodes |-> nodes, before |-> before, carried |-> carried, promise |-> None, ballot |-> None,
   value |-> {}, lost |-> FALSE]
Idle == [phase |-> "idle", ballot |-> None, promises |-> {}]
HasSeat(a) == a \in disk[a].nodes

Init ==
  /\ disk = [a \in Nodes |-> IF a \in First THEN Blank(1, First, {}, TRUE) ELSE Blank(0, {}, {}, FALSE)]
  /\ driver = [d \in Drivers |-> Idle]
  /\ sent = {} /\ took = {} /\ decided = {}

Vote(a) == [from |-> a, ballot |-> disk[a].ballot, value |-> disk[a].value]

Prepare(d) ==
  LET ballot == <<disk[d].promise[1] + 1, d>> IN
  /\ HasSeat(d) /\ disk[d].carried /\ disk[d].epoch < MaxEpoch /\ ballot[1] <= MaxRound
  /\ disk' = [disk EXCEPT ![d].promise = ballot]
  /\ driver' = [driver EXCEPT ![d] = [phase |-> "preparing", ballot |-> ballot, promises |-> {Vote(d)}]]
  /\ UNCHANGED <<sent, took, decided>>

Promise(a, d) ==
  /\ driver[d].phase = "preparing" /\ HasSeat(a) /\ disk[a].carried
  /\ disk[a].epoch = disk[d].epoch /\ Below(disk[a].promise, driver[d].ballot)
  /\ disk' = [disk EXCEPT ![a].promise = driver[d].ballot]
  /\ driver' = [driver EXCEPT ![d].promises = @ \cup {Vote(a)}]
  /\ UNCHANGED <<sent, took, decided>>

\* An earlier vote goes first; then the driver's own request is refused (409).
Propose(d) ==
  LET highest == CHOOSE m \in driver[d].promises : \A n \in driver[d].promises : ~Below(m.ballot, n.ballot)
      value == IF highest.ballot = None THEN Wanted(d) ELSE highest.value
  IN /\ driver[d].phase = "preparing"
     /\ IsMajority({m.from : m \in driver[d].promises}, disk[d].nodes)
     /\ sent' = sent \cup {[epoch |-> disk[d].epoch, of |-> disk[d].nodes, ballot |-> driver[d].ballot, value |-> value]}
     /\ driver' = [driver EXCEPT ![d] = Idle]
     /\ UNCHANGED <<disk, took, decided>>

Accept(a, m) ==
  /\ HasSeat(a) /\ disk[a].carried /\ disk[a].epoch = m.epoch
  /\ ~Below(m.ballot, disk[a].promise) /\ Below(disk[a].ballot, m.ballot)
  /\ disk' = [disk EXCEPT ![a].promise = m.ballot, ![a].ballot = m.ballot, ![a].value = m.value]
  /\ took' = took \cup {<<a, m.epoch, m.ballot>>}
  /\ decided' = IF IsMajority({b \in Nodes : <<b, m.epoch, m.ballot>> \in took'}, m.of)
                THEN decided \cup {[epoch |-> m.epoch + 1, nodes |-> m.value, before |-> m.of]} ELSE decided
  /\ UNCHANGED <<driver, sent>>

\* Any node may learn a decided configuration, and then closes all epochs before.
Close(a, c) ==
  /\ disk[a].epoch < c.epoch
  /\ disk' = [disk EXCEPT ![a] = Blank(c.epoch, c.nodes, c.before, FALSE)]
  /\ driver' = IF a \in Drivers THEN [driver EXCEPT ![a] = Idle] ELSE driver
  /\ UNCHANGED <<sent, took, decided>>

Carry(a) ==
  /\ HasSeat(a) /\ ~disk[a].carried
  /\ \/ IsMajority({b \in Nodes : ~disk[b].lost /\ disk[b].epoch = disk[a].epoch}, disk[a].before)
     \/ \E b \in disk[a].nodes : ~disk[b].lost /\ disk[b].epoch = disk[a].epoch /\ disk[b].carried
  /\ disk' = [disk EXCEPT ![a].carried = TRUE]
  /\ UNCHANGED <<driver, sent, took, decided>>

Lose(a) ==
  /\ Cardinality({b \in Nodes : disk[b].lost}) < MaxLost
  /\ disk' = [disk EXCEPT ![a].lost = TRUE]
  /\ driver' = IF a \in Drivers THEN [driver EXCEPT ![a] = Idle] ELSE driver
  /\ UNCHANGED <<sent, took, decided>>

Up == {a \in Nodes : ~disk[a].lost}
Next ==
  \/ \E d \in Drivers \cap Up : Prepare(d) \/ Propose(d) \/ \E a \in Up : Promise(a, d)
  \/ \E a \in Up : Carry(a) \/ Lose(a) \/ (\E m \in sent : Accept(a, m)) \/ (\E c \in decided : Close(a, c))
Spec == Init /\ [][Next]_vars

\* The configurations form one chain.
OneConfiguration == \A c, d \in decided : c.epoch = d.epoch => c = d

==============================================================================================

--------------------------------------- MODULE WipedAfterMove ---------------------------------------
(* Detecting wiped disks after nodes have moved. In a later epoch, two disks are wiped and a script     *)
(* posts a list to them. Which addresses must the surviving node compare theirs with? Nodes whose id is *)
(* in the configuration need no comparison.                                                             *)
(*                                                                                                      *)
(* Not modeled: a new disk at an address where the cluster never reached a node (ConflictingLists.tla), *)
(* and outdated lists (Wiped.tla).                                                                      *)
EXTENDS Naturals, FiniteSets
CONSTANTS Addresses,
  Listed,   \* compare with the addresses in the configuration
  Reached   \* compare with the addresses where the voters were last reached
VARIABLES at, reached, wiped, posted
vars == <<at, reached, wiped, posted>>
Voters == {1, 2, 3}   \* the configuration has voter v at address v
Majority(s) == Cardinality(s) >= 2
Init == at = [v \in Voters |-> v] /\ reached = at /\ wiped = {} /\ posted = {}
Move(v, a) == /\ posted = {} /\ (\A w \in Voters : at[w] # a) /\ (v \in wiped => a \in Voters)
              /\ at' = [at EXCEPT ![v] = a] /\ reached' = (IF v \in wiped THEN reached ELSE [reached EXCEPT ![v] = a])
              /\ UNCHANGED <<wiped, posted>>
Wipe(v) == posted = {} /\ v \notin wiped /\ Cardinality(wiped) < 2 /\ wiped' = wiped \cup {v} /\ UNCHANGED <<at, reached, posted>>
Post(l) == posted = {} /\ Cardinality(wiped) = 2 /\ Cardinality(l) = 3 /\ posted' = l /\ UNCHANGED <<at, reached, wiped>>
Next == (\E v \in Voters : Wipe(v) \/ \E a \in Addresses : Move(v, a)) \/ \E l \in SUBSET Addresses : Post(l)
Spec == Init /\ [][Next]_vars
\* The store at address a is not in the configuration, and a different store was known there.
IsRejected(a) == (Listed /\ a \in Voters) \/ (Reached /\ \E v \in Voters : reached[v] = a)
NoEmptyDatabase == (\E v \in Voters \ wiped : at[v] \in posted) => ~Majority({v \in wiped : at[v] \in posted /\ ~IsRejected(at[v])})
=============================================================================================

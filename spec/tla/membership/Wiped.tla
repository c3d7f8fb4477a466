-------------------------------------- MODULE Wiped --------------------------------------
(* The membership changes, some disks are then wiped, and an old startup script posts an outdated list  *)
(* to those nodes. Can they end up serving an empty database even though another node on that list      *)
(* still has the data?                                                                                  *)
EXTENDS Naturals, Sequences, FiniteSets
CONSTANTS Addresses, MaxEpoch,
  Named      \* a peer also rejects any list that names it; FALSE: only its first and its current list
VARIABLES chain, wiped, posted
vars == <<chain, wiped, posted>>
Majority(some, list) == 2 * Cardinality(some \cap list) > Cardinality(list)
Lists == {s \in SUBSET Addresses : Cardinality(s) = 3}
Init == chain \in {<<l>> : l \in Lists} /\ wiped = {} /\ posted = {}
Change(l) == /\ wiped = {} /\ Len(chain) < MaxEpoch /\ l # chain[Len(chain)] /\ chain' = Append(chain, l) /\ UNCHANGED <<wiped, posted>>
Wipe(a) == /\ posted = {} /\ a \notin wiped /\ wiped' = wiped \cup {a} /\ UNCHANGED <<chain, posted>>
Post(i) == /\ posted = {} /\ wiped # {} /\ posted' = chain[i] /\ UNCHANGED <<chain, wiped>>
Next == (\E l \in Lists : Change(l)) \/ (\E a \in Addresses : Wipe(a)) \/ \E i \in 1..Len(chain) : Post(i)
Spec == Init /\ [][Next]_vars
\* The members of the latest epoch know every store that has existed.
Up == chain[Len(chain)] \ wiped
Had(a) == \E i \in 1..Len(chain) : a \in chain[i]
Rejects(p, a) == Had(a) /\ (posted \in {chain[1], chain[Len(chain)]} \/ (Named /\ p \in posted))
Serving == {a \in wiped \cap posted : ~\E p \in Up : Rejects(p, a)}
NoEmptyDatabase == (posted # {} /\ Up \cap posted # {}) => ~Majority(Serving, posted)
=============================================================================================

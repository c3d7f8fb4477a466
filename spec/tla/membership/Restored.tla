-------------------------------------- MODULE Restored --------------------------------------
(* Some machines of a cluster get empty disks while the others are off. They are then given the same list, *)
(* either by a restore or by a startup script, and the old machines boot at any time. An old machine must  *)
(* not stop a restored cluster, but it must stop the empty database that a script has started.             *)
(*                                                                                                         *)
(* Not modeled: later epochs, and an old machine that is already running before the list is posted, which  *)
(* makes the empty nodes refuse it.                                                                        *)
EXTENDS Naturals, FiniteSets
CONSTANTS Addresses,
  ByBackup,  \* a restored node ignores a peer that names another backup, or none
  ByVotes,   \* a restored node that holds votes ignores any peer that remembers another store
  Everyone   \* so does a node that was not restored
VARIABLES fresh, before, after, voted, met, rejected
vars == <<fresh, before, after, voted, met, rejected>>
\* The backups that the old and the new cluster were created from. 0 stands for none.
Init == /\ fresh \in {s \in SUBSET Addresses : 2 * Cardinality(s) > Cardinality(Addresses) /\ s # Addresses}
        /\ before \in 0..1 /\ after \in 0..2 /\ voted = {} /\ met = {} /\ rejected = {}
Vote(n) == n \notin voted \cup rejected /\ voted' = voted \cup {n} /\ UNCHANGED <<fresh, before, after, met, rejected>>
Ignores(n) == \/ ByBackup /\ after # 0 /\ after # before
              \/ ByVotes /\ (after # 0 \/ Everyone) /\ n \in voted
\* An old machine greets n, and remembers another store there. It never opens a link to n, whatever n responds.
Hello(n) == /\ met' = met \cup {<<n, n \in voted>>}
            /\ rejected' = (IF Ignores(n) THEN rejected ELSE rejected \cup {n})
            /\ UNCHANGED <<fresh, before, after, voted>>
Next == \E n \in fresh : Vote(n) \/ Hello(n)
Spec == Init /\ [][Next]_vars
\* The exception is a node without votes that has the old cluster's backup. It looks like a member that lost its disk.
RestoredNodesServe == after # 0 => \A n \in rejected : after = before /\ <<n, FALSE>> \in met
WipedNodesStop == after = 0 => \A m \in met : m[1] \in rejected
=============================================================================================

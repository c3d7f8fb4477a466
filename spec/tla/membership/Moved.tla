--------------------------------------- MODULE Moved ---------------------------------------
(* Rule 8 in epoch 1: machines change their addresses, and a disk is emptied. What does a node       *)
(* compare when a store says hello? Machine m starts at address m. Its store is m; the store on an    *)
(* emptied disk is Fresh, and a script posts the same list there. One increment, proposed by store 1. *)
(* Left out: copies, later epochs (Strangers.tla), and which address a peer dials.                    *)
EXTENDS Naturals, FiniteSets
CONSTANTS Machines, MaxMoves, MayEmpty,
  Looks,  \* a store that a node has not heard of, and that is where it took the list, is compared with the store last reached there, too
  By   \* "place": the address at which a store took the list, for good. "address": where it is now, as rule 1 was written.
       \* "latest": where it is now, and a store that has moved leaves its old address free
VARIABLES at, moves, emptied, place, known, reached, took, acked
vars == <<at, moves, emptied, place, known, reached, took, acked>>
Fresh == Cardinality(Machines) + 1
Nobody == 0
Majority(s) == 2 * Cardinality(s) > Cardinality(Machines)
Store(m) == IF m = emptied THEN Fresh ELSE m
\* The address of the list that a store has, by its own word.
Claim(m) == IF By # "place" THEN at[m] ELSE IF m = emptied THEN place ELSE m
Own(m) == <<Store(m), Claim(m)>>
\* The stores that a knows of for an address of the list, as pairs of store and address.
Counts(p, q) == {k[1] : k \in {l \in known[p] : l[2] = Claim(q)}} = {Store(q)} /\ Own(q) \in known[p]
Linked(a, b) == Counts(a, a) /\ Counts(b, b) /\ Counts(a, b) /\ Counts(b, a)
Accepts(p, q) ==
  /\ \A k \in known[p] : k[2] = Claim(q) => k[1] = Store(q) \/ (By = "latest" /\ \E l \in known[p] : l[1] = Store(q))
  /\ (Looks /\ Claim(q) = at[q] /\ Own(q) \notin known[p]) => \A m \in Machines : reached[p][m] = at[q] => m = Store(q)
Together(a, b) ==
  LET all == known[a] \cup known[b] IN
  {Own(a), Own(b)} \cup (IF By = "latest" THEN {k \in all : k[1] \notin {Store(a), Store(b)}} ELSE all)
Init == /\ at = [m \in Machines |-> m] /\ moves = 0 /\ emptied = Nobody /\ place = 0
        /\ known = [m \in Machines |-> {<<m, m>>}] /\ took = {} /\ acked = FALSE
        /\ reached = [m \in Machines |-> [n \in Machines |-> 0]]
Meet(a, b) ==
  /\ a < b /\ Accepts(a, b) /\ Accepts(b, a) /\ (~Linked(a, b) \/ known[a] # known[b] \/ reached[a][b] # at[b])
  /\ reached' = [reached EXCEPT ![a] = IF b = emptied THEN @ ELSE [@ EXCEPT ![b] = at[b]],
                                ![b] = IF a = emptied THEN @ ELSE [@ EXCEPT ![a] = at[a]]]
  /\ known' = [known EXCEPT ![a] = Together(a, b), ![b] = Together(a, b)]
  /\ UNCHANGED <<at, moves, emptied, place, took, acked>>
\* Two machines swap their addresses. Each knows its own.
Swap(a, b) ==
  /\ a < b /\ moves < MaxMoves /\ moves' = moves + 1 /\ at' = [at EXCEPT ![a] = at[b], ![b] = at[a]]
  /\ known' = IF By = "place" THEN known
              ELSE [known EXCEPT ![a] = {k \in @ : k # Own(a)} \cup {<<Store(a), at[b]>>},
                                 ![b] = {k \in @ : k # Own(b)} \cup {<<Store(b), at[a]>>}]
  /\ UNCHANGED <<emptied, place, reached, took, acked>>
Empty(m) ==
  /\ MayEmpty /\ emptied = Nobody /\ emptied' = m /\ place' = at[m]
  /\ known' = [known EXCEPT ![m] = {<<Fresh, at[m]>>}] /\ took' = took \ {m}
  /\ reached' = [reached EXCEPT ![m] = [n \in Machines |-> 0]]
  /\ UNCHANGED <<at, moves, acked>>
Accept(m) == /\ emptied # 1 /\ m \notin took /\ Linked(m, 1) /\ took' = took \cup {m}
             /\ UNCHANGED <<at, moves, emptied, place, known, reached, acked>>
Ack == /\ ~acked /\ emptied # 1 /\ Majority({m \in took : Linked(m, 1)}) /\ acked' = TRUE
       /\ UNCHANGED <<at, moves, emptied, place, known, reached, took>>
Next == Ack \/ (\E m \in Machines : Empty(m) \/ Accept(m)) \/ \E a, b \in Machines : Meet(a, b) \/ Swap(a, b)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
\* While no disk is emptied, all machines can link, wherever they are and whichever are down.
\* With Looks one may have to wait, after two moves, until the store that was at its address before has said hello again.
Waits(p, q) == \E m \in Machines \ {q} : reached[p][m] = at[q] /\ at[m] # at[q]
MayLink(p, q) == Accepts(p, q) \/ (Looks /\ Waits(p, q))
MovedNodesServe == emptied = Nobody => \A a, b \in Machines : Linked(a, b) \/ (MayLink(a, b) /\ MayLink(b, a))
\* A node that last reached the former store at an emptied disk's address does not count the new store there.
Remembers(a) == a # emptied /\ reached[a][emptied] = place
EmptiedDiskIsRefused == emptied # Nobody => \A a \in Machines : Remembers(a) => ~Linked(a, emptied)
\* A majority that answers p lacks an increment that was answered 200. It is excused if it has the emptied disk, and
\* none of its nodes remembers the former store.
Without(p) == LET who == {m \in Machines : Linked(p, m)} \ took IN
  p \in who /\ Majority(who) /\ (emptied \notin who \/ \E m \in who : Remembers(m))
No200IsLost == acked => \A p \in Machines : ~Without(p)
=============================================================================================

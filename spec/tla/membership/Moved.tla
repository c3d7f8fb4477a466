--------------------------------------- MODULE Moved ---------------------------------------
(* Machines change addresses in epoch 1, and one disk is wiped. What must a node compare during a       *)
(* handshake? Machine m starts at address m with store m. The wiped disk gets NewStore, and a script    *)
(* posts the same list to it. Store 1 proposes one increment.                                           *)
(*                                                                                                      *)
(* Not modeled: clones, later epochs (WipedAfterMove.tla), and which address a peer dials.              *)
EXTENDS Naturals, FiniteSets
CONSTANTS Machines, MaxMoves, MayWipe,
  ChecksLastSeen,  \* an unknown store at its initial address is also compared with the store last reached
                   \* there
  By   \* what identifies a store's position. "initial": its initial address, where it received the list.
       \* "address": its current address. "latest": its current address, and moving frees the old one
VARIABLES at, moves, wiped, initialAddress, known, reached, accepted, acked
vars == <<at, moves, wiped, initialAddress, known, reached, accepted, acked>>
NewStore == Cardinality(Machines) + 1
Nobody == 0
Majority(s) == 2 * Cardinality(s) > Cardinality(Machines)
Store(m) == IF m = wiped THEN NewStore ELSE m
\* The listed address that a store claims as its own.
Claim(m) == IF By # "initial" THEN at[m] ELSE IF m = wiped THEN initialAddress ELSE m
Own(m) == <<Store(m), Claim(m)>>
\* `known` holds <<store, address>> pairs. Node p recognizes q if q is the only store that it knows at q's
\* address.
Recognizes(p, q) == {k[1] : k \in {l \in known[p] : l[2] = Claim(q)}} = {Store(q)} /\ Own(q) \in known[p]
Linked(a, b) == Recognizes(a, a) /\ Recognizes(b, b) /\ Recognizes(a, b) /\ Recognizes(b, a)
Accepts(p, q) ==
  /\ \A k \in known[p] : k[2] = Claim(q) => k[1] = Store(q) \/ (By = "latest" /\ \E l \in known[p] : l[1] = Store(q))
  /\ (ChecksLastSeen /\ Claim(q) = at[q] /\ Own(q) \notin known[p]) => \A m \in Machines : reached[p][m] = at[q] => m = Store(q)
Together(a, b) ==
  LET all == known[a] \cup known[b] IN
  {Own(a), Own(b)} \cup (IF By = "latest" THEN {k \in all : k[1] \notin {Store(a), Store(b)}} ELSE all)
Init == /\ at = [m \in Machines |-> m] /\ moves = 0 /\ wiped = Nobody /\ initialAddress = 0
        /\ known = [m \in Machines |-> {<<m, m>>}] /\ accepted = {} /\ acked = FALSE
        /\ reached = [m \in Machines |-> [n \in Machines |-> 0]]
Connect(a, b) ==
  /\ a < b /\ Accepts(a, b) /\ Accepts(b, a) /\ (~Linked(a, b) \/ known[a] # known[b] \/ reached[a][b] # at[b])
  /\ reached' = [reached EXCEPT ![a] = IF b = wiped THEN @ ELSE [@ EXCEPT ![b] = at[b]],
                                ![b] = IF a = wiped THEN @ ELSE [@ EXCEPT ![a] = at[a]]]
  /\ known' = [known EXCEPT ![a] = Together(a, b), ![b] = Together(a, b)]
  /\ UNCHANGED <<at, moves, wiped, initialAddress, accepted, acked>>
\* Two machines swap addresses. Each knows its own new address.
Swap(a, b) ==
  /\ a < b /\ moves < MaxMoves /\ moves' = moves + 1 /\ at' = [at EXCEPT ![a] = at[b], ![b] = at[a]]
  /\ known' = IF By = "initial" THEN known
              ELSE [known EXCEPT ![a] = {k \in @ : k # Own(a)} \cup {<<Store(a), at[b]>>},
                                 ![b] = {k \in @ : k # Own(b)} \cup {<<Store(b), at[a]>>}]
  /\ UNCHANGED <<wiped, initialAddress, reached, accepted, acked>>
Wipe(m) ==
  /\ MayWipe /\ wiped = Nobody /\ wiped' = m /\ initialAddress' = at[m]
  /\ known' = [known EXCEPT ![m] = {<<NewStore, at[m]>>}] /\ accepted' = accepted \ {m}
  /\ reached' = [reached EXCEPT ![m] = [n \in Machines |-> 0]]
  /\ UNCHANGED <<at, moves, acked>>
Accept(m) == /\ wiped # 1 /\ m \notin accepted /\ Linked(m, 1) /\ accepted' = accepted \cup {m}
             /\ UNCHANGED <<at, moves, wiped, initialAddress, known, reached, acked>>
Ack == /\ ~acked /\ wiped # 1 /\ Majority({m \in accepted : Linked(m, 1)}) /\ acked' = TRUE
       /\ UNCHANGED <<at, moves, wiped, initialAddress, known, reached, accepted>>
Next == Ack \/ (\E m \in Machines : Wipe(m) \/ Accept(m)) \/ \E a, b \in Machines : Connect(a, b) \/ Swap(a, b)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
\* As long as no disk is wiped, all machines can connect, wherever they are and whichever ones are down. With
\* ChecksLastSeen and two moves, a node may have to wait until the previous store at its address has
\* reconnected.
Waits(p, q) == \E m \in Machines \ {q} : reached[p][m] = at[q] /\ at[m] # at[q]
MayLink(p, q) == Accepts(p, q) \/ (ChecksLastSeen /\ Waits(p, q))
MovedNodesServe == wiped = Nobody => \A a, b \in Machines : Linked(a, b) \/ (MayLink(a, b) /\ MayLink(b, a))
\* A node that last reached the original store at the wiped disk's address doesn't accept the new store there.
Remembers(a) == a # wiped /\ reached[a][wiped] = initialAddress
WipedDiskIsRejected == wiped # Nobody => \A a \in Machines : Remembers(a) => ~Linked(a, wiped)
\* Node p reaches a majority that lacks an acknowledged increment. That is unavoidable, and not counted here,
\* if the majority includes the wiped disk and none of its nodes remembers the original store.
Without(p) == LET who == {m \in Machines : Linked(p, m)} \ accepted IN
  p \in who /\ Majority(who) /\ (wiped \notin who \/ \E m \in who : Remembers(m))
No200IsLost == acked => \A p \in Machines : ~Without(p)
=============================================================================================

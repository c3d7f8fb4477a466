--------------------------------------- MODULE Bootstrap ---------------------------------------
(* Bootstrap, for one counter. The posted list of addresses is epoch 1, and nodes learn which store is  *)
(* at each address when they connect. A store may be wiped at any time, after which its address has a   *)
(* new store with the next number. Messages may be lost, delayed or duplicated. A node that takes no    *)
(* steps is down or hasn't received the list.                                                           *)
EXTENDS Naturals, FiniteSets, Sequences
CONSTANTS
  Addresses, Proposers, MaxRound, MaxSlot,
  Origins,     \* the nodes that receive increments
  Wipeable, MaxWipes,
  Gossips,     \* nodes share every store that they know; FALSE: each remembers only those it connected to
  ByAddress,   \* ballots and origins are identified by address instead of by store
  Partitioned  \* pairs of addresses that never connect
VARIABLES
  store,        \* the number of the store at each address
  known,        \* known[a][b]: the stores that a has durably recorded for address b
  acc,          \* the promise and vote of the current store at each address
  prop,         \* the proposer's state at each address
  sent,         \* the accepts that were sent
  submitted,    \* the stores that have a durable batch
  chosen,       \* votes that a proposer knows to be chosen, and acknowledged with 200
  undetectable  \* some majority depended on a replacement store, and none of its nodes knew the original
vars == <<store, known, acc, prop, sent, submitted, chosen, undetectable>>

Majority(s) == 2 * Cardinality(s) > Cardinality(Addresses)
Name(s, g) == IF ByAddress THEN <<s, 0>> ELSE <<s, g>>
NoBallot == <<0, 0, 0>>
Below(b, c) == \/ b[1] < c[1]
               \/ b[1] = c[1] /\ b[2] < c[2]
               \/ b[1] = c[1] /\ b[2] = c[2] /\ b[3] < c[3]
NoVote == [ballot |-> NoBallot, slot |-> 0, state |-> <<>>]
VoteBelow(u, v) == Below(u.ballot, v.ballot) \/ (u.ballot = v.ballot /\ u.slot < v.slot)
Highest(some) == CHOOSE x \in some : \A y \in some : ~VoteBelow(x, y)
Elements(s) == {s[i] : i \in 1..Len(s)}
IsPrefix(s, t) == Len(s) <= Len(t) /\ SubSeq(t, 1, Len(s)) = s
Idle == [phase |-> "idle", ballot |-> NoBallot, vote |-> NoVote, responses |-> {}]
Blank == [promise |-> NoBallot, vote |-> NoVote]

\* A batch is <<address, store>>. A state includes it if it has an entry for its origin.
Includes(state, b) == \E c \in Elements(state) : Name(c[1], c[2]) = Name(b[1], b[2])

Holds(a, b) == known[a][b] = {store[b]}     \* a knows only the current store at b
IsVoter(a) == Holds(a, a)
Linked(a, b) == a = b \/ (Holds(a, b) /\ Holds(b, a))
Merged(a, b) == [s \in Addresses |-> known[a][s] \cup (IF Gossips \/ s = b THEN known[b][s] ELSE {})]
----------------------------------------------------------------------------------------------
Init ==
  /\ store = [s \in Addresses |-> 1]
  /\ known = [a \in Addresses |-> [b \in Addresses |-> IF a = b THEN {1} ELSE {}]]
  /\ acc = [s \in Addresses |-> Blank] /\ prop = [s \in Addresses |-> Idle]
  /\ sent = {} /\ submitted = {} /\ chosen = {} /\ undetectable = FALSE

\* Two nodes with the list connect, unless one of them knows a different store at the other's address.
Connect(a, b) ==
  /\ a # b /\ ~Linked(a, b) /\ <<a, b>> \notin Partitioned /\ <<b, a>> \notin Partitioned
  /\ known[a][b] \subseteq {store[b]} /\ known[b][a] \subseteq {store[a]}
  /\ LET all == [s \in Addresses |-> known[a][s] \cup known[b][s]]
         of(x, y) == IF Gossips THEN all ELSE [known[x] EXCEPT ![y] = {store[y]}] IN
     known' = [known EXCEPT ![a] = of(a, b), ![b] = of(b, a)]
  /\ UNCHANGED <<store, acc, prop, sent, submitted, chosen, undetectable>>

Wipe(a) ==
  /\ Cardinality({s \in Addresses : store[s] > 1}) < MaxWipes /\ store[a] = 1
  /\ store' = [store EXCEPT ![a] = 2]
  /\ known' = [known EXCEPT ![a] = [b \in Addresses |-> IF a = b THEN {2} ELSE {}]]
  /\ acc' = [acc EXCEPT ![a] = Blank] /\ prop' = [prop EXCEPT ![a] = Idle]
  /\ UNCHANGED <<sent, submitted, chosen, undetectable>>

Submit(a) == /\ <<a, store[a]>> \notin submitted /\ submitted' = submitted \cup {<<a, store[a]>>}
             /\ UNCHANGED <<store, known, acc, prop, sent, chosen, undetectable>>

\* The replies that p may use: those from addresses for which it knows only the replying store.
Valid(p, responses, table) == {m.from : m \in {n \in responses : table[n.from] = {n.store}}}
\* The majority depends on a replacement store.
IsUndetectable(p, responses, table) ==
  ~Majority({s \in Valid(p, responses, table) : \A m \in responses : m.from = s => m.store = 1})

\* `knew` lists the addresses whose original store a knew when it replied.
Reply(a, vote) == [from |-> a, store |-> store[a], vote |-> vote, knew |-> {s \in Wipeable \ {a} : 1 \in known[a][s]}]

Prepare(a) ==
  LET ballot == <<acc[a].promise[1] + 1, a, IF ByAddress THEN 0 ELSE store[a]>> IN
  /\ IsVoter(a) /\ ballot[1] <= MaxRound
  /\ acc' = [acc EXCEPT ![a].promise = ballot]
  /\ prop' = [prop EXCEPT ![a] = [phase |-> "preparing", ballot |-> ballot, vote |-> NoVote,
                                  responses |-> {Reply(a, acc[a].vote)}]]
  /\ UNCHANGED <<store, known, sent, submitted, chosen, undetectable>>

\* The stores that a knows reach p before its reply does.
Promise(a, p) ==
  /\ a # p /\ prop[p].phase = "preparing" /\ Linked(a, p) /\ IsVoter(a) /\ Below(acc[a].promise, prop[p].ballot)
  /\ acc' = [acc EXCEPT ![a].promise = prop[p].ballot]
  /\ known' = [known EXCEPT ![p] = Merged(p, a)]
  /\ prop' = [prop EXCEPT ![p].responses = @ \cup {Reply(a, acc[a].vote)}]
  /\ UNCHANGED <<store, sent, submitted, chosen, undetectable>>

\* Once a batch has left its origin, any proposer that knows the origin's store may have it.
Waiting(p) == {b \in submitted : known[p][b[1]] = {b[2]}}

Propose(p, base, batches) ==
  LET fresh == {b \in batches : ~Includes(base.state, b)}
      order == CHOOSE s \in [1..Cardinality(fresh) -> fresh] : Elements(s) = fresh
      vote == [ballot |-> prop[p].ballot, slot |-> base.slot + 1, state |-> base.state \o order] IN
  /\ vote.slot <= MaxSlot
  /\ prop' = [prop EXCEPT ![p].phase = "accepting", ![p].vote = vote, ![p].responses = {}]
  /\ sent' = sent \cup {[by |-> <<p, store[p]>>, vote |-> vote]}

Promised(p, batches) ==
  /\ prop[p].phase = "preparing" /\ IsVoter(p)
  /\ Majority(Valid(p, prop[p].responses, known[p]))
  /\ undetectable' = (undetectable \/ IsUndetectable(p, prop[p].responses, known[p]))
  /\ Propose(p, Highest({m.vote : m \in {n \in prop[p].responses : known[p][n.from] = {n.store}}}), batches)
  /\ UNCHANGED <<store, known, acc, submitted, chosen>>

\* Node a accepts a vote, possibly late. Its reply may or may not reach the proposer.
Accept(a, m, isDelivered) ==
  LET p == m.by[1] IN
  /\ IsVoter(a) /\ known[a][p] = {m.by[2]}
  /\ ~Below(m.vote.ballot, acc[a].promise) /\ VoteBelow(acc[a].vote, m.vote)
  /\ acc' = [acc EXCEPT ![a] = [promise |-> m.vote.ballot, vote |-> m.vote]]
  /\ IF isDelivered
     THEN /\ Linked(a, p) /\ store[p] = m.by[2] /\ prop[p].phase = "accepting" /\ prop[p].vote = m.vote
          /\ prop' = [prop EXCEPT ![p].responses = @ \cup {Reply(a, NoVote)}]
          /\ known' = [known EXCEPT ![p] = Merged(p, a)]
     ELSE a # p /\ UNCHANGED <<prop, known>>
  /\ UNCHANGED <<store, sent, submitted, chosen, undetectable>>

Complete(p) ==
  /\ prop[p].phase = "accepting" /\ prop[p].vote \notin chosen /\ IsVoter(p)
  /\ Majority(Valid(p, prop[p].responses, known[p]))
  /\ chosen' = chosen \cup {prop[p].vote}
  /\ undetectable' = (undetectable \/ IsUndetectable(p, prop[p].responses, known[p]))
  /\ UNCHANGED <<store, known, acc, prop, sent, submitted>>

Next ==
  \/ \E a, b \in Addresses : a < b /\ Connect(a, b)
  \/ \E a \in Wipeable : Wipe(a)
  \/ \E a \in Origins : Submit(a)
  \/ \E p \in Proposers : Prepare(p) \/ Complete(p) \/ (\E a \in Addresses : Promise(a, p))
       \/ Promised(p, Waiting(p))
  \/ \E a \in Addresses : \E m \in sent, isDelivered \in BOOLEAN : Accept(a, m, isDelivered)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
OneChain ==
  \A u, v \in chosen :
    /\ VoteBelow(u, v) => (IsPrefix(u.state, v.state) /\ u.slot < v.slot)
    /\ u.slot = v.slot => u = v
\* Unless a replacement store goes undetected, the protocol behaves as it does with fixed stores.
ChainUnlessUndetectable == undetectable \/ OneChain
\* An origin returns 200 when a peer reports that a chosen state includes its batch. The batch must then
\* really be in that state.
No200ForUnapplied == undetectable \/ \A o, c \in Addresses :
  (o # c /\ Linked(o, c) /\ IsVoter(o) /\ <<o, store[o]>> \in submitted /\ acc[c].vote \in chosen /\ Includes(acc[c].vote.state, <<o, store[o]>>))
    => <<o, store[o]>> \in Elements(acc[c].vote.state)
OneStatePerVote == undetectable \/ \A m, n \in sent : (m.vote.ballot = n.vote.ballot /\ m.vote.slot = n.vote.slot) => m.vote = n.vote
\* No majority uses a replacement store if one of its replies came from a node that knew the original.
NotAvoidable ==
  \A p \in Addresses : \A m, n \in prop[p].responses :
    (m.store = 2 /\ known[p][m.from] = {2} /\ n.from # m.from) => m.from \notin n.knew
=============================================================================================

--------------------------------------- MODULE First ---------------------------------------
(*********************************************************************************************)
(* The first configuration: the posted              list is epoch 1, of seats; which store  *)
(* has a seat is what nodes learn by their links. One counter of it. A store may be wiped at  *)
(* any moment: the next one at that address is another store, with the next number. Messages  *)
(* may be lost, late, doubled. A node that takes no steps is down, or does not have the list. *)
(*********************************************************************************************)
EXTENDS Naturals, FiniteSets, Sequences
CONSTANTS
  Seats, Proposers, MaxRound, MaxSlot,
  Makers,     \* the nodes whose clients ask for increments
  Wipeable, MaxWipes,
  Tells,      \* nodes tell each other all stores that they know of; FALSE: each remembers only the stores that it met (as in 2026-11)
  ByAddress,  \* ballots and origins are named by address, not by store
  Apart       \* pairs of seats that never have a link
VARIABLES
  store,      \* the number of the store at each seat
  known,      \* known[a][b]: the stores that a knows of for seat b, durably
  acc,        \* promise and vote of each seat's present store
  prop,       \* the ballot of each seat's proposer
  sent,       \* accepts that left
  made,       \* batches that are durable at their origin: stores that made one
  chosen,     \* votes that a proposer knows to be chosen: what was answered 200
  blind       \* a majority was counted that would be none without a second store, and no node in it had heard of the first
vars == <<store, known, acc, prop, sent, made, chosen, blind>>

Majority(s) == 2 * Cardinality(s) > Cardinality(Seats)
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
Idle == [phase |-> "idle", ballot |-> NoBallot, vote |-> NoVote, answers |-> {}]
Blank == [promise |-> NoBallot, vote |-> NoVote]

\* A batch is <<seat, store, 1>>; it is counted if an entry of its origin is in the state.
Counts(state, b) == \E c \in Elements(state) : Name(c[1], c[2]) = Name(b[1], b[2])

Holds(a, b) == known[a][b] = {store[b]}     \* a knows exactly one store for seat b: the present one
HasSeat(a) == Holds(a, a)
Linked(a, b) == a = b \/ (Holds(a, b) /\ Holds(b, a))
Merged(a, b) == [s \in Seats |-> known[a][s] \cup (IF Tells \/ s = b THEN known[b][s] ELSE {})]
----------------------------------------------------------------------------------------------
Init ==
  /\ store = [s \in Seats |-> 1]
  /\ known = [a \in Seats |-> [b \in Seats |-> IF a = b THEN {1} ELSE {}]]
  /\ acc = [s \in Seats |-> Blank] /\ prop = [s \in Seats |-> Idle]
  /\ sent = {} /\ made = {} /\ chosen = {} /\ blind = FALSE

\* Both have the list. No link if one knows another store at the other's address.
Meet(a, b) ==
  /\ a # b /\ ~Linked(a, b) /\ <<a, b>> \notin Apart /\ <<b, a>> \notin Apart
  /\ known[a][b] \subseteq {store[b]} /\ known[b][a] \subseteq {store[a]}
  /\ LET all == [s \in Seats |-> known[a][s] \cup known[b][s]]
         of(x, y) == IF Tells THEN all ELSE [known[x] EXCEPT ![y] = {store[y]}] IN
     known' = [known EXCEPT ![a] = of(a, b), ![b] = of(b, a)]
  /\ UNCHANGED <<store, acc, prop, sent, made, chosen, blind>>

Wipe(a) ==
  /\ Cardinality({s \in Seats : store[s] > 1}) < MaxWipes /\ store[a] = 1
  /\ store' = [store EXCEPT ![a] = 2]
  /\ known' = [known EXCEPT ![a] = [b \in Seats |-> IF a = b THEN {2} ELSE {}]]
  /\ acc' = [acc EXCEPT ![a] = Blank] /\ prop' = [prop EXCEPT ![a] = Idle]
  /\ UNCHANGED <<sent, made, chosen, blind>>

Make(a) == /\ <<a, store[a]>> \notin made /\ made' = made \cup {<<a, store[a]>>}
           /\ UNCHANGED <<store, known, acc, prop, sent, chosen, blind>>

\* Answers that p counts: of seats for which it knows that store only.
Valid(p, answers, table) == {m.from : m \in {n \in answers : table[n.from] = {n.store}}}
\* A majority only thanks to a second store.
IsBlind(p, answers, table) ==
  ~Majority({s \in Valid(p, answers, table) : \A m \in answers : m.from = s => m.store = 1})

\* `knew`: the wiped stores that a had heard of when it answered.
Answer(a, vote) == [from |-> a, store |-> store[a], vote |-> vote, knew |-> {s \in Wipeable \ {a} : 1 \in known[a][s]}]

Prepare(a) ==
  LET ballot == <<acc[a].promise[1] + 1, a, IF ByAddress THEN 0 ELSE store[a]>> IN
  /\ HasSeat(a) /\ ballot[1] <= MaxRound
  /\ acc' = [acc EXCEPT ![a].promise = ballot]
  /\ prop' = [prop EXCEPT ![a] = [phase |-> "preparing", ballot |-> ballot, vote |-> NoVote,
                                  answers |-> {Answer(a, acc[a].vote)}]]
  /\ UNCHANGED <<store, known, sent, made, chosen, blind>>

\* a's known stores reach p before its answer.
Promise(a, p) ==
  /\ a # p /\ prop[p].phase = "preparing" /\ Linked(a, p) /\ HasSeat(a) /\ Below(acc[a].promise, prop[p].ballot)
  /\ acc' = [acc EXCEPT ![a].promise = prop[p].ballot]
  /\ known' = [known EXCEPT ![p] = Merged(p, a)]
  /\ prop' = [prop EXCEPT ![p].answers = @ \cup {Answer(a, acc[a].vote)}]
  /\ UNCHANGED <<store, sent, made, chosen, blind>>

\* A batch travels over a link from its origin; afterwards any proposer may have it.
Waiting(p) == {b \in made : known[p][b[1]] = {b[2]}}

Propose(p, base, batches) ==
  LET fresh == {b \in batches : ~Counts(base.state, b)}
      order == CHOOSE s \in [1..Cardinality(fresh) -> fresh] : Elements(s) = fresh
      vote == [ballot |-> prop[p].ballot, slot |-> base.slot + 1, state |-> base.state \o order] IN
  /\ vote.slot <= MaxSlot
  /\ prop' = [prop EXCEPT ![p].phase = "accepting", ![p].vote = vote, ![p].answers = {}]
  /\ sent' = sent \cup {[by |-> <<p, store[p]>>, vote |-> vote]}

Promised(p, batches) ==
  /\ prop[p].phase = "preparing" /\ HasSeat(p)
  /\ Majority(Valid(p, prop[p].answers, known[p]))
  /\ blind' = (blind \/ IsBlind(p, prop[p].answers, known[p]))
  /\ Propose(p, Highest({m.vote : m \in {n \in prop[p].answers : known[p][n.from] = {n.store}}}), batches)
  /\ UNCHANGED <<store, known, acc, made, chosen>>

\* a takes an accept, now or late; p hears of it or not.
Accept(a, m, heard) ==
  LET p == m.by[1] IN
  /\ HasSeat(a) /\ known[a][p] = {m.by[2]}
  /\ ~Below(m.vote.ballot, acc[a].promise) /\ VoteBelow(acc[a].vote, m.vote)
  /\ acc' = [acc EXCEPT ![a] = [promise |-> m.vote.ballot, vote |-> m.vote]]
  /\ IF heard
     THEN /\ Linked(a, p) /\ store[p] = m.by[2] /\ prop[p].phase = "accepting" /\ prop[p].vote = m.vote
          /\ prop' = [prop EXCEPT ![p].answers = @ \cup {Answer(a, NoVote)}]
          /\ known' = [known EXCEPT ![p] = Merged(p, a)]
     ELSE a # p /\ UNCHANGED <<prop, known>>
  /\ UNCHANGED <<store, sent, made, chosen, blind>>

Settle(p) ==
  /\ prop[p].phase = "accepting" /\ prop[p].vote \notin chosen /\ HasSeat(p)
  /\ Majority(Valid(p, prop[p].answers, known[p]))
  /\ chosen' = chosen \cup {prop[p].vote}
  /\ blind' = (blind \/ IsBlind(p, prop[p].answers, known[p]))
  /\ UNCHANGED <<store, known, acc, prop, sent, made>>

Next ==
  \/ \E a, b \in Seats : a < b /\ Meet(a, b)
  \/ \E a \in Wipeable : Wipe(a)
  \/ \E a \in Makers : Make(a)
  \/ \E p \in Proposers : Prepare(p) \/ Settle(p) \/ (\E a \in Seats : Promise(a, p))
       \/ Promised(p, Waiting(p))
  \/ \E a \in Seats : \E m \in sent, heard \in BOOLEAN : Accept(a, m, heard)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
OneChain ==
  \A u, v \in chosen :
    /\ VoteBelow(u, v) => (IsPrefix(u.state, v.state) /\ u.slot < v.slot)
    /\ u.slot = v.slot => u = v
\* Without a second store in a deciding place, all is as in one epoch of fixed stores.
ChainUnlessBlind == blind \/ OneChain
\* A 200: over a link, the batch's origin is told that a chosen state counts it. Then the batch must be in that state.
Told200 == blind \/ \A o, c \in Seats :
  (o # c /\ Linked(o, c) /\ HasSeat(o) /\ <<o, store[o]>> \in made /\ acc[c].vote \in chosen /\ Counts(acc[c].vote.state, <<o, store[o]>>))
    => <<o, store[o]>> \in Elements(acc[c].vote.state)
OneStatePerVote == blind \/ \A m, n \in sent : (m.vote.ballot = n.vote.ballot /\ m.vote.slot = n.vote.slot) => m.vote = n.vote
\* No majority counts a second store if one of its answers came from a node that had heard of the first.
NotAvoidable ==
  \A p \in Seats : \A m, n \in prop[p].answers :
    (m.store = 2 /\ known[p][m.from] = {2} /\ n.from # m.from) => m.from \notin n.knew
=============================================================================================

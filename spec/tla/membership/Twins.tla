--------------------------------------- MODULE Twins ---------------------------------------
(* Rule 8 where OldCopies.tla has no answer: a copied machine starts beside the running one, and some   *)
(* links are cut, now or later healed. One of three nodes runs twice. If each of the two is heard by      *)
(* another peer, both make a majority. Numbers of flushes and of lives are left out: the copy is fresh.   *)
EXTENDS Naturals, FiniteSets
CONSTANTS
  Asks,   \* the nodes that a peer asks about another process of that id: "itself" (as written), "peers" too, or "peers, and tells them": which process it hears now
  MayCut,      \* links between a process and a peer that may be cut
  PeersApart   \* the two peers may be cut off from each other
VARIABLES up, state, cut, apart, hears, greeted
vars == <<up, state, cut, apart, hears, greeted>>
Peers == {1, 2}
Processes == {"store", "copy"}
Twin(x) == IF x = "store" THEN "copy" ELSE "store"
Init == /\ up = [x \in Processes |-> x = "store"] /\ state = [x \in Processes |-> IF x = "store" THEN "on" ELSE "silent"]
        /\ cut = {} /\ apart = FALSE /\ hears = [p \in Peers |-> "store"]
        /\ greeted = [x \in Processes |-> IF x = "store" THEN Peers ELSE {}]
Start == ~up["copy"] /\ up' = [up EXCEPT !["copy"] = TRUE] /\ UNCHANGED <<state, cut, apart, hears, greeted>>
Stop == up["store"] /\ up' = [up EXCEPT !["store"] = FALSE] /\ UNCHANGED <<state, cut, apart, hears, greeted>>
Cut(x, p) == <<x, p>> \in MayCut \ cut /\ cut' = cut \cup {<<x, p>>} /\ UNCHANGED <<up, state, apart, hears, greeted>>
Heal(x, p) == <<x, p>> \in cut /\ cut' = cut \ {<<x, p>>} /\ UNCHANGED <<up, state, apart, hears, greeted>>
Part == PeersApart /\ apart' = ~apart /\ UNCHANGED <<up, state, cut, hears, greeted>>
Reaches(x, p) == up[x] /\ <<x, p>> \notin cut
\* The process that q hears answers q.
Answers(x, q) == hears[q] = x /\ Reaches(x, q)
Asked(p) == IF Asks # "itself" /\ ~apart THEN Peers ELSE {p}
Hello(x, p) ==
  /\ Reaches(x, p) /\ state[x] # "refused" /\ hears[p] # x
  /\ IF \E q \in Asked(p) : Answers(Twin(x), q)
     THEN state' = [state EXCEPT ![x] = "refused"] /\ UNCHANGED <<hears, greeted>>
     ELSE hears' = [q \in Peers |-> IF q = p \/ (Asks = "peers, and tells them" /\ ~apart) THEN x ELSE hears[q]] /\ greeted' = [greeted EXCEPT ![x] = @ \cup {p}] /\ state' = state
  /\ UNCHANGED <<up, cut, apart>>
\* A majority, itself counted, and all others that can be reached.
Admit(x) == /\ up[x] /\ state[x] = "silent" /\ greeted[x] # {} /\ (\A p \in Peers : Reaches(x, p) => p \in greeted[x])
            /\ state' = [state EXCEPT ![x] = "on"] /\ UNCHANGED <<up, cut, apart, hears, greeted>>
Next == Start \/ Stop \/ Part \/ \E x \in Processes : Admit(x) \/ \E p \in Peers : Cut(x, p) \/ Heal(x, p) \/ Hello(x, p)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
Votes(x) == state[x] = "on" /\ \E p \in Peers : Answers(x, p)
NoTwoMajorities == ~(Votes("store") /\ Votes("copy"))
\* A copy does not push out a node that some peer could reach all the time.
RunningStoreStays == ((\E p \in Peers : <<"store", p>> \notin MayCut) /\ up["store"]) => state["store"] # "refused"
=============================================================================================

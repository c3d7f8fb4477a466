--------------------------------------- MODULE Clones ---------------------------------------
(* Clone detection, for the case that OldCopies.tla doesn't cover. One of three nodes is cloned while   *)
(* it runs, and links may fail and heal. If the original and the clone are each accepted by a different *)
(* peer, both have a majority. The clone is up to date, so flush numbers and incarnations are omitted.  *)
EXTENDS Naturals, FiniteSets
CONSTANTS
  Queries,           \* whom a peer asks about another process with the same id: "itself", "peers", or "peers, and
                     \* notifies them" of the process that it accepted
  MayCut,            \* links between a process and a peer that may be cut
  PeersMayPartition  \* whether the two peers may be partitioned from each other
VARIABLES up, state, cut, partitioned, peerOf, handshaken
vars == <<up, state, cut, partitioned, peerOf, handshaken>>
Peers == {1, 2}
Processes == {"store", "copy"}
Other(x) == IF x = "store" THEN "copy" ELSE "store"
Init == /\ up = [x \in Processes |-> x = "store"] /\ state = [x \in Processes |-> IF x = "store" THEN "on" ELSE "silent"]
        /\ cut = {} /\ partitioned = FALSE /\ peerOf = [p \in Peers |-> "store"]
        /\ handshaken = [x \in Processes |-> IF x = "store" THEN Peers ELSE {}]
Start == ~up["copy"] /\ up' = [up EXCEPT !["copy"] = TRUE] /\ UNCHANGED <<state, cut, partitioned, peerOf, handshaken>>
Stop == up["store"] /\ up' = [up EXCEPT !["store"] = FALSE] /\ UNCHANGED <<state, cut, partitioned, peerOf, handshaken>>
Cut(x, p) == <<x, p>> \in MayCut \ cut /\ cut' = cut \cup {<<x, p>>} /\ UNCHANGED <<up, state, partitioned, peerOf, handshaken>>
Heal(x, p) == <<x, p>> \in cut /\ cut' = cut \ {<<x, p>>} /\ UNCHANGED <<up, state, partitioned, peerOf, handshaken>>
TogglePartition == PeersMayPartition /\ partitioned' = ~partitioned /\ UNCHANGED <<up, state, cut, peerOf, handshaken>>
Reaches(x, p) == up[x] /\ <<x, p>> \notin cut
\* Process x is the one that q has accepted, and q can reach it.
Responds(x, q) == peerOf[q] = x /\ Reaches(x, q)
Queried(p) == IF Queries # "itself" /\ ~partitioned THEN Peers ELSE {p}
Hello(x, p) ==
  /\ Reaches(x, p) /\ state[x] # "rejected" /\ peerOf[p] # x
  /\ IF \E q \in Queried(p) : Responds(Other(x), q)
     THEN state' = [state EXCEPT ![x] = "rejected"] /\ UNCHANGED <<peerOf, handshaken>>
     ELSE peerOf' = [q \in Peers |-> IF q = p \/ (Queries = "peers, and notifies them" /\ ~partitioned) THEN x ELSE peerOf[q]] /\ handshaken' = [handshaken EXCEPT ![x] = @ \cup {p}] /\ state' = state
  /\ UNCHANGED <<up, cut, partitioned>>
\* A process starts voting once a majority, including itself, and every reachable peer have accepted it.
Admit(x) == /\ up[x] /\ state[x] = "silent" /\ handshaken[x] # {} /\ (\A p \in Peers : Reaches(x, p) => p \in handshaken[x])
            /\ state' = [state EXCEPT ![x] = "on"] /\ UNCHANGED <<up, cut, partitioned, peerOf, handshaken>>
Next == Start \/ Stop \/ TogglePartition \/ \E x \in Processes : Admit(x) \/ \E p \in Peers : Cut(x, p) \/ Heal(x, p) \/ Hello(x, p)
Spec == Init /\ [][Next]_vars
----------------------------------------------------------------------------------------------
Votes(x) == state[x] = "on" /\ \E p \in Peers : Responds(x, p)
NoTwoMajorities == ~(Votes("store") /\ Votes("copy"))
\* A clone never displaces a node that some peer could reach the whole time.
RunningStoreStays == ((\E p \in Peers : <<"store", p>> \notin MayCut) /\ up["store"]) => state["store"] # "rejected"
=============================================================================================

---------------------------------------- MODULE Epochs ----------------------------------------
(* Membership changes on top of Terms.tla (rule 11 in README.md). The voters of every epoch are given;          *)
(* ../membership/Decision.tla models how they are decided.                                                      *)
EXTENDS Terms

VARIABLE transfers  \* every `transferReply` that was ever sent

CurrentEpoch == Max({disk[a].epoch : a \in Nodes})

\* The next change may start once a majority has durably transferred all registers.
MayChange ==
  LET e == CurrentEpoch
  IN /\ e < Len(Voters)
     /\ IsMajority({a \in Nodes : disk[a].epoch = e /\ CarriesAll(disk[a].commitPoint, e)}, e)

\* The node closes its epoch, and never votes in it again. The first node to do so stands for the decision.
Close(n) ==
  \E e \in {CurrentEpoch} \cup (IF MayChange THEN {CurrentEpoch + 1} ELSE {}) :
    /\ e > store[n].epoch
    /\ WriteAndFlush(n, [store[n] EXCEPT !.epoch = e])
    /\ memory' = [memory EXCEPT ![n].term = NoTerm, ![n].proposals = EmptyMemory.proposals]
    /\ UNCHANGED <<sent, read, crashes, transfers>>

SendTransfer(n, r) ==
  LET s == store[n]
      reply == [from |-> n, register |-> r, epoch |-> s.epoch, vote |-> OpenVote(s, r),
                chosen |-> Effective(s, r), isCarried |-> IsVoter(n) /\ IsCarried(s, r)]
  IN /\ s.epoch > 1
     /\ reply.isCarried \/ n \in Voters[s.epoch - 1]
     /\ WriteAndFlush(n, s)
     /\ transfers' = transfers \cup {reply}
     /\ UNCHANGED <<memory, sent, read, crashes>>

\* A voter transfers one register from a majority of the previous voters, or from one node that already has.
\* It keeps the highest vote, but that counts as accepting it only if the vote passes the acceptor's checks.
CarryOver(n, r) ==
  LET e == store[n].epoch
  IN /\ IsVoter(n) /\ ~IsCarried(store[n], r)
     /\ \E replies \in SUBSET {m \in transfers : m.register = r /\ m.epoch = e /\ m.from # n} :
          /\ (\E m \in replies : m.isCarried) \/ IsMajority({n} \cup {m.from : m \in replies}, e - 1)
          /\ LET s == WithChosen(Opened(n, r), r, Highest({NoVote} \cup {m.chosen : m \in replies}))
                 v == Highest({NoVote} \cup {m.vote : m \in replies})
                 voted == IF v.id <= s.records[r].vote.id THEN s
                          ELSE IF EpochOf(BallotOf(v.id)) = e /\ CanAccept(s, r, v) THEN WithVote(s, r, v)
                          ELSE [s EXCEPT !.records[r].vote = v]
                 promise == Max({BallotOf(voted.records[r].vote.id), Ballot(e, 0, 0, 0)})
             IN Write(n, [voted EXCEPT !.records[r].promise = Max({@, promise})])
     /\ UNCHANGED <<memory, sent, read, crashes, transfers>>

EpochsInit == Init /\ transfers = {}

EpochsNext ==
  \/ Next /\ UNCHANGED transfers
  \/ \E n \in Nodes : Close(n) \/ \E r \in Registers : SendTransfer(n, r) \/ CarryOver(n, r)

EpochsSpec == EpochsInit /\ [][EpochsNext]_<<vars, transfers>>
==============================================================================================

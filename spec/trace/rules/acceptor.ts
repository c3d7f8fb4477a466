/** Rules for acceptors and learners (protocol.md, "Phase 1" 2, "Phase 2" 5). */
import {
  type Ballot,
  compareBallots,
  compareVotes,
  epochOf,
  type NodeId,
} from '../../../src/paxos/ballot.ts';
import { ballotText } from '../../../src/trace/events.ts';
import { ballotOf, type Voted, votedOf, votedOrNone } from '../names.ts';
import type { CounterSpec, Site } from '../state.ts';
import { demand } from '../violation.ts';
import { isPrepared, isTransferred } from './disk.ts';
import type { Rules } from './rule.ts';

export const acceptorRules: Rules<
  'promise' | 'accepted' | 'nack' | 'learned' | 'learn' | 'piggybackedReply' | 'transferReply'
> = {
  promise(spec, site, line) {
    const [ballot, vote, chosen] = [ballotOf(line.ballot), votedOrNone(line.vote), votedOrNone(line.chosen)];
    isPrepared(spec, ballot);
    demand(line.to === ballot.node, 'a promise goes to its proposer', () => `it went to ${line.to}`);
    demand(
      compareBallots(site.disk.promise, ballot) >= 0,
      'the promise is durable before it is sent',
      () => `the disk has ${site.disk.promise === null ? 'none' : ballotText(site.disk.promise)}`,
    );
    notBelow(site, ballot, 'promises never decrease');
    reports(spec, site, vote);
    if (chosen !== null) spec.chosenProposal(chosen);
    site.promised = ballot;
    const { leading } = spec.site(ballot.node);
    if (leading !== null && compareBallots(leading.ballot, ballot) === 0 && !leading.isElected) {
      leading.promises.set(line.node, vote);
    }
  },

  accepted(spec, site, line) {
    const vote = votedOf(line.vote);
    const proposal = spec.proposal(vote);
    demand(line.to === vote.ballot.node, 'an accepted goes to its proposer', () => `it went to ${line.to}`);
    const { reported } = site;
    demand(
      reported === null || epochOf(vote.ballot) >= reported.epoch || compareVotes(vote, reported.vote) <= 0,
      'a node accepts no vote from an earlier epoch after replying to a transfer',
      () => `it reported ${reported?.vote?.name ?? 'none'} in epoch ${reported?.epoch}`,
    );
    notBelow(site, vote.ballot, 'no vote below a promise');
    demand(
      compareVotes(site.disk.vote, vote) >= 0,
      'the vote is durable before accepted is sent',
      () => `the disk has ${site.disk.vote?.name ?? 'none'}`,
    );
    if (compareVotes(vote, site.accepted) > 0) site.accepted = vote;
    proposal?.accepted.add(line.node);
    spec.hold(line.node, vote);
  },

  nack(spec, site, line) {
    const [ballot, promised] = [ballotOf(line.ballot), ballotOf(line.promised)];
    isPrepared(spec, promised);
    demand(
      compareBallots(promised, ballot) >= 0,
      'a nack names a promise that is not lower',
      () => `${line.promised} is below ${line.ballot}`,
    );
    notBelow(site, promised, 'promises never decrease');
  },

  learned(spec, site, line) {
    const vote = votedOf(line.vote);
    spec.chosenProposal(vote);
    demand(
      compareVotes(vote, site.chosen) > 0,
      'a chosen vote never decreases',
      () => `it was ${site.chosen?.name}`,
    );
    site.chosen = vote;
  },

  learn(spec, _site, line) {
    spec.chosenProposal(votedOf(line.vote));
  },

  piggybackedReply(spec, _site, line) {
    spec.chosenProposal(votedOf(line.vote));
  },

  transferReply(spec, site, line) {
    const [vote, chosen] = [votedOrNone(line.vote), votedOrNone(line.chosen)];
    reports(spec, site, vote);
    if (chosen !== null) spec.chosenProposal(chosen);
    const { epoch } = spec.epochs.viewOf(line.node);
    if (line.isTransferred) isTransferred(spec, vote, epoch);
    site.reported = { epoch, vote };
  },
};

/** Checks that a node starts nothing new in an epoch that it has closed. */
export function checkEpoch({ epochs }: CounterSpec, node: NodeId, ballot: Ballot): void {
  const { epoch } = epochs.viewOf(node);
  demand(
    epochOf(ballot) === epoch,
    'a ballot belongs to the current epoch',
    () => `${node} is in epoch ${epoch}`,
  );
}

function notBelow({ promised }: Site, ballot: NonNullable<Site['promised']>, guard: string): void {
  demand(
    compareBallots(ballot, promised) >= 0,
    guard,
    () => `it has promised ${promised === null ? 'none' : ballotText(promised)}`,
  );
}

/** Checks that a reported vote is durable and not lower than one reported earlier. */
export function reports(spec: CounterSpec, site: Site, vote: Voted | null): void {
  if (vote !== null) spec.proposal(vote);
  demand(
    compareVotes(vote, site.accepted) >= 0,
    'an acceptor reports its highest vote',
    () => `it has accepted ${site.accepted?.name}`,
  );
  demand(
    compareVotes(vote, site.disk.vote) <= 0,
    'the reported vote is durable',
    () => `the disk has ${site.disk.vote?.name ?? 'none'}`,
  );
}

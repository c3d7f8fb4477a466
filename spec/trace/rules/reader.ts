/** Rules for linearizable and local reads (protocol.md, "Linearizable reads" and "Local reads"). */
import { compareNumbers, counts, zero } from '../../../src/counter/state.ts';
import { compareVotes, type NodeId } from '../../../src/paxos/ballot.ts';
import { majority } from '../../../src/paxos/environment.ts';
import { numberText } from '../../../src/trace/events.ts';
import { amountOf, numberOf, type Voted, votedOrNone } from '../names.ts';
import type { CounterSpec } from '../state.ts';
import { demand } from '../violation.ts';
import { reports } from './acceptor.ts';
import type { Rules } from './rule.ts';

export const readerRules: Rules<'read begun' | 'read answered' | 'read finished' | 'shown'> = {
  'read begun'(spec, site, line) {
    const recorded = [...spec.sites.values()].flatMap(({ node, recorded: number }) =>
      number === null ? [] : [[node, number] as const],
    );
    // This is a retry of an existing round.
    if (site.rounds.has(line.round)) return;
    const { chosen } = spec;
    const floor = chosen === null ? null : { ballot: chosen.ballot, slot: chosen.slot };
    site.rounds.set(line.round, { reads: line.reads, floor, recorded: new Map(recorded) });
  },

  'read answered'(spec, site, line) {
    const [vote, chosen] = [votedOrNone(line.vote), votedOrNone(line.chosen)];
    reports(spec, site, vote);
    const proposal = chosen === null ? null : spec.chosenProposal(chosen);
    demand(
      compareVotes(chosen, site.chosen) <= 0,
      'the reported chosen vote has been learned',
      () => `expected ${site.chosen?.name ?? 'none'}`,
    );
    const { recorded } = site;
    if (recorded === null) return;
    const isBelow = line.watermark !== null && compareNumbers(numberOf(line.watermark), recorded) >= 0;
    // An evicted chosen vote is not checked.
    const state = chosen === null ? zero : proposal?.state;
    demand(
      isBelow || state == null || counts(state, line.node, recorded),
      'a read reply covers every 202',
      () =>
        `${numberText(recorded)} was acknowledged with 202, but the watermark is ${line.watermark ?? 'none'}`,
    );
  },

  'read finished'(spec, site, line) {
    if (line.round === null) {
      demand(line.status === 503, 'a result belongs to a round', () => 'the read joined no round');
      return;
    }
    const round = site.rounds.get(line.round);
    demand(
      round !== undefined,
      'the round has begun',
      () => `${line.round} never began or has no reads left`,
    );
    round.reads -= 1;
    if (round.reads === 0) site.rounds.delete(line.round);
    if (line.status === 503) return;
    const vote = votedOrNone(line.vote);
    const state = stateOf(spec, vote, line.total);
    site.lastRead = { isMissing: vote === null, state };
    demand(
      compareVotes(vote, round.floor) >= 0,
      'a read is not stale',
      () => `${round.floor?.ballot.round}.${round.floor?.ballot.node}/${round.floor?.slot} was chosen`,
    );
    const { nodes, leavers } = spec.epochs.viewOf(line.node);
    const hasReplied = (node: NodeId) => !line.unresponsive.includes(node);
    const responders = nodes.filter(hasReplied);
    demand(
      responders.length >= majority(nodes.length),
      'a majority is required',
      () => `the responders were ${responders.join(', ')}`,
    );
    for (const node of [...responders, ...leavers.filter(hasReplied)]) {
      const recorded = round.recorded.get(node);
      demand(
        recorded === undefined || state === null || counts(state, node, recorded),
        'a read includes every 202 from its responders',
        () => `${node} ${recorded && numberText(recorded)} was answered 202`,
      );
    }
  },

  shown(spec, site, line) {
    const vote = votedOrNone(line.vote);
    stateOf(spec, vote, line.total);
    demand(
      compareVotes(vote, site.shown) >= 0,
      'value never decreases',
      () => `it has already returned ${site.shown?.name}`,
    );
    demand(
      compareVotes(vote, site.disk.chosen) === 0,
      'value returns the durable chosen vote',
      () => `expected ${site.disk.chosen?.name ?? 'none'}`,
    );
    site.shown = vote;
  },
};

/** The state of a chosen vote, checked against the reported total. Null if it has been evicted. */
function stateOf(spec: CounterSpec, vote: Voted | null, total: string) {
  const proposal = vote === null ? null : spec.chosenProposal(vote);
  const state = vote === null ? zero : (proposal?.state ?? null);
  demand(
    state === null || state.total === amountOf(total),
    'the total matches the vote',
    () => `expected ${state?.total}`,
  );
  return state;
}

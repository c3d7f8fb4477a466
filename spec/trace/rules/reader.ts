/** Read rounds and `value` (protocol.md, "Linearizable reads" and "Local reads"). */
import { compareNumbers, counts, zero } from '../../../src/counter/state.ts';
import { compareVotes, type NodeId } from '../../../src/paxos/ballot.ts';
import { majority } from '../../../src/paxos/environment.ts';
import { numberText } from '../../../src/trace/events.ts';
import { amountOf, numberOf, type Voted, votedOrNone } from '../names.ts';
import { demand } from '../refusal.ts';
import type { CounterSpec } from '../state.ts';
import { reports } from './acceptor.ts';
import type { Rules } from './rule.ts';

export const readerRules: Rules<'read begun' | 'read answered' | 'read finished' | 'shown'> = {
  'read begun'(spec, site, line) {
    const recorded = [...spec.sites.values()].flatMap(({ node, recorded: number }) =>
      number === null ? [] : [[node, number] as const],
    );
    // The round is repeated.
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
      'the chosen it reports is its own',
      () => `that is ${site.chosen?.name ?? 'none'}`,
    );
    const { recorded } = site;
    if (recorded === null) return;
    const isBelow = line.watermark !== null && compareNumbers(numberOf(line.watermark), recorded) >= 0;
    // A chosen vote that is forgotten is not checked.
    const state = chosen === null ? zero : proposal?.state;
    demand(
      isBelow || state == null || counts(state, line.node, recorded),
      'a watermark or a chosen has what was answered 202',
      () => `${numberText(recorded)} was answered 202, the watermark is ${line.watermark ?? 'none'}`,
    );
  },

  'read finished'(spec, site, line) {
    if (line.round === null) {
      demand(line.status === 503, 'a result is of a round', () => 'it joined none');
      return;
    }
    const round = site.rounds.get(line.round);
    demand(
      round !== undefined,
      'the round has begun',
      () => `${line.round} has not, or all its reads are answered`,
    );
    round.reads -= 1;
    if (round.reads === 0) site.rounds.delete(line.round);
    if (line.status === 503) return;
    const vote = votedOrNone(line.vote);
    const state = stateOf(spec, vote, line.total);
    site.lastRead = { isMissing: vote === null, state };
    demand(
      compareVotes(vote, round.floor) >= 0,
      'a read returns what was chosen when it began, or later',
      () => `${round.floor?.ballot.round}.${round.floor?.ballot.node}/${round.floor?.slot} was chosen`,
    );
    const { nodes, leavers } = spec.epochs.viewOf(line.node);
    const isHeard = (node: NodeId) => !line.unheard.includes(node);
    const heard = nodes.filter(isHeard);
    demand(
      heard.length >= majority(nodes.length),
      'it takes a majority',
      () => `it heard ${heard.join(', ')}`,
    );
    for (const node of [...heard, ...leavers.filter(isHeard)]) {
      const recorded = round.recorded.get(node);
      demand(
        recorded === undefined || state === null || counts(state, node, recorded),
        'a read includes what those that it heard had answered 202',
        () => `${node} ${recorded && numberText(recorded)} was answered 202`,
      );
    }
  },

  shown(spec, site, line) {
    const vote = votedOrNone(line.vote);
    stateOf(spec, vote, line.total);
    demand(
      compareVotes(vote, site.shown) >= 0,
      'value never goes down',
      () => `it has shown ${site.shown?.name}`,
    );
    demand(
      compareVotes(vote, site.disk.chosen) === 0,
      'value is the durable chosen',
      () => `that is ${site.disk.chosen?.name ?? 'none'}`,
    );
    site.shown = vote;
  },
};

/** The state of a chosen vote, checked against the reported total; null if it is forgotten. */
function stateOf(spec: CounterSpec, vote: Voted | null, total: string) {
  const proposal = vote === null ? null : spec.chosenProposal(vote);
  const state = vote === null ? zero : (proposal?.state ?? null);
  demand(
    state === null || state.total === amountOf(total),
    'the total is that of the vote',
    () => `that is ${state?.total}`,
  );
  return state;
}

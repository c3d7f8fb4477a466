/** Rules for proposers (protocol.md, "Phase 1" 1 and 3, "Phase 2" 4 and 6). */
import {
  type Command,
  type CounterState,
  compareNumbers,
  counterMachine,
  without,
  zero,
} from '../../../src/counter/state.ts';
import {
  type Ballot,
  compareBallots,
  compareVotes,
  highestVote,
  type NodeId,
} from '../../../src/paxos/ballot.ts';
import { ballotText, digest, numberText } from '../../../src/trace/events.ts';
import { amountOf, ballotOf, numberOf, type Part, sentOf, votedOf, votedOrNone } from '../names.ts';
import { type CounterSpec, isForgotten, type Leading, type Site } from '../state.ts';
import { demand, RuleViolation } from '../violation.ts';
import { checkEpoch } from './acceptor.ts';
import { areAllKeyed } from './keys.ts';
import { operationsSealed } from './operations.ts';
import type { Rules } from './rule.ts';

export const proposerRules: Rules<'prepare' | 'elected' | 'accept' | 'chosen' | 'counted'> = {
  prepare(spec, site, line) {
    const ballot = ballotOf(line.ballot);
    demand(ballot.node === line.node, 'a node proposes only in its own ballot', () => `it is ${line.node}`);
    checkEpoch(spec, line.node, ballot);
    demand(
      compareBallots(ballot, site.prepared) > 0,
      'rounds never repeat',
      () => `it has prepared ${site.prepared === null ? 'none' : ballotText(site.prepared)}`,
    );
    demand(
      compareBallots(ballot, site.disk.promise) > 0,
      'a round is above every ballot seen',
      () => `it has promised ${site.disk.promise === null ? 'none' : ballotText(site.disk.promise)}`,
    );
    site.prepared = ballot;
    site.leading = { ballot, promises: new Map(), isElected: false, latest: null };
  },

  elected(spec, site, line) {
    const leading = leadingOf(site, line.ballot);
    const base = votedOrNone(line.base);
    demand(!leading.isElected, 'a ballot is elected once', () => `${line.ballot} was already elected`);
    isMajority(spec, line.promised, leading.ballot);
    const votes = line.promised.map((node) => {
      const vote = leading.promises.get(node);
      if (vote !== undefined) return vote;
      throw new RuleViolation('each electing node has promised', `${node} has not promised ${line.ballot}`);
    });
    const highest = highestVote(votes);
    demand(
      compareVotes(base, highest) === 0,
      'the base is the highest vote among the promises',
      () => `expected ${highest?.name ?? 'none'}`,
    );
    const { chosen } = spec;
    const isOlder = chosen !== null && compareBallots(chosen.ballot, leading.ballot) < 0;
    demand(
      !isOlder || compareVotes(base, chosen) >= 0,
      'the base includes everything chosen in lower ballots',
      () => `${chosen?.name} is chosen`,
    );
    leading.isElected = true;
    leading.latest = highest;
  },

  accept(spec, site, line) {
    const vote = votedOf(line.vote);
    const leading = leadingOf(site, ballotText(vote.ballot));
    const { latest } = leading;
    demand(
      !spec.proposals.has(vote.name),
      'a (ballot, slot) is proposed once',
      () => `${vote.name} was proposed before`,
    );
    demand(leading.isElected, 'a majority has elected it', () => `${ballotText(vote.ballot)} is not elected`);
    demand(
      vote.slot === (latest?.slot ?? 0) + 1,
      'slot = last slot + 1',
      () => `the last is ${latest?.name ?? 'none'}`,
    );
    demand(
      (line.base ?? null) === (latest?.name ?? null),
      'an accept extends the previous one or the base',
      () => `expected ${latest?.name ?? 'none'}`,
    );
    const base = latest === null ? null : spec.proposal(latest);
    const isFirst = latest === null || compareBallots(latest.ballot, vote.ballot) < 0;
    demand(
      isFirst || base?.isChosen !== false,
      'only one accept is in flight',
      () => `${latest?.name} is not chosen`,
    );
    const whole = latest === null ? zero : (base?.state ?? null);
    const before = whole === null ? null : without(whole, spec.epochs.goneIn(vote));
    const { nodes, leavers } = spec.epochs.viewOf(line.node);
    for (const { origin } of line.batches.map(sentOf)) {
      demand(
        [...nodes, ...leavers].includes(origin),
        'a batch comes from a member',
        () => `${origin} is not one of ${[...nodes, ...leavers].join(', ')}`,
      );
    }
    const state = before === null ? null : applied(spec, before, line.batches, line.at ?? 0);
    if (state !== null) {
      demand(
        state.total === amountOf(line.total),
        'the total equals the base plus the batches',
        () => `expected ${state.total}, not ${line.total}`,
      );
      demand(
        digest(state) === vote.digest,
        'the state is the base with the batches applied',
        () => `its digest is ${digest(state)}`,
      );
    }
    spec.propose({
      name: vote.name,
      ballot: vote.ballot,
      slot: vote.slot,
      digest: vote.digest ?? '',
      state,
      acceptors: new Set(),
      accepted: new Set(),
      isChosen: false,
    });
    leading.latest = vote;
  },

  chosen(spec, site, line) {
    const vote = votedOf(line.vote);
    const proposal = spec.proposal(vote);
    const { leading } = site;
    demand(
      leading !== null && leading.latest?.name === vote.name,
      'the accept is in flight on this node',
      () => `the accept in flight is ${leading?.latest?.name ?? 'none'}`,
    );
    isMajority(spec, line.accepted, vote.ballot);
    for (const node of line.accepted) {
      demand(
        proposal?.accepted.has(node) !== false,
        'each listed acceptor has sent accepted',
        () => `${node} has not accepted ${vote.name}`,
      );
    }
  },

  counted(spec, _site, line) {
    const number = numberOf(line.batch);
    isCounted(spec, line.to, number, amountOf(line.total));
  },
};

function leadingOf({ leading }: Site, ballot: string): Leading {
  demand(
    leading !== null && ballotText(leading.ballot) === ballot,
    'a proposer uses its current ballot',
    () => `${ballot} is not the last ballot it prepared in this run`,
  );
  return leading;
}

/** Requires a majority of the voters of the ballot's epoch. */
function isMajority({ epochs }: CounterSpec, nodes: readonly NodeId[], ballot: Ballot): void {
  const distinct = new Set(nodes.filter((node) => epochs.isVoter(node, { ballot })));
  demand(
    distinct.size >= epochs.majorityOf({ ballot }),
    'a majority is required',
    () => `${[...distinct].join(', ') || 'no node'}, but a majority is ${epochs.majorityOf({ ballot })}`,
  );
}

/** Applies the batches, checking that each is as sealed and is new. Null if one of them has been evicted. */
function applied(
  spec: CounterSpec,
  before: CounterState,
  batches: readonly string[],
  time: number,
): CounterState | null {
  return batches.reduce<CounterState | null>((state, text) => {
    const command = commandOf(spec, text);
    if (state === null || command === null) return null;
    // Two nodes may submit the same key concurrently.
    const isNew =
      (command.type === 'ops' && areAllKeyed(command.operations)) || !counterMachine.counts(state, command);
    demand(isNew, 'a batch is applied once', () => `${text} is counted in the base`);
    return counterMachine.apply(state, command, time);
  }, before);
}

function commandOf(spec: CounterSpec, text: string): Command | null {
  const { origin, number, amount } = sentOf(text);
  if (amount === null) {
    const operations = operationsSealed(spec, origin, number)?.operations;
    return operations === undefined ? null : { type: 'ops', origin, number, operations };
  }
  isSealed(spec, origin, { number, amount });
  return { type: 'sum', origin, number, amount };
}

/** Batches that may have been evicted are not checked. */
export function isSealed(spec: CounterSpec, origin: NodeId, { number, amount }: Part): void {
  const site = spec.site(origin);
  if (isForgotten(site, number)) return;
  const seal = site.seals.find((one) => compareNumbers(one.number, number) === 0);
  demand(
    seal !== undefined && seal.amount === amount,
    'a batch matches what its origin sealed',
    () => `${origin} ${numberText(number)} is ${seal === undefined ? 'not sealed' : `+${seal.amount}`}`,
  );
}

/** Checks that a chosen state includes the batch, with the given total unless that has been evicted. */
export function isCounted(spec: CounterSpec, origin: NodeId, number: Part['number'], total: bigint): void {
  demand(
    spec.isCounted(origin, number),
    'the batch is in a chosen state',
    () => `the highest chosen vote is ${spec.chosen?.name ?? 'none'}`,
  );
  const counted = spec.counted(origin, number);
  demand(
    counted === null || counted.total === total,
    'the reported total is the total after the batch',
    () => `expected ${counted?.total}`,
  );
}

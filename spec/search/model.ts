/** Maps search states to states of spec/tla/Quorate.tla. Where both take the same steps, the counts match. */

import type { CounterMessage } from '../../src/cluster/messages.ts';
import { compareBallots, compareVotes, type NodeId } from '../../src/paxos/ballot.ts';
import { type Configuration, configuration } from './configuration.ts';
import type { Envelope, SearchedNode } from './node.ts';
import { increment } from './scenes.ts';
import { textOf } from './text.ts';
import type { SearchedWorld, State } from './world.ts';

export interface Equal {
  readonly configuration: Configuration;
  /**
   * Overrides of the default constants: three nodes, one proposer and origin, one round, slot and increment,
   * no learners and no crashes.
   */
  readonly constants: string;
  /** Distinct states of Quorate.tla with these constants and NO_LATE_ACCEPTS. */
  readonly states: number;
}

/**
 * The code's acceptor rejects a vote that it already knows to be chosen. Quorate.tla allows either, so it has a few more
 * states unless it gets this guard. A proposer's own vote is exempt, because there the action stands for the flush.
 */
export const NO_LATE_ACCEPTS = {
  from: 'AcceptorAccept(a, vote) ==\n',
  to: 'AcceptorAccept(a, vote) ==\n  /\\ (vote.ballot.node = a \\/ VoteBelow(memory[a].chosen, vote))\n',
};

const ALONE = { operations: [increment('a')], setting: { isModel: true } };

export const EQUAL: readonly Equal[] = [
  {
    configuration: configuration('the model without learners', { ...ALONE, lost: ['chosen', 'fetch'] }),
    constants: '',
    states: 43,
  },
  { configuration: configuration('the model', ALONE), constants: 'Learners = Nodes', states: 83 },
  {
    configuration: configuration('the model with five nodes', {
      ...ALONE,
      nodes: ['a', 'b', 'c', 'd', 'e'],
      lost: ['chosen', 'fetch'],
    }),
    constants: 'five nodes',
    states: 547,
  },
  {
    configuration: configuration('the model with an acceptor crash', {
      ...ALONE,
      crashes: { at: ['b'], max: 1 },
    }),
    constants: 'Learners = Nodes, Crashing = {2}, MaxCrashes = 1',
    states: 166,
  },
];

type Promised = CounterMessage & { readonly type: 'promise' };

/** Returns the same string for all search states that map to one model state. */
export function modelState(world: SearchedWorld, state: State): string {
  const nodes = state.locals.map((local) =>
    once(world.steps.locals.at(local), () => remembered(world.steps.replay(local))),
  );
  const envelopes = world.envelopes(state);
  const sent = new Set([...envelopes.flatMap(inModel), ...firstPromises(envelopes)]);
  const increments = world.clientsIn(state).map((one) => one && `${one.outcome} ${one.value}`);
  return [...nodes, ...[...sent].sort(), ...increments].join('\n');
}

const texts = new WeakMap<object, string>();

/** Memoizes `work`. There are many states, but few distinct nodes and messages. */
function once(key: object, work: () => string): string {
  const known = texts.get(key) ?? work();
  texts.set(key, known);
  return known;
}

function wordsOf(message: object): string {
  return once(message, () => textOf(message));
}

/** The model's `disk` and `memory`. With `IsLazy = FALSE`, it has no chosen vote that is only in memory. */
function remembered(node: SearchedNode): string {
  const { environment, engine } = node.snapshot();
  const { register, pending } = engine.disk;
  const { proposer, sums, register: latest } = engine.loaded?.counter ?? { register };
  const phase = proposer?.ballot ? [proposer.phase, proposer.ballot, proposer.vote] : null;
  const batches = [sums?.sealed, sums?.open].map((batch) => (batch ? [batch.number, batch.amount] : null));
  const { incarnation, sequence } = environment;
  return textOf([
    register.promise,
    register.vote,
    pending,
    latest.chosen,
    phase,
    batches,
    incarnation,
    sequence,
  ]);
}

/** The model's messages, except for promises. A chosen notice is implied by the proposer's chosen vote. */
function inModel({ from, message }: Envelope): string[] {
  switch (message.type) {
    case 'prepare':
    case 'accept':
    case 'submit':
      return [wordsOf(message)];
    case 'accepted':
      return [`${from} ${wordsOf(message)}`];
    default:
      return [];
  }
}

/**
 * The model sends each promise once. The code may send it again with newer information: a vote in the same
 * ballot, or a higher chosen vote. No proposer waits for those duplicates, so they are left out.
 */
function firstPromises(envelopes: readonly Envelope[]): string[] {
  const first = new Map<string, { readonly from: NodeId; readonly message: Promised }>();
  const voters = envelopes.flatMap(({ from, message }) => (message.type === 'accepted' ? from : []));
  for (const { from, message } of envelopes) {
    if (message.type !== 'promise') continue;
    // An acceptor rejects a vote that it has learned, so if it has done both, it accepted the vote first.
    const vote = message.vote ?? (voters.includes(from) ? message.chosen : null);
    if (compareBallots(vote?.ballot ?? null, message.ballot) >= 0) continue;
    const key = `${from} ${wordsOf(message.ballot)}`;
    const other = first.get(key);
    if (other === undefined || compareVotes(message.chosen, other.message.chosen) < 0)
      first.set(key, { from, message });
  }
  return [...first.values()].map(({ from, message }) => `${from} ${wordsOf(message)}`);
}

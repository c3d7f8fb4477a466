/** Maps search states to states of spec/tla/Quorate.tla. Where both take the same steps, the counts match. */

import type { CounterMessage } from '../../src/cluster/messages.ts';
import { compareBallots, compareVotes, type NodeId } from '../../src/paxos/ballot.ts';
import { type Configuration, configuration } from './configuration.ts';
import { textOf } from './graph.ts';
import { increment } from './scenes.ts';
import type { Envelope } from './steps.ts';
import type { SearchedWorld, State } from './world.ts';

export interface Equal {
  readonly configuration: Configuration;
  /**
   * Overrides of the default constants: three nodes, one proposer and origin, one round, slot and increment,
   * no learners and no crashes.
   */
  readonly constants: string;
  /** Distinct states of Quorate.tla with these constants. */
  readonly states: number;
}

const ALONE = { operations: [increment('a')], setting: { isModel: true } };

export const EQUAL: readonly Equal[] = [
  {
    configuration: configuration('the model without learners', { ...ALONE, lost: ['chosen', 'fetch'] }),
    constants: '',
    states: 43,
  },
  { configuration: configuration('the model', ALONE), constants: 'Learners = Nodes', states: 87 },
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
    states: 174,
  },
];

type Promised = CounterMessage & { readonly type: 'promise' };

/**
 * The parts of a serialized node that map to the model's `disk` and `memory`, at the paths where they appear.
 */
interface Remembered {
  readonly register: unknown;
  readonly pending: unknown;
  readonly counter: {
    readonly _environment: { readonly incarnation: number; readonly sequence: number };
    readonly _sums: {
      readonly _open: unknown;
      readonly _inFlight: { readonly number: unknown; readonly amount: unknown } | null;
    };
    readonly _replica: {
      readonly _known: { readonly _learner: { readonly chosen: unknown } };
      readonly _proposer: {
        readonly _phase: Phase;
      };
    };
  };
}

interface Phase {
  readonly name: 'idle' | 'pausing' | 'preparing' | 'leading';
  readonly ballot?: unknown;
  readonly latest?: unknown;
  readonly accepting?: unknown;
}

/** Returns the same string for all search states that map to one model state. */
export function modelState(world: SearchedWorld, state: State): string {
  const nodes = state.locals.map((_, node) => once(world.textOf(state, node), remembered));
  const envelopes = world.envelopes(state);
  const sent = new Set([...envelopes.flatMap(inModel), ...firstPromises(envelopes)]);
  const increments = world.clientsIn(state).map((one) => one && `${one.outcome} ${one.value}`);
  return [...nodes, ...[...sent].sort(), ...increments].join('\n');
}

const texts = new Map<string, string>();
const words = new WeakMap<object, string>();

/** Memoizes `work`. There are many states, but few distinct nodes and messages. */
function once(text: string, work: (text: string) => string): string {
  const known = texts.get(text) ?? work(text);
  texts.set(text, known);
  return known;
}

function wordsOf(message: object): string {
  const known = words.get(message) ?? textOf(message);
  words.set(message, known);
  return known;
}

function remembered(text: string): string {
  const { register, pending, counter } = JSON.parse(text) as Remembered;
  const { _open, _inFlight } = counter._sums;
  const { _known, _proposer } = counter._replica;
  const { name, ballot, latest, accepting } = _proposer._phase;
  const phase = name === 'pausing' ? 'idle' : name === 'leading' && accepting !== null ? 'accepting' : name;
  const sealed = _inFlight && [_inFlight.number, _inFlight.amount];
  const { incarnation, sequence } = counter._environment;
  const { chosen } = _known._learner;
  return JSON.stringify([
    register,
    pending,
    chosen,
    phase,
    ballot,
    latest,
    sealed,
    _open,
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
  for (const { from, message } of envelopes) {
    if (message.type !== 'promise' || compareBallots(message.vote?.ballot ?? null, message.ballot) >= 0)
      continue;
    const key = `${from} ${wordsOf(message.ballot)}`;
    const other = first.get(key);
    if (other === undefined || compareVotes(message.chosen, other.message.chosen) < 0)
      first.set(key, { from, message });
  }
  return [...first.values()].map(({ from, message }) => `${from} ${wordsOf(message)}`);
}

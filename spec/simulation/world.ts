import type { NodeId } from '../../src/paxos/ballot.ts';
import type { Store } from '../../src/store/store.ts';
import type { TraceRecorder } from '../../src/trace/recorder.ts';
import { SeededRandom } from '../history/random.ts';
import type { Agenda } from './agenda.ts';
import type { History } from './history.ts';
import type { Journal } from './journal.ts';

/** How hostile the network and the disks are. Probabilities, and milliseconds; it may change within a run. */
export interface Climate {
  readonly loss: number;
  readonly duplication: number;
  /** The longest delay of a message. Each draws its own, so that they overtake each other. */
  readonly delay: number;
  /** The longest time of a flush. */
  readonly flush: number;
}

/** The state that the parts of one simulated cluster share. */
export interface World {
  readonly nodes: readonly NodeId[];
  /** Machines that belong to no cluster yet. */
  readonly spares: readonly NodeId[];
  /** The nodes have only the addresses of each other at first. */
  readonly areStrangers: boolean;
  /** Some of the increments have a bound. */
  readonly areBounded: boolean;
  /** The nodes derive cluster time from wall clocks that can be wrong. Otherwise each just trusts its own. */
  readonly hasWallClocks?: boolean;
  readonly agenda: Agenda;
  readonly history: History;
  readonly journal: Journal | null;
  /** Makes the tracing of each life, if the nodes are traced. */
  readonly tracing?: ((node: NodeId, store: Store) => TraceRecorder) | undefined;
  climate: Climate;
  /** A die for one purpose, so that a run that leaves out a fault throws the others as before. */
  die(purpose: string): SeededRandom;
}

/** FNV-1a over the purpose, from the seed on. */
export function die(seed: number, purpose: string): SeededRandom {
  let hash = 0x811c9dc5 ^ seed;
  for (let i = 0; i < purpose.length; i += 1) hash = Math.imul(hash ^ purpose.charCodeAt(i), 0x01000193);
  return new SeededRandom(hash ^ Math.imul(seed, 0x9e3779b1));
}

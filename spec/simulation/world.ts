import type { Transport } from '../../src/consensus/cluster/messages.ts';
import type { CoreTracer } from '../../src/consensus/core.ts';
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { Types } from '../../src/consensus/register/state.ts';
import type { Store } from '../../src/consensus/store/store.ts';
import { SeededRandom } from '../../testbed/random.ts';
import type { EventQueue } from './agenda.ts';
import type { History } from './history.ts';
import type { Journal } from './journal.ts';

/**
 * How unreliable the network and disks are, as probabilities and milliseconds. It may change during a run.
 */
export interface FaultRates {
  readonly loss: number;
  readonly duplication: number;
  /** The maximum message delay. Each message gets its own random delay, which reorders them. */
  readonly delay: number;
  /** Gives all messages the mean delay instead, so that they arrive in order, as over TCP. */
  readonly isOrdered?: boolean;
  /** The maximum flush latency. */
  readonly flush: number;
}

/** Variants of a plan that each lack one of these faults. */
export function calmer<Plan extends { readonly faultRates: FaultRates }>(plan: Plan): Plan[] {
  const { faultRates } = plan;
  const [delay, flush] = [Math.min(faultRates.delay, 2), Math.min(faultRates.flush, 1)];
  const changes = [{ loss: 0 }, { duplication: 0 }, { delay }, { flush }];
  return changes.map((change) => ({ ...plan, faultRates: { ...faultRates, ...change } }));
}

/** Observes one run of a node: its core, and through wrappers, its writes and its messages. */
export interface Recorder extends CoreTracer {
  store(store: Store): Store;
  transport(transport: Transport): Transport;
}

/** State shared by all parts of a simulated cluster. */
export interface World<T extends Types = Types> {
  readonly nodes: readonly NodeId[];
  /** Machines that belong to no cluster yet. */
  readonly spares: readonly NodeId[];
  /** Whether nodes initially know each other only by address. */
  readonly knowsOnlyAddresses: boolean;
  /** The nodes derive cluster time from wall clocks that can be wrong. Otherwise, each uses its own clock. */
  readonly hasWallClocks?: boolean;
  /** Without wall clocks, the time that all nodes share, give or take their `wallError`. */
  readonly clusterTime?: () => number;
  readonly agenda: EventQueue;
  readonly history: History<T>;
  readonly journal: Journal | null;
  /** Creates a trace recorder for each run of a node, if tracing is on. */
  readonly tracing?: ((node: NodeId, store: Store) => Recorder) | undefined;
  faultRates: FaultRates;
  /** One RNG per purpose, so that removing a fault doesn't change the others. */
  rng(purpose: string): SeededRandom;
}

/** Seeds an RNG with the FNV-1a hash of `purpose`, combined with `seed`. */
export function rng(seed: number, purpose: string): SeededRandom {
  let hash = 0x811c9dc5 ^ seed;
  for (let i = 0; i < purpose.length; i += 1) hash = Math.imul(hash ^ purpose.charCodeAt(i), 0x01000193);
  return new SeededRandom(hash ^ Math.imul(seed, 0x9e3779b1));
}

import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { Setting } from './node.ts';

/** A client operation. If `after` is set, it starts only once that operation has completed. */
export interface ClientRequest {
  readonly kind: 'increment' | 'read';
  readonly node: NodeId;
  readonly after: number | null;
}

type MessageType = CounterMessage['type'];

/** A small cluster and its fault budget. */
export interface Configuration {
  readonly name: string;
  readonly nodes: readonly NodeId[];
  readonly setting: Setting;
  /** Each is requested once, at any time. */
  readonly operations: readonly ClientRequest[];
  /** The number of operations that run to completion, in order, before the search starts. */
  readonly before: number;
  /** Steps to run next, before the search starts, in the format of a counterexample. */
  readonly script: readonly string[];
  readonly crashes: { readonly at: readonly NodeId[]; readonly max: number };
  /** How many messages may be duplicated. */
  readonly duplicates: number;
  readonly suspicions: { readonly at: readonly NodeId[]; readonly max: number };
  /** How many timeouts may fire on each node. */
  readonly alarms: Readonly<Record<NodeId, number>>;
  /**
   * Messages that are always lost, to keep the state space small. Selected by type, and optionally by link.
   */
  readonly lost: readonly (MessageType | `${MessageType} ${NodeId}>${NodeId}`)[];
  /** Whether a chosen vote may be flushed on its own. */
  readonly isLazy: boolean;
  /** The maximum number of steps. Infinity searches until no step is possible. */
  readonly depth: number;
}

const DEFAULTS = {
  nodes: ['a', 'b', 'c'],
  setting: {
    preferredLeader: null,
    isThrifty: false,
    minority: 'accept',
    commitTimeout: 1_000,
    readTimeout: 100_000,
    isModel: false,
  },
  operations: [],
  before: 0,
  script: [],
  crashes: { at: [], max: 0 },
  duplicates: 0,
  suspicions: { at: [], max: 0 },
  alarms: {},
  lost: [],
  isLazy: false,
  depth: Infinity,
} as const;

export function configuration(
  name: string,
  wanted: Partial<Omit<Configuration, 'setting'>> & { readonly setting?: Partial<Setting> },
): Configuration {
  return { ...DEFAULTS, ...wanted, name, setting: { ...DEFAULTS.setting, ...wanted.setting } };
}

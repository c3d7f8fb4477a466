import type { CounterMessage } from '../../src/cluster/messages.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { Setting } from './node.ts';

/** An operation of a client. With `after`, it begins only when that other operation is over. */
export interface Asked {
  readonly kind: 'increment' | 'read';
  readonly node: NodeId;
  readonly after: number | null;
}

type MessageType = CounterMessage['type'];

/** A small cluster, and how much may happen to it. */
export interface Configuration {
  readonly name: string;
  readonly nodes: readonly NodeId[];
  readonly setting: Setting;
  /** Each is asked for once, at any time. */
  readonly operations: readonly Asked[];
  /** This many operations run to their end first, one after the other. The search begins after them. */
  readonly before: number;
  /** The steps that follow them, in the words of a counterexample. */
  readonly script: readonly string[];
  readonly crashes: { readonly at: readonly NodeId[]; readonly most: number };
  /** How many messages arrive twice. */
  readonly doubles: number;
  readonly suspicions: { readonly at: readonly NodeId[]; readonly most: number };
  /** How often something falls due at each node. */
  readonly alarms: Readonly<Record<NodeId, number>>;
  /** Messages that are always lost, to keep the rest small: of a type, or also from one node to another. */
  readonly lost: readonly (MessageType | `${MessageType} ${NodeId}>${NodeId}`)[];
  /** Whether chosen votes are flushed though nothing else is. */
  readonly isLazy: boolean;
  /** How many things happen at the most; Infinity: until nothing can happen. */
  readonly depth: number;
}

const CALM = {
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
  crashes: { at: [], most: 0 },
  doubles: 0,
  suspicions: { at: [], most: 0 },
  alarms: {},
  lost: [],
  isLazy: false,
  depth: Infinity,
} as const;

export function configuration(
  name: string,
  wanted: Partial<Omit<Configuration, 'setting'>> & { readonly setting?: Partial<Setting> },
): Configuration {
  return { ...CALM, ...wanted, name, setting: { ...CALM.setting, ...wanted.setting } };
}

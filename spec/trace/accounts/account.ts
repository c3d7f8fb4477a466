/**
 * Extra state beyond that of the rules: the earlier events for one counter on one node, which later events
 * on any node must be consistent with.
 */

import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { compareNumbers } from '../../../src/consensus/paxos/message.ts';
import type { BatchNumber } from '../../../src/consensus/register/state.ts';
import type { CounterEvent } from '../../../src/service/trace/events.ts';
import type { Part } from '../names.ts';
import type { Rules } from '../rules/rule.ts';

/** Consistency checks that run on an event after the rules have allowed it. */
export type Accounts = Partial<Rules<CounterEvent['event']>>;

/** A read round, including its retries. */
export interface ReadRound {
  /** The nodes that have replied. */
  readonly responders: Set<NodeId>;
  /** Whether all its reads have completed. */
  isOver: boolean;
}

/** A committed batch with responses that are still waiting for a flush. */
export interface Unanswered extends Part {
  writes: number;
}

export interface Account {
  /** The last sealed batch, and the incarnation that sealed it. */
  sealed: (Part & { readonly run: number }) | null;
  /** The amount of each batch that has been answered, across incarnations. */
  readonly answered: Recent<BatchNumber, { sum: bigint }>;
  unanswered: Unanswered[];
  readonly asked: Recent<BatchNumber, ReadRound>;
  /** The round whose reads are partly answered. */
  completing: string | null;
  /** The batches forwarded to this node, by origin. */
  received: Map<NodeId, Recent<BatchNumber, null>> | null;
}

const BATCHES = 8;
const ROUNDS = 16;

export function openAccount(): Account {
  return {
    sealed: null,
    answered: new Recent(compareNumbers, BATCHES),
    unanswered: [],
    asked: new Recent(compareNumbers, ROUNDS),
    completing: null,
    received: null,
  };
}

const NONE: readonly never[] = [];

/** Keeps only the highest entries. Events about evicted ones are accepted unchecked. */
export class Recent<N, V> {
  readonly #compare: (a: N, b: N) => number;
  readonly #capacity: number;
  /** Most instances are empty, so they share one array. */
  #known: readonly { readonly number: N; readonly value: V }[] = NONE;
  #forgotten: N | null = null;

  constructor(compare: (a: N, b: N) => number, capacity: number) {
    this.#compare = compare;
    this.#capacity = capacity;
  }

  get last(): N | null {
    return this.#known.at(-1)?.number ?? this.#forgotten;
  }

  find(number: N): V | undefined {
    return this.#known.findLast((one) => this.#compare(one.number, number) === 0)?.value;
  }

  /** Whether `number` is stored, or is old enough to have been evicted. */
  has(number: N): boolean {
    return this.isForgotten(number) || this.find(number) !== undefined;
  }

  isForgotten(number: N): boolean {
    return this.#forgotten !== null && this.#compare(number, this.#forgotten) <= 0;
  }

  add(number: N, value: V): void {
    const position = this.#known.findLastIndex((one) => this.#compare(one.number, number) < 0) + 1;
    const isKnown =
      this.#known[position] !== undefined && this.#compare(this.#known[position].number, number) === 0;
    this.#known = this.#known.toSpliced(position, isKnown ? 1 : 0, { number, value });
    if (this.#known.length <= this.#capacity) return;
    this.#forgotten = this.#known[0]?.number ?? null;
    this.#known = this.#known.slice(1);
  }
}

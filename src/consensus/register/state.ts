/**
 * What replication sees of a counter and of the commands that change it.
 *
 * The origin of a command is the node that received the requests in it. A state records the last batch of each origin until the
 * origin acknowledges it, and acknowledged batches are ignored. A batch is therefore applied at most once, however often it is
 * sent, forwarded or proposed.
 */

import { present } from '../../base/assert.ts';
import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Acknowledged } from '../paxos/environment.ts';
import { compareNumbers, type SequenceNumber } from '../paxos/message.ts';
import type { RecentEntries } from './recent-entries.ts';

/** Identifies a batch within its origin. One sequence covers all counters. */
export type BatchNumber = SequenceNumber;

/** Plain increments, added up. A sum can't be rejected, so its origin may acknowledge it with 202 before it is applied. */
export interface SumBatch {
  readonly type: 'sum';
  readonly origin: NodeId;
  readonly number: BatchNumber;
  readonly amount: bigint;
}

/** Any other write. Only the state machine knows what is in it. */
export interface Batch {
  readonly type: 'ops';
  readonly origin: NodeId;
  readonly number: BatchNumber;
}

/** An origin's last applied sum, and the total just after it. */
export interface Counted {
  readonly number: BatchNumber;
  readonly total: bigint;
}

/** An immutable map from each origin to its last applied sum. It uses two arrays, which copy faster than a small Map. */
export class Origins implements Iterable<readonly [NodeId, Counted]> {
  readonly nodes: readonly NodeId[];
  readonly counted: readonly Counted[];

  /** `counted[i]` belongs to `nodes[i]`. Each node appears once. */
  constructor(nodes: readonly NodeId[] = [], counted: readonly Counted[] = []) {
    this.nodes = nodes;
    this.counted = counted;
  }

  get size(): number {
    return this.nodes.length;
  }

  get(origin: NodeId): Counted | undefined {
    const at = this.nodes.indexOf(origin);
    return at < 0 ? undefined : this.counted[at];
  }

  /** Returns a copy in which `counted` is the last sum of `origin`. */
  with(origin: NodeId, counted: Counted): Origins {
    const at = this.nodes.indexOf(origin);
    return at < 0
      ? new Origins([...this.nodes, origin], [...this.counted, counted])
      : new Origins(this.nodes, this.counted.with(at, counted));
  }

  /** Returns a copy without the sums that `acks` covers, or this object if there are none. */
  compacted(acks: Acknowledged): Origins {
    let { nodes, counted }: Pick<Origins, 'nodes' | 'counted'> = this;
    for (let at = nodes.length - 1; at >= 0; at -= 1) {
      if (!acks.isAcknowledged(present(nodes[at], 'an origin'), present(counted[at], 'its sum').number))
        continue;
      nodes = nodes.toSpliced(at, 1);
      counted = counted.toSpliced(at, 1);
    }
    return nodes === this.nodes ? this : new Origins(nodes, counted);
  }

  forEach(visit: (counted: Counted, origin: NodeId) => void): void {
    this.counted.forEach((counted, at) => {
      visit(counted, present(this.nodes[at], 'an origin'));
    });
  }

  *[Symbol.iterator](): Generator<readonly [NodeId, Counted]> {
    for (const [at, counted] of this.counted.entries()) yield [present(this.nodes[at], 'an origin'), counted];
  }
}

export const NO_ORIGINS = new Origins();

/** What replication sees of a counter. The state machine may add to it. */
export interface State {
  readonly total: bigint;
  /** False until the first write. A machine may also delete a counter. */
  readonly exists: boolean;
  /** Detects duplicate sums, and tells each origin the total that its sum has led to. */
  readonly origins: Origins;
  readonly entries: RecentEntries;
}

/** The states and commands of a `StateMachine`. */
export interface Types {
  readonly state: State;
  readonly command: SumBatch | Batch;
}

/** Whether `state` includes the sum with this number from `origin`. */
export function counts(state: State, origin: NodeId, number: BatchNumber): boolean {
  const last = state.origins.get(origin);
  return last !== undefined && compareNumbers(number, last.number) <= 0;
}

/** The number of a batch or of a read round. */
export function encodeNumber(to: ByteWriter, { incarnation, sequence }: BatchNumber): void {
  to.natural(incarnation);
  to.natural(sequence);
}

export function decodeNumber(from: ByteReader): BatchNumber {
  return { incarnation: from.natural('incarnation'), sequence: from.natural('sequence') };
}

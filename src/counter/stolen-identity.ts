import type { Environment } from '../paxos/environment.ts';
import { type BatchNumber, compareNumbers } from './state.ts';

/**
 * Another process is using this node's id, or this node has lost data. Its next batches could reuse numbers that were
 * already applied, so clients would get a 200 for increments that are never added.
 */
export class StolenIdentity extends Error {
  override readonly name = 'StolenIdentity';
}

/** Throws StolenIdentity if this node can't have sent `applied`, which a chosen state lists as its last batch. */
export function assertOwnBatch({ self, incarnation, lastSequence }: Environment, applied: BatchNumber): void {
  if (compareNumbers(applied, { incarnation, sequence: lastSequence }) <= 0) return;
  throw new StolenIdentity(
    `the cluster has applied batch ${applied.incarnation}.${applied.sequence} from ${self}, but the last batch that this ` +
      `node sent is ${incarnation}.${lastSequence}: this node or another one runs on an old copy of its data; ` +
      'stop the copy and keep the original',
  );
}

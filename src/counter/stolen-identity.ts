import type { NodeId } from '../paxos/ballot.ts';
import type { BatchNumber } from './state.ts';

/**
 * Another process counts in this node's name, or this node has lost data. Its next batches could reuse
 * counted numbers: clients would get a 200, and nothing would be added.
 */
export class StolenIdentity extends Error {
  override readonly name = 'StolenIdentity';

  constructor(self: NodeId, counted: BatchNumber, last: BatchNumber) {
    const [found, own] = [counted, last].map(({ incarnation, sequence }) => `${incarnation}.${sequence}`);
    super(
      `the cluster has counted batch ${found} of ${self}, but this node has sent none after ${own}: ` +
        'it runs on an old copy of its data, or another node does; stop the copy and keep the original',
    );
  }
}

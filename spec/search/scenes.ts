/** Parts that configurations and mutants share. */
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { Asked } from './configuration.ts';

export function increment(node: NodeId, after: number | null = null): Asked {
  return { kind: 'increment', node, after };
}

export function read(node: NodeId, after: number | null = null): Asked {
  return { kind: 'read', node, after };
}

/** a leads in ballot 1.a, and has the vote 1.a/1 that no other node has heard of. */
export const LEFT_BEHIND = [
  'a client increments at a by 0o1',
  "a's flush is done",
  'c receives of a: prepare 1.a',
  "c's flush is done",
  'a receives of c: promise 1.a, vote -, chosen -',
  "a's flush is done",
];

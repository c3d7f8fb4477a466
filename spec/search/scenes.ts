/** Building blocks shared by configurations and mutants. */
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { ClientRequest } from './configuration.ts';

export function increment(node: NodeId, after: number | null = null): ClientRequest {
  return { kind: 'increment', node, after };
}

export function read(node: NodeId, after: number | null = null): ClientRequest {
  return { kind: 'read', node, after };
}

/** Node a leads ballot 1.a and holds vote 1.a/1, which no other node has seen. */
export const LEFT_BEHIND = [
  'a client increments at a by 0o1',
  "a's flush is done",
  'c receives from a: prepare 1.a',
  "c's flush is done",
  'a receives from c: promise 1.a, vote -, chosen -',
  "a's flush is done",
];

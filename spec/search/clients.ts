/** Client operations and their results. `null` is an operation that has not started. */
import type { CounterReply } from '../../src/counter/register/counter.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import { begin, InvariantViolation, type Operation } from '../history/operation.ts';
import type { NodeInput } from './node.ts';

export const COUNTER = 'hits';

export type ClientHistory = readonly (Operation | null)[];

export interface Replied {
  readonly request: number;
  readonly reply: CounterReply;
}

/**
 * The operations after `self` has handled `input`. Timestamps only order one's end against another's start.
 */
export function updateClients(
  before: ClientHistory,
  self: NodeId,
  input: NodeInput,
  replies: readonly Replied[],
): ClientHistory {
  const asks = input.type === 'increment' || input.type === 'read';
  if (!asks && input.type !== 'crash' && replies.length === 0) return before;
  const clients = [...before];
  if (asks) {
    const start =
      1 + Math.max(-1, ...clients.map((one) => (one !== null && one.end !== Infinity ? one.end : -1)));
    const amount = input.type === 'increment' ? input.amount : 0n;
    clients[input.request] = begin({ kind: input.type, node: self, counter: COUNTER, amount, start });
  }
  if (input.type === 'crash') {
    clients.forEach((one, request) => {
      if (one?.node === self && one.outcome === 'pending') clients[request] = { ...one, outcome: 'lost' };
    });
  }
  const end = Math.max(0, ...clients.map((one) => one?.start ?? 0));
  for (const { request, reply } of replies) {
    const one = clients[request] ?? null;
    if (one?.outcome !== 'pending') throw new InvariantViolation(`${one?.kind} ${request} is answered twice`);
    clients[request] = { ...one, end, ...answerOf(reply) };
  }
  return clients;
}

/** Omits each operation's kind and node, which the configuration determines. */
export function serializeClients(clients: ClientHistory): string {
  return clients
    .map((one) => one && `${one.start} ${one.end} ${one.outcome} ${one.value} ${one.unresponsive}`)
    .join();
}

/** Whether the operation with index `after` has completed. True if `after` is null. */
export function isOver(clients: ClientHistory, after: number | null): boolean {
  if (after === null) return true;
  const other = clients[after] ?? null;
  return other !== null && other.outcome !== 'pending';
}

function answerOf(reply: CounterReply): Pick<Operation, 'outcome' | 'value' | 'unresponsive'> {
  switch (reply.type) {
    case 'counted':
      return { outcome: 'counted', value: reply.value, unresponsive: [] };
    case 'read':
      return { outcome: 'read', value: reply.vote?.state.total ?? 0n, unresponsive: reply.unresponsive };
    case 'no majority':
      return { outcome: 'rejected', value: 0n, unresponsive: [] };
    case 'applied':
    case 'operation unknown':
    case 'key error':
    case 'operation rejected':
      throw new TypeError('search clients only increment and read');
    default:
      return { outcome: reply.type, value: 0n, unresponsive: [] };
  }
}

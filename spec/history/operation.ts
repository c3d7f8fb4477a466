import type { NodeId } from '../../src/paxos/ballot.ts';

/** A client's request to a node, and its answer. Times are in milliseconds of one clock. */
export interface Operation {
  readonly kind: 'increment' | 'read' | 'value';
  readonly node: NodeId;
  readonly counter: string;
  readonly amount: bigint;
  readonly start: number;
  end: number;
  /**
   * `lost`: the connection ended, or the node crashed, before it told anything. `out of bounds`: it was not counted, since it
   * would have been too much at `value`.
   */
  outcome: 'pending' | 'lost' | 'counted' | 'recorded' | 'unknown' | 'refused' | 'out of bounds' | 'read';
  value: bigint;
  unheard: readonly NodeId[];
}

export type Outcome = Operation['outcome'];

/** The operations of all clients: the view from outside the nodes. */
export interface Operations {
  readonly operations: readonly Operation[];
}

export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation';
}

export function begin({
  kind,
  node,
  counter,
  amount,
  start,
}: Pick<Operation, 'kind' | 'node' | 'counter' | 'amount' | 'start'>): Operation {
  return {
    kind,
    node,
    counter,
    amount,
    start,
    end: Infinity,
    outcome: 'pending',
    value: 0n,
    unheard: [],
  };
}

/** An increment and a consistent read tell a value that takes part in the one order of all of them. */
export function isLinearized({ kind, outcome }: Operation): boolean {
  return outcome === 'counted' || outcome === 'out of bounds' || (kind === 'read' && outcome === 'read');
}

export function describe({ kind, node, counter, amount, outcome, start, end, value }: Operation): string {
  const what = kind === 'increment' ? `increment ${power(amount)} of ${counter}` : `${kind} of ${counter}`;
  const when = `from ${Math.round(start)} to ${Math.round(end)} ms`;
  const hasValue = outcome === 'counted' || outcome === 'read' || outcome === 'out of bounds';
  const told = hasValue ? `${outcome} = 0o${value.toString(8)}` : outcome;
  return `${what} at ${node} ${when}: ${told}`;
}

/** Formats an amount as a power of 8, which is shorter. */
export function power(amount: bigint): string {
  return `8^${amount.toString(8).length - 1}`;
}

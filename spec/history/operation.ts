import type { NodeId } from '../../src/consensus/paxos/ballot.ts';

/** A client's request to a node, and its outcome. All times are milliseconds on the same clock. */
export interface Operation {
  readonly kind: 'increment' | 'read' | 'value';
  readonly node: NodeId;
  readonly counter: string;
  readonly amount: bigint;
  readonly start: number;
  end: number;
  /**
   * `lost`: the connection closed or the node crashed before responding. `out of bounds`: the increment was not
   * applied, because it would have taken `value` past a bound.
   */
  outcome: 'pending' | 'lost' | 'counted' | 'recorded' | 'unknown' | 'rejected' | 'out of bounds' | 'read';
  value: bigint;
  unresponsive: readonly NodeId[];
}

export type Outcome = Operation['outcome'];

/** The history of all clients, which is the view from outside the cluster. */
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
    unresponsive: [],
  };
}

/** Whether the operation returned a value that must fit into the linearization order. */
export function isLinearized({ kind, outcome }: Operation): boolean {
  return outcome === 'counted' || outcome === 'out of bounds' || (kind === 'read' && outcome === 'read');
}

export function describe({ kind, node, counter, amount, outcome, start, end, value }: Operation): string {
  const what = kind === 'increment' ? `increment ${power(amount)} of ${counter}` : `${kind} of ${counter}`;
  const when = `from ${Math.round(start)} to ${Math.round(end)} ms`;
  const hasValue = outcome === 'counted' || outcome === 'read' || outcome === 'out of bounds';
  const result = hasValue ? `${outcome} = 0o${value.toString(8)}` : outcome;
  return `${what} at ${node} ${when}: ${result}`;
}

/** Formats an amount as a power of 8, which is shorter. */
export function power(amount: bigint): string {
  return `8^${amount.toString(8).length - 1}`;
}

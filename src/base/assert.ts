/**
 * Assertions state what a node's own code ensures, and stay enabled in production. A node that fails one has a bug, and anything
 * that it sent or stored next could be wrong. The cluster tolerates a node that stops, but not one that breaks its promises
 * (compare "Safety" in TigerBeetle's TIGER_STYLE.md).
 *
 * Never assert anything about what a client or a peer has sent: one bad message could then stop every node.
 */

export class AssertionFailure extends Error {
  override readonly name = 'AssertionFailure';
}

/** What to tell an operator about a failed assertion, or any other bug. */
export const BUG_ADVICE =
  'This is a bug. Please report this log line and keep a copy of the data, then restart the node.';

const listeners = new Set<(failure: AssertionFailure) => void>();

/**
 * Calls `listener` when any assertion fails, before the failure is thrown, so that no `catch` can keep the node running.
 * Returns a function that removes the listener.
 */
export function onAssertionFailure(listener: (failure: AssertionFailure) => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Throws an AssertionFailure unless `condition` holds. `invariant` says what should have been true. */
export function assert(condition: boolean, invariant: string): asserts condition {
  if (!condition) fail(invariant);
}

/** Returns `value`, and asserts that it is neither null nor undefined. `what` names it, as in "the running flush". */
export function present<T>(value: T | null | undefined, what: string): T {
  return value ?? fail(`${what} exists`);
}

function fail(invariant: string): never {
  const failure = new AssertionFailure(`assertion failed: ${invariant}`);
  for (const listener of listeners) listener(failure);
  throw failure;
}

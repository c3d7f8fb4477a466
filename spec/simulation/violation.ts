import { AssertionFailure } from '../../src/base/assert.ts';

/**
 * A violated invariant. It is named so that shrinking can check whether a shorter run violates the same one.
 */
export class Violation extends Error {
  override readonly name = 'Violation';
  readonly invariant: string;

  constructor(invariant: string, message: string, options?: ErrorOptions) {
    super(`${invariant}: ${message}`, options);
    this.invariant = invariant;
  }
}

/** Runs `check` and reports any error as a violation of `invariant`, unless it already is a Violation, or a node has failed an assertion. */
export function must<T>(invariant: string, check: () => T): T {
  try {
    return check();
  } catch (cause) {
    if (cause instanceof Violation) throw cause;
    if (cause instanceof AssertionFailure) throw new Violation('assertion', cause.message, { cause });
    throw new Violation(invariant, cause instanceof Error ? cause.message : String(cause), { cause });
  }
}

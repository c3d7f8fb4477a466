import { isSameRequest } from '../entries/digest.ts';
import type { Hold } from '../entries/entry.ts';
import { finished, rejectedHold, released, reported } from '../holds/holds.ts';
import type { EntryKind } from '../kind.ts';
import { rejected, succeeded } from '../result.ts';

/** Releases a hold without counting it. If there is no hold yet, it rejects the one that may still arrive. */
export interface VoidHold {
  readonly type: 'void-hold';
  /**
   * Set by the coordinator of an all-or-nothing request that another counter has rejected. It affects only a hold of the
   * same request, and leaves it `rejected`, so that every other coordinator finds the same decision.
   */
  readonly isAbort: boolean;
}

export const voidHold: EntryKind<VoidHold> = {
  code: 9,
  right: 'add',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: false,
  underPolicy: () => 'allowed',
  identity: (operation) => operation,
  mayCreateEntry: true,
  ignoresMaxKeys: false,
  endsHold: true,
  isUrgent: true,
  holdMetric: 'void',
  apply(value, { isAbort }, { key, content }) {
    const hold = content ?? rejectedHold(isAbort ? key.digest : null);
    // Renewing another request's entry keeps a delayed hold of this one from being admitted when that entry expires.
    if (hold.type !== 'hold' || (isAbort && !isSameRequest(hold.digest, key.digest)))
      return { result: rejected('hold mismatch', value), write: hold };
    if (hold.status === 'committed') return { result: reported(rejected('hold ended', value), hold) };
    const ended: Hold =
      hold.status === 'rejected'
        ? hold
        : isAbort
          ? { ...finished(hold), status: 'rejected', ends: 0 }
          : { ...finished(hold), status: 'voided' };
    return {
      result: reported(succeeded(value, released(value, hold)), ended),
      write: ended,
      isReplay: hold.status === 'voided',
    };
  },
  encode: (to, { isAbort }) => to.natural(isAbort ? 1 : 0),
  decode: (from) => ({ type: 'void-hold', isAbort: from.choice(2, 'abort flag') === 1 }),
};

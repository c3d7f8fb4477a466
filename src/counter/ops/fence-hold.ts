import { isOwnHold, rejectedHold, reported } from '../holds/holds.ts';
import type { EntryKind } from '../kind.ts';
import { rejected, succeeded } from '../result.ts';

/**
 * Reports and renews a counter's decision on an all-or-nothing request. If there is none, it stores a rejection, so that a
 * delayed hold loses. Only recovery sends it (docs/internals/state-machine.md, "Recovery").
 */
export const FENCE = { type: 'fence-hold' } as const;

export const fenceHold: EntryKind<typeof FENCE> = {
  code: 15,
  right: 'admin',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: false,
  underPolicy: () => 'allowed',
  identity: (operation) => operation,
  mayCreateEntry: true,
  ignoresMaxKeys: true,
  endsHold: false,
  isUrgent: false,
  holdMetric: null,
  apply(value, _, { key, content }) {
    const write = content ?? rejectedHold(key.digest);
    const isOwn = isOwnHold(write, key.digest);
    return {
      result: isOwn ? reported(succeeded(value, value), write) : rejected('hold mismatch', value),
      write,
    };
  },
  encode() {},
  decode: () => FENCE,
};

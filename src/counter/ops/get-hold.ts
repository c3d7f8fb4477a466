import { noHold, reported } from '../holds/holds.ts';
import type { EntryKind } from '../kind.ts';
import { succeeded } from '../result.ts';

/** Reads a hold's status. Only a proposer can look up an entry, so this takes a vote although it changes nothing. */
export const GET_HOLD = { type: 'get-hold' } as const;

export const getHold: EntryKind<typeof GET_HOLD> = {
  code: 11,
  right: 'read',
  isWrite: () => false,
  bounds: () => null,
  takesPlan: false,
  underPolicy: () => 'allowed',
  identity: (operation) => operation,
  mayCreateEntry: false,
  ignoresMaxKeys: false,
  endsHold: false,
  isUrgent: false,
  holdMetric: null,
  apply: (value, _, { content }) =>
    content?.type === 'hold'
      ? { result: reported(succeeded(value, value), content) }
      : noHold(value, content),
  encode() {},
  decode: () => GET_HOLD,
};

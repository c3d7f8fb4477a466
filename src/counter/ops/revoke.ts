import { LASTING_GRANT_RETENTION_MS } from '../../limits.ts';
import { NO_EXPIRY, revoked } from '../accounts/credits.ts';
import type { Grant } from '../entries/entry.ts';
import type { EntryKind } from '../kind.ts';
import { rejected, succeeded, withGrant } from '../result.ts';
import { valueWith } from '../value.ts';

/**
 * Takes back what is left of a grant, once (docs/internals/protocol.md, "Credits"). If there is no grant yet, it rejects the one
 * that may still arrive.
 */
export const REVOKE = { type: 'revoke' } as const;

const NEVER_GRANTED: Grant = { type: 'grant', amount: 0n, expires: NO_EXPIRY, group: 0, revoked: 0n };

export const revoke: EntryKind<typeof REVOKE> = {
  code: 20,
  right: 'assign',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: false,
  underPolicy: () => 'needs assign',
  identity: (operation) => operation,
  mayCreateEntry: true,
  // Its origin applies a higher limit.
  ignoresMaxKeys: true,
  endsHold: false,
  isUrgent: false,
  holdMetric: null,
  apply(value, _, { now, content }) {
    if (content === null) {
      const result = withGrant(succeeded(value, value), NEVER_GRANTED);
      return { result, write: NEVER_GRANTED, keepUntil: now + LASTING_GRANT_RETENTION_MS };
    }
    if (content.type !== 'grant') return { result: rejected('grant mismatch', value) };
    if (content.revoked !== null)
      return { result: withGrant(succeeded(value, value), content), isReplay: true };
    const { credits, taken } = revoked(value.credits, content.group, content.amount);
    const after = valueWith(value.total, value.exists, value.ttl, value.meters, value.holds, credits);
    const write = { ...content, revoked: taken };
    return { result: withGrant(succeeded(value, after), write), write };
  },
  encode() {},
  decode: () => REVOKE,
};

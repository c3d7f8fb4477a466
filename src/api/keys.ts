/** Parses the idempotency keys that clients send. */

import { createdAt } from '../counter/keys.ts';
import { KEY_RETENTION_MS } from '../limits.ts';

const UUID_V7 = /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/i;

/** The offset of each byte's two hex digits in a UUID. */
const BYTES_AT = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];

/**
 * Returns the UUID's 16 bytes as a string, or why it can't be used as a key: `ahead` means that its timestamp is too
 * far in the future. `now` is in milliseconds since 1970.
 */
export function keyId(
  uuid: string,
  now: number,
): { readonly id: string } | { readonly problem: 'no UUIDv7' | 'ahead' } {
  if (!UUID_V7.test(uuid)) return { problem: 'no UUIDv7' };
  const id = String.fromCharCode(...BYTES_AT.map((at) => 16 * digitAt(uuid, at) + digitAt(uuid, at + 1)));
  return createdAt(id) > now + KEY_RETENTION_MS ? { problem: 'ahead' } : { id };
}

/** The value of a hex digit in either case. */
function digitAt(text: string, at: number): number {
  const code = text.charCodeAt(at);
  return (code & 0xf) + (code > 0x39 ? 9 : 0);
}

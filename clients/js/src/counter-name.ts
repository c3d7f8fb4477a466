/** Maps the keys of a rate limiter, which are arbitrary strings, to valid counter names. */
import { MAX_NAME_BYTES } from './limits.ts';

const MARKER = '#sha256:';
const DIGEST_LENGTH = 64;
/** In a Unicode pattern, only lone surrogates match this class. */
const LONE_SURROGATE = /\p{Surrogate}/u;

/**
 * Returns the key itself if it is a valid name. Otherwise returns the longest prefix that fits, followed by `#sha256:`
 * and the key's digest. That keeps the counter within the prefix that a token is allowed to use.
 *
 * Distinct keys get distinct names: a key that contains the marker is hashed too, so it cannot impersonate a hashed one.
 */
export async function counterName(key: string): Promise<string> {
  const encoder = new TextEncoder();
  const isValid =
    !['', '.', '..'].includes(key) &&
    !LONE_SURROGATE.test(key) &&
    encoder.encode(key).length <= MAX_NAME_BYTES;
  if (isValid && !key.includes(MARKER)) return key;

  // UTF-8 turns every lone surrogate into U+FFFD, while JSON escapes each one differently.
  const digest = new Uint8Array(await crypto.subtle.digest('SHA-256', encoder.encode(JSON.stringify(key))));
  const hex = Array.from(digest, (byte) => byte.toString(16).padStart(2, '0')).join('');
  const { read } = encoder.encodeInto(key, new Uint8Array(MAX_NAME_BYTES - MARKER.length - DIGEST_LENGTH));
  return `${key.slice(0, read).replace(new RegExp(LONE_SURROGATE, 'gu'), '\ufffd')}${MARKER}${hex}`;
}

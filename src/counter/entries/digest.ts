/**
 * A digest detects a key that is reused for another request (docs/internals/protocol.md, "Idempotency keys"). It has two hashes:
 *
 * - The **identity** covers the operation and its amount.
 * - The **legacy** hash also covers the bounds, limits and expiry. It is all that entries and backups from 1.0 have.
 *
 * A digest is either PAIR followed by both, or just the legacy hash. For a request without bounds, that is its identity too.
 */
import type { ByteReader } from '../../bytes.ts';

/** Each hash has 66 bits of a SHA-256 hash in base64url. */
export const HASH_LENGTH = 11;
/** No hash contains this character, so the encoding needs no flag. */
const PAIR = '+';

export const DIGEST_PATTERN = new RegExp(`^([${PAIR}][\\w-]{${HASH_LENGTH}})?[\\w-]{${HASH_LENGTH}}$`);

export function digestFrom(identity: string, legacy: string): string {
  return identity === legacy ? legacy : PAIR + identity + legacy;
}

export function isPair(digest: string): boolean {
  return digest[0] === PAIR;
}

/** The digest that version 1.0 has for the same request. */
export function legacyDigest(digest: string): string {
  return digest.slice(-HASH_LENGTH);
}

function identityOf(digest: string): string {
  return isPair(digest) ? digest.slice(PAIR.length, -HASH_LENGTH) : digest;
}

/** This isn't transitive: a legacy digest matches its original request, but not that request's retry with other limits. */
export function isSameRequest(a: string, b: string): boolean {
  return identityOf(a) === identityOf(b) || legacyDigest(a) === legacyDigest(b);
}

/** A digest is encoded as its characters. Throws a MalformedError. */
export function decodeDigest(from: ByteReader): string {
  const start = from.characters(HASH_LENGTH, 'digest');
  return isPair(start) ? start + from.characters(PAIR.length + HASH_LENGTH, 'digest') : start;
}

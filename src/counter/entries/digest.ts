/** A digest detects a key that is reused for another request (docs/internals/state-machine.md, "Idempotency keys"). */

/** A digest has 66 bits of a SHA-256 hash in base64url. */
export const DIGEST_LENGTH = 11;

/** The digest of an entry whose request isn't known, because it was imported from a backup with another encoding. */
export const ANY_REQUEST = '-'.repeat(DIGEST_LENGTH);

export function isSameRequest(stored: string | null, digest: string): boolean {
  return stored === digest || stored === ANY_REQUEST;
}

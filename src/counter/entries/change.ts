/** What a counter's activity says about a change: who made it, and what it was. activity.ts stores it. */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { MAX_NOTE_BYTES } from '../../base/limits.ts';

/** Who asked for an operation, and why. Its origin adds this if a success belongs in the activity. Digests don't cover it. */
export interface Author {
  /** The token's name. Null on a node without tokens. */
  readonly token: string | null;
  readonly note: string | null;
}

export interface Authored {
  readonly author?: Author | undefined;
}

/** The JSON of what an operation has changed, as `GET /counter/NAME/activity` shows it. */
export type Change = string;

export const CHANGE_TYPES = ['subscription', 'override', 'reset', 'grant', 'revocation', 'erase'] as const;

export function changeOf(type: (typeof CHANGE_TYPES)[number], fields: object = {}): Change {
  return JSON.stringify({ type, ...fields });
}

export const ERASURE = changeOf('erase');

export function encodeAuthor(to: ByteWriter, { token, note }: Author): void {
  to.optional(token, (name) => to.text(name));
  to.optional(note, (text) => to.text(text));
}

export function decodeAuthor(from: ByteReader): Author {
  const text = (what: string) => from.optional(what, () => from.text(what, MAX_NOTE_BYTES));
  return { token: text('token'), note: text('note') };
}

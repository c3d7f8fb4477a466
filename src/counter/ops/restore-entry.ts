import { MAX_TIME_MS } from '../../base/limits.ts';
import { ERASURE } from '../entries/change.ts';
import { type Content, encodeContent, readContent } from '../entries/entry.ts';
import { withSpans } from '../entries/undone.ts';
import type { EntryKind } from '../kind.ts';
import { rejected, succeeded } from '../result.ts';

/**
 * Restores an entry from a backup. If the entry exists, the result is `not met`, and only `overwrite` replaces it. Give its
 * key a retention of 0, so that it keeps `expiresAt`.
 */
export interface RestoreEntry {
  readonly type: 'restore-entry';
  readonly content: Content;
  /** Unix time in milliseconds. */
  readonly expiresAt: number;
  readonly overwrite: boolean;
}

/** A grant or an erase that exists is written again, because a sweep may have shortened its expiry. */
function written(current: Content | null, restored: Content, overwrite: boolean): Content | undefined {
  if (current?.type === 'undone' && restored.type === 'undone') return withSpans(current, restored);
  if (current === null || overwrite) return restored;
  const isErase = current.type === 'activity' && current.change === ERASURE;
  return isErase || current.type === 'grant' ? current : undefined;
}

export const restoreEntry: EntryKind<RestoreEntry> = {
  code: 12,
  right: 'admin',
  isWrite: () => true,
  bounds: () => null,
  takesPlan: false,
  underPolicy: () => 'allowed',
  identity: (operation) => operation,
  mayCreateEntry: true,
  ignoresMaxKeys: false,
  endsHold: false,
  isUrgent: false,
  holdMetric: null,
  apply: (value, { content, expiresAt, overwrite }, input) => ({
    result: input.content === null ? succeeded(value, value) : rejected('not met', value),
    write: written(input.content, content, overwrite),
    keepUntil: expiresAt,
  }),
  encode(to, { content, expiresAt, overwrite }) {
    to.characters(encodeContent(content));
    to.natural(expiresAt);
    to.natural(overwrite ? 1 : 0);
  },
  decode: (from) => ({
    type: 'restore-entry',
    content: readContent(from),
    expiresAt: from.choice(MAX_TIME_MS, 'entry expiry'),
    overwrite: from.choice(2, 'overwrite flag') === 1,
  }),
};

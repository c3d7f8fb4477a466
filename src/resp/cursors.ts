import { hash, randomBytes } from 'node:crypto';
import { CACHED_CURSORS } from '../limits.ts';

/**
 * SCAN cursors. A scan continues after a name, but clients need a number, so a cursor is a hash of that name. It belongs
 * to no connection and never expires: the node caches recent names, and finds any other by searching its records,
 * which outlive their counters. The hash is keyed, so that clients can't choose names that collide.
 */
export class Cursors {
  readonly #key = randomBytes(16).toString('hex');
  /** Names by cursor, oldest first. Used cursors are kept apart, so that a long scan doesn't evict a paused one. */
  readonly #unused = new Map<string, string>();
  readonly #used = new Map<string, string>();

  /** Never 0, and below 2^53, because some JavaScript clients parse it as a number. */
  cursorOf(name: string): string {
    return `${1 + Number.parseInt(hash('sha256', this.#key + name).slice(0, 13), 16)}`;
  }

  /** Returns the cursor that continues after `name`. */
  issue(name: string): string {
    const cursor = this.cursorOf(name);
    remember(this.#unused, cursor, name);
    return cursor;
  }

  /** The name behind `cursor`, or undefined if it is not cached. */
  use(cursor: string): string | undefined {
    const name = this.#unused.get(cursor) ?? this.#used.get(cursor);
    if (name === undefined) return undefined;
    this.#unused.delete(cursor);
    // Not `cursor`, which keeps the client's whole packet alive.
    remember(this.#used, this.cursorOf(name), name);
    return name;
  }
}

function remember(cache: Map<string, string>, cursor: string, name: string): void {
  cache.delete(cursor);
  cache.set(cursor, name);
  if (cache.size <= CACHED_CURSORS) return;
  const [oldest = ''] = cache.keys();
  cache.delete(oldest);
}

/** Terminal output shared by the commands. */

import manifest from '../../../package.json' with { type: 'json' };
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';

/** What Quorate is. */
export const PITCH = manifest.description;

export function formatCounters(count: number): string {
  return count === 1 ? '1 counter' : `${count} counters`;
}

/** What a backup has. Entries are mentioned only if there are any. */
export function formatRecords({
  counters,
  entries,
}: {
  readonly counters: number;
  readonly entries: number;
}): string {
  return entries === 0
    ? formatCounters(counters)
    : `${formatCounters(counters)} and ${formatEntries(entries)}`;
}

export function formatEntries(count: number): string {
  return count === 1 ? '1 key or hold' : `${count} keys and holds`;
}

/** Formats a Unix time in milliseconds so that `--at` selects exactly that time. */
export function formatTime(time: number): string {
  return new Date(time).toISOString();
}

/** Without a terminal, progress is printed as a new line this often. */
const PROGRESS_INTERVAL_MS = 5_000;

/** A progress line on stderr. */
export class ProgressLine {
  readonly #stream = process.stderr;
  readonly #clock: Clock;
  #printedAt: number;

  constructor(clock = SYSTEM_CLOCK) {
    this.#clock = clock;
    this.#printedAt = clock.monotonic();
  }

  /** `share` is the completed fraction, from 0 to 1. Without it, there is no bar. */
  show(what: string, share: number | null = null): void {
    if (!this.#stream.isTTY) return void this.#print(what, share);
    const done = Math.floor((share ?? 0) * 30);
    const bar =
      share === null ? '' : `${'█'.repeat(done)}${'░'.repeat(30 - done)} ${Math.floor(share * 100)}% `;
    this.#stream.write(`\r\x1b[K${`${bar}${what}`.slice(0, (this.#stream.columns || Infinity) - 1)}`);
  }

  #print(what: string, share: number | null): void {
    if (share !== null) this.#printWhenDue(`${Math.floor(share * 100)}% ${what}`);
  }

  #printWhenDue(line: string): void {
    if (this.#clock.monotonic() - this.#printedAt < PROGRESS_INTERVAL_MS) return;
    this.#printedAt = this.#clock.monotonic();
    console.error(line);
  }

  /** Like `show`, for work whose total is unknown. */
  count(what: string): void {
    if (this.#stream.isTTY) this.show(what);
    else this.#printWhenDue(what);
  }

  /** Clears the line. */
  end(): void {
    if (this.#stream.isTTY) this.#stream.write('\r\x1b[K');
  }
}

/** Says which counters damaged data may have wrong. It lists all of them, because each needs a look. */
export function formatStale(names: readonly string[]): string {
  const effect = 'may be missing or stale, or lack keys and holds, so that a retry counts again';
  if (names.length === 0)
    return `No counter is known to be affected. But damage can hide a name, so any counter ${effect}.`;
  return [
    `These counters ${effect}:`,
    ...names.map((name) => `  ${JSON.stringify(name)}`),
    'Damage can hide or change a name, so others may be affected too.',
  ].join('\n');
}

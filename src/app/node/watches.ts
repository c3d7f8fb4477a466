import { MAX_WATCHERS, ticks } from '../../base/limits.ts';
import type { Result } from '../../service/api/execute.ts';
import { unavailable } from '../../service/api/reasons.ts';
import type { Watcher } from '../../service/api/service.ts';

/** How often watched counters are checked for changes. */
export const WATCH_POLL_INTERVAL_TICKS = ticks(100);

const STOPPING = unavailable('this node is stopping');
const FULL = unavailable(`this node reached its limit of ${MAX_WATCHERS} watchers; try another node`);

/** Polls the watched counters every WATCH_POLL_INTERVAL_TICKS, and passes their values to the watchers. */
export class Watches {
  readonly #value: (counter: string, done: Watcher) => void;
  readonly #watched = new Map<string, Set<Watcher>>();
  #count = 0;
  #ticks = 0;
  #hasEnded = false;

  constructor(value: (counter: string, done: Watcher) => void) {
    this.#value = value;
  }

  /** Returns a function that cancels the watch. */
  begin(counter: string, watcher: Watcher): () => void {
    if (this.#hasEnded || this.#count >= MAX_WATCHERS) {
      watcher(this.#hasEnded ? STOPPING : FULL);
      return () => {};
    }
    const watchers = this.#watched.get(counter) ?? new Set();
    this.#watched.set(counter, watchers.add(watcher));
    this.#count += 1;
    this.#poll(counter, [watcher]);
    return () => this.#remove(counter, watcher);
  }

  tick(): void {
    this.#ticks += 1;
    if (this.#ticks % WATCH_POLL_INTERVAL_TICKS !== 0) return;
    for (const [counter, watchers] of this.#watched) this.#poll(counter, watchers);
  }

  /** Ends all watches, and rejects later ones. */
  end(): void {
    this.#hasEnded = true;
    for (const [counter, watchers] of this.#watched) this.#notify(counter, watchers, STOPPING);
  }

  #remove(counter: string, watcher: Watcher): void {
    const watchers = this.#watched.get(counter);
    if (watchers?.delete(watcher) !== true) return;
    this.#count -= 1;
    if (watchers.size === 0) this.#watched.delete(counter);
  }

  #poll(counter: string, watchers: Iterable<Watcher>): void {
    this.#value(counter, (outcome) => this.#notify(counter, watchers, outcome));
  }

  #notify(counter: string, watchers: Iterable<Watcher>, outcome: Result<'local read'>): void {
    for (const watcher of watchers) {
      if (outcome.type !== 'read') this.#remove(counter, watcher);
      watcher(outcome);
    }
  }
}

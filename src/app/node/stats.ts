/** The statistics of a node's core and store. */

import type { Clock } from '../../base/clock.ts';
import { MAX_PENDING_SCAN } from '../../base/limits.ts';
import type { NodeStore } from '../../consensus/index.ts';
import type { NodeStats } from '../../service/api/service.ts';
import type { CounterCore } from '../../service/counter-core.ts';

/** How long a node caches the number of counters that have pending increments. */
const STATS_MAX_AGE_MS = 1_000;

/** The statistics of a node that has no core. */
const NO_STATS = {
  isLeader: false,
  isPinned: false,
  priority: 0,
  term: 0,
  commitLag: 0,
  purged: 0,
  purgedEntries: 0,
  catchUps: 0,
  fullResyncs: 0,
  recovered: 0,
  unfinishedAge: 0,
};

type CountedStore = Pick<NodeStore, 'size' | 'entryCount' | 'allPending'>;

export class StatsReader {
  readonly #store: CountedStore;
  readonly #clock: Clock;
  readonly #maxKeys: number;
  #pending = 0;
  #pendingAt = -Infinity;

  constructor(store: CountedStore, maxKeys: number, clock: Clock) {
    this.#clock = clock;
    this.#store = store;
    this.#maxKeys = maxKeys;
  }

  read(core: CounterCore | null): NodeStats {
    const now = this.#clock.monotonic();
    if (now - this.#pendingAt >= STATS_MAX_AGE_MS) {
      this.#pendingAt = now;
      this.#pending = this.#store.allPending(null, MAX_PENDING_SCAN).length;
    }
    const {
      isLeader,
      isPinned,
      priority,
      term,
      commitLag,
      purged,
      purgedEntries,
      catchUps,
      fullResyncs,
      recovered,
      unfinishedAge,
    } = core?.stats ?? NO_STATS;
    return {
      records: this.#store.size(),
      purged,
      keys: { stored: this.#store.entryCount(), max: this.#maxKeys, purged: purgedEntries },
      isLeader,
      isPinned,
      priority,
      term,
      commitLag: commitLag / 1_000,
      catchUps: { incremental: catchUps - fullResyncs, full: fullResyncs },
      pending: this.#pending,
      recovery: { recovered, unfinishedAge: unfinishedAge / 1_000 },
    };
  }
}

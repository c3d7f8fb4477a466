import { finalFloor } from '../counter/recent-entries.ts';
import { isDead } from '../counter/state.ts';
import type { Engine } from '../engine/engine.ts';
import {
  ABSENT_VOTER_TIMEOUT_MS,
  LAZY_FLUSH_SIZE,
  MAX_PURGES_PER_TICK,
  MIN_PURGES_PER_BUSY_TICK,
  MIN_PURGES_PER_TICK,
  PURGE_DELAY_MS,
  PURGE_PAUSE_TICKS,
} from '../limits.ts';
import { compareVotes, higherVote, type NodeId, type VoteId } from '../paxos/ballot.ts';
import type { Horizon } from './horizon.ts';

interface PurgeOptions {
  readonly engine: Engine;
  readonly horizon: Horizon;
  /** Whether clients have written lately, through any node. */
  readonly isInUse: () => boolean;
  /** Milliseconds after which an unreachable voter no longer holds up purging. */
  readonly absentVoterTimeout?: number | undefined;
}

/** A voter's last reported commit point, and the cluster time of that report. */
interface Heard {
  readonly commitPoint: VoteId | null;
  readonly time: number;
}

/** Paces the purging of one table. A busy node misses ticks, so a fixed pace could fall behind the rate at which it grows. */
class Pace {
  #resumeAt = 0;
  #createdBefore = 0;

  /**
   * @param created The number of rows added to the table so far. Its size won't do, because purges are flushed lazily.
   * @param purge Examines up to `budget` candidates, and returns how many it has purged.
   */
  run(now: number, created: number, minimum: number, purge: (budget: number) => number): void {
    if (now < this.#resumeAt) return;
    const purged = purge(Math.min(MAX_PURGES_PER_TICK, minimum + 2 * (created - this.#createdBefore)));
    this.#createdBefore = created;
    if (purged === 0) this.#resumeAt = now + PURGE_PAUSE_TICKS;
  }
}

/**
 * Deletes the records of dead counters (docs/protocol.md, "Purging"). That needs no message: once the commit point has
 * passed a record, having no record means the same as holding its dead state. It also deletes expired entries.
 */
export class Purge {
  /** The number of records, and of entries, that were purged since the node started. */
  purged = 0;
  purgedEntries = 0;
  readonly #engine: Engine;
  readonly #horizon: Horizon;
  readonly #isInUse: () => boolean;
  readonly #timeout: number;
  readonly #heard = new Map<NodeId, Heard>();
  readonly #paces = { records: new Pace(), entries: new Pace() };

  constructor({ engine, horizon, isInUse, absentVoterTimeout = ABSENT_VOTER_TIMEOUT_MS }: PurgeOptions) {
    this.#engine = engine;
    this.#horizon = horizon;
    this.#isInUse = isInUse;
    this.#timeout = absentVoterTimeout;
  }

  heard(node: NodeId, commitPoint: VoteId | null): void {
    const highest = higherVote(commitPoint, this.#heard.get(node)?.commitPoint ?? null);
    this.#heard.set(node, { commitPoint: highest, time: this.#engine.environment.time });
  }

  tick(): void {
    const { environment, groupCommit } = this.#engine;
    if (!environment.isVoter || groupCommit.backlog >= 2 * LAZY_FLUSH_SIZE) return;
    const { now } = environment;
    const { created } = groupCommit;
    const minimum = this.#isInUse() ? MIN_PURGES_PER_BUSY_TICK : MIN_PURGES_PER_TICK;
    this.#paces.records.run(now, created.records, minimum, (budget) => this.#purgeRecords(budget));
    this.#paces.entries.run(now, created.entries, minimum, (budget) => this.#purgeEntries(budget));
  }

  #purgeRecords(budget: number): number {
    const { environment, store } = this.#engine;
    const time = environment.isSynchronized ? environment.time : 0;
    const limit = this.#limit;
    const before = this.purged;
    for (const { counter, register } of store.due(time, budget))
      if (compareVotes(register.chosen, limit) <= 0) this.#purge(counter, limit, time);
    return this.purged - before;
  }

  /** The horizon makes a purged entry expire on every node, so this doesn't wait for the peers' commit points. */
  #purgeEntries(budget: number): number {
    const { environment, store, entries } = this.#engine;
    if (!environment.isSynchronized) return 0;
    const due = store.dueEntries(environment.time - PURGE_DELAY_MS, budget);
    const { length } = due.filter((row) => this.#horizon.mayPurge(row) && entries.purge(row));
    this.purgedEntries += length;
    return length;
  }

  /**
   * The lowest commit point among the voters that were reachable lately. Safety doesn't depend on it, but a voter whose
   * commit point is below the purge point needs a full resync.
   */
  get #limit(): VoteId | null {
    const { environment, shared } = this.#engine;
    const { self, nodes, time } = environment;
    let limit = shared.commitPoint;
    for (const node of nodes) {
      if (node === self) continue;
      const heard = this.#heard.get(node);
      // A voter that is new, or was last heard from before a restart or a step of the clock, gets the full timeout.
      if (heard === undefined || heard.time > time) this.heard(node, null);
      const { commitPoint, time: last } = this.#heard.get(node) as Heard;
      if (time - last < this.#timeout && compareVotes(commitPoint, limit) < 0) limit = commitPoint;
    }
    return limit;
  }

  #purge(name: string, limit: VoteId | null, time: number): void {
    const engine = this.#engine;
    const { environment, shared, rows, entries } = engine;
    // A row is in memory because it is in use, or has changed since the store listed it.
    if (rows.peek(name) !== undefined) return;
    const row = engine.load(name);
    const { counter } = row;
    const { chosen } = counter.register;
    const isGone =
      chosen === null ||
      (compareVotes(chosen, limit) <= 0 && isDead(chosen.state, time, environment, entries.evictionPoint));
    if (isGone && counter.isCovered) {
      counter.purge();
      shared.raisePurgePoint(chosen);
      if (chosen !== null) environment.raiseFloor(finalFloor(chosen.state.entries));
      this.purged += 1;
    }
    engine.stepped(row);
  }
}

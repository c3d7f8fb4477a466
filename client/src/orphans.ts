import { Unknown } from './errors.ts';
import type { HoldRef, Holds } from './holds.ts';
import {
  MAX_HOLDS_IN_DOUBT,
  MAX_HOLDS_IN_FLIGHT,
  MAX_ORPHANS_IN_FLIGHT,
  ORPHAN_PAUSE_MS,
  ORPHAN_PROBES,
  ORPHAN_RETRY_MS,
  REJECTED_ORPHAN_RETRY_MS,
} from './limits.ts';
import { sleep } from './nodes.ts';
import { sleepInBackground } from './runtime.ts';
import type { Writes } from './writes.ts';

interface Orphan {
  readonly hold: HoldRef;
  /** When to give up, on the `performance.now()` clock. */
  until: number;
  /** The void in flight. It resolves with false if it has to be retried. */
  voiding: Promise<boolean> | null;
}

/** Those that were tried last come last. */
class OrphanQueue {
  readonly all = new Set<Orphan>();
  readonly byName = new Map<string, Set<Orphan>>();

  add(orphan: Orphan): void {
    const { name } = orphan.hold;
    this.all.add(orphan);
    this.byName.set(name, (this.byName.get(name) ?? new Set<Orphan>()).add(orphan));
  }

  delete(orphan: Orphan): boolean {
    const same = this.byName.get(orphan.hold.name);
    if (same?.delete(orphan) && same.size === 0) this.byName.delete(orphan.hold.name);
    return this.all.delete(orphan);
  }
}

/**
 * Voids the holds that jobs have left behind in an outage or an overload, which would otherwise block their capacity until they
 * expire. Their IDs must be the client's own. With any other, a retry could be running under the hold, and would go unbilled.
 */
export class Orphans {
  readonly #holds: Holds;
  readonly #writes: Writes;
  readonly #timeoutMs: number;
  /** In an outage, every new job leaves a hold in doubt. They must not crowd out the few that are known to block capacity. */
  readonly #byKind = { placed: new OrphanQueue(), inDoubt: new OrphanQueue() };
  readonly #queues = Object.values(this.#byKind);
  #waitingJobs = 0;
  #isRunning = false;

  constructor(holds: Holds, writes: Writes, timeoutMs: number) {
    this.#holds = holds;
    this.#writes = writes;
    this.#timeoutMs = timeoutMs;
  }

  get #isEmpty(): boolean {
    return this.#queues.every(({ all }) => all.size === 0);
  }

  has(name: string): boolean {
    return this.#queues.some(({ byName }) => byName.has(name));
  }

  add(hold: HoldRef, kind: 'placed' | 'inDoubt'): void {
    const queue = this.#byKind[kind];
    if (queue.all.size < MAX_HOLDS_IN_DOUBT)
      queue.add({ hold, until: performance.now() + ORPHAN_RETRY_MS, voiding: null });
    if (!this.#isRunning) void this.#run();
  }

  /**
   * Keeps a job's retry from being rejected because of its own first call. The wait must not shorten the timeout of the new holds,
   * or at a slow cluster, each job would leave the orphan that makes the next one fail.
   */
  async makeRoom(names: readonly string[]): Promise<void> {
    if (this.#waitingJobs >= MAX_HOLDS_IN_FLIGHT) return;
    this.#waitingJobs += 1;
    const ended = new AbortController();
    await Promise.race([this.#voidNext(names), sleep(this.#timeoutMs / 2, ended.signal)]);
    ended.abort();
    this.#waitingJobs -= 1;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    // Yield once, so that all holds of a job are tried before the process can exit.
    await null;
    for (let pauses = 0; !this.#isEmpty; pauses += 1) {
      // A proxy may not forward the probe, so sometimes try regardless.
      let isUp = pauses % ORPHAN_PROBES === 0 || (await this.#writes.isClusterUp());
      while (isUp && !this.#isEmpty) isUp = await this.#voidNext();
      if (!isUp) await sleepInBackground(ORPHAN_PAUSE_MS * (0.5 + Math.random()));
      const now = performance.now();
      for (const queue of this.#queues)
        for (const orphan of queue.all) if (orphan.until <= now) queue.delete(orphan);
    }
    this.#isRunning = false;
  }

  /** Returns false if a void has to be retried. */
  async #voidNext(names?: readonly string[]): Promise<boolean> {
    const voids: Promise<boolean>[] = [];
    for (const queue of this.#queues)
      for (const orphans of names?.map((name) => queue.byName.get(name) ?? []) ?? [queue.all]) {
        const end = voids.length + MAX_ORPHANS_IN_FLIGHT / (names?.length ?? 1);
        for (const orphan of orphans) {
          orphan.voiding ??= this.#void(queue, orphan);
          if (voids.push(orphan.voiding) >= end) break;
        }
      }
    return !(await Promise.all(voids)).includes(false);
  }

  async #void(queue: OrphanQueue, orphan: Orphan): Promise<boolean> {
    // The commits of running jobs are due sooner.
    const result = await this.#holds.void(orphan.hold, { dueAt: Infinity }).catch((error: unknown) => error);
    orphan.voiding = null;
    if (!queue.delete(orphan) || !(result instanceof Unknown)) return true;
    if (result.cause !== undefined)
      orphan.until = Math.min(orphan.until, performance.now() + REJECTED_ORPHAN_RETRY_MS);
    queue.add(orphan);
    return false;
  }
}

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

/**
 * Voids the holds that jobs have left behind in an outage or an overload, which would otherwise block their capacity until they
 * expire. Their IDs must be the client's own. With any other, a retry could be running under the hold, and would go unbilled.
 */
export class Orphans {
  readonly #holds: Holds;
  readonly #writes: Writes;
  readonly #timeoutMs: number;
  /** Those that were tried last come last. */
  readonly #pending = new Set<Orphan>();
  #waitingJobs = 0;
  #isRunning = false;

  constructor(holds: Holds, writes: Writes, timeoutMs: number) {
    this.#holds = holds;
    this.#writes = writes;
    this.#timeoutMs = timeoutMs;
  }

  get size(): number {
    return this.#pending.size;
  }

  add(hold: HoldRef): void {
    if (this.size < MAX_HOLDS_IN_DOUBT)
      this.#pending.add({ hold, until: performance.now() + ORPHAN_RETRY_MS, voiding: null });
    if (!this.#isRunning) void this.#run();
  }

  /** Keeps a job's retry from being rejected because of its own first call. It leaves half of the timeout for the new holds. */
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
    for (let pauses = 0; this.size > 0; pauses += 1) {
      // A proxy may not forward the probe, so sometimes try regardless.
      let isUp = pauses % ORPHAN_PROBES === 0 || (await this.#writes.isClusterUp());
      while (isUp && this.size > 0) isUp = await this.#voidNext();
      if (!isUp) await sleepInBackground(ORPHAN_PAUSE_MS * (0.5 + Math.random()));
      const now = performance.now();
      for (const orphan of this.#pending) if (orphan.until <= now) this.#pending.delete(orphan);
    }
    this.#isRunning = false;
  }

  /** Returns false if a void has to be retried. */
  async #voidNext(names?: readonly string[]): Promise<boolean> {
    const voids: Promise<boolean>[] = [];
    for (const orphan of this.#pending) {
      if (names !== undefined && !names.includes(orphan.hold.name)) continue;
      orphan.voiding ??= this.#void(orphan);
      if (voids.push(orphan.voiding) === MAX_ORPHANS_IN_FLIGHT) break;
    }
    return !(await Promise.all(voids)).includes(false);
  }

  async #void(orphan: Orphan): Promise<boolean> {
    const result = await this.#holds.void(orphan.hold).catch((error: unknown) => error);
    orphan.voiding = null;
    if (!this.#pending.delete(orphan) || !(result instanceof Unknown)) return true;
    if (result.cause !== undefined)
      orphan.until = Math.min(orphan.until, performance.now() + REJECTED_ORPHAN_RETRY_MS);
    this.#pending.add(orphan);
    return false;
  }
}

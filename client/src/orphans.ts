import { type QuorateError, Unknown } from './errors.ts';
import type { HoldRef, Holds } from './holds.ts';
import {
  MAX_HOLDS_IN_DOUBT,
  MAX_ORPHANS_IN_FLIGHT,
  ORPHAN_PAUSE_MS,
  ORPHAN_PROBES,
  ORPHAN_RETRY_MS,
} from './limits.ts';
import { sleepInBackground } from './runtime.ts';
import { TOKEN_REJECTED, type Writes } from './writes.ts';

/**
 * Voids the holds that jobs have left behind in an outage or an overload, which would otherwise block their capacity until they
 * expire. Their IDs must be the client's own. With any other, a retry could be running under the hold, and would go unbilled.
 */
export class Orphans {
  readonly #holds: Holds;
  readonly #writes: Writes;
  /** When to give up on each, on the `performance.now()` clock. Those that were tried last come last. */
  readonly #pending = new Map<HoldRef, number>();
  #isRunning = false;

  constructor(holds: Holds, writes: Writes) {
    this.#holds = holds;
    this.#writes = writes;
  }

  add(hold: HoldRef): void {
    if (this.#pending.size < MAX_HOLDS_IN_DOUBT) this.#pending.set(hold, performance.now() + ORPHAN_RETRY_MS);
    if (!this.#isRunning) void this.#run();
  }

  async #run(): Promise<void> {
    const pending = this.#pending;
    this.#isRunning = true;
    // Yield once, so that all holds of a job are tried before the process can exit.
    await null;
    for (let pauses = 0; pending.size > 0; pauses += 1) {
      // A proxy may not forward the probe, so sometimes try regardless.
      let isUp = pauses % ORPHAN_PROBES === 0 || (await this.#writes.isClusterUp());
      while (isUp && pending.size > 0) isUp = await this.#voidNext();
      if (!isUp) await sleepInBackground(ORPHAN_PAUSE_MS * (0.5 + Math.random()));
      const now = performance.now();
      for (const [hold, until] of pending) if (until <= now) pending.delete(hold);
    }
    this.#isRunning = false;
  }

  /** Returns false if a void has to be retried. */
  async #voidNext(): Promise<boolean> {
    const pending = this.#pending;
    const voids = [...pending].slice(0, MAX_ORPHANS_IN_FLIGHT).map(async ([hold, until]) => {
      const mustRetry = await this.#holds.void(hold).then(() => false, isTransient);
      pending.delete(hold);
      if (mustRetry) pending.set(hold, until);
      return mustRetry;
    });
    return !(await Promise.all(voids)).includes(true);
  }
}

/** Whether a void that has failed with this error may yet succeed. */
export function isTransient(error: unknown): boolean {
  return (
    error instanceof Unknown &&
    !TOKEN_REJECTED.includes((error.cause as QuorateError | undefined)?.code ?? '')
  );
}

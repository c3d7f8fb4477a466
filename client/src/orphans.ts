import { type QuorateError, Unknown } from './errors.ts';
import type { HoldRef, Holds } from './holds.ts';
import { randomId } from './keys.ts';
import { MAX_HOLDS_IN_DOUBT, MAX_ORPHANS_IN_FLIGHT, ORPHAN_PAUSE_MS, ORPHAN_RETRY_MS } from './limits.ts';
import { sleepInBackground } from './runtime.ts';
import { TOKEN_REJECTED, type Writes } from './writes.ts';

/**
 * Voids the holds that jobs have left behind in an outage or an overload, which would otherwise block their capacity until they
 * expire. Their IDs must be the client's own. With any other, a retry could be running under the hold, and would go unbilled.
 */
export class Orphans {
  readonly #holds: Holds;
  readonly #writes: Writes;
  /** By the ID for their job's retry. Those that were tried last come last. */
  readonly #jobs = new Map<string, { readonly holds: readonly HoldRef[]; readonly until: number }>();
  #isRunning = false;

  constructor(holds: Holds, writes: Writes) {
    this.#holds = holds;
    this.#writes = writes;
  }

  /** Returns an unused ID for the job's retry. */
  add(holds: readonly HoldRef[]): string {
    const retryId = randomId();
    if (this.#jobs.size < MAX_HOLDS_IN_DOUBT)
      this.#jobs.set(retryId, { holds, until: performance.now() + ORPHAN_RETRY_MS });
    if (!this.#isRunning) void this.#run();
    return retryId;
  }

  has(retryId: string): boolean {
    return this.#jobs.has(retryId);
  }

  /** Voids a job's holds now. Throws `Unknown` if that is worth trying again. */
  async void(retryId: string): Promise<void> {
    const job = this.#jobs.get(retryId);
    if (job === undefined) return;
    const errors = await Promise.all(
      job.holds.map((hold) => this.#holds.void(hold).catch((error: unknown) => error)),
    );
    const failure = errors.find(isTransient);
    if (!this.#jobs.delete(retryId) || failure === undefined) return;
    this.#jobs.set(retryId, job);
    throw new Unknown(
      `the hold of an earlier call could not be voided: ${failure.message}`,
      retryId,
      failure.cause as QuorateError | undefined,
    );
  }

  async #run(): Promise<void> {
    const jobs = this.#jobs;
    this.#isRunning = true;
    for (let isUp = true; jobs.size > 0; ) {
      if (isUp && (await this.#voidNext())) continue;
      await sleepInBackground(ORPHAN_PAUSE_MS * (0.5 + Math.random()));
      const now = performance.now();
      for (const [retryId, { until }] of jobs) if (until <= now) jobs.delete(retryId);
      isUp = jobs.size > 0 && (await this.#writes.isClusterUp());
    }
    this.#isRunning = false;
  }

  /** Returns whether all voids have succeeded. */
  async #voidNext(): Promise<boolean> {
    const next = [...this.#jobs.keys()].slice(0, MAX_ORPHANS_IN_FLIGHT);
    const results = await Promise.allSettled(next.map((retryId) => this.void(retryId)));
    return results.every(({ status }) => status === 'fulfilled');
  }
}

/** Whether a void that has failed with this error may yet succeed. */
export function isTransient(error: unknown): error is Unknown {
  return (
    error instanceof Unknown &&
    !TOKEN_REJECTED.includes((error.cause as QuorateError | undefined)?.code ?? '')
  );
}

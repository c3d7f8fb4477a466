/** Decides how long a job may run on each thread. Work is measured in steps (see src/protocols/lua/metering.ts). */
import { SCRIPT_CPU_LIMIT_MS, SCRIPT_WALL_LIMIT_MS } from '../../../base/limits.ts';
import { LimitExceeded } from '../../lua/machine.ts';

/**
 * The fast thread counts steps, which take a few nanoseconds each. Every script gets the free steps. It may take
 * FAST_SCRIPT_STEPS more, but a connection earns only SCRIPT_STEPS_PER_MS of those.
 */
const FREE_SCRIPT_STEPS = 20_000;
export const FAST_SCRIPT_STEPS = 400_000;
export const SCRIPT_STEPS_PER_MS = 5_000;
/** A round starts no further scripts after this many steps. */
export const SCRIPT_STEPS_PER_ROUND = 1_000_000;

export interface Budget {
  /** Starts a job with this many scripts. A compilation has no caller. */
  begin(caller: number | null, scripts: number): void;
  /** Throws a LimitExceeded once the job has used up its budget. */
  spend(steps: number): void;
  /** `exceededLimit` says that the job was stopped, which makes all scripts compile again. */
  end(exceededLimit: boolean): void;
}

/**
 * Counts steps rather than time, so that neither a busy machine nor a cold JIT makes an ordinary script slow.
 *
 * Ordinary scripts are free. Steps beyond that are the caller's debt, which shrinks over time. Its jobs go to the slow thread
 * while the debt is at the limit, so pipelining jobs that each stay just below the limit gains nothing.
 */
export class FastBudget implements Budget {
  /** When each caller's debt will be paid off, in milliseconds. */
  readonly #paidAt = new Map<number, number>();
  readonly #now: () => number;
  #caller: number | null = null;
  #debt = 0;
  /** The job's steps beyond the free ones. */
  #excess = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  begin(caller: number | null, scripts: number): void {
    const paidAt = caller === null ? undefined : this.#paidAt.get(caller);
    this.#caller = caller;
    this.#debt = paidAt === undefined ? 0 : Math.max(0, paidAt - this.#now()) * SCRIPT_STEPS_PER_MS;
    // A transaction can't be interrupted, so all other clients would wait for its free steps.
    this.#excess = -Math.min(scripts * FREE_SCRIPT_STEPS, SCRIPT_STEPS_PER_ROUND);
  }

  spend(steps: number): void {
    this.#excess += steps;
    if (this.#excess > FAST_SCRIPT_STEPS || this.#debt > FAST_SCRIPT_STEPS) throw new LimitExceeded('time');
  }

  end(exceededLimit: boolean): void {
    const steps = exceededLimit ? 2 * FAST_SCRIPT_STEPS : this.#excess;
    if (steps <= 0 || this.#caller === null || this.#debt > FAST_SCRIPT_STEPS) return;
    const now = this.#now();
    for (const [caller, paidAt] of this.#paidAt) if (paidAt <= now) this.#paidAt.delete(caller);
    this.#paidAt.set(this.#caller, now + (this.#debt + steps) / SCRIPT_STEPS_PER_MS);
  }
}

/** Reading the clocks takes two system calls. */
const STEPS_PER_CHECK = 100_000;

/** Limits CPU time. The thread has a low priority, so on a busy machine the elapsed time needs a limit too. */
export class SlowBudget implements Budget {
  readonly #now: () => number;
  readonly #cpuTime: () => number;
  #deadline = 0;
  #cpuDeadline = 0;
  #untilCheck = 0;

  /** Both clocks are in milliseconds. */
  constructor(now: () => number, cpuTime: () => number) {
    this.#now = now;
    this.#cpuTime = cpuTime;
  }

  begin(): void {
    this.#deadline = this.#now() + SCRIPT_WALL_LIMIT_MS;
    this.#cpuDeadline = this.#cpuTime() + SCRIPT_CPU_LIMIT_MS;
    this.#untilCheck = STEPS_PER_CHECK;
  }

  spend(steps: number): void {
    this.#untilCheck -= steps;
    if (this.#untilCheck > 0) return;
    if (this.#now() > this.#deadline || this.#cpuTime() > this.#cpuDeadline) throw new LimitExceeded('time');
    this.#untilCheck = STEPS_PER_CHECK;
  }

  end(): void {}
}

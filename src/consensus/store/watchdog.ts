import type { Clock, Timer } from '../../base/clock.ts';

/** Time is counted in checks, so a process that was suspended loses one check instead of timing out at once. */
const CHECKS_PER_TIMEOUT = 10;

interface Wait {
  checks: number;
  readonly expire: () => void;
}

/** A timeout for disk operations. One timer checks all of them, because a timer per flush costs too much. */
export class Watchdog {
  readonly #timeoutMs: number;
  readonly #clock: Clock;
  readonly #timeoutError: () => Error;
  /** A Set would allocate a new table in the old generation each time it became empty. */
  #waits: Wait[] = [];
  #timer: Timer | null = null;

  /** `timeoutMs` excludes time during which the process was suspended. */
  constructor(timeoutMs: number, clock: Clock, timeoutError: () => Error) {
    this.#timeoutMs = timeoutMs;
    this.#clock = clock;
    this.#timeoutError = timeoutError;
  }

  /** Settles like `work`, or rejects after the timeout. */
  guard<T>(work: Promise<T>): Promise<T> {
    this.#timer ??= this.#clock
      .setInterval(() => this.#check(), this.#timeoutMs / CHECKS_PER_TIMEOUT)
      .unref();
    return new Promise((resolve, reject) => {
      const wait = { checks: 0, expire: () => reject(this.#timeoutError()) };
      this.#waits.push(wait);
      void work.then(resolve, reject).then(() => this.#remove(wait));
    });
  }

  stop(): void {
    this.#clock.clear(this.#timer);
    this.#timer = null;
  }

  #remove(wait: Wait): void {
    this.#waits = this.#waits.filter((one) => one !== wait);
  }

  #check(): void {
    for (const wait of this.#waits) {
      wait.checks += 1;
      if (wait.checks <= CHECKS_PER_TIMEOUT) continue;
      this.#remove(wait);
      wait.expire();
    }
  }
}

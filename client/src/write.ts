/** One request that changes a counter, with the calls that wait for it. */
import { NotCounted, Unknown } from './errors.ts';

export interface Added {
  /** The value of the counter right after this change. */
  readonly value: bigint;
  /** The amount that was added: less than the requested one if `saturate` met a bound. */
  readonly applied: bigint;
  /** How many states the counter has had. */
  readonly slot: number;
  /** Milliseconds until the counter expires; null if it has no TTL. */
  readonly ttlMs: number | null;
}

/** The result of any write. */
export interface Written extends Added {
  /** Present if a DELETE found no counter. */
  readonly wasMissing?: true;
}

interface Call {
  readonly amount: bigint;
  readonly settle: (outcome: Written | Error) => void;
}

export class Write {
  readonly method: 'POST' | 'PUT' | 'DELETE';
  /** The query with its question mark, or an empty text. */
  readonly query: string;
  readonly #timeoutMs: number;
  readonly #calls = new Set<Call>();
  /** The calls that had not given up when the request left, in the order in which they are counted. */
  #sent: readonly Call[] = [];
  sum = 0n;
  /** When the last of the calls gives up. */
  deadline = 0;
  /** Whether a node may count it, or has, without an answer. */
  isInDoubt = false;
  /** Why there is no answer yet. */
  reason = 'the client waited for other requests';
  /** The error code of the latest attempt. */
  code = 'no-response';

  constructor(method: Write['method'], query: string, timeoutMs: number) {
    this.method = method;
    this.query = query;
    this.#timeoutMs = timeoutMs;
  }

  /** Adds a call. This is allowed only before the request has left. */
  join(amount: bigint): Promise<Written> {
    this.sum += amount;
    this.deadline = performance.now() + this.#timeoutMs;
    return new Promise((resolve, reject) => {
      const settle: Call['settle'] = (outcome) => {
        clearTimeout(timer);
        this.#calls.delete(call);
        if (outcome instanceof Error) reject(outcome);
        else resolve(outcome);
      };
      const call = { amount, settle };
      const timer = setTimeout(() => this.#giveUp(call), this.#timeoutMs);
      this.#calls.add(call);
    });
  }

  /** Fixes the calls of the request, since each repeat has to be the same. Returns false if all calls have given up. */
  seal(): boolean {
    this.#sent = [...this.#calls];
    return this.#sent.length > 0;
  }

  counted({ value, applied, ...rest }: Written): void {
    const [only, ...more] = this.#sent;
    if (more.length === 0) only?.settle({ value, applied, ...rest });
    else {
      let before = value - this.sum;
      for (const { amount, settle } of this.#sent) {
        before += amount;
        settle({ value: before, applied: amount, ...rest });
      }
    }
  }

  failed(error: Error): void {
    for (const { settle } of this.#sent) settle(error);
  }

  /** The error for a change without an answer: `Unknown` if a node may count it, otherwise `NotCounted`. */
  failure(reason: string): Error {
    return this.isInDoubt
      ? new Unknown(`the write may or may not be applied; last attempt: ${reason}`)
      : new NotCounted(this.code, `the write was not applied: ${reason}`);
  }

  #giveUp(call: Call): void {
    // A request that has left is repeated for the calls that still wait.
    if (this.#sent.length === 0) this.sum -= call.amount;
    call.settle(this.failure(`${this.reason}; the time of ${this.#timeoutMs} ms is up`));
  }
}

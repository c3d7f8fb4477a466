import type { EntryOperation, KeyedOperation } from '../../counter/operation.ts';
import type { OperationResult } from '../../counter/result.ts';
import type { KeyName } from './keys.ts';

/** What a counter replied. */
export interface PartReply {
  readonly result: OperationResult;
  /** When the operation's timeout started, as Unix time in milliseconds. */
  readonly startedAt?: number | undefined;
}

/** Applies one operation. `done` gets null if it was not applied, or may not have been. */
export type Send<D> = (
  counter: string,
  operation: KeyedOperation,
  done: (decision: D | null) => void,
) => void;

/** What follows from the decisions so far. `mismatch` means that the key belongs to another request, and aborts too. */
export type Fate = 'commit' | 'abort' | 'mismatch' | 'unknown';

const ABORT = { type: 'void-hold', isAbort: true } as const;
const COMMIT = { type: 'commit-hold', amount: null, force: false } as const;

export class Attempt<D extends PartReply> {
  /** The replies of the first round, by counter. */
  readonly decisions = new Map<string, D>();
  readonly #digest: string;
  readonly #send: Send<D>;
  readonly #counters: readonly string[];
  readonly #key: KeyName;
  #startedAt = Infinity;

  constructor(send: Send<D>, counters: readonly string[], key: KeyName, digest: string) {
    this.#send = send;
    this.#counters = counters;
    this.#key = key;
    this.#digest = digest;
  }

  /** Runs the first round on some of the counters. Each operation must store a decision, or renew the one that it finds. */
  prepare(
    counters: readonly string[],
    operationFor: (counter: string) => EntryOperation,
    done: () => void,
  ): void {
    this.#round(counters, operationFor, this.decisions, done);
  }

  get fate(): Fate {
    const results = [...this.decisions.values()].map(({ result }) => result);
    if (this.#hasOtherDigest || this.#isHalfExpired) return 'mismatch';
    if (results.some(({ hold }) => hold?.status === 'rejected')) return 'abort';
    // A missing reply is never a reason to abort: another attempt may have seen all holds, and be committing them.
    return results.length < this.#counters.length ? 'unknown' : 'commit';
  }

  get #hasOtherDigest(): boolean {
    return this.decisions.values().some(({ result }) => result.type === 'hold mismatch');
  }

  /** Runs the second round on all counters, and passes the replies that arrived. The fate must not be `unknown`. */
  finish(done: (replies: ReadonlyMap<string, D>) => void): void {
    const placedAt = Math.max(...this.#placements(false), ...this.#placements(true));
    const commit = placedAt === -Infinity ? COMMIT : { ...COMMIT, placedAt };
    const operation = this.fate === 'commit' ? commit : ABORT;
    const replies = new Map<string, D>();
    this.#round(
      this.#counters,
      () => operation,
      replies,
      () => done(replies),
    );
  }

  /** Whether a hold was placed after another part was committed, which means that the key had expired on its counter. */
  get #isHalfExpired(): boolean {
    return Math.max(...this.#placements(false)) > Math.min(...this.#placements(true));
  }

  /** The `placedAt` of the committed parts, or of the others. Holds that their clients commit have none. */
  #placements(ofCommitted: boolean): number[] {
    return [...this.decisions.values()].flatMap(({ result: { hold } }) =>
      (hold?.status === 'committed') === ofCommitted ? (hold?.placedAt ?? []) : [],
    );
  }

  #round(
    counters: readonly string[],
    operationFor: (counter: string) => EntryOperation,
    replies: Map<string, D>,
    done: () => void,
  ): void {
    const startedAt = this.#startedAt;
    // The decisions that this attempt has seen may expire, so its later operations must not be applied after that.
    const key = { ...this.#key, digest: this.#digest, ...(startedAt < Infinity && { startedAt }) };
    let waiting = counters.length;
    if (waiting === 0) done();
    for (const counter of counters) {
      this.#send(counter, { ...operationFor(counter), key }, (decision) => {
        if (decision !== null) replies.set(counter, decision);
        this.#startedAt = Math.min(this.#startedAt, decision?.startedAt ?? Infinity);
        waiting -= 1;
        if (waiting === 0) done();
      });
    }
  }
}

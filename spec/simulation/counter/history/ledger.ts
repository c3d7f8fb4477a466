/**
 * The reference model of one customer's usage history. It knows nothing of sealing or of entries.
 *
 * Each write adds a bit of its own to the total, so a total names the import and the adds that a state includes. That determines the
 * periods that must come with it, no matter which node it was read at, or how stale it is.
 */
import { FINAL_AFTER_MS, MAX_CLOCK_SKEW_MS } from '../../../../src/base/limits.ts';
import { EMPTY_LEDGER } from '../../../../src/counter/accounts/ledger.ts';
import type { Meter } from '../../../../src/counter/limits/meters.ts';
import { type Value, valueWith } from '../../../../src/counter/value.ts';
import { Violation } from '../../violation.ts';
import { hex } from '../policies/account.ts';
import { HISTORY, HOURLY } from '../policies/policy.ts';
import { HOUR } from './plan.ts';

/** An add. It was applied between two Unix times, if at all. */
export interface Add {
  readonly bit: bigint;
  readonly earliest: number;
  latest: number;
}

interface Import {
  readonly bit: bigint;
  readonly history: number;
  /** The ends of its closed periods. Each has used the import's bit. */
  readonly ends: readonly number[];
}

const IMPORTED_PERIODS = 4;

/** A period is kept for `history` more periods after it is final. */
const droppedAt = (end: number, history: number) => end + FINAL_AFTER_MS + history * HOUR;

export class Ledger {
  readonly #name: string;
  readonly #adds: Add[] = [];
  readonly #imports: Import[] = [];
  #writes = 0n;

  constructor(name: string) {
    this.#name = name;
  }

  /** The amount of the next write. A sum needs nothing more, because it is in no period. */
  nextBit(): bigint {
    return 1n << this.#writes++;
  }

  /** Lower its `latest` once it is acknowledged. */
  newAdd(now: number): Add {
    const add = { bit: this.nextBit(), earliest: now - MAX_CLOCK_SKEW_MS, latest: Infinity };
    this.#adds.push(add);
    return add;
  }

  /** The value to import. Its last period ended more than an hour ago, so no add can go to any of them. */
  newImport(now: number, history: number, expires: boolean): Value {
    const bit = this.nextBit();
    const last = now - (now % HOUR) - HOUR;
    const ends = Array.from(
      { length: IMPORTED_PERIODS },
      (_, at) => last - (IMPORTED_PERIODS - 1 - at) * HOUR,
    );
    this.#imports.push({ bit, history, ends });
    const meters = ends.map(
      (end): Meter => ({
        ...{ type: 'calendar', id: HOURLY.calendars[0], from: end - HOUR, ends: end, used: bit },
        ...{
          count: 0n,
          overflow: 0n,
          tag: 0,
          history: { periods: history, status: 'ended' },
          ledger: EMPTY_LEDGER,
        },
      }),
    );
    const ttl = expires ? ({ from: now, ends: now + 1, kind: 'idle' } as const) : null;
    return valueWith(bit, true, ttl, meters, null, undefined);
  }

  /** Checks the periods that `reader` has returned along with `total`. No clock has passed `now`. */
  check(
    reader: string,
    total: bigint,
    periods: readonly { readonly end: number; readonly used: bigint }[],
    now: number,
    mayLackSome = false,
  ): void {
    const demand = (holds: boolean, invariant: string, problem: string) => {
      if (!holds) throw new Violation(invariant, `${reader} of ${this.#name} at ${hex(total)} ${problem}`);
    };
    for (const { end, used } of periods)
      demand((used & ~total) === 0n, 'own history', `has ${hex(used)} until ${end}, from another state`);
    const isIncluded = ({ bit }: Add | Import) => (total & bit) !== 0n;
    const adds = this.#adds.filter(isIncluded);
    const expect = (bit: bigint, end: number | null, keptUntil: number) => {
      const { length } = periods.filter((one) => (one.used & bit) !== 0n && one.end === (end ?? one.end));
      const least = now < keptUntil && !mayLackSome ? 1 : 0;
      demand(least <= length && length <= 1, 'whole history', `has the write ${hex(bit)} ${length} times`);
    };
    for (const { bit, earliest } of adds) expect(bit, null, droppedAt(earliest, HISTORY));
    for (const { bit, history, ends } of this.#imports.filter(isIncluded))
      for (const end of ends) {
        const isExtended = adds.some(({ latest }) => latest < droppedAt(end, history));
        expect(bit, end, droppedAt(end, isExtended ? HISTORY : history));
      }
  }
}

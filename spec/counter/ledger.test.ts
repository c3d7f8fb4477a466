/** Runs random requests through the real state machine, and compares every result with the ledger's. */
import { deepStrictEqual, equal } from 'node:assert/strict';
import test from 'ava';
import { held, heldIn, prepaidIn } from '../../src/counter/holds/hold-groups.ts';
import type { Bounds } from '../../src/counter/limits/bounds.ts';
import { periodEnds } from '../../src/counter/limits/calendar.ts';
import type { Limit } from '../../src/counter/limits/meters.ts';
import type { BatchedOperation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { GET } from '../../src/counter/ops/get.ts';
import { GET_HOLD } from '../../src/counter/ops/get-hold.ts';
import { apply, isDead, zero } from '../../src/counter/register/state.ts';
import { decodeState, encodeState } from '../../src/counter/register/state-format.ts';
import { type Expiry, type Value, visibleValue } from '../../src/counter/value.ts';
import { isFull } from '../extent.ts';
import { SeededRandom } from '../history/random.ts';
import { at, FakeRows, keyed, type Replayed, runOn, sumBatch } from './batches.ts';
import { Ledger } from './ledger.ts';
import {
  commit,
  extend,
  hold,
  limit,
  onHold,
  PLAIN,
  rate,
  resetAfter,
  resize,
  voidHold,
} from './operations.ts';

const SEEDS = isFull ? 2_000 : 200;
const STEPS = 100;
const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];
const HOURLY = 'hour/1/UTC';
const IDLE: Expiry = { type: 'idle', time: 3 * SECOND };

function viewOf({ total, exists, ttl, meters, holds }: Value): Ledger['view'] {
  const usage = meters.map(
    ({ type, id, used, tag }) =>
      `${type} ${id}: ${used} used, ${heldIn(holds, tag)} held, ${prepaidIn(holds, tag)} prepaid`,
  );
  const [up, down] = [held(holds, 'up'), held(holds, 'down')];
  return { total, exists, hasTtl: ttl !== null, up, down, meters: usage.sort() };
}

/** Clients that send each request late, twice or never. Each run has its own mix of features. */
class Clients {
  readonly #random: SeededRandom;
  readonly #sent: BatchedOperation[] = [];
  readonly #expiries: readonly (Expiry | null)[];
  readonly #onlyRate: number;
  readonly #changesPlans: boolean;

  constructor(random: SeededRandom) {
    this.#random = random;
    const all = [null, resetAfter(30 * SECOND), IDLE, { type: 'never' } as const];
    this.#expiries = random.pick([[null], [resetAfter(30 * SECOND)], [IDLE], [IDLE, null], all]);
    this.#onlyRate = random.pick([0, 0, 0.1, 0.97]);
    this.#changesPlans = random.chance(0.3);
  }

  next(now: number, canResize: boolean): BatchedOperation {
    const random = this.#random;
    const sent = this.#sent;
    if (sent.length === 0 || random.chance(0.7))
      sent.push(canResize && random.chance(0.2) ? this.#resize() : this.#fresh());
    const age = random.chance(0.7) ? 0 : random.below(random.pick([5, 40]));
    const operation = sent[Math.max(0, sent.length - 1 - age)] as BatchedOperation;
    if (!('limits' in operation)) return operation;
    // The origin computes the periods when it receives a request.
    const ends = periodEnds(HOURLY, now) ?? [0, 0];
    const limits = operation.limits.map((one) => (one.type === 'calendar' ? { ...one, ends } : one));
    return { ...operation, limits };
  }

  #bounds(amount: bigint): Bounds {
    const random = this.#random;
    const bucket = random.chance(0.9) ? rate(3n, 4_096, 8n) : rate(7n, 4_096, 12n);
    if (amount > 0n && random.chance(this.#onlyRate))
      return { min: null, max: null, limits: [bucket], expiry: null };
    const calendar: Limit = {
      type: 'calendar',
      max: random.pick([40n, 60n]),
      calendar: HOURLY,
      ends: [0, 0],
    };
    const all = [limit(9n, 4 * SECOND), limit(14n, 20 * SECOND), limit(30n, MINUTE), calendar, bucket];
    // The odd lengths keep two windows from ending at the same time, when either could be dropped.
    if (this.#changesPlans)
      all.push(...[1, 2, 3].map((hours) => limit(40n, hours * HOUR + 1_001 * random.below(4) + 7 * hours)));
    const limits = amount < 0n ? [] : all.filter(() => random.chance(0.35)).slice(0, 4);
    return { min: -10n, max: 20n, limits, expiry: random.pick(this.#expiries) };
  }

  /** Resizes one of the latest holds. Revisions mostly rise, but can collide. */
  #resize(): BatchedOperation {
    const random = this.#random;
    const { length } = this.#sent;
    const amount = random.pick([1n, 2n, 3n, 4n, 6n, 9n, -1n, -7n]);
    return resize(`${(length >> 2) + 1 - random.below(3)}`, amount, 1 + length + random.below(4));
  }

  #fresh(): BatchedOperation {
    const random = this.#random;
    const amount = random.pick(this.#onlyRate > 0.5 ? [1n, 2n, 3n] : [1n, 2n, 3n, 5n, 7n, -2n, -4n, -6n]);
    const id = `${(this.#sent.length >> 2) + random.below(3)}`;
    const ttl = random.pick([SECOND, 5 * SECOND, 5 * SECOND, 40 * SECOND, HOUR]);
    const add = { ...PLAIN, ...this.#bounds(amount), amount, saturates: random.chance(0.2) };
    const dice = random.below(40);
    if (dice < 13)
      return hold(id, amount, {
        ttl,
        scope: random.pick(['single', 'single', 'part']),
        ...this.#bounds(amount),
      });
    if (dice < 21)
      return commit(`${Number(id) - 1}`, random.pick([null, null, 0n, amount, 9n]), random.chance(0.2));
    if (dice < 27)
      return random.pick([
        voidHold,
        (one: string) => extend(one, ttl),
        (one: string) => onHold(one, GET_HOLD),
      ])(`${Number(id) - 1}`);
    if (dice < 31) return keyed(add, `key ${random.below(20)}`);
    if (dice < 38) return add;
    return random.pick<BatchedOperation>([
      DELETE,
      GET,
      { type: 'set', total: 8n, expiry: { type: 'never' }, only: [] },
    ]);
  }
}

/** Checks results against the ledger, and counts the cases that came up. */
class Checker {
  readonly ledger = new Ledger();
  readonly #responses = new Map<string, { readonly amount: bigint; readonly result: Replayed }>();
  readonly #seen: Set<string>;

  constructor(seen: Set<string>) {
    this.#seen = seen;
  }

  check(operation: BatchedOperation, result: Replayed, now: number): void {
    const { ledger } = this;
    const { key } = operation;
    const first = key && this.#responses.get(key.id);
    if (first !== undefined) {
      deepStrictEqual(
        result,
        operation.type === 'add' && first.amount === operation.amount ? first.result : { type: 'reused' },
      );
      this.#seen.add(`retry: ${result.type}`);
      return;
    }
    if (key !== undefined && operation.type === 'add')
      this.#responses.set(key.id, { amount: operation.amount, result });
    ledger.advance(now);
    const before = ledger.holds.get(key?.id ?? '')?.status;
    equal(result.type, this.#expected(operation), operation.type);
    if (!('value' in result)) return;
    this.#seen.add(`${operation.type}${before === undefined ? '' : ` while ${before}`}: ${result.type}`);
    this.#seen.add(`TTL: ${result.value.ttl?.kind}`);
    const after = ledger.holds.get(key?.id ?? '');
    if (after !== undefined && result.hold !== undefined) equal(result.hold.status, after.status);
    if (result.hold?.status === 'held') equal(result.hold.expiresAt, after?.ends);
    // The counter may have expired by this very operation, for example by voiding its last hold.
    ledger.advance(now);
    deepStrictEqual(viewOf(visibleValue(result.value, now)), ledger.view);
  }

  #expected(operation: BatchedOperation): Replayed['type'] {
    const { ledger } = this;
    const id = operation.key?.id ?? '';
    switch (operation.type) {
      case 'add':
        return ledger.add(operation);
      case 'set':
        return ledger.set(operation.total);
      case 'delete':
        return ledger.delete();
      case 'hold':
        return ledger.hold(id, operation);
      case 'commit-hold':
        return ledger.commit(id, operation.amount, operation.force);
      case 'void-hold':
        return ledger.void(id);
      case 'extend-hold':
        return ledger.extend(id, operation.ttl);
      case 'resize-hold':
        return ledger.resize(id, operation.amount, operation.revision);
      case 'get-hold':
        return ledger.holds.has(id) ? 'counted' : 'hold not found';
      default:
        return 'counted';
    }
  }
}

function compare(seed: number, seen: Set<string>): void {
  const random = new SeededRandom(seed);
  const [clients, checker, stored] = [new Clients(random), new Checker(seen), new FakeRows()];
  const jumps = random.chance(0.4) ? [-5, -900, -6 * SECOND, 6 * SECOND, -70 * MINUTE, 70 * MINUTE] : [0];
  let now = 499_000 * HOUR - random.below(MINUTE);
  let state = zero;
  for (let step = 1; step <= STEPS; step += 1) {
    now += random.pick(
      random.chance(0.96) ? [0, 0, 70, 300, 2_100] : [20 * SECOND, 70 * SECOND, 61 * MINUTE],
    );
    if (random.chance(0.1)) now += random.pick(jumps);
    if (isDead(state, now, { isAcknowledged: () => true }, stored.evictionPoint)) state = zero;
    if (random.chance(0.03)) {
      state = apply(state, sumBatch('b', step, 2n), at(now));
      checker.ledger.advance(now);
      checker.ledger.increment(2n);
    }
    if (random.chance(0.5)) stored.evictionPoint = null;
    const drawn = Array.from({ length: 1 + random.below(3) }, () => clients.next(now, true));
    const batch = [
      ...drawn.filter(({ key }) => key === undefined),
      ...drawn.filter(({ key }) => key !== undefined),
    ];
    const next = runOn(stored, state, now, ...batch);
    for (const [position, operation] of batch.entries())
      checker.check(operation, next.results[position] as Replayed, now);
    state = decodeState(encodeState(next.state));
    deepStrictEqual(state, next.state);
    checker.ledger.advance(now);
    deepStrictEqual(viewOf(visibleValue(state, now)), checker.ledger.view);
  }
  if (checker.ledger.hasDroppedShares) seen.add('a window with holds was dropped');
}

/** Cases that the runs must reach, or they would prove little. */
const RARE = [
  'a window with holds was dropped',
  'hold while expired: hold ended',
  'hold while held: hold mismatch',
  'commit-hold while held: out of bounds',
  'commit-hold while expired: counted',
  'commit-hold while committed: hold mismatch',
  'extend-hold while held: counted',
  'resize-hold while held: counted',
  'resize-hold while held: out of bounds',
  'resize-hold while held: not met',
  'resize-hold while held: resize superseded',
  'resize-hold while expired: hold ended',
  'void-hold while held: counted',
  'retry: out of bounds',
  'retry: reused',
  'TTL: idle',
  'TTL: bucket',
];

test('a counter agrees with a ledger that tracks every hold individually, under retries, delays and clock jumps', (t) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed += 1) t.notThrows(() => compare(seed, seen), `seed ${seed}`);
  t.deepEqual(
    RARE.filter((one) => !seen.has(one)),
    [],
  );
});

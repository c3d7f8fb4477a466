/** Runs random requests through the real state machine, and compares every result with the reference model's. */

import { deepStrictEqual, equal } from 'node:assert/strict';
import test from 'ava';
import { MAX_METERS } from '../../src/base/limits.ts';
import { heldIn } from '../../src/counter/holds/hold-groups.ts';
import type { Bounds } from '../../src/counter/limits/bounds.ts';
import type { Limit, Meter } from '../../src/counter/limits/meters.ts';
import { decodeState } from '../../src/counter/machine.ts';
import type { BatchedOperation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { GET } from '../../src/counter/ops/get.ts';
import { GET_HOLD } from '../../src/counter/ops/get-hold.ts';
import { apply, isDead, zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { type Expiry, type Value, visibleValue } from '../../src/counter/value.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { seeds } from '../extent.ts';
import { answerOf, asOf, CALENDAR, Model } from '../simulation/counter/lifecycle/model.ts';
import { summaryOf } from '../simulation/counter/lifecycle/usage.ts';
import { at, FakeRows, keyed, type Replayed, runOn, sumBatch } from './batches.ts';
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

const SEEDS = seeds(200, 2_000);
const STEPS = 100;
const [SECOND, MINUTE, HOUR] = [1_000, 60_000, 3_600_000];
const IDLE: Expiry = { type: 'idle', time: 3 * SECOND };

/** Clients that send each request late, twice or never. Each run has its own mix of features. */
class Clients {
  readonly #random: SeededRandom;
  readonly #sent: BatchedOperation[] = [];
  readonly #expiries: readonly (Expiry | null)[];
  readonly #onlyRate: number;
  readonly #changesPlans: boolean;
  readonly #restricted: number;

  constructor(random: SeededRandom) {
    this.#random = random;
    const all = [null, resetAfter(30 * SECOND), IDLE, { type: 'never' } as const];
    this.#expiries = random.pick([[null], [resetAfter(30 * SECOND)], [IDLE], [IDLE, null], all]);
    this.#onlyRate = random.pick([0, 0, 0.1, 0.97]);
    this.#changesPlans = random.chance(0.4);
    this.#restricted = random.pick(this.#changesPlans ? [0, 0.6, 0.6] : [0, 0, 0.6]);
  }

  next(now: number): BatchedOperation {
    const random = this.#random;
    const sent = this.#sent;
    if (sent.length === 0 || random.chance(0.7))
      sent.push(random.chance(0.2) ? this.#resize() : this.#fresh());
    const age = random.chance(0.7) ? 0 : random.below(random.pick([5, 40]));
    const operation = sent[Math.max(0, sent.length - 1 - age)] as BatchedOperation;
    // The origin computes the periods when it receives a request.
    return 'limits' in operation ? asOf(operation, now) : operation;
  }

  #bounds(amount: bigint): Bounds {
    const random = this.#random;
    const bucket = random.chance(0.9) ? rate(3n, 4_096, 8n) : rate(7n, 4_096, 12n);
    if (amount > 0n && random.chance(this.#onlyRate))
      return { min: null, max: null, limits: [bucket], expiry: null };
    const calendar: Limit = {
      type: 'calendar',
      max: random.pick([40n, 60n]),
      calendar: CALENDAR,
      ends: [0, 0],
    };
    const all = [limit(9n, 4 * SECOND), limit(14n, 20 * SECOND), limit(30n, MINUTE), calendar, bucket];
    // The odd lengths keep two windows from ending at the same time, when either could be dropped.
    if (this.#changesPlans)
      all.push(...[1, 2, 3].map((hours) => limit(40n, hours * HOUR + 1_001 * random.below(4) + 7 * hours)));
    const mode = random.chance(this.#restricted) ? 'restricted' : undefined;
    // With fewer limits, a restricted request finds its meters more often.
    const limits = amount < 0n ? [] : all.filter(() => random.chance(mode ? 0.2 : 0.35)).slice(0, 4);
    return { min: -10n, max: 20n, limits, expiry: random.pick(this.#expiries), ...(mode && { mode }) };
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
        scope: random.pick(['single', 'single', 'single', 'part', 'internal']),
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

/** Checks results against the model, and collects the cases that came up. */
class Checker {
  readonly model = new Model(() => {});
  readonly #responses = new Map<string, Replayed>();
  readonly #seen: Set<string>;

  constructor(seen: Set<string>) {
    this.#seen = seen;
  }

  check(operation: BatchedOperation, result: Replayed, now: number): void {
    const { model } = this;
    const id = operation.key?.id ?? '';
    model.usage.passTo(now);
    const found = model.contentOf(id, now);
    const state = found?.type === 'hold' ? ` while ${model.statusOf(found)}` : '';
    const expected =
      operation.key === undefined ? model.apply(operation, now) : model.applyKeyed(operation, now, now);
    equal('value' in result ? answerOf({ result, time: result.time }) : result.type, expected);
    if (found?.type === 'response') {
      if (model.wasReplay) deepStrictEqual(result, this.#responses.get(id));
      this.#seen.add(`retry: ${result.type}`);
    } else if ('value' in result) {
      this.#responses.set(id, result);
      this.#seen.add(`${operation.type}${state}: ${result.type}`).add(`TTL: ${result.value.ttl?.kind}`);
      this.checkValue(result.value, now);
    }
  }

  /** The counter may have expired by its last operation, for example by voiding its last hold. */
  checkValue(value: Value, now: number): void {
    this.model.usage.passTo(now);
    equal(summaryOf(visibleValue(value, now)), this.model.usage.summary);
  }
}

/** Whether a window in which holds had a share made room for another one. */
function dropsShares({ meters, holds }: Value, after: Value): boolean {
  const isDropped = ({ tag }: Meter) =>
    heldIn(holds, tag) > 0n && after.meters.every((one) => one.tag !== tag);
  return after.meters.length === MAX_METERS && meters.some(isDropped);
}

function compare(seed: number, seen: Set<string>): void {
  const random = new SeededRandom(seed);
  const [clients, checker, stored] = [new Clients(random), new Checker(seen), new FakeRows()];
  const jumps = random.chance(0.4) ? [-5, -900, -6 * SECOND, 6 * SECOND, -70 * MINUTE, 70 * MINUTE] : [0];
  let now = 499_000 * HOUR - 45 * MINUTE - random.below(MINUTE);
  let state = zero;
  for (let step = 1; step <= STEPS; step += 1) {
    now += random.pick(
      random.chance(0.96) ? [0, 0, 70, 300, 2_100] : [20 * SECOND, 70 * SECOND, 61 * MINUTE],
    );
    if (random.chance(0.1)) now += random.pick(jumps);
    if (isDead(state, now, { isAcknowledged: () => true }, stored.evictionPoint)) state = zero;
    if (random.chance(0.03)) {
      state = apply(state, sumBatch('b', step, 2n), at(now));
      checker.model.sum(2n, now);
    }
    if (random.chance(0.5)) stored.evictionPoint = null;
    const drawn = Array.from({ length: 1 + random.below(3) }, () => clients.next(now));
    const batch = [
      ...drawn.filter(({ key }) => key === undefined),
      ...drawn.filter(({ key }) => key !== undefined),
    ];
    const next = runOn(stored, state, now, ...batch);
    for (const [position, operation] of batch.entries())
      checker.check(operation, next.results[position] as Replayed, now);
    if (dropsShares(visibleValue(state, now), next.state)) seen.add('a window with holds was dropped');
    state = decodeState(encodeState(next.state));
    deepStrictEqual(state, next.state);
    checker.checkValue(state, now);
  }
}

/** Cases that the runs must reach, or they would prove little. */
const RARE = [
  'a window with holds was dropped',
  'add: too many windows',
  'hold: too many windows',
  'hold while expired: hold ended',
  'hold while held: hold mismatch',
  'commit-hold while held: out of bounds',
  'commit-hold while expired: counted',
  'commit-hold while expired: too many windows',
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

test('a counter agrees with the reference model under retries, delays and clock jumps', (t) => {
  const seen = new Set<string>();
  for (const seed of SEEDS) t.notThrows(() => compare(seed, seen), `seed ${seed}`);
  t.deepEqual(
    RARE.filter((one) => !seen.has(one)),
    [],
  );
});

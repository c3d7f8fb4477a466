/** The bounds on the size of a state, which every vote carries in full. */

import test from 'ava';
import {
  MAX_ALL_OR_NOTHING,
  MAX_ASSIGNMENT_BYTES,
  MAX_ENTRY_BYTES,
  MAX_EXPIRING_GROUPS,
  MAX_HISTORY,
  MAX_HOLD_TTL_MS,
  MAX_LINES,
  MAX_NAME_BYTES,
  MAX_PLAN_NAME_BYTES,
  MAX_STATE_BYTES,
  MAX_STORED_GRANTS,
  MAX_STORED_METERS,
  MAX_WINDOW_MS,
  REFUNDABLE_RUNS,
  UNLIMITED,
} from '../../src/base/limits.ts';
import { bytesOf, rowsAbove } from '../../src/consensus/register/recent-entries.ts';
import { MAX_OUTBOX_BYTES } from '../../src/consensus/transport/outbox.ts';
import { NO_EXPIRY } from '../../src/counter/accounts/credits.ts';
import { decodeContent } from '../../src/counter/entries/entry.ts';
import { decodeVerdicts } from '../../src/counter/entries/keys.ts';
import { expiryOf } from '../../src/counter/holds/hold-groups.ts';
import { type Bounds, boundsAt, UNBOUNDED, withTerms } from '../../src/counter/limits/bounds.ts';
import {
  CALENDAR_UNITS,
  type CalendarUnit,
  lastAnchorOf,
  periodEnds,
} from '../../src/counter/limits/calendar.ts';
import type { Limit, Meter } from '../../src/counter/limits/meters.ts';
import { isGap } from '../../src/counter/limits/retention.ts';
import { counterVote, decodeState } from '../../src/counter/machine.ts';
import type { BatchedOperation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { GET } from '../../src/counter/ops/get.ts';
import { GET_HOLD } from '../../src/counter/ops/get-hold.ts';
import type { OperationResult } from '../../src/counter/result.ts';
import { BUDGETS } from '../../src/counter/state/budgets.ts';
import { HISTORY_ID } from '../../src/counter/state/history-entry.ts';
import { unsealed } from '../../src/counter/state/sealed.ts';
import { apply, type Command, type CounterState, zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { grantKey, withKey } from '../../src/service/api/keys.ts';
import { MAX_IMPORT_DIGITS } from '../../src/service/backup/records.ts';
import { uuidAt } from '../../testbed/uuids.ts';
import { fullTest } from '../extent.ts';
import { at, FakeRows, keyed, loaded, opsBatch, resultsIn, runOn, sumBatch } from './batches.ts';
import { add, extend, hold, onHold, resetAfter, voidHold } from './operations.ts';

/** Early in a month, and a multiple of the coarsest grid of expiries. */
const NOW = 219_601 * 8_192_000;
const ORIGINS = Array.from({ length: 25 }, (_, node) => uuidAt(NOW, node));
const LONG = 9n * 10n ** BigInt(MAX_IMPORT_DIGITS - 1);

/** One hold for each expiry that can be live at `now`, in the order in which they have to be placed. */
function holdsLiveAt(now: number): { readonly ttl: number; readonly time: number }[] {
  const byExpiry = new Map<number, { ttl: number; time: number }>();
  // The longest TTL of each grid reaches all of that grid's expiries.
  for (let bound = 16_000; bound < 2 * MAX_HOLD_TTL_MS; bound *= 2) {
    const ttl = Math.min(bound - 1, MAX_HOLD_TTL_MS);
    const last = expiryOf(now, ttl);
    const grid = expiryOf(last - ttl + 1, ttl) - last;
    for (let ends = last; ends > now; ends -= grid)
      byExpiry.set(ends, { ttl, time: Math.min(now, ends - ttl) });
  }
  return [...byExpiry.values()].sort((a, b) => a.time - b.time);
}

/** The last millisecond of each second on the coarsest grid, and the number of groups that can be live then. */
const PHASES = Array.from({ length: 8_192 }, (_, second) => NOW + 1_000 * second + 999).map((now) => ({
  now,
  groups: holdsLiveAt(now).length,
}));
const WORST = PHASES.reduce((worst, phase) => (phase.groups > worst.groups ? phase : worst));

/** A counter with as many groups as possible. `holds` returns the operations that fill one group. */
function withAllGroups(holds: (id: string, ttl: number) => BatchedOperation[]) {
  const stored = new FakeRows();
  let state = zero;
  for (const [id, { ttl, time }] of holdsLiveAt(WORST.now).entries())
    ({ state } = runOn(stored, state, time, ...holds(`${id}`, ttl)));
  return { stored, state };
}

test('no mix of TTLs needs more than MAX_EXPIRING_GROUPS groups, and one needs that many', (t) => {
  t.is(WORST.groups, MAX_EXPIRING_GROUPS);
  t.is(withAllGroups((id, ttl) => [hold(id, 1n, { ttl })]).state.holds?.groups.length, MAX_EXPIRING_GROUPS);
});

test('holds with one TTL need at most 17 groups', (t) => {
  for (const ttl of [15_999, 60_000, 127_999, MAX_HOLD_TTL_MS]) {
    const expiries = Array.from({ length: 1_001 }, (_, step) =>
      expiryOf(NOW + 999 - (step * ttl) / 1_000, ttl),
    );
    t.true(new Set(expiries).size <= 17, `${ttl}`);
  }
});

test('after the clock is set back, a hold or an extension that needs one group too many is rejected', (t) => {
  const stored = new FakeRows();
  let [state, now] = [zero, NOW];
  for (let id = 0; id < MAX_EXPIRING_GROUPS; id += 1) {
    now -= 2_000;
    ({ state } = runOn(stored, state, now, hold(`${id}`, 1n, { ttl: 1_000 })));
  }
  const next = runOn(stored, state, now, hold('new', 1n, { ttl: 2_000 }), extend('127', 2_000));
  t.like(next.results, [{ type: 'too many holds' }, { type: 'too many holds', hold: { status: 'held' } }]);
  t.deepEqual(next.state.holds, state.holds);
});

/** The longest kind of limit, in the time zone with the longest name. */
const LIMITS = [24, 25, 26, 27, 28, 29, 30, 31].map((anchor): Limit => {
  const calendar = `month/${anchor}/America/Argentina/ComodRivadavia`;
  return { type: 'calendar', max: 10n ** 30n - 1n, calendar, ends: periodEnds(calendar, NOW) ?? [0, 0] };
});
const OLD_PLAN = LIMITS.slice(4);
const BOUNDS = { limits: LIMITS.slice(0, 4), expiry: resetAfter(MAX_WINDOW_MS) };
const AMOUNT = 10n ** 27n;
const LIMITED = { ...add(AMOUNT), ...BOUNDS };
const BOTH_PLANS = [{ ...LIMITED, limits: OLD_PLAN }, LIMITED];

/** Applies commands with long batch numbers, each in a ballot of its own, and evicts nothing. */
class Adversary {
  largest = 0;
  state: CounterState;
  readonly #stored: FakeRows;
  #sequence = 2 ** 32;

  constructor({ stored, state }: { stored: FakeRows; state: CounterState }) {
    this.#stored = stored;
    this.state = state;
  }

  send(origin: string, ...operations: BatchedOperation[]): void {
    this.apply({ ...opsBatch(origin, 0, ...operations), time: WORST.now });
  }

  apply(command: Command): void {
    const number = { incarnation: 1_000, sequence: ++this.#sequence };
    const built = apply(this.state, { ...command, number }, at(WORST.now, this.#stored));
    const ballot = { epoch: 1_000, term: 1_000, round: this.#sequence - 2 ** 32, node: command.origin };
    const encoded = encodeState(counterVote(ballot, 1, built).state);
    this.largest = Math.max(this.largest, encoded.length);
    this.state = decodeState(encoded);
  }
}

test('a state stays within MAX_STATE_BYTES when 25 nodes fill every part of it at once', (t) => {
  const adversary = new Adversary(
    withAllGroups((id, ttl) => [
      hold(id, AMOUNT, { ttl, ...BOUNDS }),
      hold(`-${id}`, -AMOUNT, { ttl }),
      hold(`old ${id}`, AMOUNT, { ttl, ...BOUNDS, limits: OLD_PLAN }),
      ...BOTH_PLANS,
    ]),
  );
  const [first = ''] = ORIGINS;
  // The shortest entries have the most stamps.
  for (let id = 0; bytesOf(adversary.state.entries) < BUDGETS.recentEntries - 60; id += 1)
    adversary.send(first, voidHold(`new ${id}`));
  const reads = Array.from({ length: 9 }, () => onHold('0', GET_HOLD));
  const others = Array.from({ length: MAX_ALL_OR_NOTHING - 1 }, () => 'n'.repeat(MAX_NAME_BYTES));
  const request = { others, digest: keyed(LIMITED, 'any').key.digest };
  adversary.send(first, hold('the longest entry', AMOUNT, { ...BOUNDS, scope: 'internal', request }));
  for (const origin of ORIGINS) adversary.apply(sumBatch(origin, 0, origin === first ? LONG : 0n));
  for (const count of [9, 1])
    for (const origin of ORIGINS) adversary.send(origin, LIMITED, ...reads.slice(0, count));
  adversary.send(first, GET, ...reads);
  t.log(`${adversary.largest} bytes`);
  t.is(adversary.state.holds?.groups.length, MAX_EXPIRING_GROUPS + 1);
  t.true(
    adversary.largest > 0.9 * MAX_STATE_BYTES && adversary.largest <= MAX_STATE_BYTES,
    `${adversary.largest}`,
  );
});

fullTest(
  'a state with an assignment, and with every group in every closed period, can be sent and written',
  (t) => {
    const { stored, state } = withAllGroups((id, ttl) => [hold(id, AMOUNT, { ttl, limits: OLD_PLAN })]);
    const meters = Array.from(
      { length: MAX_STORED_METERS },
      (_, at): Meter => ({
        ...(state.meters[0] as Meter),
        from: WORST.now - 1,
        ends: WORST.now,
        used: AMOUNT,
        tag: 2 ** 52 + at,
        history: { periods: 1, status: 'ended' },
      }),
    );
    const metered = meters.map(({ tag }) => ({ tag, isPrepaid: false, amount: AMOUNT }));
    const holds = {
      generation: 0,
      groups: state.holds?.groups.map((group) => ({ ...group, metered })) ?? [],
    };
    const assignment = 'a'.repeat(MAX_ASSIGNMENT_BYTES);
    const adversary = new Adversary({ stored, state: { ...state, meters, holds, assignment } });
    for (const origin of ORIGINS) adversary.send(origin, LIMITED, keyed(LIMITED, origin));
    t.log(`${adversary.largest} bytes`);
    t.true(adversary.state.total > BigInt(ORIGINS.length) * AMOUNT);
    t.true(adversary.largest > MAX_STATE_BYTES && adversary.largest < MAX_OUTBOX_BYTES / 16);
  },
);

/** A plan with the longest name, whose periods start on day `anchor`. */
function planWith(number: number, anchor: number, unit: CalendarUnit = 'month'): Bounds {
  const calendar = `${unit}/${anchor}/America/Argentina/ComodRivadavia`;
  const limit = { type: 'calendar', max: AMOUNT, calendar, ends: [0, 0], history: MAX_HISTORY } as const;
  const billing = {
    plan: `${number}`.padEnd(MAX_PLAN_NAME_BYTES, 'x'),
    unit,
    history: MAX_HISTORY,
    overage: UNLIMITED,
    lowBalance: AMOUNT,
  };
  return withTerms(
    { ...UNBOUNDED, limits: [limit], expiry: { type: 'never' } },
    { isBlocked: false, hasMax: false, billing },
  );
}

/** Each period of the retention has all lines, and the account has all grants. No two lines have the same plan. */
function largestAccount(stored: FakeRows): CounterState {
  const line = (number: number) => ({
    plan: `${number}`.padEnd(MAX_PLAN_NAME_BYTES, 'x'),
    included: -AMOUNT,
    credited: AMOUNT,
    over: AMOUNT,
  });
  const open = runOn(stored, zero, WORST.now, {
    ...add(AMOUNT),
    ...boundsAt(planWith(0, 1), WORST.now),
  }).state;
  const last = open.meters[0] as Meter;
  const meters = Array.from({ length: MAX_HISTORY + 1 }, (_, age): Meter => {
    const lines = Array.from({ length: MAX_LINES }, (_, at) => line(age * MAX_LINES + at));
    const shift = age * 28 * 86_400_000;
    const ledger = { overage: AMOUNT, allowance: AMOUNT, waived: 0n, lines };
    const history = { periods: MAX_HISTORY, status: age === 0 ? 'open' : 'ended' } as const;
    return {
      ...last,
      from: last.from - shift,
      ends: age === 0 ? last.ends : last.from - shift + 28 * 86_400_000,
      history,
      ledger,
    };
  });
  const grants = Array.from({ length: MAX_STORED_GRANTS }, (_, at) => ({
    tag: 2 ** 52 + at,
    expires: last.ends + at * 86_400_000,
    ...{ amount: AMOUNT, used: AMOUNT / 4n, revoked: AMOUNT / 4n, taken: AMOUNT / 4n },
  }));
  const runs = grants.slice(0, REFUNDABLE_RUNS).map(({ tag: grant, used: amount }, at) => ({
    plan: line(at).plan,
    payer: 'credited' as const,
    grant,
    amount,
  }));
  return { ...open, meters: meters.toReversed(), account: { grants, runs, forgottenUntil: 0 }, batches: [] };
}

test('the largest lines and grants take less than 150 kB, and no summary or stored response has them', (t) => {
  const stored = new FakeRows();
  const state = largestAccount(stored);
  const size = encodeState(state).length;
  const adversary = new Adversary({ stored, state });
  const write = { ...add(1n), ...boundsAt(planWith(0, 1), WORST.now) };
  for (const origin of ORIGINS) adversary.send(origin, write, keyed(write, origin));
  const { batches, entries, meters } = unsealed(loaded(adversary.state));
  const copies = [
    ...batches.map(({ before }) => before),
    ...batches
      .flatMap(({ verdicts }) => decodeVerdicts(verdicts))
      .map((one) => (one as { result: OperationResult }).result.value),
    ...rowsAbove(entries, 'apples', null)
      .filter(({ id }) => id !== HISTORY_ID)
      .map(({ content }) => (decodeContent(content) as { result: OperationResult }).result.value),
  ];
  t.log(`${size} bytes, and ${adversary.largest} with 25 nodes`);
  t.is(meters.filter(({ ledger }) => ledger?.lines.length === MAX_LINES).length, MAX_HISTORY + 1);
  t.true(copies.length > 2 * ORIGINS.length);
  for (const copy of copies)
    t.true(
      copy.meters.every(({ ledger }) => (ledger?.lines.length ?? 0) <= 1) &&
        copy.account?.grants.length === 1,
    );
  t.true(size < 150_000 && adversary.largest < size + 35_000);
});

test('a stored response fits in an entry when every billing cycle has an open period with holds', (t) => {
  const stored = new FakeRows();
  const request = { others: [], digest: keyed(LIMITED, 'any').key.digest };
  let state = zero;
  for (const unit of CALENDAR_UNITS)
    for (let anchor = 1; anchor <= lastAnchorOf(unit); anchor += 1) {
      const [id, bounds] = [`${unit} ${anchor}`, boundsAt(planWith(0, anchor, unit), WORST.now)];
      const grant = withKey({ type: 'grant', id, amount: AMOUNT, expires: NO_EXPIRY }, grantKey(id));
      const part = hold(`part ${id}`, AMOUNT, { ...bounds, scope: 'internal', request });
      for (const operation of [
        grant,
        keyed({ ...add(3n * AMOUNT), ...bounds }, id),
        hold(id, AMOUNT, bounds),
        part,
      ])
        ({ state } = runOn(stored, state, WORST.now, operation));
    }
  const largest = Math.max(...stored.rows.values().map(({ content }) => content.length));
  t.log(`${largest} bytes`);
  t.is(state.meters.filter((one) => !isGap(one)).length, 41);
  t.true(largest <= MAX_ENTRY_BYTES);
});

fullTest(
  'without keys and holds, a state stays below 28 kB when 25 nodes write, delete and read the longest totals',
  (t) => {
    const adversary = new Adversary({ stored: new FakeRows(), state: zero });
    for (const total of [LONG, -LONG])
      for (const last of [DELETE, GET, LIMITED])
        for (const isRestored of [false, true])
          for (const origin of ORIGINS) {
            adversary.send(origin, DELETE, ...BOTH_PLANS);
            if (isRestored)
              adversary.send(origin, {
                type: 'restore',
                value: { ...adversary.state, total },
                overwrite: true,
              });
            else adversary.apply(sumBatch(origin, 0, total));
            adversary.send(origin, last);
          }
    t.log(`${adversary.largest} bytes`);
    t.true(adversary.largest < 28_000, `${adversary.largest}`);
  },
);

test('a batch whose saved value was dropped has no outcome, and is not applied again', (t) => {
  const deletes = ORIGINS.map((origin) => opsBatch(origin, 1, DELETE));
  let state = zero;
  for (const batch of deletes) {
    state = apply(apply(state, sumBatch(batch.origin, 1, LONG), at(0)), batch, at(0));
    t.like(resultsIn(state, batch), [{ before: LONG }], 'the latest batch keeps its value');
  }
  for (const batch of deletes.slice(0, 2)) t.is(resultsIn(state, batch), null);
  for (const batch of deletes) t.is(apply(state, batch, at(0)), state);
});

/** The rules of the history entry, one at a time. sealed.test.ts and `npm run sim -- --usage` test them together. */

import test from 'ava';
import { MalformedError } from '../../src/base/bytes.ts';
import { MAX_ENTRY_BYTES, MAX_LINES, MAX_PLAN_NAME_BYTES } from '../../src/base/limits.ts';
import { type Entry, recentEntry } from '../../src/consensus/register/recent-entries.ts';
import { NO_EXPIRY } from '../../src/counter/accounts/credits.ts';
import { EMPTY_LEDGER } from '../../src/counter/accounts/ledger.ts';
import { boundsAt, UNBOUNDED } from '../../src/counter/limits/bounds.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { COUNTER_MACHINE, decodeState } from '../../src/counter/machine.ts';
import type { BatchedOperation } from '../../src/counter/operation.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import { GET } from '../../src/counter/ops/get.ts';
import { decodeHistory, HISTORY_ID, withHistoryLoaded } from '../../src/counter/state/history-entry.ts';
import { isReference } from '../../src/counter/state/sealed.ts';
import { apply, type CounterState, deadAt, zero } from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import type { Expiry } from '../../src/counter/value.ts';
import { at, FakeRows, opsBatch, runOn, sumBatch } from './batches.ts';
import { DAY, withClosedDays } from './old-customer.ts';
import { add } from './operations.ts';

const NOW = Date.UTC(2030, 0, 20, 12);

/** A customer on a node that stores each vote's rows right away. */
class Customer {
  readonly rows = new FakeRows();
  state = zero;

  constructor(value = withClosedDays(10, NOW)) {
    this.send(NOW, { type: 'restore', value, overwrite: true });
  }

  /** A second vote evicts what the first one has written. */
  send(now: number, operation: BatchedOperation): this {
    for (const one of [operation, GET])
      this.state = decodeState(encodeState(runOn(this.rows, this.state, now, one).state));
    return this;
  }

  add(now: number): this {
    const limit = { type: 'calendar', max: 99n, calendar: 'day/1/UTC', ends: [0, 0], history: 31 } as const;
    return this.send(now, { ...add(1n), ...boundsAt({ ...UNBOUNDED, limits: [limit] }, now) });
  }

  get row(): Entry {
    return this.rows.rows.get(HISTORY_ID) as Entry;
  }

  /** The number of usage rows that a reader with `row` gets, or null if it has to wait. */
  periodsWith(row: Entry | null, now = NOW, state = this.state): number | null {
    const loaded = withHistoryLoaded(state, () => row, this.rows.horizon);
    return loaded && usageOf(loaded, now).length;
  }
}

/** A value with ten closed days, whose TTL ends `days` after NOW. */
const withTtl = (days: number) => ({
  ...withClosedDays(10, NOW),
  ttl: { from: NOW, ends: NOW + days * DAY },
});
const expiringIn = (days: number) => new Customer(withTtl(days));

const versionOf = ({ content }: Entry) => decodeHistory(content).version;

test('the size of a state does not grow with its history, and only the end of a period writes the entry', (t) => {
  const [young, old] = [5, 25].map((days) => new Customer(withClosedDays(days, NOW)).add(NOW)) as [
    Customer,
    Customer,
  ];
  t.is(encodeState(old.state).length, encodeState(young.state).length);
  const { row } = old;
  t.is(old.add(NOW + 1).row, row);
  t.not(old.add(NOW + DAY).row.content, row.content);
  t.is(old.periodsWith(old.row, NOW + DAY), 27);
});

test('a state is read only with its own version of the entry', (t) => {
  const customer = new Customer().add(NOW);
  const { state, row } = customer;
  customer.add(NOW + DAY);
  t.is(customer.periodsWith(row, NOW, state), 11);
  t.is(customer.periodsWith(customer.row, NOW, state), null, 'a newer row');
  t.is(customer.periodsWith(row), null, 'an older row');
  t.is(customer.periodsWith(null), null, 'no row');
  t.throws(() => usageOf(state, NOW), { message: /a history entry is loaded before/ });
});

test('periods that 2.0 has kept in the state move to the entry with the next write', (t) => {
  const customer = new Customer().add(NOW);
  const { row } = customer;
  customer.state = withHistoryLoaded(customer.state, () => row, 0) ?? zero;
  customer.rows.rows.clear();
  t.is(customer.periodsWith(null), 11);
  t.true(isReference(customer.add(NOW).state.sealed));
  t.is(customer.periodsWith(customer.row), 11);
});

test('a proposer without the entry skips a batch that needs it, and leaves a sum unapplied', (t) => {
  const { state, rows } = new Customer().add(NOW);
  const lagging = Object.assign(new FakeRows(), { rows: rows.rows });
  const lacking = Object.assign(new FakeRows(), { commitPoint: rows.commitPoint });
  for (const stored of [lagging, lacking]) {
    const [batch, sum] = [opsBatch('b', 1, add(1n)), sumBatch('b', 1, 1n)];
    for (const command of [batch, sum])
      t.is(apply(state, command, at(NOW, stored)).total, 2n, 'the same day');
    const skipped = apply(state, batch, at(NOW + DAY, stored));
    t.true(skipped.batches.at(-1)?.isSkipped);
    t.deepEqual({ ...skipped, batches: state.batches }, state);
    t.is(apply(state, sum, at(NOW + DAY, stored)), state);
  }
});

test('a proposer that cannot know the previous version keeps new periods in the state', (t) => {
  const { state } = new Customer().send(NOW, ERASE);
  const batch = opsBatch('b', 1, { type: 'restore', value: withClosedDays(10, NOW), overwrite: true });
  const next = apply(state, batch, at(NOW, new FakeRows()));
  t.is(recentEntry(next.entries, HISTORY_ID), null);
  t.is(usageOf(next, NOW).length, 10);
});

test('an erase empties the entry, whose version rises and whose expiry stays even if the clock goes back', (t) => {
  const customer = new Customer();
  const first = customer.row;
  const erased = customer.send(NOW - 1, ERASE).row;
  t.deepEqual([decodeHistory(erased.content).encoded, customer.state.sealed], ['', undefined]);
  const { row } = customer.send(NOW - 2, {
    type: 'restore',
    value: withClosedDays(4, NOW, 5),
    overwrite: true,
  });
  t.deepEqual([first, erased, row].map(versionOf), [NOW, NOW + 1, NOW + 2]);
  t.deepEqual([erased.expiresAt, row.expiresAt], [first.expiresAt, first.expiresAt]);
  t.is(customer.periodsWith(row), 4);
});

test('the entry lasts as long as its counter can', (t) => {
  t.is(new Customer().row.expiresAt, NO_EXPIRY);
  for (const { row, state } of [expiringIn(1), expiringIn(400)])
    t.is(row.expiresAt, (deadAt(state) as number) + DAY);
});

test('a command that lets the counter outlive its entry rewrites the entry', (t) => {
  const customer = expiringIn(400);
  const expire = (expiry: Expiry) => customer.send(NOW, { ...add(0n), expiry }).row;
  const { row } = customer;
  t.is(expire({ type: 'in', time: 401 * DAY, keepsFirst: false }), row, 'the margin covers a day');
  t.is(expire({ type: 'in', time: 402 * DAY, keepsFirst: false }).expiresAt, row.expiresAt + 2 * DAY);
  t.is(expire({ type: 'never' }).expiresAt, NO_EXPIRY);
  t.deepEqual([customer.periodsWith(customer.row), customer.periodsWith(row)], [10, null]);
});

test('a customer who has expired needs no row once the horizon has passed it', (t) => {
  const customer = expiringIn(1);
  const { expiresAt } = customer.row;
  customer.rows.rows.clear();
  customer.rows.horizon = expiresAt - 1;
  t.is(customer.periodsWith(null, expiresAt), null);
  customer.rows.horizon = expiresAt;
  t.is(customer.periodsWith(null, expiresAt), 0);
  t.like(customer.add(expiresAt + 9 * DAY).state, { total: 1n, sealed: undefined });
  t.is(customer.rows.rows.size, 0);
});

test('after the clocks were far ahead, a new entry outlasts the horizon', (t) => {
  const customer = new Customer(withClosedDays(0, NOW));
  customer.rows.horizon = NOW + 1_000 * DAY;
  customer.send(NOW, { type: 'restore', value: withTtl(1), overwrite: true });
  t.deepEqual([customer.periodsWith(customer.row), customer.periodsWith(null)], [10, null]);
});

test('the periods that do not fit in an entry stay in the value', (t) => {
  const lines = Array.from({ length: MAX_LINES }, (_, at) => ({
    plan: `${at}`.padEnd(MAX_PLAN_NAME_BYTES, 'x'),
    ...{ included: 10n ** 27n, credited: 10n ** 27n, over: 10n ** 27n },
  }));
  const value = withClosedDays(30, NOW, 31, { ...EMPTY_LEDGER, lines });
  const customer = new Customer(value);
  const { length } = customer.row.content;
  t.true(length <= MAX_ENTRY_BYTES && length > MAX_ENTRY_BYTES - 1_000, `${length}`);
  t.true(customer.state.meters.length > 10);
  const loaded = withHistoryLoaded(customer.state, () => customer.row, 0) as CounterState;
  t.deepEqual(usageOf(loaded, NOW), usageOf(value, NOW));
});

test('the offline check accepts a history entry, but only under its own ID and with valid periods', (t) => {
  const { checkEntry } = COUNTER_MACHINE;
  const { content } = new Customer().row;
  t.notThrows(() => checkEntry(HISTORY_ID, content));
  t.throws(() => checkEntry(HISTORY_ID, content.slice(0, -3)), { instanceOf: MalformedError });
  t.throws(() => checkEntry('k', content), { instanceOf: MalformedError });
});

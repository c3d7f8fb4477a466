import test from 'ava';
import {
  MAX_ASSIGNMENT_BYTES,
  MAX_BACKUP_LINE_BYTES,
  MAX_CLOSED_PERIODS,
  MAX_ENTRY_BYTES,
  MAX_EXPIRING_GROUPS,
  MAX_HISTORY,
  MAX_LINES,
  MAX_METERS,
  MAX_NAME_BYTES,
  MAX_PLAN_NAME_BYTES,
  MAX_STORED_GRANTS,
  MAX_STORED_METERS,
  MAX_TIME_MS,
} from '../../../src/base/limits.ts';
import type { Key } from '../../../src/counter/entries/entry.ts';
import { encodeContent } from '../../../src/counter/entries/entry.ts';
import { heldIn } from '../../../src/counter/holds/hold-groups.ts';
import { applyEntryOperation } from '../../../src/counter/operation.ts';
import {
  CounterRecord,
  EntryRecord,
  jsonLine,
  MAX_IMPORT_DIGITS,
  MAX_IMPORT_SUM_DIGITS,
  restoredContent,
  restoredValue,
} from '../../../src/service/backup/records.ts';
import { HOLD, RESPONSE } from '../../app/cli/backups.ts';

const KEY: Key = { id: HOLD.id, digest: HOLD.hold.digest, retention: 1_000, sequence: null };

test("releasing a hold that exceeds its group's totals creates no capacity", (t) => {
  const limits = [{ window: 1_000, used: '0', resetsAt: 1_000, tag: 9 }];
  const group = { tag: 1, expiresAt: 1_000, count: 2, up: '1', down: '0', limits: [{ tag: 9, amount: '1' }] };
  const value = restoredValue({ value: '0', limits, holds: { generation: 0, groups: [group] } });
  const content = restoredContent({ ...HOLD, hold: { ...HOLD.hold, tags: [9] } });
  const { result } = applyEntryOperation(
    value,
    { type: 'void-hold', isAbort: false },
    { now: 0, key: KEY, content, keyTime: 0, tag: 2 },
  );
  t.like(result.value.holds?.groups, [{ count: 1, up: 0n }]);
  t.is(heldIn(result.value.holds, 9), 0n);
});

test('the largest records without lines fit in a line of a backup and in an entry', (t) => {
  const [sum, time] = ['9'.repeat(MAX_IMPORT_SUM_DIGITS), MAX_TIME_MS - 1];
  const tags = Array.from(
    { length: MAX_METERS + MAX_CLOSED_PERIODS },
    (_, at) => Number.MAX_SAFE_INTEGER - at,
  );
  const limits = tags.map((tag) => ({
    calendar: `day/1/${tag}`.padEnd(64, 'x'),
    used: sum,
    startedAt: 2 ** 49,
    resetsAt: 2 ** 50,
    history: { periods: 36, status: 'ended' },
    tag,
  }));
  const sharesIn = (some: number[]) => [
    ...some.map((tag) => ({ tag, amount: sum, prepaid: true })),
    ...some.slice(0, MAX_METERS).map((tag) => ({ tag, amount: sum })),
  ];
  const groups = Array.from({ length: MAX_EXPIRING_GROUPS }, (_, at) => ({
    ...{ tag: time - at, expiresAt: time - MAX_EXPIRING_GROUPS + at, count: 2 ** 44, up: sum, down: sum },
    limits: sharesIn(tags),
  }));
  const value = {
    value: '9'.repeat(MAX_IMPORT_DIGITS),
    expiresAt: time,
    limits,
    holds: { generation: time, groups },
  };
  const counter = CounterRecord.parse({
    name: '\0'.repeat(MAX_NAME_BYTES),
    assignment: '\0'.repeat(MAX_ASSIGNMENT_BYTES),
    ...value,
  });
  t.true(jsonLine(counter).length < MAX_BACKUP_LINE_BYTES);
  const group = { ...groups[0], limits: sharesIn(tags.slice(0, MAX_METERS + 1)) };
  const after = {
    ...value,
    limits: limits
      .slice(0, MAX_METERS + 1)
      .map((one, at) => (at === 0 ? one : { ...one, history: { periods: 36, status: 'open' } })),
    holds: { generation: time, groups: [group] },
  };
  const entry = EntryRecord.parse({
    ...RESPONSE,
    response: { ...RESPONSE.response, before: `-${value.value}`, after },
  });
  t.true(encodeContent(restoredContent(entry)).length <= MAX_ENTRY_BYTES);
});

for (const [periods, plans] of [
  [MAX_HISTORY + 1, MAX_LINES],
  [MAX_STORED_METERS, 1],
] as const)
  test(`${periods} periods with ${plans} plans each fit in a line of a backup`, (t) => {
    const sum = `${2n ** 63n}`;
    const lines = Array.from({ length: plans }, (_, at) => ({
      plan: `${at}`.padEnd(MAX_PLAN_NAME_BYTES, 'x'),
      included: sum,
      credited: sum,
      over: sum,
    }));
    const period = {
      calendar: 'month/31/America/Argentina/ComodRivadavia',
      used: sum,
      startedAt: 2 ** 41,
      resetsAt: 2 ** 42,
      history: { periods: MAX_HISTORY, status: 'ended' },
      ledger: { overage: sum, allowance: sum, waived: sum, lines },
    };
    const grants = Array.from({ length: MAX_STORED_GRANTS }, (_, at) => ({
      tag: 2 ** 52 + at,
      expiresAt: 2 ** 42 + at,
      ...{ amount: sum, used: sum, revoked: sum, taken: sum },
    }));
    const counter = CounterRecord.parse({
      name: 'a',
      value: sum,
      limits: Array(periods).fill(period),
      account: { grants, runs: [] },
    });
    t.true(jsonLine(counter).length < MAX_BACKUP_LINE_BYTES);
  });

test('a response with too many open periods for an entry is rejected, because peers could not decode it', (t) => {
  const withPeriods = (length: number) => {
    const limits = Array.from({ length }, (_, at) => ({
      calendar: `day/1/${at}`.padEnd(64, 'x'),
      used: '1',
      startedAt: 1,
      resetsAt: 2,
      history: { periods: 1, status: 'open' },
      ledger: { allowance: '0', waived: '0', lines: [] },
    }));
    return EntryRecord.safeParse({
      ...RESPONSE,
      response: { ...RESPONSE.response, after: { value: '1', limits } },
    });
  };
  t.deepEqual([withPeriods(50).success, withPeriods(500).success], [true, false]);
});

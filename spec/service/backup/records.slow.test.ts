import test from 'ava';
import * as fc from 'fast-check';
import { ByteReader, ByteWriter } from '../../../src/base/bytes.ts';
import { MAX_TIME_MS } from '../../../src/base/limits.ts';
import type { Key } from '../../../src/counter/entries/entry.ts';
import { type Content, decodeContent, encodeContent } from '../../../src/counter/entries/entry.ts';
import { held, heldIn } from '../../../src/counter/holds/hold-groups.ts';
import { MODES } from '../../../src/counter/limits/bounds.ts';
import { isGuardMode } from '../../../src/counter/limits/guard.ts';
import type { Limit } from '../../../src/counter/limits/meters.ts';
import { applyEntryOperation, applyOperation, type EntryOperation } from '../../../src/counter/operation.ts';
import {
  decodeValue,
  encodeMetadata,
  NOTHING,
  summaryOf,
  type Value,
  visibleValue,
} from '../../../src/counter/value.ts';
import {
  CounterRecord,
  EntryRecord,
  entryRecordOf,
  jsonLine,
  MAX_IMPORT_SUM_DIGITS,
  recordOf,
  restoredContent,
  restoredValue,
} from '../../../src/service/backup/records.ts';
import { HOLD } from '../../app/cli/backups.ts';
import { limit, PLAIN, rate } from '../../counter/operations.ts';
import { endless } from '../../endless.ts';

const KEY: Key = { id: HOLD.id, digest: HOLD.hold.digest, retention: 1_000, sequence: null };

const START = 1_800_000_000_000;
const MONTH: Limit = {
  type: 'calendar',
  max: 50n,
  calendar: 'month/31/Etc/GMT+5',
  ends: [START + 9_000, 2 * START],
};

const DAY: Limit = {
  type: 'calendar',
  max: 15n,
  calendar: 'day/1/UTC',
  ends: [START + 3_000, START + 60_000],
  history: 2,
  start: START,
};

const anyStep = fc.record({
  type: fc.constantFrom('add', 'hold', 'hold', 'resize', 'commit', 'void'),
  amount: fc.bigInt(1n, 9n),
  min: fc.constantFrom(null, -5n),
  max: fc.constantFrom(null, 20n),
  limits: fc.subarray([limit(30n, 5_000), MONTH, DAY, rate(3n, 7_000, 20n)]),
  mode: fc.constantFrom(undefined, undefined, undefined, ...MODES.filter((mode) => !isGuardMode(mode))),
  warn: fc.constantFrom(undefined, [10, 50]),
  expiry: fc.constantFrom(
    null,
    null,
    ...([
      { type: 'lifetime', time: 4_000 },
      { type: 'idle', time: 2_000 },
    ] as const),
  ),
  ttl: fc.integer({ min: 1_000, max: 20_000 }),
  pause: fc.nat(2_000),
});

/** A value and its entries, as random requests leave them. */
const anyCounter = fc.array(anyStep, { minLength: 1, maxLength: 12 }).map((steps) => {
  let [value, now] = [NOTHING, START];
  const contents: Content[] = [];
  for (const [at, { type, pause, ttl, ...bounds }] of steps.entries()) {
    now += pause;
    if (type === 'add') {
      const result = applyOperation(value, { ...PLAIN, ...bounds }, now);
      value = result.value;
      const compact = { ...result, value: summaryOf(value, 0, true) };
      contents.push({ type: 'response', digest: KEY.digest, number: at, time: now, result: compact });
      continue;
    }
    const operation: EntryOperation =
      type === 'hold'
        ? { type, ttl, scope: 'part', ...bounds }
        : type === 'void'
          ? { type: 'void-hold', isAbort: false }
          : type === 'resize'
            ? { type: 'resize-hold', revision: 1 + at, ...bounds }
            : { type: 'commit-hold', amount: bounds.amount, force: true };
    const content = type === 'hold' ? null : (contents.pop() ?? null);
    const { result, write } = applyEntryOperation(value, operation, {
      now,
      key: KEY,
      content,
      keyTime: 0,
      tag: 1 + 4 * at,
    });
    value = result.value;
    if (write !== undefined) contents.push(write);
  }
  return { value, contents, now };
});

const entryOf = (content: Content) =>
  entryRecordOf({ counter: 'a', id: KEY.id, expiresAt: 1, content: encodeContent(content) });

/** Without what a backup doesn't keep: the start of the TTL, and the order of the meters. */
function comparable({ ttl, meters, ...rest }: Value) {
  return {
    ...rest,
    ttl: ttl && { ...ttl, from: 0 },
    meters: meters.toSorted((a, b) => (a.type + a.id).localeCompare(b.type + b.id)),
  };
}

test('the records of a counter and of its entries restore them unchanged', async (t) => {
  await fc.assert(
    fc.property(anyCounter, ({ value, contents }) => {
      if (value.exists || value.holds !== null) {
        const record = CounterRecord.parse(JSON.parse(jsonLine(recordOf('a', value))));
        t.deepEqual(comparable(restoredValue(record)), comparable(value));
      }
      for (const content of contents) {
        const restored = restoredContent(EntryRecord.parse(JSON.parse(jsonLine(entryOf(content)))));
        const [found, wanted] = [restored, content].map((one) =>
          one.type !== 'response'
            ? one
            : { ...one, result: { ...one.result, value: comparable(one.result.value) } },
        );
        t.deepEqual(found, wanted);
      }
    }),
    { numRuns: 200 },
  );
});

const NUMBERS = [0, 1, 2, 5, START, MAX_TIME_MS - 1, Number.MAX_SAFE_INTEGER, -1];
const TEXTS = ['0', '1', '-1', '9'.repeat(30), '9'.repeat(MAX_IMPORT_SUM_DIGITS), 'ü'];

/** Replaces about one in twenty numbers and strings, as `picks` decides. */
function edited(record: object, picks: Iterator<number>): unknown {
  return JSON.parse(JSON.stringify(record), (_, field: unknown) => {
    const choices = typeof field === 'number' ? NUMBERS : typeof field === 'string' ? TEXTS : [];
    return choices[picks.next().value] ?? field;
  });
}

test('an edited record is either rejected, or yields only states and entries that are valid', async (t) => {
  const check = (value: Value) => {
    const to = new ByteWriter();
    encodeMetadata(to, value);
    t.deepEqual(comparable(decodeValue(new ByteReader(to.written), value.total)), comparable(value));
    t.true(held(value.holds, 'up') >= 0n && held(value.holds, 'down') <= 0n);
    t.true(value.meters.every(({ tag }) => heldIn(value.holds, tag) >= 0n));
  };
  const operations: readonly EntryOperation[] = [
    { type: 'commit-hold', amount: 20n, force: true },
    { type: 'void-hold', isAbort: false },
    { type: 'extend-hold', ttl: 60_000 },
  ];
  let accepted = 0;
  await fc.assert(
    fc.property(anyCounter, endless(fc.noBias(fc.nat(140))), ({ value: original, contents, now }, picks) => {
      const { data: record } = CounterRecord.safeParse(edited(recordOf('a', original), picks));
      if (record === undefined) return;
      const value = visibleValue(restoredValue(record), now);
      check(value);
      for (const one of contents) {
        const { data: entry } = EntryRecord.safeParse(edited(entryOf(one), picks));
        if (entry === undefined) continue;
        accepted += 1;
        const content = decodeContent(encodeContent(restoredContent(entry)));
        for (const operation of operations)
          check(
            applyEntryOperation(value, operation, {
              now,
              key: KEY,
              content,
              keyTime: 0,
              tag: 1_000,
            }).result.value,
          );
      }
    }),
    { numRuns: 300 },
  );
  t.true(accepted > 100);
});

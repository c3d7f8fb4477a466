import test from 'ava';
import { type Entry, NO_ENTRIES, withEntry } from '../../src/consensus/register/recent-entries.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import { HISTORY_ID } from '../../src/counter/state/history-entry.ts';
import type { CounterState } from '../../src/counter/state/state.ts';
import { zero } from '../../src/counter/state/state.ts';
import { FakeRows, runOn } from '../counter/batches.ts';
import { DAY, withClosedDays } from '../counter/old-customer.ts';
import { checkHistoryEntry } from './rules/history.ts';
import { RuleViolation } from './violation.ts';

// No forged trace can break these rules. That takes a bug in the state machine, which the checker shares.
function imported(now: number): [CounterState, Entry] {
  const rows = new FakeRows();
  const { state } = runOn(rows, zero, now, {
    type: 'restore',
    value: withClosedDays(9, now),
    overwrite: true,
  });
  return [state, rows.rows.get(HISTORY_ID) as Entry];
}

const [[first], [second, entry]] = [imported(20_000 * DAY), imported(20_001 * DAY)];
const expiringAt = (expiresAt: number) => ({
  ...second,
  sealed: second.sealed && { ...second.sealed, expiresAt },
  entries: withEntry(NO_ENTRIES, { ...entry, expiresAt }, false),
});

test('the trace checker allows a sweep to lower the expiry of an empty history entry, and of no other', (t) => {
  const stored = new FakeRows();
  const { state } = runOn(stored, zero, 20_000 * DAY, {
    type: 'restore',
    value: withClosedDays(9, 20_000 * DAY),
    overwrite: true,
  });
  const sweep = (from: CounterState) => {
    const row = stored.rows.get(HISTORY_ID) as Entry;
    const withRow = (one: Entry) => ({ ...from, entries: withEntry(NO_ENTRIES, one, false) });
    checkHistoryEntry(withRow(row), withRow({ ...row, expiresAt: DAY }), [], { stored });
  };
  t.throws(() => sweep(state), { instanceOf: RuleViolation });
  t.notThrows(() => sweep(runOn(stored, state, 20_000 * DAY, ERASE).state));
});

const transitions: readonly (readonly [string, CounterState, CounterState, RegExp])[] = [
  ['lowers the version', second, first, /version of a history entry rises/],
  [
    'keeps the reference to an entry that it replaces',
    first,
    { ...second, sealed: first.sealed },
    /names the version/,
  ],
  ['lets the entry expire before its periods', zero, expiringAt(20_002 * DAY), /outlasts its periods/],
  ['lets the entry expire before its counter', zero, expiringAt(30_000 * DAY), /as long as its counter/],
];

for (const [title, before, after, guard] of transitions) {
  test(`rejected: the state machine ${title}`, (t) => {
    const stored = new FakeRows();
    t.regex(
      t.throws(() => checkHistoryEntry(before, after, [], { stored }), { instanceOf: RuleViolation }).guard,
      guard,
    );
  });
}

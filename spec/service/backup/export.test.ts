import test from 'ava';
import type { VoteId } from '../../../src/consensus/paxos/ballot.ts';
import { NO_ENTRIES, stamped, withEntry } from '../../../src/consensus/register/recent-entries.ts';
import { entryKey } from '../../../src/consensus/store/store.ts';
import { encodeContent } from '../../../src/counter/entries/entry.ts';
import { rejectedHold } from '../../../src/counter/holds/holds.ts';
import { COUNTER_MACHINE, counterVote } from '../../../src/counter/machine.ts';
import type { CounterTypes } from '../../../src/counter/state/state.ts';
import { type CounterState, withEntries } from '../../../src/counter/state/state.ts';
import { backupOf, type ExportOptions } from '../../../src/service/backup/export.ts';
import { isNoteOnly, type Note } from '../../../src/service/backup/notes.ts';
import { type CounterRecord, isEntry } from '../../../src/service/backup/records.ts';
import { MemoryDisk, snapshotOf } from '../../consensus/store/memory-store.ts';
import { BALLOT, idOf, pending, state, vote } from '../../consensus/store/samples.ts';

const LOCAL: ExportOptions = { self: 'survivor', now: 0, isSynchronized: true };

function exportOf(
  disk: MemoryDisk<CounterTypes>,
  commitPoint: VoteId | null,
  options: Partial<ExportOptions> = {},
) {
  disk.shared = { ...disk.shared, commitPoint };
  const { records } = backupOf(snapshotOf(disk), { ...LOCAL, ...options });
  const all = [];
  let next = records.next();
  for (; next.done !== true; next = records.next()) if (next.value !== null) all.push(next.value);
  const counters = all
    .filter((record): record is CounterRecord & Note => !isEntry(record) && !isNoteOnly(record))
    .map(({ asOf: _, ...record }) => record);
  return { counters, entries: all.filter(isEntry), incomplete: next.value };
}

function diskWith(chosen: CounterState): MemoryDisk<CounterTypes> {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'disk');
  disk.counters.set('k', { promise: null, vote: null, chosen: counterVote(BALLOT, 1, chosen) });
  return disk;
}

test('a local export includes a vote that the node has accepted but not learned to be chosen, unless it has lost', (t) => {
  const [first, second] = [vote(1, 5n), vote(2, 10n)];
  const disk = new MemoryDisk(COUNTER_MACHINE, 'disk');
  disk.counters.set('accepted', { promise: BALLOT, vote: second, chosen: first });
  disk.counters.set('learned', { promise: BALLOT, vote: first, chosen: second });
  disk.counters.set('new', { promise: BALLOT, vote: second, chosen: null });
  const totalsAt = (commitPoint: VoteId | null) =>
    exportOf(disk, commitPoint).counters.map(({ value }) => value);
  t.deepEqual(totalsAt(null), ['10', '10', '10']);
  t.deepEqual(totalsAt(first), ['10', '10', '10']);
  t.deepEqual(totalsAt(second), ['5', '10']);
});

test('a linearizable export has neither open votes nor pending increments', (t) => {
  const disk = new MemoryDisk(COUNTER_MACHINE, 'disk');
  disk.counters.set('k', { promise: BALLOT, vote: vote(2, 10n), chosen: vote(1, 5n) });
  disk.allPending.set('k', pending(1));
  t.deepEqual(exportOf(disk, idOf(1), { self: null }).counters, [{ name: 'k', value: '5' }]);
});

test('a pending increment of an expired counter keeps its closed calendar period', (t) => {
  const calendar = 'day/1/Africa/Casablanca';
  const meters = [
    { type: 'calendar', id: calendar, from: 1, ends: 50, used: 1n, count: 0n, overflow: 0n, tag: 0 },
  ] as const;
  const disk = diskWith({ ...state(1n), ttl: { from: 1, ends: 50, kind: 'idle' }, meters });
  disk.allPending.set('k', pending(1));
  const [record] = exportOf(disk, null, { now: 60, isSynchronized: false }).counters;
  t.deepEqual(record?.limits, [{ calendar, used: '0', startedAt: 50, resetsAt: 50 }]);
});

test("an export without cluster time keeps TTLs and windows as stored, whatever the machine's clock says", (t) => {
  const meters = [
    { type: 'window', id: 50, from: 1_000, ends: 1_050, used: 1n, count: 0n, overflow: 0n, tag: 0 },
  ] as const;
  const disk = diskWith({ ...state(1n), ttl: { from: 1_000, ends: 1_100 }, meters });
  const at = (now: number, isSynchronized: boolean) => exportOf(disk, null, { now, isSynchronized }).counters;
  const stored = [
    { name: 'k', value: '1', expiresAt: 1_100, limits: [{ window: 50, used: '1', resetsAt: 1_050 }] },
  ];
  for (const now of [0, 1_070, 5_000]) t.deepEqual(at(now, false), stored);
  t.deepEqual(at(990, true), stored, "the proposer's clock may be slightly ahead");
  t.deepEqual(at(1_070, true), [{ name: 'k', value: '1', expiresAt: 1_100 }]);
  t.deepEqual(at(5_000, true), []);
});

const entry = (letter: string, expiresAt: number) => ({
  id: letter.repeat(23),
  expiresAt,
  content: encodeContent(rejectedHold(null)),
});

test('a local export has the entries of an open vote exactly if it has its state', (t) => {
  const recent = [entry('a', 2), entry('b', 2), entry('d', 2)].reduce(
    (all, one) => withEntry(all, one, false),
    NO_ENTRIES,
  );
  const disk = new MemoryDisk(COUNTER_MACHINE, 'disk');
  const open = counterVote(BALLOT, 2, withEntries(state(2n), stamped(recent, BALLOT, 2)));
  disk.counters.set('k', { promise: BALLOT, vote: open, chosen: vote(1) });
  for (const letter of ['b', 'c']) {
    const row = { ...entry(letter, 1), counter: 'k', stamp: idOf(1) };
    disk.entries.set(entryKey(row), row);
  }
  const entriesAt = (slot: number) =>
    exportOf(disk, idOf(slot)).entries.map(({ id, expiresAt }) => `${id[0]}${expiresAt}`);
  t.deepEqual(entriesAt(1), ['a2', 'b2', 'c1', 'd2']);
  t.deepEqual(entriesAt(2), ['b1', 'c1']);
  disk.shared = { ...disk.shared, acks: { ...disk.shared.acks, horizon: 1 } };
  t.deepEqual(entriesAt(1), ['a2', 'b2', 'd2'], 'the horizon has passed c');
});

test('a local export counts the counters whose evicted entries the node may lack', (t) => {
  const disk = diskWith(withEntries(state(1n), { runs: [], floor: idOf(1) }));
  t.is(exportOf(disk, idOf(0)).incomplete, 1);
  t.is(exportOf(disk, idOf(1)).incomplete, 0);
});

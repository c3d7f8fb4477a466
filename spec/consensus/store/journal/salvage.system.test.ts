/** However the journal is damaged, an export has each counter's latest state or says that it may not. */

import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import type { Vote } from '../../../../src/consensus/paxos/ballot.ts';
import type { State } from '../../../../src/consensus/register/state.ts';
import { encodedState } from '../../../../src/consensus/register/vote.ts';
import { GROWTH, Journal } from '../../../../src/consensus/store/journal/journal.ts';
import { recover } from '../../../../src/consensus/store/journal/recovery.ts';
import { checkStore, withStoredSnapshot } from '../../../../src/consensus/store/repair/offline.ts';
import type { CounterRegister, Store, StoreWrite } from '../../../../src/consensus/store/store.ts';
import { encodeRegister, NEVER, NodeDictionary } from '../../../../src/consensus/store/tables/codec.ts';
import { HAS_REFERENCE, REGISTER } from '../../../../src/consensus/store/transactions/mutations.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { backupOf } from '../../../../src/service/backup/export.ts';
import { sized } from '../../../extent.ts';
import {
  accepting,
  choosing,
  chosen,
  counterWrite,
  entryWrite,
  idOf,
  persist,
  row,
  run,
  voted,
  writeOf,
} from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

const HEADER_BYTES = 16;
/** `voted` adds the slot to this. */
const LONG = 1n << 2_000n;

type Write = StoreWrite | ((store: Store) => StoreWrite);

/** A stopped store with one journal entry for each write, and then for each of `transactions`. `entries[index]` is the range of the entry of `writes[index]`. */
async function stored(t: ExecutionContext, writes: readonly Write[], transactions: readonly Buffer[] = []) {
  const directory = await temporaryDirectory(t);
  const journalBytes = 32_768 * GROWTH;
  const store = await openTestStore({ directory, durability: 'process', journalBytes });
  for (const write of writes) await persist(store, typeof write === 'function' ? write(store) : write);
  await store.close();
  const location = {
    directory,
    identity: store.identity,
    durability: 'process',
    bytes: journalBytes,
  } as const;
  const journal = new Journal(location, (await recover(location, 1)).current);
  for (const transaction of transactions) await journal.append(transaction);
  journal.close();
  const file = join(directory, 'journal-0');
  const content = await readFile(file);
  const all = rangesIn(content);
  /** Replaces the journal with a copy that `change` has damaged, and exports the store. */
  const after = async (change: (bytes: Buffer) => unknown) => {
    const bytes = Buffer.from(content);
    change(bytes);
    await writeFile(file, bytes);
    return exported(directory);
  };
  const entries = all.slice(2);
  const without = (index: number) => after((bytes) => bytes.fill(0, ...(entries[index] ?? [])));
  return { directory, location, content, all, entries, after, without };
}

function rangesIn(content: Buffer): [start: number, end: number][] {
  const ranges: [number, number][] = [];
  for (let at = 0; content.readUInt32BE(at) > 0; at = ranges.at(-1)?.[1] ?? 0)
    ranges.push([at, at + HEADER_BYTES + content.readUInt32BE(at)]);
  return ranges;
}

function exported(directory: string) {
  let isDamaged = false;
  const onDamage = () => {
    isDamaged = true;
  };
  return withStoredSnapshot(COUNTER_MACHINE, directory, onDamage, async (snapshot, self, _, stale) => {
    const keys = Array.from(snapshot.entries(), ({ id }) => id.replace(/_+$/, ''));
    // The sample entries have no content that a backup could hold.
    const counters = { ...snapshot, entries: () => [] };
    const values: Record<string, number> = {};
    const { records } = backupOf(counters, { self, now: 1, isSynchronized: false, stale });
    for (const record of Iterator.from(records))
      if (record !== null && 'value' in record)
        values[record.name] = Number(BigInt(record.value ?? 0) % LONG);
    return { isDamaged, values, keys, stale: stale.names };
  });
}

const vote = (name: string, slot: number, chosenSlot: number) =>
  writeOf(counterWrite(name, voted(slot, chosenSlot)));
const plain = (name: string, slot: number) => writeOf(counterWrite(name, chosen(slot)));
const committed = (slot: number) => (store: Store) => ({
  ...writeOf(),
  shared: { ...store.shared(), commitPoint: idOf(slot) },
});

const [THIRD, FIFTH] = [run(2, ['acme', 'other']), run(4, ['acme'])];
const HISTORY = [
  plain('first', 1),
  vote('acme', 2, 2),
  accepting(THIRD),
  choosing(THIRD),
  accepting(FIFTH),
  choosing(FIFTH),
  plain('other', 6),
  committed(6),
];
const LATEST = { first: 1, acme: 5, other: 6 };

test('an intact journal is exported without a doubt', async (t) => {
  const { after } = await stored(t, HISTORY);
  t.deepEqual(await after(() => {}), { isDamaged: false, values: LATEST, keys: [], stale: [] });
});

test('a flipped bit in any header, checksum or body is reported, and costs no value', async (t) => {
  const { all, after } = await stored(t, HISTORY);
  for (const [start, end] of all) {
    for (let at = start; at < end; at += at < start + HEADER_BYTES ? sized(3, 1) : sized(67, 1)) {
      const result = await after((bytes) => bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << (at % 8)), at));
      t.like(result, { isDamaged: true, values: LATEST }, `byte ${at}`);
    }
  }
});

test('whichever entry is overwritten in part, each counter is exact or named, and check names the same', async (t) => {
  const { directory, entries, after } = await stored(t, HISTORY);
  const named: string[] = [];
  for (const [start, end] of entries) {
    const { isDamaged, values, stale } = await after((bytes) =>
      bytes.fill('?', start, start + 8).fill('?', end - 2, end),
    );
    t.true(isDamaged);
    for (const [name, value] of Object.entries(LATEST))
      t.true(
        values[name] === value || stale.includes(name),
        `${name} is ${values[name]} without byte ${start}`,
      );
    t.deepEqual((await checkStore(COUNTER_MACHINE, directory)).stale, stale);
    named.push(stale.join());
  }
  t.deepEqual(named, ['first', '', '', '', 'acme', 'acme', 'other', '']);
});

test('later votes make up for a lost run or marker', async (t) => {
  const { without } = await stored(t, HISTORY);
  for (const index of [1, 2, 3])
    t.like(await without(index), { values: LATEST, stale: [] }, `write ${index}`);
});

test('a vote counts if the marker that made it the chosen one is lost', async (t) => {
  const { without } = await stored(t, HISTORY);
  t.like(await without(5), { values: LATEST, stale: ['acme'] });
});

test('the counters of a lost run are named, even after a damaged length', async (t) => {
  const both = run(2, ['acme', 'other']);
  const writes = [plain('acme', 1), plain('other', 2), accepting(both), choosing(both)];
  const { entries, after } = await stored(t, writes);
  const [start = 0] = entries[2] ?? [];
  for (const length of [8, HEADER_BYTES + 10])
    t.like(await after((bytes) => bytes.fill(0x7f, start, start + length)), {
      values: { acme: 1, other: 2 },
      stale: ['acme', 'other'],
    });
});

/** The transactions in which 2.1 wrote these registers of `acme`. After the first, each refers to a state in the one before it. */
function withReferences(...registers: CounterRegister[]): Buffer[] {
  const dictionary = new NodeDictionary(COUNTER_MACHINE);
  let before: string | null = null;
  return registers.map((register) => {
    const to = new ByteWriter();
    encodeRegister(to, register, NEVER, dictionary);
    const record = to.toString();
    const state = encodedState(COUNTER_MACHINE, register.chosen as Vote<State>);
    to.begin().natural(0);
    to.natural(before === null ? REGISTER : REGISTER + HAS_REFERENCE);
    to.text('acme');
    to.bytes(before === null ? record : record.slice(0, -state.length));
    if (before !== null) for (const field of [before.indexOf(state), state.length]) to.natural(field);
    before = record;
    return to.copied();
  });
}

test('a reference of 2.1 never resolves to another state, and later votes mend the chain', async (t) => {
  const chain = withReferences(voted(2, 2), voted(3, 2), voted(3, 3), voted(5, 3), voted(5, 5));
  const { after, without } = await stored(t, [plain('first', 1)], chain);
  t.like(await after(() => {}), { isDamaged: false, values: { acme: 5 } });
  for (const index of [1, 2, 3])
    t.like(await without(index), { values: { acme: 5 }, stale: [] }, `write ${index}`);
  // The vote of slot 5 is gone. In the record before it, the offset of the next reference fits the state of slot 3.
  const other = await stored(t, [plain('first', 1)], withReferences(voted(3, 2), voted(5, 3), voted(5, 5)));
  const { values, stale } = await other.without(2);
  t.deepEqual([values.acme, stale], [3, ['acme']]);
});

test('an export has the votes of runs that are still open', async (t) => {
  const { after } = await stored(t, [plain('acme', 1), accepting(run(1, ['acme', 'new']))]);
  t.like(await after(() => {}), { isDamaged: false, values: { acme: 2, new: 3 } });
});

test('the counters survive the loss of the entry that introduced the node of their ballots', async (t) => {
  const { without } = await stored(t, HISTORY);
  t.deepEqual((await without(0)).values, { acme: 5, other: 6 });
});

test('a counter is found by its name after a damaged length', async (t) => {
  const both = writeOf(counterWrite('a', chosen(3)), counterWrite('acme', chosen(4)));
  const { entries, after } = await stored(t, [plain('acme', 1), both, plain('other', 5)]);
  const [start = 0] = entries[1] ?? [];
  t.like(await after((bytes) => bytes.fill(0x7f, start, start + HEADER_BYTES + 3)), { stale: ['acme'] });
});

test('a key is left out if its write is missing from the counter, so that a retry counts', async (t) => {
  const key = (id: string, slot: number) => (store: Store) => ({
    ...writeOf(),
    entries: [entryWrite(store, row('acme', id, slot, 2 ** 50))],
  });
  const { without } = await stored(t, [plain('acme', 1), key('old', 1), plain('acme', 2), key('new', 2)]);
  t.like(await without(2), { values: { acme: 1 }, keys: ['old'], stale: ['acme'] });
});

test('damage in one of two generations that await a checkpoint costs neither the rest', async (t) => {
  const { directory, location, without, after } = await stored(t, HISTORY.slice(0, 4));
  const second = await stored(t, HISTORY);
  const journal = new Journal(location, (await recover(location, 1)).current);
  await journal.beginNext();
  // A generation starts with whole records.
  for (const index of [6, 7]) {
    const [start = 0, end] = second.entries[index] ?? [];
    await journal.append(second.content.subarray(start + HEADER_BYTES, end));
  }
  journal.close();
  t.like(await without(3), { isDamaged: true, values: { first: 1, acme: 3, other: 6 } });
  await after(() => {});
  const file = join(directory, 'journal-1');
  await writeFile(file, (await readFile(file)).fill(0, 0, 20));
  t.like(await exported(directory), { isDamaged: true, values: { first: 1, acme: 3, other: 6 } });
  await rm(join(directory, 'journal-0'));
  t.like(await exported(directory), { isDamaged: true, values: { other: 6 } });
});

test('a torn last entry makes an export doubtful, and check names its counter without finding damage', async (t) => {
  const { directory, entries, after } = await stored(t, [plain('acme', 1), plain('acme', 2)]);
  const [, end = 0] = entries[1] ?? [];
  t.like(await after((bytes) => bytes.fill(0, end - 12, end)), {
    isDamaged: true,
    values: { acme: 1 },
    stale: ['acme'],
  });
  const { damages, torn, stale } = await checkStore(COUNTER_MACHINE, directory);
  t.deepEqual([damages, stale], [[], ['acme']]);
  t.regex(String(torn), /torn by a crash or is damaged/);
});

import test from 'ava';
import { BackupParser } from '../../../src/service/backup/file.ts';
import { type ClusterCopy, mergedCopies } from '../../../src/service/backup/merge.ts';
import type { BackupRow, Note } from '../../../src/service/backup/notes.ts';
import { isEntry } from '../../../src/service/backup/records.ts';
import { RESPONSE } from '../../app/cli/backups.ts';

let nodes = 0;

function copy(
  position: string,
  rows: readonly BackupRow[],
  more: Partial<ClusterCopy['summary']> = {},
): ClusterCopy {
  return {
    summary: { ...new BackupParser().summary, consistency: 'local', node: `${++nodes}`, position, ...more },
    async *rows() {
      yield* rows;
    },
  };
}

const plain = (name: string, value: number) => ({ name, value: `${value}` });
const noted = (name: string, value: number | null, note: Note) => ({
  name,
  record: value === null ? null : plain(name, value),
  ...note,
});
const key = (name: string, id: string) => ({ ...RESPONSE, name, id });

/** The same in either order. */
async function merged(...copies: ClusterCopy[]): Promise<string> {
  const results = new Set<string>();
  for (const order of [copies, copies.toReversed()]) {
    const uncertain: string[] = [];
    const records = await Array.fromAsync(
      mergedCopies(order, undefined, (_, name, amount) => uncertain.push(`${name}?${amount}`)),
    );
    const lines = records.map((one) => (isEntry(one) ? `${one.name}/${one.id}` : `${one.name}=${one.value}`));
    results.add([...lines, ...uncertain].join(' '));
  }
  return [...results].join(' or ');
}

test('each counter comes from the copy that has it latest, with the keys of that copy', async (t) => {
  const ahead = copy('a3', [plain('a', 1), noted('b', 9, { asOf: 'a7' }), key('a', 'k1'), key('b', 'k7')]);
  const latest = copy('a5', [plain('a', 2), plain('b', 4), plain('c', 1), key('a', 'k2'), key('b', 'k4')]);
  t.is(await merged(ahead, latest), 'a=2 b=9 c=1 a/k2 b/k7');
});

test('a write that a later position has passed over is not restored, and neither is its key', async (t) => {
  const lost = copy('a3', [noted('a', 9, { asOf: 'a4' }), key('a', 'k9')]);
  t.is(await merged(lost, copy('a5', [plain('a', 2)])), 'a=2');
  t.is(await merged(lost, copy('a5', [plain('a', 2)], { incomplete: 1 })), 'a=2');
});

test('a deleted counter stays deleted', async (t) => {
  const old = copy('a3', [plain('a', 1), plain('b', 1)]);
  t.is(await merged(old, copy('a5', [plain('b', 1)])), 'b=1');
  t.is(await merged(old, copy('a2', [noted('a', null, { asOf: 'a4' })])), 'b=1');
});

test('an older copy fills the gaps of a damaged one, and replaces its stale counters', async (t) => {
  const rows = [noted('new', 9, { asOf: 'a8' }), noted('stale', 1, { asOf: 'a1' }), key('new', 'k8')];
  const older = [plain('lost', 3), plain('new', 2), plain('stale', 4), key('lost', 'k1'), key('new', 'k2')];
  t.is(
    await merged(copy('a9', rows, { damaged: 2 }), copy('a5', older, { consistency: 'linearizable' })),
    'lost=3 new=9 stale=4 lost/k1 new/k2 new/k8',
  );
});

test('copies that are all incomplete add up', async (t) => {
  const first = copy('0', [noted('a', 1, { asOf: 'a1' }), key('gone', 'k1')], { partial: true });
  const second = copy('a9', [noted('b', 2, { asOf: 'a2' })], { damaged: 1 });
  t.is(await merged(first, second), 'a=1 b=2 gone/k1');
});

test('the pending increments of each node count once, unless a later value may include them', async (t) => {
  const first = copy('a5', [noted('a', 12, { pending: '2' }), noted('b', 1, { pending: '1' })]);
  const second = copy('a4', [noted('a', 13, { pending: '3' }), noted('c', 5, { pending: '5' })]);
  t.is(await merged(first, second), 'a=15 b=1 c=5');
  t.is(await merged(first, second, { ...second }, { ...first }), 'a=15 b=1 c=5');
  t.is(await merged(first, copy('a9', [plain('a', 12)])), 'a=12 b=1 a?2');
});

test('at the same position, a local export of 2.1 keeps its pending increments, unless it lacks keys', async (t) => {
  const backup = copy('a5', [plain('a', 1)], { consistency: 'linearizable' });
  t.is(await merged(backup, copy('a5', [plain('a', 3)])), 'a=3');
  t.is(await merged(backup, copy('a5', [plain('a', 3)], { incomplete: 1 })), 'a=1');
});

import test from 'ava';
import { JOURNAL_BYTES } from '../../../src/consensus/store/journal/journal.ts';
import { kill, lines, start } from './programs/child.ts';
import { allAbove, idOf, pending, sharedAt } from './samples.ts';
import { temporaryDirectory } from './temporary.ts';
import { openTestStore } from './test-store.ts';

/** A small journal checkpoints every few writes, so most kills interrupt a checkpoint. */
const stores = [
  { durability: 'disk', journalBytes: JOURNAL_BYTES },
  { durability: 'disk', journalBytes: 4_096 },
  { durability: 'process', journalBytes: 4_096 },
] as const;

for (const { durability, journalBytes } of stores) {
  const title = `durability ${durability}, ${journalBytes}-byte journal`;
  test(`${title}: every acknowledged write survives kill -9`, async (t) => {
    const directory = await temporaryDirectory(t);
    let incarnation = 0;
    let acknowledged = 0;
    for (const killAfter of [1, 2, 30, 177, 500]) {
      const child = start(t, 'write', directory, durability, String(journalBytes));
      let received = 0;
      for await (const line of lines(child)) {
        acknowledged = Number(line);
        received += 1;
        if (received === killAfter) child.kill('SIGKILL');
      }
      await kill(child);
      incarnation += 2;

      const store = await openTestStore({ directory, durability, journalBytes });
      t.is(store.incarnation, incarnation, 'one for the killed process, one for this open');
      const slots = ['a', 'b', 'c'].map((name) => store.load(name)?.register.vote?.slot ?? 0);
      const [slot = 0] = slots;
      t.true(
        slot === acknowledged || slot === acknowledged + 1,
        `acknowledged ${acknowledged}, found ${slot}`,
      );
      t.deepEqual(slots, [slot, slot, slot], 'writes are atomic');
      t.deepEqual(store.load('a')?.pending, pending(slot));
      t.deepEqual(
        allAbove(store, idOf(slot - 1), 10).map(({ counter }) => counter),
        ['a', 'b', 'c', `n${slot}`],
      );
      t.deepEqual(store.names(null, 10), ['a', 'b', 'c', `n${slot}`]);
      t.is(store.load('c')?.register.chosen?.slot ?? 0, slot - 1);
      t.deepEqual([store.position(), store.shared()], [slot, sharedAt(slot - 1)]);
      if (slot > 1) t.is(store.size(), 4);
      await store.close();
    }
  });
}

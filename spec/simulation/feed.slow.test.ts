import test from 'ava';
import { seeds } from '../extent.ts';
import { FEED } from './counter/lifecycle/run.ts';

/** Below these, the runs would not be exercising much. */
const COVERED = [
  'feed: pass',
  'feed: purged',
  'feed: deletion after its purge',
  'crash',
  'leader fails',
  'epoch',
];

test('consumers of the feed end with a copy that equals an export, and never go back', (t) => {
  const happened = new Set<string>();
  for (const seed of seeds(25, 1_000)) {
    try {
      const plan = seed % 5 === 0 ? FEED.drawWithLostDisks(seed) : FEED.draw(seed);
      for (const event of Object.keys(FEED.run(plan).counts)) happened.add(event);
    } catch (cause) {
      const options = `--feed --seed ${seed}${seed % 5 === 0 ? ' --lost-disks' : ''}`;
      throw new Error(`seed ${seed} failed; replay it with: npm run sim -- ${options}`, { cause });
    }
  }
  t.deepEqual(
    COVERED.filter((event) => !happened.has(event)),
    [],
  );
});

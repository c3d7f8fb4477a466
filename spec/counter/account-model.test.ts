import test from 'ava';
import { isFull } from '../extent.ts';
import { compareAccounts } from './account-runs.ts';

const SEEDS = isFull ? 2_000 : 60;

/** Cases that the runs must reach, or they would prove little. */
const RARE = [
  'a commit beyond its hold',
  'a commit to a closed period',
  'a period was dropped',
  'commit-hold: blocked',
  'commit-hold: out of bounds',
  'erase: counted',
  'grant: grant expired',
  'grant: grant mismatch',
  'grant: grant revoked',
  'resize-hold: counted',
  'resize-hold: out of bounds',
];

test('an account agrees with the reference model on what fits, and on who pays', (t) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed += 1) t.notThrows(() => compareAccounts(seed, seen), `seed ${seed}`);
  t.deepEqual(
    RARE.filter((one) => !seen.has(one)),
    [],
  );
});

import test from 'ava';
import { seeds } from '../extent.ts';
import { compareAccounts } from './account-runs.ts';

const MIN_SEEDS = 15;
const MAX_SEEDS = 2_000;

/** Cases that the runs must reach, or they would prove little. */
const RARE = [
  'a commit beyond its hold',
  'a commit to a closed period',
  'a grant that is partly used and partly revoked',
  'a low balance',
  'a period was dropped',
  'a refund of credits',
  'a refund of earlier overage',
  'commit-hold: blocked',
  'commit-hold: out of bounds',
  'erase: counted',
  'grant: grant expired',
  'grant: grant mismatch',
  'resize-hold: counted',
  'resize-hold: out of bounds',
];

const RARE_WITH_CHANGES = [
  'a commit to a period that was cut',
  'a period was dropped',
  'expire: counted',
  'saturating above the maximum: counted',
  'saturating above the maximum: out of bounds',
];

const RARE_WITH_CAPS = [
  'a commit after history was turned on',
  'a commit to a closed cap',
  'saturating while blocked: blocked',
  'saturating while blocked: counted',
];

const RARE_WITH_SWITCHES = [
  'a commit after history was turned on',
  'a commit after the billing unit changed',
  'a commit to a closed period',
];

const RARE_WITH_MOVES = [
  'an end was moved earlier',
  'an end was moved later',
  'a period with holds was moved',
  'an end was moved to a day',
  'a plan was resumed after other usage',
  'a plan was resumed without other usage',
];

for (const [title, workload, rare] of [
  ['on what fits, and on who pays', 'accounts', RARE],
  ['while its history changes, TTLs end and amounts saturate', 'history', RARE_WITH_CHANGES],
  ['with two calendar limits, and with holds from before its history', 'caps', RARE_WITH_CAPS],
  ['near its limit, while its terms change under live holds', 'switches', RARE_WITH_SWITCHES],
  ['while the end of its period is moved', 'anchors', RARE_WITH_MOVES],
] as const)
  test(`an account agrees with the reference model ${title}`, (t) => {
    const seen = new Set<string>();
    const unseen = () => rare.filter((one) => !seen.has(one));
    const compare = (seed: number) =>
      t.notThrows(() => compareAccounts(seed, workload, seen), `seed ${seed}`);
    const chosen = seeds(MIN_SEEDS, MAX_SEEDS);
    for (const seed of chosen) compare(seed);
    for (let seed = chosen.baseline + 1; seed <= MAX_SEEDS && unseen().length > 0; seed += 1) compare(seed);
    t.deepEqual(unseen(), []);
  });

test('a refund goes to the plan that was charged while only a gap is left of that history', (t) => {
  t.notThrows(() => compareAccounts(445, 'caps'));
});

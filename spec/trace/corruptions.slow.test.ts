import test from 'ava';
import { check, describe } from './check.ts';
import { corruptions } from './corruptions.ts';
import { seeds, testRejections } from './rejecting.ts';
import { recordScript } from './scripted.ts';
import { recordSeed, tracesOf } from './simulated.ts';

const clean = recordSeed(11);

test('an uncorrupted trace of substantial size is allowed', (t) => {
  const { violation, summary } = check(tracesOf(clean), { killed: true });
  t.is(violation && describe(violation), null);
  t.true(summary.events > 500 && summary.chosen > 10, JSON.stringify(summary));
});

testRejections(corruptions, [recordScript, ...seeds(recordSeed)]);

import test from 'ava';
import { drawChangingPlan } from '../simulation/plan.ts';
import { check, describe } from './check.ts';
import { corruptions } from './corruptions-of-changes.ts';
import { seeds, testRejections } from './rejecting.ts';
import { record, tracesOf } from './simulated.ts';

const SEEDS = Array.from({ length: 40 }, (_, i) => i + 1);
const recordSeed = (seed: number) => record(drawChangingPlan(seed));

test('the trace checker allows every trace from simulated membership changes', (t) => {
  const events = new Map<string, number>();
  for (const seed of SEEDS) {
    const onEvent = ({ event }: { readonly event: string }) =>
      events.set(event, (events.get(event) ?? 0) + 1);
    const { violation } = check(tracesOf(recordSeed(seed)), { killed: true, onEvent });
    t.is(violation && describe(violation), null, `seed ${seed}`);
  }
  t.true(
    (events.get('entered') ?? 0) > 200 && (events.get('transferReply') ?? 0) > 200,
    JSON.stringify([...events]),
  );
});

testRejections(corruptions, seeds(recordSeed));

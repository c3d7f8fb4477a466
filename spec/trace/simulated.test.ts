import test from 'ava';
import type { Step } from '../simulation/steps.ts';
import { check, describe } from './check.ts';
import { change, corrupted, type Forged } from './forgery.ts';
import { recordSeed, tracesOf } from './simulated.ts';
import { BATCHES } from './state.ts';

/** Each seed injects a random mix of crashes, partitions, disk faults and pauses. */
const SEEDS = [
  ...Array.from({ length: 40 }, (_, i) => i + 1),
  // A vote is reported as chosen without its proposer knowing: both acceptors crashed before replying, and a
  // read round found their votes.
  1_919,
];

test('the specification allows every trace from simulated faults', (t) => {
  let events = 0;
  for (const seed of SEEDS) {
    const { violation, summary } = check(tracesOf(recordSeed(seed)), { killed: true });
    t.is(violation && describe(violation), null, `seed ${seed}`);
    events += summary.events;
  }
  t.true(events > 10_000);
});

test('the same seed produces the same trace', (t) => {
  t.deepEqual(recordSeed(5), recordSeed(5));
});

/**
 * A follower is partitioned, reconnects, commits many batches quickly, and crashes before persisting that.
 */
function reconnectsAndCrashes(origin: string): readonly Step[] {
  const increment = (at: number, node: string): Step => ({
    kind: 'increment',
    at,
    node,
    counter: 'hits',
    again: null,
  });
  const cutFrom = (other: string, lasts: number): Step => ({
    kind: 'cut',
    at: 500,
    for: lasts,
    ways: [
      [origin, other],
      [other, origin],
    ],
  });
  return [
    increment(100, 'a'),
    // Reconnect to the leader first, so that it stays the leader.
    ...[cutFrom('a', 800), cutFrom('b', 2_000)],
    increment(900, origin),
    ...Array.from({ length: 2 * BATCHES }, (_, i) => increment(1_400 + 10 * i, origin)),
    { kind: 'crash', at: 1_400 + 20 * BATCHES, for: 100, nodes: [origin] },
  ];
}

test('a recorded batch may be resealed after a crash, however many batches were committed since', (t) => {
  const nodes = ['a', 'b', 'c'];
  const faultRates = { loss: 0, duplication: 0, delay: 1, flush: 1 };
  const steps = reconnectsAndCrashes('c');
  const recorded = recordSeed(4, (plan) => ({
    ...{ ...plan, nodes, faultRates, steps },
    counters: ['hits'],
    minority: 'accept',
    areBounded: false,
  }));
  const { violation } = check(tracesOf(recorded), { killed: true });
  t.is(violation && describe(violation), null);

  const guardOf = (fields: (line: Forged) => object) => {
    const again = (line: Forged) => line.event === 'sealed' && line.incarnation === 2;
    const forged = corrupted(recorded, change('sealed', again, fields));
    t.truthy(forged, 'it was sealed again');
    return forged === null ? null : check(tracesOf(forged), { killed: true }).violation?.guard;
  };
  t.is(
    guardOf(({ batch }) => ({ batch: `${batch}0` })),
    'batch numbers increase',
    'with another amount',
  );
  t.is(
    guardOf(() => ({ batch: '1.2+64' })),
    'batch numbers increase',
    'a batch that was never recorded',
  );
});

import test from 'ava';
import { TestCluster } from '../consensus/engine/test-cluster.ts';
import { write } from '../consensus/sync/steps.ts';
import { check, describe } from './check.ts';
import { change, corrupted, type Forged } from './forgery.ts';
import { recordHistorySeed, recording, recordResizesSeed, recordSeed, tracesOf } from './simulated.ts';
import { BATCHES } from './state.ts';

/** Each seed injects a random mix of crashes, partitions, disk faults and pauses. */
const SEEDS = Array.from({ length: 40 }, (_, i) => i + 1);

test('the trace checker allows every trace from simulated faults', (t) => {
  let events = 0;
  for (const seed of SEEDS) {
    const { violation, summary } = check(tracesOf(recordSeed(seed)), { killed: true });
    t.is(violation && describe(violation), null, `seed ${seed}`);
    events += summary.events;
  }
  t.true(events > 10_000);
});

test('the trace checker allows every trace in which history entries are written, replaced and purged', (t) => {
  for (let seed = 1; seed <= 5; seed += 1) {
    const { violation } = check(tracesOf(recordHistorySeed(seed)), { killed: true });
    t.is(violation && describe(violation), null, `seed ${seed}`);
  }
});

test('the trace checker allows a trace from simulated resizes', (t) => {
  const { violation } = check(tracesOf(recordResizesSeed(1)), { killed: true });
  t.is(violation && describe(violation), null);
});

test('the same seed produces the same trace', (t) => {
  t.deepEqual(recordSeed(5), recordSeed(5));
});

test('a recorded batch may be resealed after a crash, however many batches were committed since', (t) => {
  const nodes = ['a', 'b', 'c'];
  const { lines: recorded, tracing } = recording(nodes);
  const cluster = TestCluster.led(nodes, { tracing });
  cluster.isolate('c');
  write(cluster, 'c', 'hits');
  // The removal of the pending increment never becomes durable.
  cluster.hungDisks.add('c');
  cluster.connectAll();
  for (let i = 0; i < 2 * BATCHES; i += 1) write(cluster, 'c', 'hits');
  cluster.crash('c');
  cluster.connectAll();
  cluster.settle();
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

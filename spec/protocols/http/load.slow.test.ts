/** `POST /load` under faults. */
import test from 'ava';
import * as fc from 'fast-check';
import { type Call, TestService } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { serve } from './harness.ts';
import { load, rowsOf } from './loads.ts';

const DAY = 86_400_000;

test('runs at two of three nodes count each row once, through lost, failed and delayed writes', async (t) => {
  const fault = fc.constantFrom('none', 'none', 'none', 'applied', 'dropped', 'delayed', 'unavailable');
  const property = fc.property(fc.array(fault, { maxLength: 60, size: 'max' }), async (faults) => {
    const clock = { now: Date.UTC(2027, 0) };
    const cluster = TestCluster.led(['a', 'b', 'c'], { clock });
    cluster.crash('c');
    const delayed: Call[] = [];
    const intercept = (call: Call) => {
      const next = faults.pop() ?? 'none';
      if (next === 'none') call.proceed();
      else if (next === 'applied') call.proceed(() => call.respond({ type: 'unknown' }));
      else call.respond(next === 'unavailable' ? { type: next, reason: 'no majority' } : { type: 'unknown' });
      if (next === 'delayed') delayed.push(call);
    };
    const rows = rowsOf(5);
    await Promise.all(
      ['a', 'b'].map(async (node) => {
        const { port, stop } = await serve(t, { cluster, node, intercept });
        while ((await load(port, node === 'a' ? rows : rows.toReversed())).status !== 200);
        await stop(0);
      }),
    );
    clock.now += 8 * DAY;
    cluster.settle();
    await Promise.all(delayed.map((call) => new Promise((done) => call.proceed(done))));
    const service = new TestService({ cluster, node: 'b' });
    for (const { name, amount } of rows)
      t.like(service.run({ type: 'linearizable read', counter: name, all: false }), {
        state: { total: BigInt(amount) },
      });
  });
  await fc.assert(property, { numRuns: 100 });
});

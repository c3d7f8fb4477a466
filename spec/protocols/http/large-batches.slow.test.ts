import test from 'ava';
import { COUNTERS_PER_BATCH, MAX_IMPORT_BODY } from '../../../src/base/limits.ts';
import { Gate } from '../../../src/base/overload/gate.ts';
import { MAX_PARSING_BYTES } from '../../../src/base/runtime/memory.ts';
import { responding } from '../../app/node/test-service.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ask, serve } from './harness.ts';

/** How many of the largest batches fill the budget for parsing. */
const FILLING = Math.ceil(MAX_PARSING_BYTES / MAX_IMPORT_BODY);

/** A gate whose window has room for all batches, as on a fast node. */
const openGate = () => Object.assign(new Gate(new FakeClock()), { hasRoom: () => true });

/** It takes many turns to parse. */
function largest(lastLimit = '9/month'): string {
  const counters = Array.from({ length: COUNTERS_PER_BATCH }, (_, at) => ({
    name: `${at}`,
    amount: 1,
    limit: at === COUNTERS_PER_BATCH - 1 ? lastLimit : '9/month',
  }));
  return JSON.stringify({ counters }).padEnd(MAX_IMPORT_BODY);
}

test('a large batch with a mistake makes room for the next one', async (t) => {
  const { port } = await serve(t);
  for (let i = 0; i <= FILLING; i += 1)
    t.is((await ask(port, 'POST', '/counters', { body: largest('many') })).status, 400);
});

test("past the gate, a small batch doesn't wait for large ones to be parsed", async (t) => {
  const parsing = Promise.withResolvers<void>();
  let reads = 0;
  const { port, service } = await serve(t, {
    gate: openGate(),
    clock: {
      get now() {
        // By then, several batches are partly parsed, and none is done.
        if (++reads === COUNTERS_PER_BATCH / 2) parsing.resolve();
        return 1_800_000_000_000;
      },
    },
    intercept: responding(() => ({ type: 'unknown' })),
  });
  const body = largest();
  const large = Array.from({ length: FILLING }, () => ask(port, 'POST', '/counters', { body }));
  await parsing.promise;
  await Promise.all([...large, ask(port, 'POST', '/counters', { body: 'small 1' })]);
  t.is(service.calls[0], 'increment small 1');
});

test('only a few large batches are half parsed at a time, and the others wait as bytes', async (t) => {
  /** Parsing a counter's bounds reads the clock, so this counts what was parsed before the first batch could start. */
  const parsedBeforeStart = async (batches: number) => {
    let [reads, hasStarted] = [0, false];
    const { port } = await serve(t, {
      gate: openGate(),
      clock: {
        get now() {
          if (!hasStarted) reads += 1;
          return 1_800_000_000_000;
        },
      },
      intercept: (call) => {
        hasStarted = true;
        responding(() => ({ type: 'unknown' }))(call);
      },
    });
    const body = largest();
    const responses = Array.from({ length: batches }, () => ask(port, 'POST', '/counters', { body }));
    for (const { status } of await Promise.all(responses)) t.is(status, 200);
    return reads;
  };
  const [one, many] = [await parsedBeforeStart(1), await parsedBeforeStart(6)];
  t.true(many < 2.5 * one, `${many} reads, and ${one} for one batch`);
});

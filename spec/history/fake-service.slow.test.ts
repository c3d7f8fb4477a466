import test from 'ava';
import { FakeClock } from '../fake-clock.ts';
import { FakeService, type Flaw } from './fake-service.ts';
import { Load } from './load.ts';
import { examine } from './verdict.ts';

const CAUGHT: Readonly<Record<Exclude<Flaw, 'none'>, RegExp>> = {
  'loses a 200': /is lost|inconsistent|go back in time/,
  'loses a 202': /recorded, is lost/,
  'applies an increment twice': /counts an increment twice/,
  'applies a rejected increment': /rejected, is counted/,
  'serves stale reads': /go back in time/,
  'serves stale reads on one node': /consistent_value of stock-\d is \d+ and \d+/,
  'omits its own 202s from reads': /misses increment .* recorded/,
  'returns an old result': /does not include its own/,
  'lets local reads go backward': /is lower than the earlier/,
  'lets local reads diverge': /value of stock-\d at 127.0.0.1:\d+ is not \d+ within/,
  'invents an increment': /no client sent/,
};

/** Each reading is later than the one before, so that the history shows the order of its events. Pauses end at once. */
function orderingClock(): FakeClock {
  let time = 0;
  return Object.assign(new FakeClock(), {
    monotonic: () => ++time,
    pause: async (ms: number) => {
      time += ms;
    },
  });
}

async function judge(flaw: Flaw, seed: number): Promise<readonly string[]> {
  const [service, clock] = [new FakeService(3, flaw), orderingClock()];
  try {
    const targets = await service.listen();
    const load = new Load({ targets, clients: 8, counters: ['stock-1', 'stock-2'], seed, clock });
    load.start();
    await load.succeeds(600);
    service.heal();
    await load.succeeds(200);
    await load.stop();
    return (await examine(targets, load, clock)).violations;
  } finally {
    service.close();
  }
}

test('a correct service passes, even if it returns 202 and 503', async (t) => {
  t.deepEqual(await judge('none', 1), []);
});

for (const [flaw, message] of Object.entries(CAUGHT)) {
  test(`the checkers detect a service that ${flaw}`, async (t) => {
    const violations = await judge(flaw as Flaw, 1);
    t.true(
      violations.some((violation) => message.test(violation)),
      violations.join('\n'),
    );
  });
}

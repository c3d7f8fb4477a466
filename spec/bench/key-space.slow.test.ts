import test from 'ava';
import { increments, KeySpace, PIPELINE } from '../../bench/load/key-space.ts';
import { WrongSum } from '../../bench/load/sums.ts';
import type { PeerClient, SummingPeer } from '../../bench/peers/peer.ts';
import { pausingWith } from '../pausing.ts';

function database(canPipeline: boolean) {
  const values = new Map<string, number>();
  const add = async (name: string) => values.set(name, (values.get(name) ?? 0) + 1);
  const addEach = async (names: readonly string[]) => void (await Promise.all(names.map(add)));
  const client: PeerClient = {
    add,
    ...(canPipeline && { addEach }),
    read: () => Promise.reject(),
    close() {},
  };
  const running: SummingPeer = {
    pids: [],
    connect: async () => client,
    sum: async () => BigInt(values.values().reduce((sum, value) => sum + value, 0)),
    stop: async () => {},
  };
  return { values, running };
}

for (const canPipeline of [true, false]) {
  test(`filling increments each counter once, ${canPipeline ? 'with' : 'without'} pipelines`, async (t) => {
    const { values, running } = database(canPipeline);
    const keys = new KeySpace(2_003);
    await keys.fill(running);
    const expected = Array.from({ length: 2_003 }, (_, index) => [keys.name(index), 1]);
    t.deepEqual(Object.fromEntries(values), Object.fromEntries(expected));
    t.is(keys.total, 2_003n);
  });
}

test('a load stays within its key space, or never repeats a name if the counters are new', async (t) => {
  for (const size of [10, 'new'] as const) {
    const { values, running } = database(true);
    const keys = new KeySpace(size);
    const { workers } = await increments(running, { keys, size: PIPELINE, seed: 1 });
    await Promise.all(workers.map((work) => work()));
    t.is(keys.total, BigInt(workers.length * PIPELINE));
    t.is(values.size, size === 'new' ? workers.length * PIPELINE : size);
  }
});

test('verification waits for a sum that lags, and rejects one that is too high', async (t) => {
  const keys = new KeySpace(1);
  keys.acknowledge(5);
  const sums = [4n, 5n];
  await keys.verify({ sum: async () => sums.shift() ?? null }, pausingWith());
  t.deepEqual(sums, []);
  await t.throwsAsync(keys.verify({ sum: async () => 6n }), {
    instanceOf: WrongSum,
    message: /is 6, but 5 were/,
  });
});

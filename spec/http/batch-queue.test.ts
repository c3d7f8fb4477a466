import { Socket } from 'node:net';
import test from 'ava';
import { Client } from '../../src/auth/access.ts';
import { BatchQueue } from '../../src/http/routes/batch-queue.ts';
import {
  COUNTERS_PER_BATCH,
  MAX_BATCH_INCREMENTS,
  MAX_BATCH_WAIT_MS,
  REQUEST_TIMEOUT_MS,
} from '../../src/limits.ts';
import type { Holder } from '../../src/net/pool.ts';
import { type SheddableCaller, Shedder } from '../../src/net/shedder.ts';
import { eventually } from '../cluster/processes.ts';
import { delayedWrites } from '../node/test-service.ts';
import { ask, serve } from './harness.ts';

const FULL = 'a 1\n'.repeat(COUNTERS_PER_BATCH);
const clientOf = (name: string) => new Client(name, { read: [], add: [], admin: false });

class Watched extends Shedder {
  admitted = 0;
  waitedMs = 0;

  override admit(holder: Holder, caller: SheddableCaller): boolean {
    this.admitted += 1;
    return super.admit(holder, caller);
  }

  override shedsWaiting(caller: SheddableCaller): boolean {
    return super.shedsWaiting(caller, this.waitedMs);
  }
}

for (const [waitedMs, status, outcome] of [
  [REQUEST_TIMEOUT_MS - 1, 200, 'counted'],
  [REQUEST_TIMEOUT_MS, 503, 'not-counted'],
] as const)
  test(`a batch waits for those in flight while a small one passes, and is ${outcome} after ${waitedMs} ms`, async (t) => {
    const [shedder, { intercept, arrived, release }] = [new Watched(), delayedWrites()];
    const { port, service } = await serve(t, { shedder, intercept });
    const post = (body: string) => ask(port, 'POST', '/counters', { body });
    const others = Array.from({ length: MAX_BATCH_INCREMENTS / COUNTERS_PER_BATCH }, () => post(FULL));
    await arrived(MAX_BATCH_INCREMENTS);
    const waiting = post(FULL);
    await eventually('it has arrived', async () => shedder.admitted > others.length || null);
    others.push(post('small 1'));
    await arrived(MAX_BATCH_INCREMENTS + 1);
    t.is(service.calls[MAX_BATCH_INCREMENTS], 'increment small 1');
    shedder.waitedMs = waitedMs;
    service.calls.forEach(release);
    const total = MAX_BATCH_INCREMENTS + 1 + (status === 200 ? COUNTERS_PER_BATCH : 0);
    await arrived(total);
    service.calls.forEach(release);
    t.like(await waiting, { status, headers: { 'counter-outcome': outcome } });
    await Promise.all(others);
    t.is(service.calls.length, total);
  });

test('a batch whose client has given up waits only briefly', (t) => {
  const isShed = (waitedMs: number) => new Shedder().shedsWaiting({ isAbandoned: true }, waitedMs);
  t.deepEqual([MAX_BATCH_WAIT_MS - 1, MAX_BATCH_WAIT_MS].map(isShed), [false, true]);
});

test("a token's batch passes those of a token that has filled the limit", async (t) => {
  const queue = new BatchQueue(new Shedder());
  const [busy, quiet] = [clientOf('busy'), clientOf('quiet')];
  const { promise, resolve } = Promise.withResolvers<void>();
  void queue.run(busy, FULL.length, MAX_BATCH_INCREMENTS, () => promise);
  const admitted = [busy, quiet].map((client) =>
    queue.admit(client, new Socket(), FULL.length).then(() => client.name),
  );
  t.is(await Promise.race(admitted), 'quiet');
  resolve();
  await Promise.all(admitted);
});

test('a batch is shed even if those in flight never end', async (t) => {
  const shedder = new Watched();
  const [queue, client] = [new BatchQueue(shedder), clientOf('only')];
  void queue.run(client, FULL.length, MAX_BATCH_INCREMENTS, () => new Promise(() => {}));
  let isAdmitted = true;
  void queue.admit(client, new Socket(), FULL.length).then((result) => {
    isAdmitted = result;
  });
  await new Promise(setImmediate);
  shedder.waitedMs = REQUEST_TIMEOUT_MS;
  t.true(await eventually('it is shed', async () => !isAdmitted || null));
});

test('a request that is shed while it waits changes nothing, even if its body says `all`', async (t) => {
  const { port, service } = await serve(t, {
    shedder: Object.assign(new Watched(), { waitedMs: REQUEST_TIMEOUT_MS }),
  });
  for (const [fields, outcome] of [
    [{}, 'not-counted'],
    [{ hold: 'h' }, 'unknown'],
  ] as const) {
    const body = JSON.stringify({ all: true, ...fields, counters: [{ name: 'a', amount: 1 }] });
    t.like(await ask(port, 'POST', '/counters', { body }), {
      status: 503,
      headers: { 'counter-outcome': outcome },
    });
  }
  t.deepEqual(service.calls, []);
});

/** The commits and voids that the client retries in the background, after a job's own attempt has failed. */
import assert from 'node:assert';
import { MAX_PER_COUNTER, MAX_SETTLEMENTS, SETTLE_RETRY_MS } from '../../clients/js/src/limits.ts';
import { HoldEnded, type HoldRef, type Quorate } from '../../clients/js/src/quorate.ts';
import { Settlements } from '../../clients/js/src/settlements.ts';
import { forgetful, orphan } from './forgetful.ts';
import { charges, problem, rejected } from './scripted.ts';
import { clock, later, now, pass, sleep, test } from './timeline.ts';

const ORPHANS: Record<string, (client: ReturnType<typeof forgetful>, id?: string) => Promise<unknown>> = {
  'a hold got no response': ({ quorate, fail }, id) => {
    fail();
    return quorate.withHold('a', 1, { id }, () => assert.fail());
  },
  'several holds got no response': ({ quorate, fail }, id) => {
    fail();
    return quorate.withHolds(charges('a', 'b'), { id }, () => assert.fail());
  },
  'a slow hold could not be extended': ({ quorate, world, fail }, id) => {
    world.onPlace = () => {
      clock.freeze(400);
      fail();
    };
    return quorate.withHold('a', 1, { id, ttl: '1s' }, () => assert.fail());
  },
  'the final voids failed': ({ quorate, fail }, id) =>
    quorate.withHolds(charges('a', 'b'), { id }, ({ report }) => {
      report(0);
      fail();
    }),
};

for (const [what, job] of Object.entries(ORPHANS))
  test(`if ${what}, a job's holds are voided after the outage, unless the caller chose their ID`, async (t) => {
    for (const id of [undefined, 'job']) {
      const client = forgetful();
      await later(Promise.allSettled([job(client, id), sleep(3_000)]));
      const { size } = client.live;
      t.true(size > 0);
      await client.recover();
      t.is(client.live.size, id === undefined ? 0 : size);
    }
  });

test("a job's retry with the error's key neither needs twice the capacity nor loses its hold", async (t) => {
  const client = forgetful();
  const { quorate, world, live, voids } = client;
  const id = await orphan(client);
  const retry = () => later(quorate.withHold('a', 1, { id }, () => [...live]));
  t.like(await t.throwsAsync(retry()), { name: 'Unknown', key: id });
  world.fault = null;
  t.deepEqual(await retry(), [`/counter/a/holds/${id}`]);
  await client.recover();
  t.false(voids().some(({ url }) => url.includes(id)));
});

test('voids in the background wait for the end of an outage, and give up in the end', async (t) => {
  const client = forgetful();
  await orphan(client);
  const { length } = client.voids();
  await later(sleep(3_000));
  pass(SETTLE_RETRY_MS);
  await later(sleep(2_000));
  const requests = client.sent.length;
  await client.recover();
  t.deepEqual([client.voids().length, client.sent.length], [length, requests]);
});

for (const [what, job] of Object.entries<
  (quorate: Quorate, name: string, work: () => number) => Promise<number>
>({
  withHold: (quorate, name, work) => quorate.withHold(name, 1, {}, work),
  withHolds: (quorate, name, work) => quorate.withHolds(charges('z', name), {}, work),
}))
  test(`${what} waits for the voids at its own counters, for up to half of its timeout`, async (t) => {
    const client = forgetful();
    const { quorate, world, live } = client;
    const held = () => [...live].filter((path) => path.includes('/a/')).length;
    await orphan(client);
    const from = now();
    const delays: number[] = [];
    world.onPlace = () => void delays.push(now() - from);
    await later(
      Promise.allSettled([
        job(quorate, 'b', held),
        job(quorate, 'a', held),
        sleep(240).then(() => t.is(held(), 1)),
      ]),
    );
    t.deepEqual([delays[0], held()], [0, 2]);
    t.true(now() - from <= 750);
    await later(sleep(600));
    world.fault = null;
    t.is(await later(job(quorate, 'a', held)), 1);
  });

test('voids in the background are retried even if a proxy blocks the probes', async (t) => {
  const client = forgetful();
  await orphan(client);
  const { length } = client.voids();
  await later(sleep(15_000));
  t.true(client.voids().length > length);
});

test('if one hold expires before its job can start, the others are voided', async (t) => {
  const { quorate, world, live, recover } = forgetful();
  world.onPlace = () => {
    clock.freeze(400);
    const expired = problem(409, 'hold-ended', 'refused', { holdStatus: 'expired' });
    world.fault = (one) => (one.url.includes('/a/') && one.method === 'POST' ? expired : rejected)(one);
  };
  await t.throwsAsync(later(quorate.withHolds(charges('a', 'b'), { ttl: '1s' }, () => t.fail())), {
    instanceOf: HoldEnded,
  });
  await recover();
  t.is(live.size, 0);
});

test('waiting for a void does not make the next hold time out, and leave another orphan', async (t) => {
  const client = forgetful();
  await orphan(client);
  client.world.fault = null;
  client.world.latencyMs = 300;
  t.is(await later(client.quorate.withHold('a', 1, {}, () => 'done')), 'done');
});

test('holds that may never have been placed neither displace nor delay one that was', async (t) => {
  const voided: string[] = [];
  const holds = { void: async ({ id }: HoldRef) => void voided.push(id) };
  const settlements = new Settlements(clock, holds as never, undefined as never, 500);
  for (let id = 0; id <= MAX_SETTLEMENTS; id += 1)
    settlements.release({ name: 'a', id: `${id}` }, 'in doubt');
  settlements.release({ name: 'a', id: 'live' }, 'placed');
  await later(sleep(1));
  t.deepEqual([voided[0], voided.length, settlements.has('a')], ['live', MAX_SETTLEMENTS + 1, false]);
});

/** A client whose job has ended in an outage. */
async function unbilled(id?: string) {
  const failures: string[] = [];
  const client = forgetful({
    onCommitFailed: ({ name, amount }, { code }) => failures.push(`${name} ${amount} ${code}`),
  });
  const job = client.quorate.withHolds(charges('a', 'b'), { id }, ({ report }) => {
    report(7);
    client.fail();
    return 'result';
  });
  assert.equal(await later(job), 'result');
  return { ...client, failures };
}

test('a commit is retried through an outage of almost an hour, and flush waits for it', async (t) => {
  for (const id of [undefined, 'job']) {
    const { quorate, world, live, failures } = await unbilled(id);
    const flushed = quorate.flush().then(() => live.size);
    pass(SETTLE_RETRY_MS - 30_000);
    await later(sleep(2_000));
    world.fault = null;
    t.deepEqual([await later(flushed), failures.length], [0, id === undefined ? 2 : 0]);
  }
});

test('a failing commit is reported while it can be repeated, and is still retried', async (t) => {
  const minutesLeft: number[] = [];
  const { quorate, world, live, fail } = forgetful({
    onCommitFailed: ({ repeatBy }) =>
      minutesLeft.push(Math.round((Number(repeatBy) - clock.wall()) / 60_000)),
  });
  await later(quorate.withHold('a', 1, {}, fail));
  pass(15 * 60_000);
  t.deepEqual(minutesLeft, []);
  pass(60_000);
  t.deepEqual(minutesLeft, [45]);
  world.fault = null;
  await later(quorate.flush());
  t.deepEqual([live.size, minutesLeft.length], [0, 1]);
});

test('a commit is given up after an hour, and the application learns of it once', async (t) => {
  const { quorate, sent, failures, recover } = await unbilled();
  const flushed = quorate.flush();
  pass(SETTLE_RETRY_MS);
  await later(Promise.all([flushed, sleep(3_000)]));
  const { length } = sent;
  await recover();
  // Their retries have jitter, so either can be first.
  t.deepEqual([failures.sort(), sent.length], [['a 7 outcome-unknown', 'b 7 outcome-unknown'], length]);
});

test('a flush that is aborted gives up the pending commits, and reports them', async (t) => {
  const { quorate, failures, recover } = await unbilled();
  const deadline = new AbortController();
  clock.setTimeout(() => deadline.abort(), 3_000);
  await later(quorate.flush({ signal: deadline.signal }));
  t.deepEqual(failures, ['a 7 outcome-unknown', 'b 7 outcome-unknown']);
  await recover();
  t.is(await later(quorate.withHold('a', 1, {}, () => 'usable')), 'usable');
  t.is(failures.length, 2);
});

test("a job's live hold is voided ahead of older holds in doubt", async (t) => {
  const { quorate, live, fail, recover, voids } = forgetful();
  const id = await later(
    quorate.withHold('a', 1, {}, async ({ id, report }) => {
      fail();
      report(0);
      await Promise.allSettled(
        Array.from({ length: MAX_PER_COUNTER }, () => quorate.withHold('a', 1, {}, () => {})),
      );
      return id;
    }),
  );
  await later(sleep(600));
  const { length } = voids();
  await recover();
  t.true(voids()[length]?.url.endsWith(id));
  t.is(live.size, 0);
});

/** More calls and jobs than a healthy cluster can serve in time. */
import assert from 'node:assert';
import { once } from 'node:events';
import {
  BACKLOG_MARGIN_MS,
  MAX_ATTEMPTS_IN_FLIGHT,
  MAX_CALLS,
  MAX_PER_COUNTER,
} from '../../clients/js/src/limits.ts';
import { NotCounted, type Quorate, type QuorateOptions, Unknown } from '../../clients/js/src/quorate.ts';
import {
  charges,
  checkOf,
  counted,
  overloaded,
  type Responder,
  rejected,
  type Sent,
  silent,
} from './scripted.ts';
import { clock, fullTest, later, now, pass, scripted, sleep, test } from './timeline.ts';

const LATENCY_MS = 400;

/** A client of healthy nodes that take `world.latency` milliseconds for each request. */
function distant(options: Partial<QuorateOptions> = {}, onRequest = (_: Sent) => {}) {
  const world = { latency: LATENCY_MS, isDown: false };
  const respond: Responder = async (one) => {
    const { url, body } = one;
    if (world.isDown) return rejected(one);
    onRequest(one);
    await sleep(world.latency);
    const hold = { id: 'job', status: 'committed', amount: '1', held: '0' };
    const json = { name: url.split('/')[4], value: '7', slot: 'a', ...hold };
    const parts: object[] = url.includes('/counters?') ? JSON.parse(body).counters : [];
    const counters = parts.map((part) => ({ ...json, ...part }));
    return Response.json({ ...json, counters }, { headers: { 'Counter-Outcome': 'counted' } });
  };
  return {
    world,
    ...scripted(respond, { nodes: ['http://a'], timeout: 2_000, attemptTimeout: 2_000, ...options }),
  };
}

/** Starts `perLatency` calls in each of `rounds` round trips, whether or not earlier ones have ended. */
async function flood(perLatency: number, call: (index: number) => Promise<unknown>, rounds = 10) {
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 8 * rounds; step += 1) {
    for (let at = 0; at < perLatency / 8; at += 1)
      calls.push(
        call(calls.length).then(
          () => null,
          (error) => error,
        ),
      );
    await later(sleep(LATENCY_MS / 8));
  }
  const errors = (await later(Promise.all(calls))).filter((error) => error !== null);
  return { succeeded: calls.length - errors.length, errors };
}

const FLOODS: Record<string, [inFlight: number, (quorate: Quorate, index: number) => Promise<unknown>]> = {
  'writes to one counter': [MAX_PER_COUNTER, (quorate) => quorate.add('a', 1, { max: 9 })],
  'writes to many counters': [MAX_ATTEMPTS_IN_FLIGHT, (quorate, index) => quorate.add(`${index}`)],
  'writes without a key': [
    MAX_ATTEMPTS_IN_FLIGHT,
    (quorate, index) => quorate.add(`${index}`, 1, { key: null }),
  ],
  reads: [MAX_PER_COUNTER, (quorate) => quorate.value('a')],
  checks: [MAX_PER_COUNTER, async (quorate) => assert.ok((await checkOf(quorate)()).ok)],
};

for (const [what, [inFlight, call]] of Object.entries(FLOODS))
  test(`of too many ${what}, those that are sent have enough time left to succeed`, async (t) => {
    const { quorate, sent } = distant();
    const { succeeded, errors } = await flood(3 * inFlight, (index) => call(quorate, index));
    const wasted = sent.filter(({ url }) => !url.endsWith('/readyz')).length - succeeded;
    t.true(succeeded >= 10 * inFlight, `${succeeded} succeeded`);
    t.true(wasted <= inFlight, `${wasted} were sent in vain`);
    t.true(errors.filter((error) => error instanceof Unknown).length <= wasted);
  });

test('commits are sent however late they are', async (t) => {
  const { quorate } = distant();
  const { errors } = await flood(3 * MAX_PER_COUNTER, (index) => {
    const from = now();
    return quorate.commit({ name: 'a', id: `${index}` }).catch(() => assert.ok(now() - from > 1_900));
  });
  t.is(errors.length, 0);
});

async function timeOut(quorate: Quorate): Promise<void> {
  await assert.rejects(later(quorate.add('a')), Unknown);
  // The attempt outlives its call by a moment.
  await later(sleep(100));
}

const addRounds = (quorate: Quorate, rounds: number) =>
  Promise.all(Array.from({ length: rounds * MAX_PER_COUNTER }, () => quorate.add('a', 1, { max: 9 })));

test('a burst that only just fits is not shed, even after a timeout', async (t) => {
  const { quorate, world } = distant({ timeout: 2_200, attemptTimeout: 2_200 });
  world.latency = 3_000;
  await timeOut(quorate);
  world.latency = LATENCY_MS;
  await t.notThrowsAsync(later(addRounds(quorate, 5)));
});

test('a pool of workers whose calls only just fit is not shed, once earlier timeouts are forgotten', async (t) => {
  const { quorate, world } = distant();
  world.latency = 3_000;
  await timeOut(quorate);
  pass(BACKLOG_MARGIN_MS);
  world.latency = LATENCY_MS;
  const work = async () => {
    for (const _ of [1, 2, 3]) await quorate.add('a', 1, { max: 9 });
  };
  await t.notThrowsAsync(later(Promise.all(Array.from({ length: 4 * MAX_PER_COUNTER }, work))));
});

test('once calls have timed out, a backlog leaves a margin for latency that varies', async (t) => {
  const { quorate, world } = distant();
  const { errors } = await flood(3 * MAX_PER_COUNTER, (index) => {
    world.latency = 100 + ((index * 37) % 600);
    return quorate.add('a', 1, { max: 9 });
  });
  const { length } = errors.filter((error) => error instanceof Unknown);
  // One round may time out at each end of the flood.
  t.true(length <= 2 * MAX_PER_COUNTER, `${length} are unknown`);
});

test('a check that is shed fails open if an outage shows within its timeout', async (t) => {
  const noticedAt = now() + 1_800;
  const respond: Responder = async (one) => {
    if (one.url.endsWith('/readyz')) return now() < noticedAt ? new Response() : rejected(one);
    await sleep(750);
    return Response.json({ name: 'a' });
  };
  const { quorate, sent } = scripted(respond, { timeout: 2_000, attemptTimeout: 2_000 });
  const responses = await later(Promise.all(Array.from({ length: 4 * MAX_PER_COUNTER }, checkOf(quorate))));
  t.true(sent.length < 3 * MAX_PER_COUNTER);
  t.true(responses.every(({ ok }) => ok));
});

test('one slow round, as in a failover, does not shed the calls that waited for it', async (t) => {
  const { quorate, world } = distant();
  world.latency = 1_500;
  clock.setTimeout(() => Object.assign(world, { latency: 10 }), 1_000);
  await t.notThrowsAsync(later(addRounds(quorate, 5)));
});

test('calls that have not waited are sent, however slow the earlier ones were', async (t) => {
  const { quorate, world } = distant();
  world.latency = 3_000;
  for (const _ of [1, 2]) await timeOut(quorate);
  world.latency = 10;
  await t.notThrowsAsync(later(addRounds(quorate, 5)));
});

test('a late call is not shed if no other is waiting', async (t) => {
  const { quorate, world } = distant();
  world.latency = 800;
  clock.setTimeout(() => Object.assign(world, { latency: 10 }), 1_200);
  await t.notThrowsAsync(later(Promise.all([addRounds(quorate, 2), quorate.add('a', 1, { max: 9 })])));
});

test('the retry of a write in doubt is not shed', async (t) => {
  const recoversAt = now() + 1_500;
  const respond: Responder = (one) => (now() < recoversAt ? silent : counted)(one);
  const { quorate } = scripted(respond, { timeout: 2_000, attemptTimeout: 750 });
  await t.notThrowsAsync(later(addRounds(quorate, 2)));
});

test('a call that a node has shed is not retried with too little time to finish', async (t) => {
  let isOverloaded = false;
  const respond: Responder = (one) => sleep(800).then(() => (isOverloaded ? overloaded : counted)(one));
  const { quorate, sent } = scripted(respond, { timeout: 2_000, attemptTimeout: 2_000 });
  for (const _ of [1, 2]) await later(quorate.add('a'));
  isOverloaded = true;
  await t.throwsAsync(later(quorate.add('a')), { instanceOf: NotCounted });
  t.is(sent.length, 2 + 2);
});

test('a write that times out in flight does not blame a queue', async (t) => {
  const { quorate } = scripted(silent, { timeout: 200 });
  await t.throwsAsync(later(quorate.add('a')), { message: /had not responded/ });
});

const JOBS: Record<
  string,
  [perLatency: number, (quorate: Quorate, id: string, work: () => void) => Promise<unknown>]
> = {
  'one counter': [2 * MAX_PER_COUNTER, (quorate, id, work) => quorate.withHold('a', 1, { id }, work)],
  'many counters': [2 * MAX_ATTEMPTS_IN_FLIGHT, (quorate, id, work) => quorate.withHold(id, 1, { id }, work)],
  'a shared counter': [
    2 * MAX_PER_COUNTER,
    (quorate, id, work) => quorate.withHolds(charges(id, 'org'), {}, work),
  ],
};

for (const [what, [perLatency, job]] of Object.entries(JOBS))
  fullTest(`of too many jobs under holds on ${what}, all that run are soon committed`, async (t) => {
    const { quorate } = distant();
    let [ran, longestMs] = [0, 0];
    const call = async (index: number) => {
      let ranAt = 0;
      await job(quorate, `${index}`, () => {
        [ran, ranAt] = [ran + 1, now()];
      });
      longestMs = Math.max(longestMs, now() - ranAt);
    };
    const { succeeded } = await flood(perLatency, call, 20);
    t.true(longestMs < 2_000, `a commit took ${longestMs} ms`);
    t.is(succeeded, ran);
    t.true(ran >= 3 * perLatency, `${ran} ran`);
  });

test('requests that name the same counters in opposite orders do not block each other', async (t) => {
  const { quorate } = distant();
  // The first group stops the others halfway, between a and b.
  const calls = ['xy', 'axb', 'bya'].flatMap((names) =>
    Array.from({ length: MAX_PER_COUNTER }, () => quorate.holdAll(charges(...names))),
  );
  await t.notThrowsAsync(later(Promise.all(calls)));
});

test("a backlog of one counter's commits does not delay a hold on another", async (t) => {
  const { quorate } = distant();
  const commits = Array.from({ length: 3_000 }, () => quorate.commit({ name: 'a', id: 'h' }).catch(() => {}));
  const from = now();
  await later(quorate.hold('b', 1));
  t.true(now() - from < 2 * LATENCY_MS, `${now() - from} ms`);
  await later(Promise.all(commits));
});

test('a check that began in an outage fails open even if the cluster is back by its deadline', async (t) => {
  let [isUp, isSlow] = [false, false];
  const respond: Responder = (one) => {
    if (!isUp) return silent(one);
    if (one.url.endsWith('/readyz')) return new Response();
    return isSlow ? silent(one) : Response.json({ name: 'a' });
  };
  const check = checkOf(scripted(respond, { timeout: 1_000 }).quorate);
  t.true((await later(check())).ok);
  const during = check();
  await later(sleep(900));
  isUp = true;
  t.true((await later(check())).ok);
  isSlow = true;
  t.true((await later(during)).ok);
  t.is((await later(check())).status, 503, 'a later timeout at ready nodes is no outage');
});

/** Starts more jobs than can be committed within a timeout. They all end when the function that it returns is called. */
async function runningJobs(quorate: Quorate) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const jobs: Promise<unknown>[] = [];
  for (let round = 0; round < 12; round += 1) {
    for (let at = 0; at < MAX_PER_COUNTER; at += 1)
      jobs.push(
        quorate.withHolds(charges(`${jobs.length}`, 'org'), {}, () => promise).catch(({ name }) => name),
      );
    await later(sleep(LATENCY_MS + 10));
  }
  return async () => {
    resolve();
    return new Set(await later(Promise.all(jobs)));
  };
}

test('jobs that end together are all committed, however long their queue takes', async (t) => {
  const end = await runningJobs(distant().quorate);
  t.deepEqual(await end(), new Set([undefined]));
});

test('in an outage, jobs that end together return within one timeout', async (t) => {
  const { quorate, world } = distant({ onCommitFailed: () => {} });
  const end = await runningJobs(quorate);
  clock.setTimeout(() => Object.assign(world, { latency: 60_000 }), 3_000);
  const from = now();
  t.deepEqual(await end(), new Set([undefined]));
  t.true(now() - from < 3_000 + LATENCY_MS + 2_100, `${now() - from} ms`);
  await quorate.flush({ signal: AbortSignal.abort() });
});

for (const [what, call] of [
  ['addAll', (quorate) => quorate.addAll(charges('user', 'org'))],
  [
    'add',
    (quorate, index) =>
      index % 4 ? quorate.add('user', 1, { max: 9 }) : quorate.addAll(charges('user', 'org')),
  ],
] as const satisfies [string, (quorate: Quorate, index: number) => Promise<unknown>][])
  test(`one user's backlog of ${what} does not starve the others of a shared counter`, async (t) => {
    const { quorate } = distant();
    const backlog = Array.from({ length: 2_000 }, (_, index) => call(quorate, index).catch(() => {}));
    const from = now();
    await later(quorate.addAll(charges('other', 'org')));
    t.true(now() - from < 3 * LATENCY_MS, `${now() - from} ms`);
    await later(Promise.all(backlog));
  });

/** Like `distant`, but holds expire. `lapses` has the requests that came too late. */
function expiring(options: Partial<QuorateOptions> = {}) {
  const expiries = new Map<string, number>();
  const lapses: string[] = [];
  const onRequest = ({ url, body }: Sent) => {
    const { pathname, searchParams } = new URL(url);
    const [, root, name, , id = searchParams.get('hold')] = pathname.split('/');
    const counters: { name?: string }[] = root === 'counters' ? JSON.parse(body).counters : [{ name }];
    for (const key of id === null ? [] : counters.map((one) => `${one.name} ${id}`)) {
      if (now() > (expiries.get(key) ?? now())) lapses.push(url);
      const ttl = Number.parseInt(searchParams.get('ttl') ?? '60000', 10);
      expiries.set(key, Math.max(expiries.get(key) ?? 0, now() + ttl));
    }
  };
  return { lapses, ...distant(options, onRequest) };
}

for (const [what, perLatency, names] of [
  ['one counter', 2 * MAX_PER_COUNTER, () => ['org']],
  ['one counter, at a rate that it can place', MAX_PER_COUNTER - 16, () => ['org']],
  ['a shared counter', MAX_PER_COUNTER - 16, (index) => [`${index}`, 'org']],
] as const satisfies [string, number, (index: number) => string[]][])
  fullTest(`of too many long jobs on ${what}, those that run keep their holds`, async (t) => {
    const { quorate, lapses } = expiring({ timeout: 8_000 });
    const end = sleep(30 * LATENCY_MS);
    let [ran, aborted] = [0, 0];
    const job = (index: number) =>
      quorate.withHolds(charges(...names(index)), { ttl: 4_000 }, async ({ signal }) => {
        ran += 1;
        await end;
        if (signal.aborted) aborted += 1;
      });
    const { succeeded } = await flood(perLatency, job, 25);
    t.deepEqual([lapses.length, aborted, succeeded], [0, 0, ran]);
    t.true(ran >= 3 * MAX_PER_COUNTER, `${ran} ran`);
  });

test('a backlog of commits makes way for a short TTL, and for a call with a timeout', async (t) => {
  const { quorate, lapses } = expiring();
  const end = await runningJobs(quorate);
  const short = quorate.withHold('org', 1, { ttl: 2_400 }, ({ signal }) => sleep(5_000).then(() => signal));
  const commit = sleep(100).then(() => quorate.commit({ name: 'org', id: 'other' }).catch((error) => error));
  await end();
  t.false((await later(short)).aborted);
  t.like(await commit, { status: 'committed' });
  t.deepEqual(lapses, []);
});

test('new holds that wait for commits do not delay other writes to their counter', async (t) => {
  const { quorate } = distant();
  const end = await runningJobs(quorate);
  const writes = sleep(100).then(async () => {
    for (let at = 0; at < MAX_PER_COUNTER; at += 1) quorate.holdAll(charges('org')).catch(() => {});
    const from = now();
    await Promise.allSettled([quorate.add('org'), quorate.addAll(charges('user', 'org'))]);
    return now() - from;
  });
  await end();
  t.true((await writes) < 2 * LATENCY_MS);
});

fullTest('the commits of jobs do not count toward the limit on pending calls', async (t) => {
  const { quorate, world } = distant();
  world.latency = 1;
  const end = sleep(100);
  const jobs = Array.from({ length: MAX_CALLS / 16 + 1 }, (_, job) => {
    const names = Array.from({ length: 16 }, (_, at) => `${job}-${at}`);
    return quorate.withHolds(charges(...names), {}, () => end);
  });
  const commit = sleep(101).then(() => quorate.commit({ name: 'a', id: 'other' }));
  clock.setTimeout(() => Object.assign(world, { latency: 10 }), 99);
  await t.notThrowsAsync(later(Promise.all([...jobs, commit])));
  const last = quorate.withHold('b', 1, {}, async () => {
    const commitOne = () => quorate.commit({ name: 'a', id: 'other' });
    for (let at = 0; at < MAX_CALLS; at += 1) jobs.push(commitOne().then(() => {}));
    await t.throwsAsync(commitOne(), { message: /already pending/ });
  });
  await t.notThrowsAsync(later(last.then(() => Promise.all(jobs))));
});

test('a short TTL grows while the cluster is slow, and shrinks again', async (t) => {
  const { quorate, world, sent, lapses } = expiring();
  world.latency = 1;
  const job = quorate.withHold('a', 1, { ttl: 1_200 }, async ({ signal }) => {
    for (const latency of [300, 700, 1_500, 1, 1, 1]) {
      world.latency = latency;
      await sleep(3_000);
    }
    return signal;
  });
  t.false((await later(job)).aborted);
  t.deepEqual(lapses, []);
  t.regex(`${sent.findLast(({ url }) => url.includes('/extend'))?.url}`, /ttl=1200ms/);
});

test('a TTL grows to whole milliseconds, and not beyond the default', async (t) => {
  for (const [latency, ttl] of [
    [400.25, 2_402],
    [15_000, 60_000],
  ] as const) {
    const onRequest = ({ method }: Sent) => method === 'PUT' && pass(latency - 1);
    const { quorate, world, sent } = distant({ timeout: 20_000, attemptTimeout: 20_000 }, onRequest);
    world.latency = 1;
    await later(
      quorate.withHold('a', 1, { ttl: 1_000 }, () => t.regex(`${sent.at(-1)?.url}`, RegExp(`ttl=${ttl}ms`))),
    );
  }
});

test('a TTL counts from the first attempt of an extension, and a failed one is retried', async (t) => {
  const { quorate, world } = distant({ timeout: 300 });
  world.latency = 100;
  const from = now();
  // The first extension fails, and the second needs a retry.
  for (const [time, isDown] of [
    [900, true],
    [2_010, false],
    [2_900, true],
  ] as const)
    clock.setTimeout(() => Object.assign(world, { isDown }), time);
  const job = quorate.withHold('a', 1, { ttl: 3_000 }, async ({ signal, report }) => {
    report(0);
    await once(signal, 'abort');
    return now() - from;
  });
  t.is(await later(job), 2_000 + 3_000);
});

test('however a job ends, its holds are no longer extended, and its signal is not aborted', async (t) => {
  for (const [failsAt, amount] of [
    [Infinity, 0],
    [Infinity, 1],
    [50, 1],
    [300, 1],
  ] as const) {
    const { quorate, world, sent } = distant({ timeout: 300, onCommitFailed: () => {} });
    world.latency = 100;
    if (failsAt < Infinity) clock.setTimeout(() => Object.assign(world, { isDown: true }), failsAt);
    const job = quorate.withHolds(charges('a', 'b'), { id: 'job', ttl: 1_200 }, ({ signal, report }) => {
      signal.addEventListener('abort', () => t.fail());
      report(amount);
      // An extension is then in flight.
      return sleep(350);
    });
    await later(job.catch(() => sleep(300)));
    const extensions = () => sent.filter(({ url }) => url.includes('/extend')).length;
    const before = extensions();
    await later(sleep(2_000));
    t.is(extensions(), before);
    await quorate.flush({ signal: AbortSignal.abort() });
  }
});

test('jobs that end in an outage get a whole timeout, even if their extensions are queued', async (t) => {
  const { quorate, world } = distant({ timeout: 3_000 });
  world.latency = 1;
  clock.setTimeout(() => Object.assign(world, { isDown: true }), 2_900);
  clock.setTimeout(() => Object.assign(world, { isDown: false }), 6_500);
  const job = (at: number) => quorate.withHolds(charges(`${at}`, 'org'), { ttl: 9_000 }, () => sleep(5_500));
  await t.notThrowsAsync(later(Promise.all(Array.from({ length: 2 * MAX_PER_COUNTER }, (_, at) => job(at)))));
});

test('a steady backlog of extensions starves neither new jobs nor commits', async (t) => {
  const { quorate } = distant({ timeout: 5_000 });
  const end = sleep(16_000);
  const jobs = Array.from({ length: 8 * MAX_PER_COUNTER }, () =>
    quorate.withHold('a', 1, { ttl: 6_000 }, () => end).catch(() => {}),
  );
  await later(sleep(10_000));
  const from = now();
  await later(Promise.all([quorate.withHold('a', 1, {}, () => {}), quorate.commit({ name: 'a', id: 'h' })]));
  t.true(now() - from < 5_000, `${now() - from} ms`);
  await later(Promise.all(jobs));
});

test("the time that a new hold waits in the client doesn't count against its TTL", async (t) => {
  const { quorate, sent } = distant({ timeout: 5_000 });
  const job = () =>
    quorate.withHold('a', 1, { ttl: 1_500 }, ({ signal }) => sleep(1).then(() => signal.throwIfAborted()));
  await later(Promise.all(Array.from({ length: 5 * MAX_PER_COUNTER }, job)));
  t.false(sent.some(({ url }) => url.includes('/extend')));
});

test("a job's commit is retried while other writes succeed, even if probes time out", async (t) => {
  const until = now() + 3_000;
  const { quorate, world } = distant({}, ({ url }) => {
    world.latency = /commit|readyz/.test(url) && now() < until ? 3_000 : 1;
  });
  const other = sleep(1_500).then(() => quorate.add('b'));
  await later(Promise.all([quorate.withHold('a', 1, {}, () => {}), other]));
  await later(quorate.flush());
  t.true(now() < until + 5_000);
});

test('a new hold also waits for later commits, but only while some are overdue', async (t) => {
  for (const [ttl, isLast] of [
    [1_000, true],
    [60_000, false],
  ] as const) {
    const { quorate, world, sent } = distant({ timeout: 5_000 });
    world.latency = 1;
    const jobs = [sleep(100), sleep(200)].flatMap((end) =>
      Array.from({ length: 3 * MAX_PER_COUNTER }, () => quorate.withHold('a', 1, { ttl }, () => end)),
    );
    clock.setTimeout(() => Object.assign(world, { latency: LATENCY_MS }), 90);
    await later(Promise.all([...jobs, sleep(150).then(() => quorate.hold('a', 1))]));
    t.is(sent.at(-1)?.method === 'PUT', isLast);
  }
});

/** How distance and queues affect the choice of a node, and the timeout of an attempt. */
import { AdaptiveTimeout } from '../../clients/js/src/adaptive-timeout.ts';
import type { Item } from '../../clients/js/src/exchange.ts';
import { BUSY_ATTEMPTS, MAX_SURVEY_INTERVAL_MS } from '../../clients/js/src/limits.ts';
import type { QuorateOptions } from '../../clients/js/src/quorate.ts';
import {
  charges,
  checkOf,
  counted,
  failed,
  hostOf,
  overloaded,
  type Responder,
  rejected,
  type Sent,
  silent,
} from './scripted.ts';
import { clock, later, now, scripted, sleep, test } from './timeline.ts';

/** A cluster with these round trips from the client. A test can change `world`. A node at Infinity is frozen, and one at NaN is dead. */
function regions(roundTrips: Record<string, number>, options: Partial<QuorateOptions> = {}) {
  const world = { roundTrips, farthest: 200, leader: 'c', commitMs: 0 };
  const isSurvey = ({ url }: Sent) => url.endsWith('/readyz');
  const respond: Responder = async (one) => {
    const ms = (world.roundTrips[hostOf(one)] ?? 0) + (isSurvey(one) ? 0 : world.commitMs);
    if (Number.isNaN(ms)) return failed('ECONNREFUSED')(one);
    await (ms === Infinity ? silent(one) : sleep(ms));
    const response = Response.json({ value: '7', slot: 'a', counters: [] }, await counted(one));
    if (world.farthest > 0) response.headers.set('Quorate-Distance-Ms', `${world.farthest}`);
    if (hostOf(one) === world.leader) response.headers.set('Quorate-Leader', 'true');
    return response;
  };
  const { quorate, sent, open } = scripted(respond, { attemptTimeout: undefined, ...options });
  /** The nodes that `calls` try, in order. */
  const tried = async (calls: () => Promise<unknown>) => {
    const from = sent.length;
    await later(calls());
    return sent.slice(from).flatMap((one) => (isSurvey(one) ? [] : hostOf(one)));
  };
  const series = async () => {
    for (const name of 'abcdefgh') await quorate.add(name);
  };
  /** The nodes that get lone calls, once a survey has had time to finish. */
  const preferred = async () => {
    await later(series());
    clock.freeze(MAX_SURVEY_INTERVAL_MS);
    await later(quorate.add('a').then(() => sleep(1_100)));
    return [...new Set(await tried(series))].sort().join('');
  };
  return { quorate, world, open, tried, preferred, surveys: () => sent.filter(isSurvey).length };
}

test('across regions, calls spread over the near nodes, and fail over to the next nearest', async (t) => {
  t.is(await regions({ a: 1, b: 35, c: 3 }).preferred(), 'ac');
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 200, c: 100 });
  t.is(await preferred(), 'a');
  world.roundTrips.a = Infinity;
  t.deepEqual(await tried(() => quorate.add('a')), ['a', 'c']);
});

test('a lone caller moves to the leader only for as long as it is busy', async (t) => {
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 1, c: 1 });
  world.farthest = 0;
  const busy = async () => {
    for (let at = 0; at < 300; at += 1) await quorate.add(`${at}`);
  };
  t.deepEqual((await tried(busy)).slice(-20), Array(20).fill('c'));
  clock.freeze(2_000);
  t.is(await preferred(), 'abc');
});

test('a near node that comes up later is found', async (t) => {
  const { world, preferred } = regions({ a: Infinity, b: 20, c: 100 });
  t.is(await preferred(), 'b');
  world.roundTrips.a = 1;
  t.is(await preferred(), 'a');
});

test('within a data center, nothing is measured, and a frozen node costs half a second', async (t) => {
  const { quorate, world, preferred, surveys } = regions({ a: 1, b: 35, c: 3 });
  world.farthest = 0;
  t.is(await preferred(), 'abc');
  world.roundTrips.a = Infinity;
  const from = now();
  await later(Promise.all([...'abcdefgh'].map((name) => quorate.add(name))));
  t.true(now() - from > 500 && now() - from < 600, `${now() - from}`);
  t.is(surveys(), 0);
});

test('the client follows a cluster that moves into one data center', async (t) => {
  const { world, preferred } = regions({ a: 1, b: 35, c: 50 });
  t.is(await preferred(), 'a');
  Object.assign(world, { farthest: 0, roundTrips: { a: 1, b: 35, c: Number.NaN } });
  t.regex(await preferred(), /^ab/);
});

test('a busy client sends its writes to a distant leader, but not its reads', async (t) => {
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 200, c: 100 });
  for (const leader of 'cba') {
    world.leader = leader;
    await preferred();
    const burst = Promise.all(Array.from({ length: BUSY_ATTEMPTS }, (_, at) => quorate.value(`${at}`)));
    await new Promise(setImmediate);
    const calls = () => Promise.all([quorate.value('a'), quorate.add('a'), burst]);
    t.deepEqual((await tried(calls)).sort(), ['a', leader]);
  }
});

test('attempts get more time across regions, even before the first response', async (t) => {
  const { quorate, world, tried } = regions({ a: 1, b: 200, c: 100 });
  world.commitMs = 1_200;
  t.is((await tried(() => quorate.add('a'))).length, 2);
  t.deepEqual(await tried(() => quorate.add('a')), ['a']);
});

for (const [title, fault, options, ms] of [
  ['a call fails over from a frozen node after one ping', { roundTrips: { a: Infinity } }, {}, 600],
  ['a short call also leaves a frozen node', { roundTrips: { a: Infinity } }, { timeout: 1_000 }, 600],
  ['a call fails over from a slow node after one ping', { roundTrips: { a: 1_200 } }, {}, 600],
  ['a responsive node gets ten more round trips', { commitMs: Infinity }, { timeout: 9_000 }, 2_500],
  ['half of the timeout is kept for other nodes', { commitMs: Infinity }, { timeout: 2_400 }, 1_200],
  ['a given attemptTimeout is fixed', { commitMs: Infinity }, { attemptTimeout: 300 }, 300],
] as const)
  test(`across regions, ${title}`, async (t) => {
    const { quorate, world, preferred, surveys } = regions({ a: 1, b: 20, c: 100 }, options);
    await preferred();
    clock.freeze(MAX_SURVEY_INTERVAL_MS);
    await later(quorate.add('a').then(() => sleep(300)));
    Object.assign(world, fault);
    const [from, before] = [now(), surveys()];
    const calls = Promise.all([quorate.add('a'), quorate.add('b')]);
    await later(sleep(1));
    world.commitMs = 0;
    await later(calls);
    t.true(now() - from > ms && now() - from < ms + 70, `${now() - from}`);
    t.true(surveys() - before <= ms / 500, 'the calls share their pings');
  });

test('across regions, an attempt is not abandoned for a retry that has too little time', async (t) => {
  const { quorate, world, preferred, tried } = regions({ a: 1, b: 200, c: 100 }, { timeout: 1_000 });
  await preferred();
  world.commitMs = 900;
  for (const call of [() => quorate.add('a'), checkOf(quorate)]) t.deepEqual(await tried(call), ['a']);
});

for (const [farthest, commitMs] of [
  [20, 1_800],
  [200, 4_000],
])
  test(`at ${farthest} ms between nodes, an all-or-nothing request gets time for all its steps`, async (t) => {
    const { quorate, world, preferred, tried } = regions({ a: 1, b: 20, c: 20 });
    Object.assign(world, { farthest });
    await preferred();
    Object.assign(world, { commitMs });
    t.deepEqual(await tried(() => quorate.addAll(charges('a', 'b'))), ['a']);
  });

/** Nodes in one data center. A counter finishes an all-or-nothing request every 40 ms, even if the client has abandoned it. */
function busyCounter(options: Partial<QuorateOptions> = { attemptTimeout: undefined }) {
  let idleAt = 0;
  const world = { frozen: '', pauseMs: 0 };
  const { quorate, sent } = scripted(async (one) => {
    if (hostOf(one) === world.frozen) return silent(one);
    idleAt = Math.max(now(), idleAt) + 40;
    await sleep(idleAt - now());
    clock.freeze(world.pauseMs);
    const counters = [{ name: 'org', value: '7', slot: 'a' }];
    return Response.json({ counters }, { headers: { 'Counter-Outcome': 'counted' } });
  }, options);
  const burst = (length: number) =>
    later(Promise.allSettled(Array.from({ length }, () => quorate.addAll(charges('org')))));
  return { world, sent, burst };
}

test('all-or-nothing requests are not retried while their node works through its queue', async (t) => {
  const { sent, burst } = busyCounter();
  t.deepEqual(new Set((await burst(100)).map(({ status }) => status)), new Set(['fulfilled']));
  t.is(sent.length, 100);
});

test('a given attemptTimeout does not grow with the queue', async (t) => {
  const { sent, burst } = busyCounter({ attemptTimeout: 500 });
  await burst(20);
  t.true(sent.length > 20);
});

test('a pause of the application does not count as the latency of a queue', async (t) => {
  const { world, sent, burst } = busyCounter();
  world.pauseMs = 60_000;
  await burst(1);
  Object.assign(world, { pauseMs: 0, frozen: hostOf(sent[0] as Sent) });
  const from = now();
  await burst(1);
  t.true(now() - from > 500 && now() - from < 600, `${now() - from}`);
});

for (const [when, length, pauseMs, ms] of [
  ['just after a queue', 20, 0, 1_600],
  ['just after a long queue', 100, 0, 2_500],
  ['long after a queue', 20, 1_600, 500],
] as const)
  test(`${when}, an all-or-nothing request leaves a frozen node after ${ms} ms`, async (t) => {
    const { world, sent, burst } = busyCounter();
    await burst(length);
    world.frozen = hostOf(sent[0] as Sent);
    clock.freeze(pauseMs);
    const from = now();
    t.like(await burst(1), [{ status: 'fulfilled' }]);
    t.true(now() - from > ms && now() - from < ms + 100, `${now() - from}`);
  });

for (const [title, respond, isAll, ms] of [
  ['an overloaded response extends', overloaded, true, 800],
  ['a failure does not extend', rejected, true, 500],
  ['a response to a single add does not extend', counted, false, 500],
] as const)
  test(`${title} the timeout of other attempts`, async (t) => {
    const from = now();
    let retriedAt: number | undefined;
    const { quorate, sent } = scripted(
      (one) => {
        if (one === sent[0]) return sleep(400).then(() => respond(one));
        if (one !== sent[1] && one.key === sent[1]?.key) retriedAt ??= now();
        return silent(one);
      },
      { attemptTimeout: undefined },
    );
    const call = (key: string) =>
      isAll ? quorate.addAll(charges('org'), { key }) : quorate.add('org', 1, { key });
    await later(Promise.allSettled([call('first'), sleep(1).then<unknown>(() => call('second'))]));
    const waited = (retriedAt ?? Infinity) - from;
    t.true(waited > ms && waited < ms + 100, `${waited}`);
  });

test('surveys start after a second, and back off exponentially', async (t) => {
  const { quorate, surveys } = regions({ a: 1, b: 1, c: 1 });
  for (const name of 'abc') await later(quorate.add(name));
  t.is(surveys(), 0);
  for (let second = 0; second < 100; second += 1) {
    clock.freeze(1_000);
    await later(quorate.add('a').then(() => sleep(5)));
  }
  // After 1, 3, 7, 15, 31, 61 and 91 seconds.
  t.is(surveys(), 7 * 3 * 2);
});

test('neither a dead node nor one whose latency has risen is preferred', async (t) => {
  const { world, preferred } = regions({ a: Number.NaN, b: 20, c: 22 });
  t.is(await preferred(), 'bc');
  world.roundTrips.b = 60;
  t.is(await preferred(), 'bc');
  t.is(await preferred(), 'c');
});

test('checks go to a distant leader until its first reply as a follower, and writes without a key never', async (t) => {
  const { quorate, world, tried, preferred } = regions({ a: 1, b: 200, c: 100 });
  await preferred();
  const whileBusy = async (call: () => Promise<unknown>) => {
    const burst = Promise.all(Array.from({ length: BUSY_ATTEMPTS }, (_, at) => quorate.value(`${at}`)));
    await new Promise(setImmediate);
    return (await tried(() => Promise.all([call(), burst]))).join();
  };
  t.is(await whileBusy(() => quorate.add('a', 1, { key: null })), 'a');
  world.leader = 'b';
  for (const node of 'ca') t.is(await whileBusy(checkOf(quorate)), node);
});

test('across regions, a check fails open soon after its timeout', async (t) => {
  const { quorate, world, preferred } = regions({ a: 1, b: 200, c: 100 }, { timeout: 2_000 });
  await preferred();
  world.roundTrips = { a: Infinity, b: Infinity, c: Infinity };
  const from = now();
  t.is((await later(checkOf(quorate)())).status, 200);
  t.true(now() - from < 2_100, `${now() - from}`);
});

test('an attempt stops waiting for a node that fails during its extra time', async (t) => {
  const { quorate, world, preferred } = regions({ a: 1, b: 20, c: 100 });
  await preferred();
  world.commitMs = Infinity;
  const [from, call] = [now(), quorate.add('a')];
  await later(sleep(700));
  Object.assign(world, { commitMs: 0, roundTrips: { a: Number.NaN } });
  await later(call);
  t.true(now() - from < 1_100, `${now() - from}`);
});

test('a survey during an outage leaves no request open, and the distances apply again right after it', async (t) => {
  const { quorate, world, preferred, tried, open } = regions({ a: 1, b: 20, c: 30 }, { timeout: 100 });
  await preferred();
  clock.freeze(MAX_SURVEY_INTERVAL_MS);
  world.roundTrips = { a: Infinity, b: Infinity, c: Infinity };
  await later(quorate.add('a').catch(() => sleep(2_100)));
  t.is(open.size, 0);
  world.roundTrips = { a: 1, b: 1, c: 1 };
  await later(quorate.add('a'));
  for (const name of 'abcd') t.deepEqual(await tried(() => quorate.add(name)), ['a']);
});

for (const [title, farthest, pings, ms] of [
  ['quick responses to others do not use up the half that is kept for a retry', 80, [], 2_500],
  ['one failed ping ends the allowance for distance', 200, [0], 1_200],
] as const)
  test(`across regions, ${title}`, async (t) => {
    const results: number[] = [...pings];
    const timeout = new AdaptiveTimeout(clock, {
      farthestMs: () => farthest,
      extraMs: async () => results.shift() ?? 10 * farthest,
    });
    const start = now();
    const item = { sender: { steps: 3 }, timeoutMs: 500, deadline: start + 5_000 } as Item;
    let waited = 0;
    clock.freeze(item.timeoutMs);
    timeout.extend(item, start, () => {
      waited = now() - start;
    });
    while (waited === 0) {
      timeout.record(item, now() - 600);
      await later(sleep(100));
    }
    t.true(waited >= ms && waited < ms + 50, `${waited}`);
  });

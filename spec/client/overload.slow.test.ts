/** What the client does when nodes shed its calls or fall behind. */
import type { ExecutionContext } from 'ava';
import {
  CONGESTION,
  MAX_ATTEMPTS_IN_FLIGHT,
  MAX_BATCH_DELAY_MS,
  MAX_CALLS,
  MAX_PER_COUNTER,
  MIN_CONCURRENCY,
  SMALL_BATCH,
} from '../../clients/js/src/limits.ts';
import { NotCounted, Quorate, type QuorateOptions, Unknown } from '../../clients/js/src/quorate.ts';
import {
  counted,
  failed,
  hostOf,
  overloaded,
  problem,
  type Responder,
  rejected,
  type Sent,
  silent,
} from './scripted.ts';
import { clock, later, now, pass, scripted, sleep, test } from './timeline.ts';

/** Makes each random pause almost as long as it can be. */
function withoutJitter(t: ExecutionContext): void {
  const { random } = Math;
  Math.random = () => 0.99;
  t.teardown(() => Object.assign(Math, { random }));
}

const CALLS = 200;
const burst = (call: (name: string) => Promise<unknown>) =>
  later(Promise.allSettled(Array.from({ length: CALLS }, (_, at) => call(`counter-${at}`))));
const endings = (results: PromiseSettledResult<unknown>[]) => [
  ...new Set(results.map((result) => (result.status === 'rejected' ? result.reason.name : 'ok'))),
];

for (const [kind, call, error] of [
  ['writes', (quorate, name) => quorate.add(name, 1), 'NotCounted'],
  ['writes without a key', (quorate, name) => quorate.add(name, 1, { key: null }), 'NotCounted'],
  ["writes with the caller's key", (quorate, name) => quorate.add(name, 1, { key: 'own' }), 'Unknown'],
  ['reads', (quorate, name) => quorate.get(name), 'QuorateError'],
] as const satisfies [string, (quorate: Quorate, name: string) => unknown, string][])
  test(`retries of ${kind} add at most a tenth while all nodes are overloaded`, async (t) => {
    const responses = { now: overloaded };
    const { quorate, sent } = scripted((one) => responses.now(one), { timeout: 3_000 });
    t.deepEqual(endings(await burst((name) => call(quorate, name))), [error]);
    t.true(sent.length <= 1.1 * CALLS, `${sent.length} attempts`);
    responses.now = counted;
    const from = now();
    t.deepEqual(endings(await burst((name) => call(quorate, name))), ['ok']);
    t.is(now(), from);
  });

test('calls move from an overloaded node to the others before its Retry-After', async (t) => {
  const { quorate, sent } = scripted((one) => (hostOf(one) === 'a' ? overloaded : counted)(one));
  const from = now();
  t.deepEqual(endings(await burst((name) => quorate.add(name, 1))), ['ok']);
  t.true(now() - from < 1_000, `${now() - from} ms`);
  sent.length = 0;
  await burst((name) => quorate.add(name, 1));
  t.false(sent.map(hostOf).includes('a'));
});

test('calls that were shed succeed once a brief overload is over', async (t) => {
  const until = now() + 300;
  const { quorate } = scripted((one) => (now() < until ? overloaded : counted)(one));
  t.deepEqual(endings(await burst((name) => quorate.add(name, 1))), ['ok']);
});

for (const [kind, call] of [
  ['commit', (quorate) => quorate.commit({ name: 'seats', id: 'h' })],
  ['void', (quorate) => quorate.void({ name: 'seats', id: 'h' })],
  ['hold extension', (quorate) => quorate.extend({ name: 'seats', id: 'h' })],
  ['grant', (quorate) => quorate.grantCredits('seats', 'g', 1)],
  ['revocation', (quorate) => quorate.revokeCredits('seats', 'g')],
  ['plan change', (quorate) => quorate.setPlan('seats', { plan: 'pro' })],
  ['cleared plan', (quorate) => quorate.clearPlan('seats')],
] as const satisfies [string, (quorate: Quorate) => Promise<unknown>][])
  test(`a ${kind} does not wait for the adds that nodes are shedding`, async (t) => {
    const isAdd = ({ url }: Sent) => url.includes('?max');
    const invalid = problem(400, 'bad-request', 'not-counted');
    const { quorate } = scripted((one) => (isAdd(one) ? overloaded : invalid)(one), { timeout: 200 });
    const adds = Array.from({ length: MAX_CALLS }, () => quorate.add('seats', 1, { max: 9 }).catch(() => {}));
    const from = now();
    await t.throwsAsync(later<unknown>(call(quorate)), { code: 'bad-request' });
    t.true(now() - from <= MAX_BATCH_DELAY_MS, `${now() - from} ms`);
    pass(200);
    await Promise.all(adds);
  });

const slowly: Responder = (one) => sleep(100).then(() => counted(one));

/** Adds to `perSecond` different counters for `seconds`, and counts how the calls end. */
async function offer(quorate: Quorate, perSecond: number, seconds: number) {
  const counts = { ok: 0, NotCounted: 0, Unknown: 0 };
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 20 * seconds; step += 1) {
    for (let at = 0; at < perSecond / 20; at += 1)
      calls.push(
        quorate.add(`counter-${calls.length}`).then(
          () => counts.ok++,
          ({ name }) => counts[name as 'Unknown']++,
        ),
      );
    await later(sleep(50));
  }
  await later(Promise.all(calls));
  return counts;
}

/** Serves `perSecond` attempts in order, even abandoned ones. One that would wait for `shedAfterMs` is shed, at a third of the cost. */
function withCapacity(perSecond: number, shedAfterMs: number): Responder {
  let freeAt = 0;
  return (one) => {
    const isShed = freeAt - now() > shedAfterMs;
    freeAt = Math.max(freeAt, now()) + 1_000 / perSecond / (isShed ? 3 : 1);
    return sleep(isShed ? shedAfterMs : freeAt - now()).then(() => (isShed ? overloaded : counted)(one));
  };
}

test('at three times the capacity, the excess stays in the client', async (t) => {
  withoutJitter(t);
  const { quorate } = scripted(withCapacity(200, 250), { timeout: 2_000 });
  await offer(quorate, 600, 4);
  const counts = await offer(quorate, 600, 8);
  t.true(counts.ok >= 0.9 * 200 * 8 && counts.Unknown <= 0.05 * 600 * 8, JSON.stringify(counts));
  t.like(await offer(quorate, 100, 1), { ok: 100 });
});

test('a slow disk does not lower the concurrency', async (t) => {
  const { quorate } = scripted((one) => sleep(600).then(() => counted(one)), { timeout: 1_000 });
  for (const _ of [1, 2])
    t.deepEqual(endings(await burst((name) => quorate.add(name, 1, { key: null }))), ['ok']);
});

test('a small share of shed calls does not lower the concurrency', async (t) => {
  withoutJitter(t);
  const respond: Responder = (one) => (/[05]0$/.test(one.url) ? overloaded : slowly)(one);
  const { quorate } = scripted(respond, { nodes: ['http://a'], timeout: 200 });
  t.like(await offer(quorate, 1_000, 2), { NotCounted: 39, Unknown: 0 });
});

/** A client whose nodes have just shed a burst, and now respond as given. */
async function congested(after: Responder, options: Partial<QuorateOptions> = {}) {
  let respond = overloaded;
  const client = scripted((one) => respond(one), { nodes: ['http://a'], ...options });
  await burst((name) => client.quorate.add(name));
  [respond, client.sent.length] = [after, 0];
  return client;
}

test('the concurrency limit of an idle client expires', async (t) => {
  const { quorate } = await congested(slowly, { timeout: 200 });
  pass(CONGESTION.ms);
  await t.notThrowsAsync(later(addToMany(quorate, 500)));
});

test('a read that waits for the concurrency limit keeps to its timeout', async (t) => {
  const respond: Responder = (one) => sleep(400).then(() => (one.method === 'GET' ? rejected : counted)(one));
  const { quorate } = await congested(respond, { timeout: 1_000 });
  const from = now();
  // Its retry queues behind them.
  const adds = sleep(300).then(() =>
    Promise.allSettled(Array.from({ length: 100 }, (_, at) => quorate.add(`${at}`))),
  );
  await t.throwsAsync(later(quorate.get('seats')));
  t.true(now() - from <= 1_010, `${now() - from} ms`);
  await later(adds);
});

const addToMany = (quorate: Quorate, length: number) =>
  Promise.all(Array.from({ length }, (_, at) => quorate.add(`counter-${at}`)));

test('the backlog of the only overloaded node moves to the others', async (t) => {
  withoutJitter(t);
  const respond: Responder = (one) =>
    hostOf(one) === 'a' ? sleep(50).then(() => overloaded(one)) : slowly(one);
  const { quorate, sent } = scripted(respond, { timeout: 1_000 });
  const results = await later(
    Promise.allSettled(Array.from({ length: 4_000 }, (_, at) => quorate.add(`${at}`))),
  );
  const failures = results.filter(({ status }) => status === 'rejected');
  // Those that the node has shed depend on the retry budget.
  const shed = sent.filter((one) => hostOf(one) === 'a');
  t.true(failures.length <= shed.length && shed.length < 1_000, `${failures.length} of ${shed.length}`);
});

test('a backlog that has moved to a frozen node does not fail over to that node', async (t) => {
  withoutJitter(t);
  const responders: Record<string, Responder> = {
    a: (one) => sleep(50).then(() => overloaded(one)),
    b: silent,
  };
  const { quorate, sent } = scripted((one) => (responders[hostOf(one)] ?? slowly)(one), { timeout: 1_000 });
  await later(
    Promise.allSettled(Array.from({ length: 4_000 }, (_, at) => quorate.add(`${at}`, 1, { key: null }))),
  );
  t.is(sent.filter((one) => hostOf(one) === 'b').length, MAX_ATTEMPTS_IN_FLIGHT);
});

test('a node with a full disk does not attract the backlog of the others', async (t) => {
  withoutJitter(t);
  const full: Responder = (one) => sleep(5).then(() => problem(503, 'disk-full', 'not-counted')(one));
  const nodes = ['http://a', 'http://b', 'http://c'];
  const { quorate, sent } = await congested((one) => (hostOf(one) === 'b' ? full : slowly)(one), { nodes });
  pass(1_000);
  t.deepEqual(endings(await burst((name) => quorate.add(name))), ['ok']);
  const urls = sent.filter((one) => hostOf(one) === 'b').map(({ url }) => url);
  t.is(urls.length, new Set(urls).size);
});

test('overloaded counters do not lower the concurrency of the others', async (t) => {
  const hot: Responder = async (one) => {
    const response = await overloaded(one);
    response.headers.set('Counter-Overloaded', 'true');
    return response;
  };
  const { quorate } = scripted((one) => (one.url.includes('hot') ? hot : slowly)(one), {
    nodes: ['http://a'],
    timeout: 400,
  });
  await burst((name) => quorate.add(`hot-${name}`));
  await t.notThrowsAsync(later(addToMany(quorate, 500)));
});

test('a batch that a node leaves unanswered moves to the next nodes in batches', async (t) => {
  const { quorate, sizes } = scripted((one) => (hostOf(one) === 'a' ? silent : slowly)(one));
  await later(addToMany(quorate, 300));
  t.true(sizes.length <= 10, `each request takes a connection: ${sizes}`);
});

for (const [length, timeout, batches] of [
  [SMALL_BATCH, 5_000, 1],
  [SMALL_BATCH + 1, 5_000, 2],
  [SMALL_BATCH + 1, 1_000, 1],
] as const)
  test(`${length} calls with ${timeout} ms go alone if their batches stay unanswered`, async (t) => {
    const { quorate, sizes } = scripted((one) => (sizes.at(-1) === 1 ? counted : silent)(one), { timeout });
    await later(Promise.all(Array.from({ length }, () => quorate.add('seats', 1, { max: 99 }))));
    t.deepEqual(sizes, [...Array(batches).fill(length), ...Array(length).fill(1)]);
  });

test('one timeout does not disturb the backlog of a node that answers other requests', async (t) => {
  const { quorate, sent } = scripted((one) => (one.url.includes('stuck') ? silent : slowly)(one), {
    nodes: ['http://a'],
    timeout: 2_000,
  });
  const stuck = t.throwsAsync(quorate.add('stuck', 1, { key: null }));
  await later(sleep(1));
  const names = Array.from({ length: 8 * MAX_ATTEMPTS_IN_FLIGHT }, (_, at) => `${at}`);
  await later(Promise.all([stuck, ...names.map((name) => quorate.add(name))]));
  t.true(sent.slice(1).every(({ url }, at) => url.endsWith(`/${at}`)));
});

test('a node that hangs soon after it has answered another request gets no more of its backlog', async (t) => {
  const { quorate, sent } = scripted((one) => (one.url.includes('quick') ? counted : silent)(one), {
    nodes: ['http://a'],
    timeout: 580,
  });
  const add = (name: string) => quorate.add(name, 1, { key: null }).catch(() => {});
  const addAll = (length: number) => Array.from({ length }, (_, at) => add(`${length}-${at}`));
  const first = addAll(MAX_ATTEMPTS_IN_FLIGHT / 2);
  await later(sleep(1).then(() => add('quick')));
  await later(Promise.all([...first, ...addAll(2_000)]));
  t.is(sent.length, 1 + MAX_ATTEMPTS_IN_FLIGHT);
});

test('a stuck counter leaves connections for the other requests that travel alone', async (t) => {
  const { quorate, sent } = scripted(silent, { nodes: ['http://a'], timeout: 200 });
  const addAll = (name: string) => quorate.addAll([{ name, amount: 1 }]);
  const stuck = Array.from({ length: 2 * MAX_PER_COUNTER }, () => addAll('stuck'));
  await later(sleep(1));
  await later(Promise.allSettled([...stuck, addAll('other')]));
  t.true(sent.some(({ body }) => body.includes('other')));
});

/** A client whose calls wait for three quarters of their timeout, because each that ends is replaced. */
async function withStandingQueue(t: ExecutionContext, respond: Responder): Promise<Quorate> {
  const { quorate } = scripted(respond, { nodes: ['http://a'], timeout: 800 });
  let isOver = false;
  const callers = Array.from({ length: 6 * MAX_ATTEMPTS_IN_FLIGHT }, async (_, at) => {
    while (!isOver) await quorate.add(`counter-${at}`).catch(() => {});
  });
  t.teardown(async () => {
    isOver = true;
    await later(Promise.all(callers));
  });
  return quorate;
}

test('adds that have waited for the previous sum do not wait for a backlog again', async (t) => {
  const quorate = await withStandingQueue(t, slowly);
  const adds = Array.from({ length: 10 }, (_, at) => sleep(50 + 50 * at).then(() => quorate.add('hot')));
  await t.notThrowsAsync(later(Promise.all(adds)));
});

test('the retry of a write that is in doubt does not wait for a backlog again', async (t) => {
  const responders = [problem(520, 'outcome-unknown', 'unknown')];
  const quorate = await withStandingQueue(t, (one) =>
    ((one.url.includes('seats') && responders.shift()) || slowly)(one),
  );
  await t.notThrowsAsync(later(sleep(150).then(() => quorate.add('seats'))));
});

test('after an overload, the concurrency grows back, and commits do not wait for that', async (t) => {
  const { quorate, sent } = await congested(slowly);
  const adds = addToMany(quorate, 2_000);
  const commits = Array.from({ length: 300 }, (_, at) =>
    quorate.commit({ name: `${at}`, id: 'h' }).catch(() => {}),
  );
  await later(sleep(50));
  t.is(sent.length, MIN_CONCURRENCY + commits.length);
  await later(Promise.all([adds, ...commits]));
});

test('a commit overtakes the adds to other counters that are queued for a slow node', async (t) => {
  const invalid = problem(400, 'bad-request', 'not-counted');
  const { quorate } = scripted((one) => (one.url.includes('commit') ? invalid : slowly)(one), {
    nodes: ['http://a'],
  });
  const adds = Array.from({ length: 2_000 }, (_, at) => quorate.add(`counter-${at}`));
  await later(sleep(10));
  const from = now();
  await t.throwsAsync(later(quorate.commit({ name: 'seats', id: 'h' })), { code: 'bad-request' });
  t.true(now() - from <= 100 + MAX_BATCH_DELAY_MS, `${now() - from} ms`);
  await later(Promise.all(adds));
});

test('a commit also overtakes them at a node that takes no batches', async (t) => {
  const fetch = async (url: unknown) => {
    if (String(url).endsWith('/batch')) return new Response(null, { status: 404 });
    await sleep(100);
    return counted({} as Sent);
  };
  const quorate = new Quorate({ nodes: ['http://a'], fetch }, clock);
  const adds = Array.from({ length: 2_000 }, (_, at) => quorate.add(`counter-${at}`));
  await later(sleep(50));
  const from = now();
  await later(quorate.commit({ name: 'seats', id: 'h' }).catch(() => {}));
  t.true(now() - from <= 200, `${now() - from} ms`);
  await later(Promise.all(adds));
});

for (const [kind, write, read] of [
  ['commits', (quorate, name) => quorate.commit({ name, id: 'h' }), (quorate) => quorate.get('seats')],
  ['grants', (quorate, name) => quorate.grantCredits(name, 'g', 1), (quorate) => quorate.getPlan('seats')],
] as const satisfies [string, ...((quorate: Quorate, name: string) => Promise<unknown>)[]][])
  test(`a backlog of ${kind} does not starve a read`, async (t) => {
    const { quorate, sent } = scripted(slowly, { nodes: ['http://a'] });
    const writes = Array.from({ length: 3_000 }, (_, at) => write(quorate, `counter-${at}`).catch(() => {}));
    await later(sleep(10));
    await later(Promise.all([read(quorate).catch(() => {}), ...writes]));
    const at = sent.findIndex(({ url }) => url.includes('seats'));
    t.true(at >= 0 && at < 1_100, `it was request ${at}`);
  });

test('an overloaded node is preferred to one that has failed, and gets its Retry-After', async (t) => {
  const times: number[] = [];
  const { quorate, sent } = scripted(
    (one) => {
      if (hostOf(one) === 'a') return failed('ECONNREFUSED')(one);
      times.push(now());
      return overloaded(one);
    },
    { nodes: ['http://a', 'http://b'], timeout: 1_900 },
  );
  await t.throwsAsync(later(quorate.add('seats', 1)), { instanceOf: NotCounted });
  t.true(sent.filter((one) => hostOf(one) === 'a').length <= 1);
  t.true(times.length === 2 && (times[1] as number) - (times[0] as number) >= 1_000, `${times}`);
});

test('an overloaded reply does not settle an earlier attempt that was lost', async (t) => {
  const responses = [failed('ECONNRESET')];
  const { quorate } = scripted((one) => (responses.shift() ?? overloaded)(one), { timeout: 500 });
  await t.throwsAsync(later(quorate.add('seats', 1)), { instanceOf: Unknown });
});

test('a call that was not shed itself fails over even if the retry budget is spent', async (t) => {
  const responses: Responder[] = [() => sleep(50).then(() => Promise.reject(new Error('reset'))), counted];
  const { quorate } = scripted(
    (one) => (one.url.includes('seats') ? (responses.shift() as Responder) : overloaded)(one),
    { timeout: 400 },
  );
  const added = quorate.add('seats', 1);
  pass(1);
  await new Promise(setImmediate);
  await Promise.all([burst((name) => quorate.get(name)), t.notThrowsAsync(added)]);
});

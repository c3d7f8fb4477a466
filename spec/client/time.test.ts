/** Timeouts, retries and failover. */
import assert from 'node:assert';
import { COOLDOWN_MS, PLAN_ATTEMPTS } from '../../clients/js/src/limits.ts';
import {
  HoldEnded,
  NotCounted,
  Quorate,
  type QuorateOptions,
  Unknown,
} from '../../clients/js/src/quorate.ts';
import type { Reply } from '../../clients/js/src/reply.ts';
import { Write } from '../../clients/js/src/write.ts';
import {
  counted,
  failed,
  held,
  hostOf,
  overloaded,
  problem,
  type Responder,
  rejected,
  type Sent,
  silent,
} from './scripted.ts';
import { clock, later, now, pass, scripted, sleep, test } from './timeline.ts';

test('a write that gets no response times out with Unknown, and the next supersedes it', async (t) => {
  const responses = { now: silent };
  const { quorate, sent } = scripted((one) => responses.now(one), { timeout: 2_000 });
  const from = now();
  const message =
    /^the write may or may not be applied; last attempt: http:.* did not respond within [0-9]+ ms/;
  await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: Unknown, message });
  t.true(now() - from > 1_900 && now() - from <= 2_000, `${now() - from}`);
  t.is(new Set(sent.slice(0, 3).map(hostOf)).size, 3);
  t.is(new Set(sent.map(({ id, number }) => `${id}/${number}`)).size, 1);
  responses.now = counted;
  await later(quorate.add('seats', 2));
  t.deepEqual([sent.at(-1)?.id, sent.at(-1)?.number], [sent[0]?.id, 2]);
});

test('a write that every node rejects throws NotCounted, and its key is reused', async (t) => {
  const responses = { now: rejected };
  const { quorate, sent } = scripted((one) => responses.now(one));
  await t.throwsAsync(later(quorate.add('seats', 2)), {
    instanceOf: NotCounted,
    message: /^the write was not applied: http:.* returned 503: no majority/,
  });
  t.true(sent.length > 10 && sent.length < 50, `${sent.length} requests in 5 s`);
  responses.now = counted;
  await later(quorate.add('seats', 2));
  t.deepEqual([sent.at(-1)?.id, sent.at(-1)?.number], [sent[0]?.id, 2]);
});

for (const [what, first] of [
  ['times out', silent],
  ['is disconnected', failed('ECONNRESET')],
] as const) {
  test(`a write is Unknown if one attempt ${what}, even if all others are rejected`, async (t) => {
    const { quorate, sent } = scripted((one) => (sent.length === 1 ? first : rejected)(one));
    await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: Unknown });
  });
}

test('a key that is rejected on the first attempt does not make the outcome unknown', async (t) => {
  const tooOld = () =>
    Response.json(
      { time: new Date(clock.wall()).toISOString() },
      { status: 409, headers: { 'Counter-Outcome': 'unknown', 'Quorate-Error': 'key-too-old' } },
    );
  const { quorate, sent } = scripted((one) => (sent.length === 1 ? tooOld : rejected)(one));
  await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: NotCounted });
  t.is(new Set(sent.map(({ id }) => id)).size, 2);
});

test('a slow cluster gets more time with each round', async (t) => {
  const slow: Responder = (one) => sleep(800).then(() => counted(one));
  const { quorate, sent } = scripted(slow);
  await later(quorate.add('seats', 2));
  t.is(sent.length, 4);
});

test("time during which the client's event loop was blocked doesn't count against a node", async (t) => {
  const { quorate, sent } = scripted(async (one) => {
    pass(600);
    await sleep(100);
    return counted(one);
  });
  await later(quorate.add('seats', 2));
  t.is(sent.length, 1);
});

test('a write throws NotCounted if no connection could be made', async (t) => {
  const { quorate } = scripted(failed('ECONNREFUSED'));
  const message = /^the write was not applied: http:.* could not be reached: ECONNREFUSED/;
  await t.throwsAsync(later(quorate.add('seats', 2)), { instanceOf: NotCounted, message });
});

test('an unresponsive node costs one attempt, is then avoided, and is later probed by a single request', async (t) => {
  const silentHosts = new Set<string>();
  const { quorate, sent } = scripted((one) => (silentHosts.has(hostOf(one)) ? silent : counted)(one));
  await later(quorate.add('seats'));
  const [preferred] = sent.map(hostOf);
  silentHosts.add(preferred ?? '');
  const from = now();
  await later(quorate.add('seats'));
  t.true(now() - from >= 500 && now() - from < 520, `${now() - from}`);
  const asked = async () => {
    const before = sent.length;
    await later(Promise.all([1, 2, 3, 4].map((max) => quorate.add('seats', 1, { max }))));
    return sent.slice(before).filter((one) => hostOf(one) === preferred).length;
  };
  t.is(await asked(), 0);
  clock.freeze(2_000);
  t.is(await asked(), 1);
  t.is(await asked(), 0);
  silentHosts.clear();
  clock.freeze(2_000);
  t.is(await asked(), 1);
  t.is(await asked(), 4);
});

test('a write that was never sent throws NotCounted', async (t) => {
  const { quorate, sent } = scripted(silent);
  const calls = Array.from({ length: 128 }, () => quorate.add('seats', 1, { max: 100 }));
  pass(20);
  // When the others time out, this one has 20 ms left, which is too little for an attempt.
  calls.push(quorate.add('seats', 1, { max: 100 }));
  const results = await later(Promise.all(calls.map((call) => call.catch((error: unknown) => error))));
  t.is(results.filter((result) => result instanceof Unknown).length, 128);
  t.true(results.at(-1) instanceof NotCounted);
  t.is(new Set(sent.map(({ id }) => id)).size, 128);
});

test('a call that times out before the request is sent is left out of the sum', async (t) => {
  const write = new Write(
    clock,
    { name: 'a', method: 'POST', path: '/', headers: {}, key: null, mayRepeat: false },
    20,
  );
  await t.throwsAsync(later(write.join(5n)), { instanceOf: NotCounted });
  const response = write.join(10n);
  t.true(write.seal());
  t.is(write.sum, 10n);
  write.succeeded({} as Reply);
  t.is((await response).later, 0n);
});

for (const end of ['succeeded', 'failed'] as const)
  test(`a call that times out frees its place only once, even after its request has ${end}`, async (t) => {
    const pending = { calls: 0, succeededAt: 0 };
    const write = new Write(
      clock,
      { name: 'a', method: 'POST', path: '/', headers: {}, key: null, mayRepeat: false },
      20,
      pending,
    );
    const call = write.join(5n);
    write.seal();
    t.is(pending.calls, 1);
    await t.throwsAsync(later(call));
    write[end]({} as Reply & Error);
    t.is(pending.calls, 0);
  });

/** Adds 1, 10 and 100 during an outage. The last two share a request, and only the last call outlasts the outage. */
async function acrossOutage(during: Responder, key?: null) {
  const from = now();
  const total: Responder = ({ body }) =>
    Response.json({ value: body }, { headers: { 'Counter-Outcome': 'counted' } });
  const respond: Responder = (one) => (now() - from < 1_150 ? during : total)(one);
  const { quorate, sent } = scripted(respond, { timeout: 1_000 });
  const calls = [0, 100, 700].map(async (time, at) => {
    await sleep(time);
    return quorate.add('seats', 10 ** at, { key }).then(
      ({ value }) => value,
      ({ name }) => name,
    );
  });
  return { outcomes: await later(Promise.all(calls)), counted: sent.at(-1)?.body };
}

test('a call that throws NotCounted is left out of the later attempts of its sum', async (t) => {
  for (const key of [undefined, null])
    t.deepEqual(await acrossOutage(rejected, key), {
      outcomes: ['NotCounted', 'NotCounted', 100n],
      counted: '100',
    });
});

test('a sum that may have been applied stays the same, and a call that leaves it throws Unknown', async (t) => {
  t.deepEqual(await acrossOutage(failed('ECONNRESET')), {
    outcomes: ['Unknown', 'Unknown', 110n],
    counted: '110',
  });
});

test('all requests of a call share its timeout', async (t) => {
  const slowly =
    (code: string): Responder =>
    (one) =>
      sleep(200).then(() => problem(409, code, 'refused')(one));
  const responses = [failed('ECONNRESET'), slowly('out-of-bounds')];
  const holding = scripted((one) => (responses.shift() ?? silent)(one), { timeout: 500 }).quorate;
  const aborting = scripted(slowly('request-aborted'), { timeout: 500 }).quorate;
  const from = now();
  await t.throwsAsync(later(holding.hold('c', 1)), { instanceOf: Unknown });
  t.is(now() - from, 500);
  // It doesn't start over if that request would time out.
  await t.throwsAsync(later(aborting.addAll([{ name: 'c', amount: 1 }])), { name: 'Contention' });
  t.true(now() - from < 1_000);
});

test('a read that gets no response times out with no-response', async (t) => {
  const { quorate } = scripted(silent, { timeout: 1_000 });
  const message = /^no node responded within 1000 ms: http:.* did not respond within/;
  await t.throwsAsync(later(quorate.value('seats')), { code: 'no-response', message });
});

test("an outage doesn't make a write with a caller's key look rejected, since it may be a retry", async (t) => {
  const { quorate } = scripted(rejected);
  const counters = [{ name: 'seats', amount: 1 }];
  for (const call of [
    () => quorate.add('seats', 1, { key: 'k' }),
    () => quorate.addAll(counters, { key: 'k' }),
    () => quorate.commit({ name: 'seats', id: 'k' }),
  ])
    t.like(await t.throwsAsync(later<unknown>(call())), { name: 'Unknown', key: 'k' });
  await t.throwsAsync(later(quorate.addAll(counters)), { instanceOf: NotCounted });
});

test('a write without a key waits for a slow node, while later ones go to another', async (t) => {
  const slow: Responder = (one) => sleep(4_000).then(() => counted(one));
  const { quorate, sent } = scripted((one) => (sent.length === 1 ? slow : counted)(one));
  const hit = () => quorate.add('seats', 1, { window: '1m', key: null });
  const from = now();
  const first = hit();
  await later(sleep(10));
  await later(hit());
  t.true(now() - from < 520, `${now() - from}`);
  await later(first);
  t.deepEqual([sent.length, new Set(sent.map(hostOf)).size], [2, 2]);
});

test('a write without a key is never the one that probes a node that has failed', async (t) => {
  let isDown = true;
  const { quorate, sent } = scripted((one) =>
    (isDown && hostOf(one) === hostOf(sent[0] ?? one) ? silent : counted)(one),
  );
  const hit = () => later(quorate.add('seats', 1, { window: '1m', key: null }));
  await t.throwsAsync(hit(), { instanceOf: Unknown });
  const atFailedNode = () =>
    sent.filter((one) => hostOf(one) === hostOf(sent[0] ?? one)).map(({ url }) => new URL(url).pathname);
  // The request is aborted just after its call has timed out.
  await later(sleep(100));
  isDown = false;
  clock.freeze(2_000);
  await hit();
  t.deepEqual(atFailedNode(), ['/counter/seats', '/readyz']);
  await hit();
  t.deepEqual(atFailedNode(), ['/counter/seats', '/readyz', '/counter/seats']);
});

const isExtension = ({ url }: { readonly url: string }) => url.includes('/extend');

test('withHold extends its hold three times per TTL, and stops when the function returns', async (t) => {
  const { quorate, sent } = scripted(held);
  const wait = () => sleep(1_300);
  const work = quorate.withHold('jobs', 5, { ttl: '1200ms' }, ({ signal }) => wait().then(() => signal));
  const signal = await later(work);
  await later(wait());
  t.deepEqual(
    sent.slice(1).map(({ url }) => url.split('/').at(-1)),
    [...Array(3).fill('extend?ttl=1200ms'), 'commit?force'],
  );
  t.false(signal.aborted);
});

test('the signal of withHold aborts when the TTL has passed since the last successful extension', async (t) => {
  const { quorate, sent } = scripted((one) => (isExtension(one) && sent.length > 2 ? silent : held)(one));
  const from = now();
  const aborted = ({ signal }: { readonly signal: AbortSignal }) =>
    new Promise<number>((resolve) => signal.addEventListener('abort', () => resolve(now() - from)));
  t.is(await later(quorate.withHold('jobs', 5, { ttl: 1_200 }, aborted)), 400 + 1_200);
});

test('the signal of withHold aborts as soon as an extension finds that the hold has ended', async (t) => {
  const voided: Responder = () =>
    Response.json({ holdStatus: 'voided' }, { status: 409, headers: { 'Quorate-Error': 'hold-ended' } });
  const { quorate } = scripted((one) => (isExtension(one) ? voided : held)(one));
  const from = now();
  const work = quorate.withHold(
    'jobs',
    5,
    { ttl: 1_200 },
    ({ signal }) => new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
  );
  t.like(await t.throwsAsync(later(work), { instanceOf: HoldEnded }), { status: 'voided' });
  t.is(now() - from, 400);
});

test('a lone call is sent without a timer, and others wait only briefly behind a frozen node', async (t) => {
  const { quorate, sizes } = scripted(silent, { nodes: ['http://a'], timeout: 400 });
  const calls: Promise<unknown>[] = [];
  for (const name of 'abcde') {
    calls.push(t.throwsAsync(quorate.add(name), { instanceOf: Unknown }));
    await new Promise(setImmediate);
  }
  t.deepEqual(sizes, [1, 1]);
  pass(20);
  t.deepEqual(sizes, [1, 1, 3]);
  await later(Promise.all(calls));
});

test('a call that times out while it waits for a batch throws NotCounted, and is never sent', async (t) => {
  const { quorate, sent } = scripted(silent, { nodes: ['http://a'], timeout: 400 });
  const calls = Array.from({ length: 600 }, (_, at) => quorate.add(`c${at}`).catch(({ name }) => name));
  t.deepEqual(await later(Promise.all(calls)), [
    ...Array(512).fill('Unknown'),
    ...Array(88).fill('NotCounted'),
  ]);
  await later(sleep(100));
  t.is(sent.length, 512);
});

test('calls go alone to a node without batches, even without a key, until it is tried again', async (t) => {
  const paths: string[] = [];
  const fetch = async (url: unknown) => {
    paths.push(new URL(String(url)).pathname);
    return (paths.at(-1) === '/counters/batch' ? problem(404, 'not-found', 'not-counted') : counted)(
      {} as Sent,
    );
  };
  const quorate = new Quorate({ nodes: ['http://a'], fetch }, clock);
  const pathsOfTwo = async () => {
    await later(Promise.all([quorate.add('a', 1, { key: null }), quorate.add('b')]));
    return paths.splice(0).sort();
  };
  t.deepEqual(await pathsOfTwo(), ['/counter/a', '/counter/b', '/counters/batch']);
  t.deepEqual(await pathsOfTwo(), ['/counter/a', '/counter/b']);
  pass(5_000);
  t.true((await pathsOfTwo()).includes('/counters/batch'));
});

const denied = problem(401, 'token-needed', 'unknown');

test('after one node has rejected the token, a commit outlasts the failures of the others', async (t) => {
  const responses = [denied, overloaded, rejected, rejected, rejected];
  const { quorate, sent } = scripted((one) => (responses.shift() ?? held)(one));
  await later(quorate.commit({ name: 'a', id: 'b' }));
  t.is(sent.map(hostOf).lastIndexOf(hostOf(sent[0] as Sent)), 0);
});

test('a rejected token is reported at once if all nodes agree, and a dead node does not hide it', async (t) => {
  for (const dead of ['a', 'b', 'c', null]) {
    const { quorate } = scripted((one) => (hostOf(one) === dead ? failed('ECONNREFUSED') : denied)(one), {
      timeout: 300,
    });
    const from = now();
    const error = await t.throwsAsync(later(quorate.commit({ name: 'a', id: 'b' })), {
      instanceOf: Unknown,
    });
    t.like(error.cause, { code: 'token-needed' });
    t.is(now() - from < 10, dead === null);
    await t.throwsAsync(later(quorate.setPlan('a', { plan: 'pro' })), {
      instanceOf: NotCounted,
      code: 'token-needed',
    });
  }
});

test('a rejected token does not rule out a later attempt that got no response', async (t) => {
  const responses = [problem(403, 'not-allowed', 'not-counted'), failed('ECONNRESET')];
  const { quorate } = scripted((one) => (responses.shift() ?? denied)(one));
  await t.throwsAsync(later(quorate.setPlan('a', { plan: 'pro' })), { instanceOf: Unknown });
});

/** Node `a` is frozen, and the client has just found that out. */
async function withFrozenNode(respond: Responder, options: Partial<QuorateOptions> = {}) {
  const client = scripted((one) => (hostOf(one) === 'a' ? silent : respond)(one), options);
  await later(Promise.allSettled([...'uvwxyz'].map((name) => client.quorate.get(name))));
  assert(client.sent.splice(0).some((one) => hostOf(one) === 'a'));
  return client;
}

for (const code of ['too-many-keys', 'disk-full', 'unavailable'])
  test(`one call's ${code} does not send the others to a frozen node`, async (t) => {
    const { quorate } = await withFrozenNode((one) =>
      (one.key === '' ? counted : problem(503, code, 'unknown'))(one),
    );
    const calls: Promise<unknown>[] = [];
    for (let count = 0; count < 10; count += 1) {
      calls.push(t.throwsAsync(quorate.add('keyed')));
      for (let turn = 0; turn < 40; turn += 1) {
        calls.push(t.notThrowsAsync(quorate.add(`keyless${turn}`, 1, { key: null })));
        await later(sleep(1));
      }
    }
    await later(Promise.all(calls));
  });

test('a call without time for a second attempt does not probe a node that has failed', async (t) => {
  const { quorate, sent } = await withFrozenNode(counted, { timeout: 500 });
  pass(COOLDOWN_MS + 1);
  for (const name of 'uvwxyz') await later(quorate.add(name));
  t.deepEqual(
    sent.filter((one) => hostOf(one) === 'a').map(({ url }) => url),
    ['http://a/readyz'],
  );
  await later(sleep(COOLDOWN_MS));
});

for (const failures of [1, 2, 3])
  test(`a report tries each node once, although ${failures} use up its timeout`, async (t) => {
    const hosts: string[] = [];
    const respond: Responder = async (one) => {
      if (one.url.endsWith('/livez')) return counted(one);
      if (hosts.push(hostOf(one)) > failures)
        return new Response('{"rows":0}\n', { headers: { 'Content-Type': 'application/x-ndjson' } });
      pass(5_000);
      return problem(503, 'unavailable', '')(one);
    };
    const report = later(Array.fromAsync(scripted(respond).quorate.usageReport({})));
    if (failures === 3) await t.throwsAsync(report, { code: 'unavailable' });
    else t.deepEqual(await report, []);
    t.deepEqual([...new Set(hosts)], hosts);
  });

for (const [what, call] of [
  ['hold', (quorate) => quorate.hold('legacy', 1)],
  ['addAll', (quorate) => quorate.addAll(['org', 'legacy'].map((name) => ({ name, amount: 1 })))],
] satisfies [string, (quorate: Quorate) => Promise<unknown>][]) {
  const lacksPlan: Responder = (one) =>
    (one.method === 'GET' ? counted : problem(503, 'plan-unknown', 'unknown'))(one);

  test(`${what} frees its slots once no healthy node has the plan`, async (t) => {
    for (const [{ quorate, sent }, attempts] of [
      [scripted(lacksPlan), 3],
      [scripted(lacksPlan, { nodes: ['http://balancer'] }), PLAN_ATTEMPTS],
      [await withFrozenNode(lacksPlan), 2],
    ] as const) {
      await t.throwsAsync(later<unknown>(call(quorate)), { instanceOf: NotCounted, code: 'plan-unknown' });
      t.is(sent.length, attempts);
    }
  });
}

for (const isEarlier of [true, false])
  test(`the only node with the plan is asked after it failed ${isEarlier ? 'long ago' : 'this call'}`, async (t) => {
    for (const host of 'abc') {
      let hasFailed = false;
      const { quorate } = scripted((one) => {
        if (hostOf(one) !== host) return problem(503, 'plan-unknown', 'unknown')(one);
        if (hasFailed) return Response.json({ counters: [] }, { headers: { 'Counter-Outcome': 'counted' } });
        hasFailed = true;
        return failed(isEarlier ? 'ECONNREFUSED' : 'ECONNRESET')(one);
      });
      const call = () => later(quorate.addAll([{ name: 'new', amount: 1 }]));
      if (isEarlier) await t.throwsAsync(call(), { instanceOf: NotCounted });
      pass(COOLDOWN_MS + 1);
      await t.notThrowsAsync(call(), host);
    }
  });

for (const code of ['too-many-keys', 'disk-full'])
  test(`${code} does not count as a failure of the node`, async (t) => {
    const responses = [problem(503, code, 'unknown')];
    const { quorate, sent } = scripted((one) => (responses.shift() ?? counted)(one));
    await later(quorate.add('seats'));
    await later(quorate.add('seats'));
    const [first, , next] = sent.map(hostOf);
    t.is(next, first);
  });

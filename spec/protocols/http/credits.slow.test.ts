/** Credits, activity, blocks and erases through HTTP, Redis and the client. spec/counter/accounts.test.ts has the rules themselves. */
import test, { type ExecutionContext } from 'ava';
import { Blocked, Mismatch, NotCounted, Unknown } from '../../../clients/js/src/quorate.ts';
import { verdictOf } from '../../../dashboard/plan.ts';
import { MAX_GRANTS } from '../../../src/base/limits.ts';
import type { Log } from '../../../src/base/observe/log.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { isEntry } from '../../../src/service/backup/records.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { recordsIn } from '../../app/cli/backups.ts';
import { responding } from '../../app/node/test-service.ts';
import { clientOf } from '../../client/idle-clock.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { FakeClock } from '../../fake-clock.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { command, replies, serveResp } from '../resp/harness.ts';
import { START, testBothPaths } from './both-paths.ts';
import { ask, serve } from './harness.ts';

const FILE = `policies:
  api:
    prefix: "api:"
    expire: never
    history: 3
    default: free
    plans:
      free: { limit: 10/month }
      pro: { limit: 100/month, overage: unlimited }
      prepaid: { limit: 0/month, lowBalance: 3 }
      suspended: { limit: 10/month, blocked: true }
  paid: { prefix: "paid:", expire: never, history: 3, plans: { pro: { limit: 1/month } } }
  daily: { prefix: "daily:", expire: never, limit: 1/day }
  trial: { prefix: "trial:", expire: never, mode: shadow, history: 3, limit: 1/day }
`;
const POLICIES = parsePolicies(FILE);
const DAY = 86_400_000;
const FEBRUARY = '2026-02-01T00:00:00.000Z';

async function start(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const clock = { now: START };
  const { port, service } = await serve(t, { clock, ...options });
  service.policies = POLICIES;
  const send = async (request: string, body: string | object = '', token = '') => {
    const [method = '', path = ''] = request.split(' ');
    const { status, headers, text } = await ask(port, method, path, {
      body: typeof body === 'string' ? body : JSON.stringify(body),
      headers: { Accept: 'application/json', ...(token && { Authorization: `Bearer ${token}` }) },
    });
    const summary = [status, headers['quorate-error'], headers['counter-outcome']].filter(Boolean).join(' ');
    return {
      summary,
      headers,
      text,
      json: headers['content-type']?.includes('ndjson') ? null : JSON.parse(text),
    };
  };
  return {
    clock,
    service,
    send,
    /** The status, the error code and the outcome. */
    summary: async (...args: Parameters<typeof send>) => (await send(...args)).summary,
    left: async (name = 'api:a') => (await send(`GET /counter/${name}/credits`)).json.left,
    quorate: clientOf(t, [`http://127.0.0.1:${port}`]),
  };
}

testBothPaths('a grant counts once, pays after the allowance, and is revoked once', async (t, session) => {
  const { service, json } = session;
  service.policies = POLICIES;
  const path = '/counter/api:a/credits/pi%2F1';
  const granted = { name: 'api:a', id: 'pi/1', amount: '50', expires: FEBRUARY, revoked: null, left: '50' };
  const first = await json(`PUT ${path}`, '{"amount": 50, "expires": "period-end"}');
  t.deepEqual([first.json, first.headers['counter-outcome']], [granted, 'counted']);
  t.like(await json(`PUT ${path}?expires=2030-01-01`, '50'), {
    headers: { 'idempotent-replayed': 'true', 'counter-outcome': 'counted' },
    json: { ...granted, replayed: true },
  });
  await json('PUT /counter/api:a/credits/pi_2', '7');
  t.like((await json('POST /counter/api:a', '30')).json, { remaining: '37' });
  t.regex((await json('POST /counter/api:a', '38')).json.detail, /30 of 10 .* credits and overage leave 37/);
  const { left, grants } = (await json('GET /counter/api:a/credits')).json;
  const unused = { time: new Date(START).toISOString(), used: '0', expired: '0', revoked: '0' };
  t.is(left, '37');
  t.deepEqual(
    new Set(grants),
    new Set([
      { ...unused, id: 'pi/1', amount: '50', used: '20', left: '30', expires: FEBRUARY },
      { ...unused, id: 'pi_2', amount: '7', left: '7', expires: null },
    ]),
  );
  t.like((await json(`DELETE ${path}?amount=10`)).json, { revoked: '10', left: '27' });
  const revoked = { ...granted, revoked: '30', left: '7' };
  t.deepEqual((await json(`DELETE ${path}`)).json, revoked);
  t.deepEqual((await json(`DELETE ${path}`)).json, { ...revoked, replayed: true });
  t.deepEqual((await json(`PUT ${path}`, '50')).json, { ...revoked, replayed: true });
});

test('an expired grant says so, and is still a replay', async (t) => {
  const { clock, send } = await start(t);
  const grant = () => send('PUT /counter/api:a/credits/g', { amount: 5, expires: new Date(START + DAY) });
  await grant();
  clock.now += DAY;
  t.like((await send('GET /counter/api:a/credits')).json, {
    left: '0',
    grants: [{ expired: '5', left: '0' }],
  });
  t.like((await grant()).json, { replayed: true, left: '0' });
});

test('an invalid grant gets a 400, and reaches no counter', async (t) => {
  const { service, summary } = await start(t);
  const amounts = [
    '',
    '0',
    '-5',
    '1.5',
    'x',
    '1'.repeat(31),
    '{',
    '[5]',
    {},
    { amount: null },
    { amount: 0.5 },
  ];
  const expiries = [
    null,
    1_900_000_000,
    true,
    '',
    'never',
    '2030-02-30',
    '2030-01-01T00:00',
    '+010000-01-01T00:00Z',
  ];
  const bodies = [
    ...amounts,
    ...expiries.map((expires) => ({ amount: 5, expires })),
    { amount: 5, expiry: '2030-01-01' },
  ];
  for (const body of bodies)
    t.is(
      await summary('PUT /counter/api:a/credits/g', body),
      '400 bad-request not-counted',
      JSON.stringify(body),
    );
  for (const id of ['', '%ff', 'x'.repeat(256)]) {
    t.is(await summary(`PUT /counter/api:a/credits/${id}`, '5'), '400 bad-request not-counted', id);
    t.is(await summary(`DELETE /counter/api:a/credits/${id}`), '400 bad-request not-counted', id);
  }
  t.is(await summary('DELETE /counter/api:a/credits/g?amount=-1'), '400 bad-request not-counted');
  t.is(await summary('DELETE /counter/api:a?erase=false'), '400 bad-request not-counted');
  t.deepEqual(service.calls, []);
});

test('each rejection of a grant has its own code, and changes nothing', async (t) => {
  const { summary, left } = await start(t);
  const grant = (path: string, expires?: Date | string, amount = 1) =>
    summary(`PUT /counter/${path}`, { amount, expires });
  const inDays = (days: number) => new Date(START + days * DAY);
  // Together they take a few commits, instead of one each.
  await Promise.all(
    Array.from({ length: MAX_GRANTS }, (_, at) => grant(`api:a/credits/${at + 1}`, inDays(at + 1))),
  );
  t.is(await grant('api:a/credits/1', inDays(1), 2), '422 grant-mismatch unknown');
  for (const past of [inDays(0), '1969-01-01'])
    t.is(await grant('api:a/credits/new', past), '409 grant-expired refused');
  t.is(await grant('api:a/credits/new'), '409 too-many-grants refused');
  t.is(await left(), `${MAX_GRANTS}`);

  for (const expires of [undefined, 'period-end']) {
    t.is(await grant('apples/credits/g', expires), '404 no-policy refused');
    t.is(await grant('daily:a/credits/g', expires), '409 no-history refused');
    t.is(await grant('trial:a/credits/g', expires), '409 no-history refused');
  }
  t.is(await grant('paid:a/credits/g', 'period-end'), '409 no-plan refused');
  for (const name of ['apples', 'daily:a', 'trial:a', 'paid:a']) t.is(await left(name), '0');
  t.is(await grant('paid:a/credits/g'), '200 counted', 'a payment may arrive before the plan');
});

const TOKENS = {
  shop: { read: ['api:'], add: ['api:'] },
  billing: { assign: ['api:'] },
  support: { read: ['api:'], add: ['api:'], assign: ['api:'] },
};

for (const hasFile of [true, false]) {
  test(`credits and erase need assign, and are audited, ${hasFile ? 'with' : 'without'} the policy file`, async (t) => {
    const events: object[] = [];
    const log: Log = (_, event, fields) => void events.push({ event, ...fields });
    const authenticator = new Authenticator(tokensOf(TOKENS));
    const { service, send, summary } = await start(t, { authenticator, log, serviceLog: log });
    const [path, grant] = ['/counter/api:a', 'PUT /counter/api:a/credits/g'];
    await send(grant, '50', 'billing');
    await send(`PUT ${path}/credits/other?expires=period-end`, '9', 'billing');
    await send(`POST ${path}`, '12', 'shop');
    if (!hasFile) service.policies = null;
    for (const request of [grant, `DELETE ${path}/credits/g`])
      t.is(await summary(request, request === grant ? '50' : '', 'shop'), '403 not-allowed unknown');
    for (const token of ['shop', 'billing'])
      t.is(await summary(`DELETE ${path}?erase`, '', token), '403 not-allowed not-counted');
    t.is(await summary(`DELETE ${path}`, '', 'shop'), '403 not-allowed not-counted');
    t.is(await summary(`GET ${path}/credits`, '', 'billing'), '403 not-allowed');
    t.like((await send(grant, '50', 'billing')).json, { replayed: true, left: '57' });
    t.like((await send(`DELETE ${path}/credits/g`, '', 'billing')).json, { left: '7' });
    t.like((await send(`DELETE ${path}?erase`, '', 'support')).json, { value: '12' });
    t.like((await send(`GET ${path}/credits`, '', 'shop')).json, { left: '0' });
    t.deepEqual((await send(`GET ${path}/usage`, '', 'shop')).json.periods, []);
    const by = { counter: 'api:a', token: 'billing', outcome: 'applied' };
    t.deepEqual(events, [
      { event: 'credits granted', ...by, grant: 'g', amount: '50', expires: null },
      { event: 'credits granted', ...by, grant: 'other', amount: '9', expires: FEBRUARY },
      { event: 'credits granted', ...by, grant: 'g', amount: '50', expires: null, outcome: 'replayed' },
      { event: 'credits revoked', ...by, grant: 'g', amount: '50' },
      { event: 'counter erased', ...by, token: 'support', previous: '12' },
    ]);
  });
}

test('a grant that an unlimited allowance keeps from being spent is logged as a warning', async (t) => {
  const warnings: unknown[] = [];
  const { send } = await start(t, {
    log: (level, event, fields) => void (level === 'warn' && warnings.push({ event, ...fields })),
  });
  await send('PUT /counter/api:a/credits/limited', '5');
  await send('PUT /counter/api:a/plan', { plan: 'pro', limit: 'unlimited/month' });
  const { warning } = (await send('PUT /counter/api:a/credits/g', '5')).json;
  t.like(warnings[0], { event: 'credits cannot be spent', counter: 'api:a', grant: undefined }, 'the move');
  t.deepEqual(warnings.slice(1), [
    { event: 'credits cannot be spent', counter: 'api:a', grant: 'g', advice: warning },
  ]);
});

test('a grant that times out is audited and counted as unknown', async (t) => {
  const [events, metrics] = [[] as unknown[], new Metrics(new FakeClock())];
  const { summary } = await start(t, {
    metrics,
    log: (_, event, fields) => void events.push([event, fields?.outcome]),
    intercept: responding(() => ({ type: 'unknown' })),
  });
  t.is(await summary('PUT /counter/api:a/credits/g', '5'), '520 outcome-unknown unknown');
  t.deepEqual(events, [['credits granted', 'unknown']]);
  t.deepEqual(metrics.http.credits.grant, { counted: 0, refused: 0, 'not-counted': 0, unknown: 1 });
});

test("grants and revocations count toward a token's allowance of keys, but their retries do not", async (t) => {
  const authenticator = new Authenticator(tokensOf({ billing: { assign: ['api:'], newKeys: 1 } }));
  const { summary } = await start(t, { authenticator });
  const grant = (id: string) => summary(`PUT /counter/api:a/credits/${id}`, '5', 'billing');
  t.deepEqual(
    [await grant('a'), await grant('b'), await grant('a')],
    ['200 counted', '503 unavailable unknown', '200 counted'],
  );
  t.is(await summary('DELETE /counter/api:a/credits/a', '', 'billing'), '503 unavailable unknown');
});

test('grants are stored for a tenth beyond --max-keys', async (t) => {
  const cluster = new TestCluster(['10.0.0.1'], { clock: { now: START }, maxEntries: 20 });
  const { summary } = await start(t, { cluster, maxKeys: 20 });
  const put = async (path: string) => {
    const result = await summary(`PUT /counter/api:a/${path}`, '1');
    cluster.settle();
    return result;
  };
  // Each has a row for its activity too.
  for (let id = 0; id < 10; id += 1) await put(`credits/${id}`);
  t.is(await put('holds/h'), '503 too-many-keys unknown');
  t.is(await put('credits/paid'), '200 counted');
  t.is(await put('credits/next'), '503 too-many-keys unknown');
  t.is(await put('credits/paid'), '200 counted');
});

test('every HTTP write of a blocked customer says so, and counts as rejected', async (t) => {
  const metrics = new Metrics(new FakeClock());
  const { send, summary } = await start(t, { metrics });
  for (const id of ['grows', 'exceeds', 'fits']) await send(`PUT /counter/api:a/holds/${id}`, '2');
  await send('PUT /counter/api:a/plan', { plan: 'suspended' });
  const counters = ['api:b', 'api:a'].map((name) => ({ name, amount: 1 }));
  const writes = [
    ['POST /counter/api:a', '1'],
    ['PUT /counter/api:a/holds/new', '1'],
    ['POST /counter/api:a/holds/grows/resize?revision=1', '3'],
    ['POST /counter/api:a/holds/exceeds/commit', '3'],
    ['POST /counters?all', { counters }],
    ['POST /counters?all&hold=cart', { counters }],
    ['POST /counters?all&hold=cart', { counters }],
  ] as const;
  for (const [request, body] of writes) {
    const { summary, json, headers } = await send(request, body);
    t.deepEqual(
      [summary, json.name, headers['retry-after']],
      ['409 blocked refused', 'api:a', undefined],
      request,
    );
    if (request.endsWith('commit'))
      t.regex(json.detail, /blocks it, and the hold "exceeds" reserves 2: commit at most that/);
  }
  t.like((await send('POST /counters', { counters })).json.counters, [
    { value: '1' },
    { code: 'blocked', outcome: 'refused' },
  ]);
  t.like(metrics.policies.decisions.get('api')?.get('suspended'), { admitted: 0, rejected: 6 });
  t.is(await summary('POST /counter/api:a/holds/fits/commit'), '200 counted');
  t.like((await send('POST /counter/api:a/holds/exceeds/commit?force', '3')).json, { value: '5' });
});

test('the unreserved part of a commit needs a plan that this node knows', async (t) => {
  const { service, send, summary } = await start(t);
  await send('PUT /counter/api:a/plan', { plan: 'pro' });
  for (const id of ['a', 'b']) await send(`PUT /counter/api:a/holds/${id}`, '2');
  service.policies = parsePolicies(FILE.replace('pro: { limit: 100', 'other: { limit: 100'));
  t.is(await summary('POST /counter/api:a/holds/a/commit', '3'), '503 plan-unknown unknown');
  t.is(await summary('POST /counter/api:a/holds/b/commit', '2'), '200 counted');
  service.policies = POLICIES;
  t.like((await send('POST /counter/api:a/holds/a/commit', '3')).json, { value: '5' });
});

/** A node with HTTP, and a function that sends commands to its Redis port. */
async function startWithRedis(t: ExecutionContext) {
  const cluster = new TestCluster(['10.0.0.1'], { clock: { now: START } });
  const { service, connect } = await serveResp(t, { cluster });
  service.policies = POLICIES;
  const redis = async (...lines: string[]) => {
    const client = await connect();
    client.write([...lines, 'ECHO done'].map(command).join(''));
    return replies(await client.received('done\r\n')).replace(/ \$4 done$/, '');
  };
  return { ...(await start(t, { cluster })), redis };
}

test('Redis increments use credits, and get OVERLIMIT from a blocked customer', async (t) => {
  const { send, redis } = await startWithRedis(t);
  await send('PUT /counter/api:a/credits/g', '5');
  t.regex(await redis('INCRBY api:a 15', 'INCR api:a'), /^:15 -OVERLIMIT \d+ seconds/);
  await send('PUT /counter/api:b/plan', { plan: 'suspended' });
  const blocked = `-OVERLIMIT -1 "api:b" is blocked by its plan, its subscription or an override, and waiting won't help`;
  t.is(await redis('INCR api:b', 'INCR api:b', 'INCREX api:b BYINT 1'), `${blocked} ${blocked} ${blocked}`);
  t.is(await redis('MULTI', 'INCR api:b', 'GET api:b', 'EXEC'), `+OK +QUEUED +QUEUED *2 ${blocked} $-1`);
});

test('a deleted counter that keeps lines and credits reads as missing', async (t) => {
  const { send, left, redis, quorate } = await startWithRedis(t);
  await send('PUT /counter/api:a/credits/g', '5');
  t.is(await redis('EXISTS api:a', 'INCRBY api:a 12', 'DEL api:a'), ':0 :12 :1');
  const commands = ['DEL api:a', 'EXISTS api:a', 'GET api:a', 'TTL api:a', 'KEYS *', 'DBSIZE'];
  t.is(await redis(...commands), ':0 :0 $-1 :-2 *0 :0');
  t.deepEqual([await quorate.get('api:a'), await quorate.delete('api:a')], [null, false]);
  t.deepEqual(await Array.fromAsync(quorate.list()), []);
  for await (const { value } of quorate.watch('api:a')) {
    t.is(value, 0n);
    break;
  }
  t.is(await left(), '3');
  t.like((await quorate.usage('api:a')).periods, [{ used: 12n, included: 10n, credited: 2n, over: 0n }]);
});

test("the dashboard's verdict takes credits, overage and blocks into account", async (t) => {
  const { send } = await start(t);
  const verdict = async (plan: string) => {
    await send('PUT /counter/api:a/plan', { plan });
    const { json } = await send('GET /counter/api:a/details');
    return `${json.credits} ${json.meters[0].remaining} ${verdictOf(json.plan, json.meters, json.periods, START).text}`;
  };
  await send('PUT /counter/api:a/credits/g', '5');
  await send('POST /counter/api:a', '11');
  for (const plan of ['free', 'prepaid'])
    t.regex(await verdict(plan), /^4 4 Calls are accepted: the plan has room for 4 more now/);
  t.regex(await verdict('pro'), /Calls are accepted: the plan has unlimited overage/);
  t.regex(await verdict('suspended'), /^4 0 Blocked: the plan or the subscription has "blocked"/);
  await send('DELETE /counter/api:a/credits/g');
  t.regex(await verdict('prepaid'), /^undefined 0 Calls are rejected: .* No credits are available/);
});

test('a backup restores lines, grants, activity and the plans of holds', async (t) => {
  const [old, fresh] = [await start(t), await start(t)];
  await old.send('PUT /counter/api:a/credits/spent', { amount: 20, expires: 'period-end' });
  await old.send('PUT /counter/api:a/credits/lasting', '7');
  await old.send('DELETE /counter/api:a/credits/refunded');
  await old.send('POST /counter/api:a', '12');
  await old.send('PUT /counter/api:a/holds/job?ttl=1h', '3');
  await old.send('PUT /counter/api:a/plan', { plan: 'prepaid' });
  await old.send('POST /counter/api:a', '1');
  await old.send('PUT /counter/api:idle/credits/only', '9');
  old.service.cluster.settle();
  const records = await recordsIn((await old.send('GET /export')).text);
  const [counters, entries] = [records.filter((one) => !isEntry(one)), records.filter(isEntry)];
  await fresh.send('POST /import', { counters, entries });
  t.deepEqual(await recordsIn((await fresh.send('GET /export')).text), records);
  for (const list of ['activity', 'credits'])
    t.is(
      (await fresh.send(`GET /counter/api:a/${list}`)).text,
      (await old.send(`GET /counter/api:a/${list}`)).text,
    );
  t.like((await fresh.send('PUT /counter/api:a/credits/spent', '20')).json, { replayed: true, left: '24' });
  t.like((await fresh.send('PUT /counter/api:a/credits/refunded', '5')).json, { revoked: '5', left: '24' });
  await fresh.send('POST /counter/api:a/holds/job/commit');
  t.like((await fresh.send('DELETE /counter/api:a/credits/spent')).json, { revoked: '14', left: '7' });
  t.like((await fresh.send('GET /counter/api:a/usage')).json.periods, [
    { plan: 'free', included: '10', credited: '5' },
    { plan: 'prepaid', included: '0', credited: '1' },
  ]);
  t.is(await fresh.left('api:idle'), '9');
});

test('the client returns typed results and errors', async (t) => {
  const { quorate } = await start(t);
  const expires = new Date(START + DAY);
  const grant = {
    name: 'api:a',
    id: 'pi/1',
    amount: 50n,
    expires,
    revoked: null,
    left: 50n,
    replayed: false,
  };
  t.deepEqual(await quorate.grantCredits('api:a', 'pi/1', 50, { expires }), grant);
  const credits = await quorate.credits('api:a');
  t.like(credits, { name: 'api:a', left: 50n, grants: [{ id: 'pi/1', used: 0n, left: 50n, expires }] });
  t.like(JSON.parse(JSON.stringify(credits)), { grants: [{ left: '50' }] });
  t.like(await quorate.revokeCredits('api:a', 'pi/1', { amount: 20, note: 'refund' }), { left: 30n });
  t.like(await Array.fromAsync(quorate.activity('api:a')), [
    { type: 'revocation', id: 'pi/1', total: 20n, revoked: 20n, note: 'refund', time: new Date(START) },
    { type: 'grant', amount: 50n, expires },
  ]);
  t.deepEqual(await quorate.revokeCredits('api:a', 'pi/1'), { ...grant, revoked: 50n, left: 0n });
  await t.throwsAsync(quorate.grantCredits('api:a', 'pi/1', 51), {
    instanceOf: Mismatch,
    code: 'grant-mismatch',
  });
  const calls = [
    ['no-policy', () => quorate.grantCredits('apples', 'g', 5)],
    ['grant-expired', () => quorate.grantCredits('api:a', 'g', 5, { expires: '2020-01-01' })],
    ['bad-request', () => quorate.grantCredits('api:a', 'g', 0)],
    ['invalid-argument', () => quorate.grantCredits('api:a', '', 5)],
    ['invalid-argument', () => quorate.grantCredits('api:a', 'g', 5, { expires: new Date(Number.NaN) })],
    ['invalid-argument', () => quorate.delete('api:a', { erase: 'false' as never })],
  ] as const;
  for (const [code, call] of calls) await t.throwsAsync(call, { instanceOf: NotCounted, code });
  const hold = await quorate.hold('api:a', 1);
  await quorate.setPlan('api:a', { plan: 'suspended' });
  const writes = [
    () => quorate.add('api:a'),
    () => quorate.hold('api:a', 1),
    () => quorate.addAll([{ name: 'api:a', amount: 1 }]),
    () => quorate.commit(hold, 2),
  ];
  for (const write of writes)
    t.like(await t.throwsAsync(write, { instanceOf: Blocked }), {
      counter: 'api:a',
      remaining: 0n,
      retryAfter: null,
    });
  await quorate.delete('api:a', { erase: true });
  t.like(await quorate.add('api:a'), { plan: 'free' });
});

test('the client does not take the rejection of a retry for the outcome of a grant that may still arrive', async (t) => {
  let attempts = 0;
  const intercept = responding(() => (attempts++ === 0 ? { type: 'unknown' } : null));
  const { quorate } = await start(t, { intercept });
  const error = await t.throwsAsync(quorate.grantCredits('apples', 'g', 5), { instanceOf: Unknown });
  t.like(error, { key: 'g', cause: { code: 'no-policy' } });
});

test('the client reports when a temporary block ends', async (t) => {
  const { quorate } = await start(t);
  await quorate.setOverride('api:a', 'abuse', { blocked: true, until: new Date(START + DAY) });
  t.like(await t.throwsAsync(quorate.add('api:a'), { instanceOf: Blocked }), { retryAfter: 86_400 });
  await quorate.setOverride('api:b', 'abuse', { blocked: true });
  t.like(await t.throwsAsync(quorate.add('api:b'), { instanceOf: Blocked }), { retryAfter: null });
});

test('the activity has each change once, with its token and note, and needs assign', async (t) => {
  const { send, summary } = await start(t, { authenticator: new Authenticator(tokensOf(TOKENS)) });
  const path = '/counter/api:a';
  for (const [request, body, token = 'billing'] of [
    [`PUT ${path}/plan`, { plan: 'pro', revision: 1, note: 'evt_1' }],
    [`PUT ${path}/plan`, { plan: 'pro', revision: 2 }],
    [`PUT ${path}/credits/g?note=paid`, '50'],
    [`PUT ${path}/credits/g`, '50'],
    [`POST ${path}`, '120', 'shop'],
    [`POST ${path}?min=0`, '-5', 'support'],
    [`DELETE ${path}/credits/g`, ''],
    [`DELETE ${path}/credits/g`, ''],
    [`PUT ${path}/overrides/abuse`, { blocked: true }, 'support'],
    [`DELETE ${path}/overrides/abuse`, '', 'support'],
    [`DELETE ${path}/overrides/abuse`, '', 'support'],
    [`DELETE ${path}?note=goodwill`, '', 'support'],
  ] as const)
    t.is(await summary(request, body, token), '200 counted', request);
  const by = (token: string, note: string | null = null) => ({
    time: new Date(START).toISOString(),
    token,
    note,
  });
  t.deepEqual((await send(`GET ${path}/activity`, '', 'billing')).json.activity, [
    { ...by('support', 'goodwill'), type: 'reset', previous: '115', value: '0' },
    { ...by('support'), type: 'override', id: 'abuse', override: null },
    { ...by('support'), type: 'override', id: 'abuse', override: { blocked: true } },
    { ...by('billing'), type: 'revocation', id: 'g', total: null, revoked: '35' },
    { ...by('billing', 'paid'), type: 'grant', id: 'g', amount: '50', expires: null, revoked: '0' },
    { ...by('billing', 'evt_1'), type: 'subscription', subscription: { plan: 'pro' } },
  ]);
  t.is(await summary(`GET ${path}/activity`, '', 'shop'), '403 not-allowed');
});

test('pages of activity stop at an erase, and skip other counters and what is 400 days old', async (t) => {
  const { send, clock } = await start(t);
  const grant = async (id: string, name = 'api:a') => {
    await send(`PUT /counter/${name}/credits/${id}`, '1');
    clock.now += DAY;
  };
  const listed = async () => {
    const all: string[] = [];
    for (let after = ''; after !== null;) {
      const { json } = await send(`GET /counter/api:a/activity?limit=2&after=${after}`);
      all.push(...json.activity.map(({ id, type }: Record<string, string>) => id ?? type));
      after = json.next;
    }
    return all;
  };
  await grant('old');
  await send('DELETE /counter/api:a?erase');
  for (const name of ['api:aa--', 'api:ag--']) await grant('other', name);
  for (const id of ['1', '2', '3']) await grant(id);
  t.deepEqual(await listed(), ['3', '2', '1', 'erase']);
  clock.now += 398 * DAY;
  t.deepEqual(await listed(), ['3', 'erase']);
  t.like((await send('GET /counter/api:a/credits')).json, { left: '3', grants: { length: 3 } });
  t.like(
    (await send('PUT /counter/api:a/credits/1', '1')).json,
    { replayed: true },
    'its ID is kept for good',
  );
});

test('--max-keys stops neither a block nor its activity', async (t) => {
  const cluster = new TestCluster(['10.0.0.1'], { clock: { now: START }, maxEntries: 1 });
  const { send, summary } = await start(t, { cluster, maxKeys: 1 });
  await send('PUT /counter/api:a/holds/h', '1');
  cluster.settle();
  t.is(await summary('PUT /counter/api:a/overrides/abuse', { blocked: true }), '200 counted');
  t.like((await send('GET /counter/api:a/activity')).json.activity, [{ id: 'abuse' }]);
});

test('only the write that takes the balance below lowBalance says so', async (t) => {
  const { send, quorate } = await start(t);
  await send('PUT /counter/api:a/plan', { plan: 'prepaid' });
  await send('PUT /counter/api:a/credits/g', '4');
  const marks = [];
  for (const _ of [1, 2, 3])
    marks.push((await send('POST /counter/api:a', '1')).headers['counter-low-balance']);
  t.deepEqual(marks, [undefined, 'true', undefined]);
  await send('PUT /counter/api:a/credits/more', '4');
  t.like(await quorate.commit(await quorate.hold('api:a', 3)), { lowBalance: true });
});

/** Each change in a customer's activity is a row, which the token's allowance of new keys must cover. */
import test, { type ExecutionContext } from 'ava';
import { ALLOWANCE_PERIOD_MS } from '../../../src/base/limits.ts';
import { OPEN } from '../../../src/base/security/security.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { Charges } from '../../../src/service/auth/allowances.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { uuidAt } from '../../../testbed/uuids.ts';
import { delayedWrites, type TestServiceOptions } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { command, replies, serveResp } from '../../protocols/resp/harness.ts';
import { tokensOf } from './access.ts';

const POLICIES = parsePolicies(`policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 10/month }, pro: { limit: 99/month } } }
  daily: { prefix: "daily:", expire: never, limit: 9/day }
`);
const NOW = Date.UTC(2027, 0, 15);
const A = '/counter/api:a';

function tokensWith(newKeys: number) {
  return tokensOf({
    support: { read: ['*'], add: ['*'], assign: ['*'], newKeys },
    shop: { add: ['*'], newKeys },
    ops: { admin: true },
  });
}

/** The customer api:a has history. `send` returns the status of a request, by default with the token `support`. */
async function start(t: ExecutionContext, newKeys: number, options: TestServiceOptions = {}) {
  const authenticator = new Authenticator(tokensWith(newKeys));
  const { port, service } = await serve(t, { clock: { now: NOW }, authenticator, ...options });
  service.policies = POLICIES;
  const respond = (request: string, headers: Record<string, string> = {}, token = 'support') => {
    const [method = '', path = '', body = ''] = request.split(' ');
    return ask(port, method, path, { body, headers: { ...headers, authorization: `Bearer ${token}` } });
  };
  const send = async (...args: Parameters<typeof respond>) => (await respond(...args)).status;
  const changes = async () => JSON.parse((await respond(`GET ${A}/activity`)).text).activity.length;
  await send(`POST ${A} 1`);
  return { service, respond, send, changes };
}

const override = (at: number) => `PUT ${A}/overrides/x {"cap":{"rate":"${100 + at}/1s"}}`;
const subscribe = (at: number) => `PUT ${A}/plan {"plan":"${at % 2 === 0 ? 'pro' : 'free'}"}`;
const keyed = (key: string) => ({ 'Idempotency-Key': key });
const numbered = (at: number) => ({ 'Idempotency-Sequence': `${uuidAt(NOW, 1)}/${at + 1}` });

const CHANGES: Record<string, [(at: number) => string, ((at: number) => Record<string, string>)?]> = {
  overrides: [override],
  'overrides and their ends': [(at) => (at % 2 === 0 ? override(at) : `DELETE ${A}/overrides/x`)],
  subscriptions: [(at) => (at % 2 === 0 ? subscribe(at) : `DELETE ${A}/plan`)],
  sets: [(at) => `PUT ${A} ${at}`],
  deletes: [() => `DELETE ${A}`],
  'changes with keys': [subscribe, (at) => keyed(`${at}`)],
  'changes in one sequence': [subscribe, numbered],
  'sets in one sequence': [(at) => `PUT ${A} ${at}`, numbered],
  grants: [(at) => `PUT ${A}/credits/${at} 5`],
  'revocations of one grant': [(at) => `DELETE ${A}/credits/g?amount=${at + 1}`],
};

for (const [what, [requestAt, headersAt]] of Object.entries(CHANGES))
  test(`${what} each take one of the allowance of new keys`, async (t) => {
    const { respond, send, changes } = await start(t, 4);
    for (let at = 0; at < 4; at += 1) t.is(await send(requestAt(at), headersAt?.(at)), 200);
    const { status, text } = await respond(requestAt(4), headersAt?.(4));
    t.is(status, 503);
    t.regex(text, /reached its limit of 4 new keys/);
    t.is(await changes(), 4);
  });

test('erasing a customer uses up the allowance, even if there was none', async (t) => {
  const { send } = await start(t, 1);
  t.is(await send('DELETE /counter/api:b?erase'), 200);
  t.is(await send('DELETE /counter/api:c?erase'), 503);
});

test('a reset uses up the allowance on a node that lacks the policy', async (t) => {
  const { service, send, changes } = await start(t, 1);
  service.policies = parsePolicies('policies: { daily: { prefix: "daily:", expire: never, limit: 9/day } }');
  t.deepEqual([await send(`PUT ${A} 1`), await send(`PUT ${A} 2`), await changes()], [200, 503, 1]);
});

test('a reset is charged afterward if the node had yet to load the counter', async (t) => {
  const { service, send } = await start(t, 1, { peek: () => null });
  service.policies = parsePolicies('policies: { daily: { prefix: "daily:", expire: never, limit: 9/day } }');
  t.deepEqual([await send(`PUT ${A} 1`), await send('POST /counter/b 1', keyed('k'))], [200, 503]);
});

test('concurrent changes cannot exceed the allowance', async (t) => {
  const { intercept, arrived, release } = delayedWrites();
  let isDelaying = false;
  const { send, changes } = await start(t, 1, {
    intercept: (call) => (isDelaying ? intercept(call) : call.proceed()),
  });
  isDelaying = true;
  const first = send(override(0));
  await arrived(1);
  isDelaying = false;
  t.is(await send(override(1)), 503);
  release();
  t.deepEqual([await first, await changes()], [200, 1]);
});

test('a change with an unknown outcome stays charged', async (t) => {
  let isLost = false;
  const { send } = await start(t, 1, {
    intercept: ({ proceed, respond }) => proceed(isLost ? () => respond({ type: 'unknown' }) : respond),
  });
  isLost = true;
  await send(override(0));
  isLost = false;
  t.is(await send(override(1)), 503);
});

test('requests that add nothing to the activity leave the allowance alone', async (t) => {
  const { send, changes } = await start(t, 2);
  t.is(await send(`PUT ${A}/plan {"plan":"pro","revision":5}`), 200);
  t.is(await send(`PUT ${A}/plan {"plan":"pro","revision":6}`), 200);
  t.is(await send(`PUT ${A}/plan {"plan":"free","revision":1}`), 409);
  t.is(await send(`DELETE ${A}/overrides/missing`), 200);
  t.is(await send('PUT /counter/api:new 0'), 200);
  t.deepEqual([await send(override(0)), await send(override(1)), await changes()], [200, 503, 2]);
});

test('a retry of a change gets its response, and is never charged', async (t) => {
  const { send, changes } = await start(t, 2);
  const grant = `PUT ${A}/credits/g 5`;
  for (const _attempt of [1, 2, 3]) t.is(await send(override(0), keyed('k')), 200);
  for (const _attempt of [1, 2, 3]) t.is(await send(grant), 200);
  t.deepEqual([await send(override(0), keyed('k')), await changes()], [200, 2]);
});

test('counters without history can be set and deleted without any allowance', async (t) => {
  const { send } = await start(t, 0);
  for (const path of ['/counter/plain', '/counter/daily:a'])
    for (const request of [`POST ${path} 1`, `PUT ${path} 5`, `DELETE ${path}`])
      t.is(await send(request), 200, request);
  t.is(await send('DELETE /counter/plain?erase'), 200);
  t.is(await send(`PUT ${A} 0`, {}, 'shop'), 403, 'a missing permission is the better explanation');
});

test('each reset over Redis uses up the allowance, and a transaction fits as a whole or not at all', async (t) => {
  const { service, client } = await serveResp(t, {}, undefined, OPEN, tokensWith(3));
  service.policies = POLICIES;
  const resets = ['MULTI', 'SET api:a 1', 'DEL api:a', 'EXEC'];
  const lines = ['AUTH support', 'INCR api:a', ...resets, ...resets, 'SET api:a 7', 'DEL api:a', 'GET api:a'];
  client.write([...lines, 'PING'].map(command).join(''));
  const exceeded = '-\\w+ token "support" reached its limit of 3 new keys[^+*]*';
  const queued = '\\+OK \\+QUEUED \\+QUEUED';
  t.regex(
    replies(await client.received('PONG')),
    new RegExp(`^\\+OK :1 ${queued} \\*2 \\+OK :1 ${queued} ${exceeded} \\+OK ${exceeded} \\$1 7 \\+PONG$`),
  );
});

test('support can block a customer with an idempotency key, however far the activity is beyond --max-keys', async (t) => {
  const cluster = new TestCluster(['10.0.0.1'], { clock: { now: NOW }, maxEntries: 4 });
  const { send, changes } = await start(t, 2, { cluster, maxKeys: 4 });
  for (let at = 0; at < 8; at += 1) await send(override(at), {}, 'ops');
  cluster.settle();
  t.is(await send('POST /counter/b 1', keyed('k'), 'ops'), 503);
  t.is(await send(`PUT ${A}/overrides/abuse {"blocked":true}`, keyed('k')), 200);
  t.deepEqual([await send(`POST ${A} 1`), await changes()], [409, 9]);
});

test('a charge that is returned after its period has ended adds nothing to the next', (t) => {
  const [clock, charges] = [new FakeClock(), new Charges()];
  const settle = charges.reserve([], 1, 1, clock);
  clock.advance(ALLOWANCE_PERIOD_MS);
  t.true(charges.add(['a'], 1, clock));
  settle?.(0);
  t.false(charges.add(['b'], 1, clock));
});

import test from 'ava';
import { uuidBorn } from '../counter/born.ts';
import { ask, type StubService, serve } from './harness.ts';

const now = () => uuidBorn(Date.now(), 7);

for (const [what, written, number] of [
  ['in quotes', (id: string) => `"${id}"`, 1],
  ['without quotes', (id: string) => id, 1],
  ['with a number', (id: string) => `"${id}/12"`, 12],
  ['with a number, without quotes', (id: string) => `${id}/12`, 12],
  ['in uppercase', (id: string) => id.toUpperCase(), 1],
] as const) {
  test(`a key ${what} is passed on with the operation, on both the fast path and Koa`, async (t) => {
    const { port, service } = await serve(t);
    const id = now();
    const bytes = Buffer.from(id.replaceAll('-', ''), 'hex').toString('latin1');
    for (const more of [{}, { 'Content-Encoding': 'identity' }]) {
      const headers = { 'Idempotency-Key': written(id), ...more };
      t.is((await ask(port, 'POST', '/counter/c', { body: '5', headers })).status, 200);
    }
    t.is(service.calls.length, 2);
    for (const call of service.calls) t.true(call.endsWith(` ${bytes}/${number}`), call);
  });
}

const keyed =
  (verdict: object): StubService['step'] =>
  (_name, _step, _key, done) =>
    done({ type: 'keyed', verdict, slot: 3, use: { id: '', number: 1, digest: 0 } } as never);

const KEPT = { id: '', number: 1, digest: 0, age: 0, applied: 5n, ends: null };

test('a retry gets the original response, even if that was a rejection', async (t) => {
  const answered = (type: string) => keyed({ type: 'answered', answer: { ...KEPT, type, total: 7n } });
  const headers = { 'Idempotency-Key': now() };
  const counted = await serve(t, { step: answered('counted') });
  t.like(await ask(counted.port, 'POST', '/counter/c', { body: '5', headers }), { status: 200, text: '7' });
  const rejected = await serve(t, { step: answered('out of bounds') });
  const answer = await ask(rejected.port, 'POST', '/counter/c?max=10', { body: '5', headers });
  t.is(answer.status, 409);
  t.is(answer.text, 'the value is 7: adding 5 would exceed max=10; nothing was changed\n');
});

for (const [type, query, says] of [
  ['out of bounds', 'limit=9/1m', 'adding 5 would exceed a limit'],
  [
    'too many windows',
    'limit=9/1m',
    'this counter has 0 active limits with other windows, and the maximum is 4',
  ],
  [
    'too large',
    '',
    'this counter has more than 30 digits, so it does not support bounds or idempotency keys',
  ],
]) {
  test(`a keyed write that was rejected as "${type}" explains why`, async (t) => {
    const { port } = await serve(t, {
      step: keyed({ type: 'answered', answer: { ...KEPT, type, total: 7n } }),
    });
    const headers = { 'Idempotency-Key': now() };
    const answer = await ask(port, 'POST', `/counter/c?${query}`, { body: '5', headers });
    t.like(answer, { status: 409, text: `${says}; nothing was changed\n` });
  });
}

for (const [verdict, status, outcome, type] of [
  ['other content', 422, 'not-counted', '/problems/key-reused'],
  ['superseded', 409, 'unknown', '/problems/key-superseded'],
  ['too old', 409, 'unknown', '/problems/key-too-old'],
] as const) {
  test(`a key with the verdict "${verdict}" returns ${status} and the cluster time`, async (t) => {
    const { port } = await serve(t, { step: keyed({ type: verdict }) });
    const headers = { 'Idempotency-Key': now(), Accept: 'application/json' };
    const answer = await ask(port, 'POST', '/counter/c', { body: '5', headers });
    t.is(answer.status, status);
    t.is(answer.headers['counter-outcome'], outcome);
    const problem = JSON.parse(answer.text);
    t.is(problem.type, type);
    t.true(Math.abs(Date.parse(problem.time) - Date.now()) < 60_000);
  });
}

test('a key from the future returns 400 and the cluster time', async (t) => {
  const { port, service } = await serve(t);
  const headers = { 'Idempotency-Key': uuidBorn(Date.now() + 60_000, 7) };
  const answer = await ask(port, 'POST', '/counter/c', { body: '5', headers });
  t.is(answer.status, 400);
  t.regex(answer.text, /^the Idempotency-Key's timestamp is ahead of this node's clock \(20\d\d-/);
  const json = { ...headers, Accept: 'application/json' };
  const problem = JSON.parse((await ask(port, 'POST', '/counter/c', { body: '5', headers: json })).text);
  t.is(problem.type, '/problems/key-ahead');
  t.true(Math.abs(Date.parse(problem.time) - Date.now()) < 60_000);
  t.deepEqual(service.calls, []);
});

test('a keyed request that was not attempted has outcome unknown, since an earlier attempt may have applied', async (t) => {
  const { port } = await serve(t, {
    step: (_name, _step, _key, done) => done({ type: 'unavailable', reason: 'no majority' }),
  });
  const headers = { 'Idempotency-Key': now() };
  for (const method of ['POST', 'PUT', 'DELETE']) {
    const answer = await ask(port, method, '/counter/c', { body: '5', headers });
    t.is(answer.status, 503);
    t.is(answer.headers['counter-outcome'], 'unknown');
  }
  t.is(
    (await ask(port, 'POST', '/counters', { body: 'c 5', headers })).text,
    'c unknown unavailable no majority\n',
  );
  t.is(
    (await ask(port, 'POST', '/counter/c?max=9', { body: '5' })).headers['counter-outcome'],
    'not-counted',
  );
  const ahead = { 'Idempotency-Key': uuidBorn(Date.now() + 60_000, 7) };
  const rejected = await ask(port, 'POST', '/counter/c', { body: '5', headers: ahead });
  t.is(rejected.headers['counter-outcome'], 'unknown');
});

test('a retried rejection has Retry-After until its window ends, and then asks for a new sequence number', async (t) => {
  const rejected = (ends: number) =>
    keyed({ type: 'answered', answer: { ...KEPT, type: 'out of bounds', before: 7n, total: 7n, ends } });
  const headers = { 'Idempotency-Key': now() };
  const path = '/counter/c?max=10&window=60s';
  const full = await serve(t, { step: rejected(Date.now() + 60_000) });
  const first = await ask(full.port, 'POST', path, { body: '5', headers });
  t.true(Number(first.headers['retry-after']) > 50);
  const over = await serve(t, { step: rejected(Date.now() - 1) });
  const again = await ask(over.port, 'POST', path, { body: '5', headers });
  t.is(again.status, 409);
  t.is(again.headers['retry-after'], undefined);
  t.is(again.headers.ratelimit, undefined);
  t.regex(again.text, /that window has ended, so retry with the next Idempotency-Key sequence number\n$/);
});

import type { OutgoingHttpHeaders } from 'node:http';
import test from 'ava';
import type { TestServiceOptions } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { ask, serve } from './harness.ts';

/** A sample of valid and invalid counter requests. */
const REQUESTS: readonly (readonly [string, string, string?, OutgoingHttpHeaders?])[] = [
  ['POST', '/counter/c', '12'],
  ['POST', '/counter/c', ' 007\n'],
  ['POST', '/counter/c', ''],
  ['POST', '/counter/c', 'x'],
  ['POST', '/counter/c?max=10', '1'],
  ['POST', '/counter/c', '1', { 'Idempotency-Key': 'k' }],
  ['POST', '/counter/c', '9'.repeat(1_001)],
  ['POST', '/counter/c', '9'.repeat(100_000)],
  ['GET', '/counter/c/value'],
  ['GET', '/counter/c/consistent_value'],
  ['GET', '/counter/c/consistent_value?nodes=all'],
  ['GET', '/counter/c/consistent_value?nodes=one'],
  ['GET', '/counter/none/value'],
  ['GET', '/counter/a%20b/value'],
  ['GET', '/counter/%zz/value'],
  ['GET', '/counter/a?b/value'],
  ['GET', `/counter/${'n'.repeat(512)}/value`],
  ['GET', `/counter/${'n'.repeat(513)}/value`],
  ['GET', '/counter/c'],
  ['HEAD', '/counter/c/value'],
  ['PUT', '/counter/c', '1'],
  ['PUT', '/counter/c?ttl=never', '1'],
  ['PUT', '/counter/c', '1', { 'Idempotency-Key': 'k' }],
  ['PUT', '/counter/c/value', '1'],
  ['PATCH', '/counter/c', '1'],
  ['POST', '/counter/c/value', '1'],
  ['GET', '/counter//value'],
  ['GET', '/counter/c/value/'],
];

function unexpected(): never {
  throw new Error('unexpected');
}

const SERVICES: Readonly<Record<string, () => TestServiceOptions>> = {
  'is healthy': () => ({}),
  'has no majority': () => ({ cluster: new TestCluster(['10.0.0.1', '10.0.0.2', '10.0.0.3']) }),
  throws: () => ({ intercept: unexpected }),
};

for (const [what, options] of Object.entries(SERVICES)) {
  test(`the fast path and Koa give the same responses when the service ${what}`, async (t) => {
    const [hot, koa] = [await serve(t, options()), await serve(t, options())];
    for (const [method, path, body, headers] of REQUESTS) {
      const sent = body === undefined ? {} : { body };
      const one = await ask(hot.port, method, path, { ...sent, headers });
      const other = await ask(koa.port, method, path, {
        ...sent,
        headers: { ...headers, 'Content-Encoding': 'identity' },
      });
      const comparable = ({ headers: { date, ...rest }, ...reply }: typeof one) => ({
        ...reply,
        headers: rest,
      });
      t.deepEqual(comparable(one), comparable(other), `${method} ${path.slice(0, 60)}`);
    }
    t.deepEqual(hot.service.calls, koa.service.calls);
    t.is(hot.errors.length, koa.errors.length);
  });
}

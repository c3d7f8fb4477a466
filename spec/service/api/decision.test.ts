/** `/gateway` and Envoy's rate limit service share one check, so they must count and log the same things. */
import test, { type ExecutionContext } from 'ava';
import type { Log } from '../../../src/base/observe/log.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { OVERLOADED } from '../../../src/service/api/reasons.ts';
import { Metrics } from '../../../src/service/statistics/metrics.ts';
import { responding, type TestServiceOptions } from '../../app/node/test-service.ts';
import { descriptor, rateLimitClient } from '../../protocols/grpc/rate-limit-client.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { ask, serve } from '../../protocols/http/harness.ts';

const POLICIES = 'policies: { user: { prefix: "edge/user=", expire: never, limit: 5/1h } }';
const CODES: Record<number, string> = { 200: 'OK', 429: 'OVER_LIMIT', 503: 'UNAVAILABLE' };

async function start(t: ExecutionContext, protocol: 'http' | 'grpc', options: TestServiceOptions = {}) {
  const metrics = new Metrics();
  const events: string[] = [];
  const log: Log = (_, event) => void events.push(event);
  const { port, service } =
    protocol === 'http'
      ? await serve(t, { ...options, metrics, log })
      : await serveGrpc(t, options, { metrics: metrics.grpc, log });
  service.policies = parsePolicies(POLICIES);
  const call = protocol === 'grpc' ? rateLimitClient(t, `127.0.0.1:${port}`) : null;
  const check = async (cost: number) => {
    if (call !== null) return (await call([descriptor('user=a', cost)])).code;
    const headers = { 'Quorate-Limit': `cost=${cost}` };
    return CODES[(await ask(port, 'GET', '/gateway/edge%2Fuser=a', { headers })).status];
  };
  return { service, metrics: metrics[protocol], events, check };
}

for (const protocol of ['http', 'grpc'] as const) {
  test(`${protocol}: an isolated node counts the checks that it fails`, async (t) => {
    const isolation = () => ({ reason: 'no majority', isLasting: false });
    const { check, metrics } = await start(t, protocol, { isolation });
    for (const cost of [0, 1, 5]) t.is(await check(cost), 'UNAVAILABLE');
    t.like(metrics, { changes: { 'not-counted': 2 }, reads: { linearizable: { failed: 1 } } });
  });

  test(`${protocol}: a check that fails is logged`, async (t) => {
    const { check, events } = await start(t, protocol, { intercept: responding(() => OVERLOADED) });
    t.is(await check(1), 'UNAVAILABLE');
    t.deepEqual(events, ['gateway check failed']);
  });

  test(`${protocol}: a check of 0 logs an unknown plan`, async (t) => {
    const { check, events, service } = await start(t, protocol);
    const operations = [{ type: 'assign', assignment: '{"plan":"gone"}' }] as const;
    await new Promise((done) =>
      service.execute({ type: 'operations', counter: 'edge/user=a', operations }, done),
    );
    t.is(await check(0), 'UNAVAILABLE');
    t.deepEqual(events, ['plan unknown', 'gateway check failed']);
  });

  for (const policyError of ['policy-conflict', 'forbidden'] as const)
    test(`${protocol}: ${policyError} rejects the end user, because an error could fail open`, async (t) => {
      const intercept = responding(() => ({ type: 'unavailable', reason: 'injected', policyError }));
      const { check, events } = await start(t, protocol, { intercept });
      t.is(await check(1), 'OVER_LIMIT');
      t.deepEqual(events, ['gateway request rejected']);
    });
}

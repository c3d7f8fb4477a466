/** Descriptors that match no policy. */
import test, { type ExecutionContext } from 'ava';
import type { LogFields } from '../../../src/base/observe/log.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { MAX_LOGGED_UNMATCHED } from '../../../src/protocols/grpc/rate-limit.ts';
import { ProtocolMetrics } from '../../../src/service/statistics/metrics.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { descriptor, rateLimitClient } from './rate-limit-client.ts';
import { serveGrpc } from './serve.ts';

async function start(t: ExecutionContext, options: Parameters<typeof serveGrpc>[2] = {}) {
  const lines: LogFields[] = [];
  const metrics = new ProtocolMetrics();
  const log = (_: string, event: string, fields: LogFields = {}) => {
    if (event === 'descriptor has no policy') lines.push(fields);
  };
  const { service, port } = await serveGrpc(t, {}, { log, metrics, ...options });
  const call = rateLimitClient(t, `127.0.0.1:${port}`);
  return { service, call, lines, unmatched: () => metrics.policies.unmatchedDescriptors };
}

test('every descriptor that nothing limits is counted, and is logged once without its values', async (t) => {
  const { call, lines, unmatched } = await start(t);
  await call([descriptor('key=secret-1'), descriptor('key=secret-2', 0), descriptor('path=/a?secret')]);
  t.is((await call([descriptor('key=secret-3', -1)])).code, 'OK');
  t.is(unmatched(), 4);
  t.like(lines, [{ name: 'edge/key=*' }, { name: 'edge/path=*' }]);
  t.is(lines.length, 2);
  t.notRegex(JSON.stringify(lines), /secret/);
});

test('a descriptor is not reported if it has a policy or its own limit, or if its call is rejected', async (t) => {
  const { service, call, lines, unmatched } = await start(t, {
    access: tokensOf({ envoy: { add: ['edge/'] } }),
  });
  service.policies = parsePolicies(`policies:
    user: { name: "edge/user=*", expire: 1m }
    trial: { name: "edge/trial=*", expire: 1m, mode: shadow, limit: 1/1m }`);
  const limited = [descriptor('user=a'), descriptor('trial=a'), descriptor('trial=a', 0)];
  t.is((await call([...limited, descriptor('own=a', 1, '5/HOUR')], { token: 'envoy' })).code, 'OK');
  t.is((await call([descriptor('a=b')], { token: 'envoy', domain: 'other' })).code, 'PERMISSION_DENIED');
  const invalid = [descriptor('a=b'), descriptor('own=a', 1, '5/UNKNOWN')];
  t.is((await call(invalid, { token: 'envoy' })).code, 'INVALID_ARGUMENT');
  t.deepEqual([unmatched(), lines], [0, []]);
});

test('a client that makes up keys is counted in full, but cannot flood the log', async (t) => {
  const { call, lines, unmatched } = await start(t);
  for (let round = 0; round < 4; round += 1)
    await call(Array.from({ length: 50 }, (_, at) => descriptor(`key-${round}-${at}=a`)));
  t.deepEqual([unmatched(), lines.length], [200, MAX_LOGGED_UNMATCHED]);
});

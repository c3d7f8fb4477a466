/** Error codes on the paths that the OpenAPI tests don't reach: raw sockets, readiness and forwarded changes. */

import test from 'ava';
import { peerTimeouts } from '../../../src/consensus/cluster/peer-timeouts.ts';
import { forward } from '../../../src/consensus/membership/reconfiguration.ts';
import type { ConfigResult } from '../../../src/consensus/membership/results.ts';
import { createPeerClient } from '../../../src/consensus/transport/peer-client.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ask, connectRaw, post, serve } from './harness.ts';

for (const [what, request, code] of [
  ['input that is not HTTP', 'hello\r\n\r\n', 'bad-request'],
  ['a CONNECT request', 'CONNECT a:80 HTTP/1.1\r\nHost: a:80\r\n\r\n', 'not-implemented'],
  ['a bad increment on the fast path', post('c', 'x', 'Connection: close'), 'bad-request'],
] as const) {
  test(`the plain-text response to ${what} has an error code`, async (t) => {
    const client = await connectRaw(t, (await serve(t)).port);
    client.write(request);
    t.regex(await client.closed(), new RegExp(`\r\nQuorate-Error: ${code}\r\n`));
  });
}

test('/readyz identifies the member that rejected the node', async (t) => {
  const { port } = await serve(t, {
    readiness: () => ({ ready: false, reason: 'any text', code: 'node-rejected', rejectedBy: '10.0.0.2' }),
  });
  const { text } = await ask(port, 'GET', '/readyz', { headers: { Accept: 'application/json' } });
  t.like(JSON.parse(text), { status: 503, code: 'node-rejected', rejectedBy: '10.0.0.2' });
});

test('a forwarded membership change keeps its result, whatever the message says', async (t) => {
  let result: ConfigResult;
  const self = `127.0.0.1:${(await serve(t, { configure: async () => result })).port}`;
  const { requestPeer } = createPeerClient(new FakeClock());
  const reason = 'any text';
  for (result of [
    { type: 'configured', self, changed: false, note: 'two\nlines' },
    { type: 'configured', self, changed: true, note: undefined },
    { type: 'changing', reason },
    { type: 'conflict', reason, isTransient: true },
    { type: 'conflict', reason, isTransient: false },
    { type: 'unconfirmed', reason },
    { type: 'unidentified', reason },
    { type: 'undecided', reason },
    { type: 'unavailable', reason },
  ] satisfies ConfigResult[])
    t.deepEqual(
      await forward({ requestPeer, mesh: { timeouts: peerTimeouts() } }, self, {
        addresses: [self],
        forget: [],
        epoch: null,
      }),
      result,
    );
});

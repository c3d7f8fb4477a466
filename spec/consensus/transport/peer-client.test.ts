import test from 'ava';
import { PEER_REQUEST_TIMEOUT_MS } from '../../../src/base/limits.ts';
import { createPeerClient, MAX_PEER_RESPONSE_BYTES } from '../../../src/consensus/transport/peer-client.ts';
import { startNode } from './nodes.ts';
import { serve } from './raw.ts';

test('a response is returned in full, unless it exceeds MAX_PEER_RESPONSE_BYTES', async (t) => {
  const client = createPeerClient();
  const bodies = [
    'nonce',
    'x'.repeat(MAX_PEER_RESPONSE_BYTES),
    'x'.repeat(MAX_PEER_RESPONSE_BYTES + 1),
    'x'.repeat(5_000_000),
  ];
  const stub = await serve('127.0.0.1', {
    onRequest(request, response) {
      response.end(bodies[Number(request.url?.slice(1))]);
    },
  });
  const lengths: (number | null)[] = [];
  for (const index of bodies.keys()) {
    lengths.push((await client.requestPeer(stub.node, `/${index}`))?.body.length ?? null);
  }
  t.deepEqual(lengths, [5, MAX_PEER_RESPONSE_BYTES, null, null]);
  await client.close();
  stub.close();
});

test('a pause of this process does not count against the peer', async (t) => {
  const client = createPeerClient();
  const stub = await serve('127.0.0.1', { onRequest: (_, response) => void response.end() });
  t.teardown(() => stub.close());
  const response = client.requestPeer(stub.node, '/', { timeoutMs: PEER_REQUEST_TIMEOUT_MS });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PEER_REQUEST_TIMEOUT_MS);
  t.like(await response, { status: 200 });
});

test('a peer route responds to HEAD like GET, without the body', async (t) => {
  const { node, kill } = await startNode('127.0.0.1');
  const reply = await fetch(`http://${node}/peer/nonce`, { method: 'HEAD' });
  t.is(reply.status, 200);
  t.is(reply.headers.get('content-length'), `${'nonce of 127.0.0.1'.length}`);
  await kill();
});

import test from 'ava';
import { OPEN } from '../../../src/base/security/security.ts';
import { peerTimeouts } from '../../../src/consensus/cluster/peer-timeouts.ts';
import { createPeerClient, MAX_PEER_RESPONSE_BYTES } from '../../../src/consensus/transport/peer-client.ts';
import { FakeClock } from '../../fake-clock.ts';
import { startNode } from './nodes.ts';
import { send, serve } from './raw.ts';

test('a response is returned in full, unless it exceeds MAX_PEER_RESPONSE_BYTES', async (t) => {
  const client = createPeerClient(new FakeClock());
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

/** A timer that is overdue after a pause fires once, however long the pause was. */
class PausedClock extends FakeClock {
  resume = () => {};

  override readonly setInterval = (run: () => void, _ms: number) => {
    this.resume = run;
    return new FakeClock().setInterval(run, 1);
  };
}

test('a pause of this process does not count against the peer', async (t) => {
  const clock = new PausedClock();
  const stub = await serve('127.0.0.1', { onRequest: (_, response) => void response.end() });
  t.teardown(() => stub.close());
  const response = createPeerClient(clock).requestPeer(stub.node, '/', { timeoutMs: 1_000 });
  clock.advance(30_000);
  clock.resume();
  t.like(await response, { status: 200 });
});

for (const [peerTimeout, expected] of [
  [undefined, 1_000],
  [5_000, 10_000],
] as const)
  test(`a request to a silent peer ends after ${expected} ms with ${peerTimeout ?? 'the default'} as the peer timeout`, async (t) => {
    const [clock, arrived] = [new FakeClock(), Promise.withResolvers()];
    const stub = await serve('127.0.0.1', { onRequest: arrived.resolve });
    t.teardown(() => stub.close());
    const response = createPeerClient(clock, OPEN, peerTimeouts(peerTimeout)).requestPeer(stub.node, '/');
    await arrived.promise;
    clock.advance(expected - 1);
    t.deepEqual(clock.pending, [1]);
    clock.advance(1);
    t.is(await response, null);
  });

test('a peer route responds to HEAD like GET, without the body', async (t) => {
  const { node, kill } = await startNode('127.0.0.1');
  const reply = await send(node, '/peer/nonce', { method: 'HEAD', agent: false });
  t.is(reply.resume().statusCode, 200);
  t.is(reply.headers['content-length'], `${'nonce of 127.0.0.1'.length}`);
  await kill();
});

import test from 'ava';
import { MAX_DESCRIPTORS_PER_CALL } from '../../../src/base/limits.ts';
import { GRPC_DESCRIPTORS_PER_TURN } from '../../../src/protocols/grpc/connection.ts';
import { GRPC_SHARES_PER_TURN } from '../../../src/protocols/grpc/server.ts';
import { hit } from '../../../testbed/grpc-client.ts';
import { serveGrpc } from './serve.ts';

const OK = { code: 'OK' };

for (const connections of [1, 32])
  test(`a burst of small calls with many descriptors is spread over turns of the event loop (connections: ${connections})`, async (t) => {
    const { connect, service } = await serveGrpc(t);
    const clients = Array.from({ length: connections }, () => connect());
    for (const client of clients) await client.check();
    const descriptors = Array(MAX_DESCRIPTORS_PER_CALL).fill({ limit: { unit: 'YEAR' } });
    const length = (12 * GRPC_DESCRIPTORS_PER_TURN) / descriptors.length;
    let [seen, most] = [0, 0];
    let timer = setImmediate(function sample() {
      most = Math.max(most, service.calls.length - seen);
      seen = service.calls.length;
      timer = setImmediate(sample);
    });
    t.teardown(() => clearImmediate(timer));
    const replies = Array.from({ length }, (_, at) =>
      clients[at % connections]?.shouldRateLimit({ ...hit(), descriptors }),
    );
    t.like(await Promise.all(replies), Array(length).fill(OK));
    t.is(seen, length * descriptors.length);
    // A sample can span the end of one turn and the start of the next.
    t.true(
      most <= 2 * Math.min(connections, GRPC_SHARES_PER_TURN) * GRPC_DESCRIPTORS_PER_TURN,
      `${most} in one turn`,
    );
  });

test('more canceled calls than Node.js allows by default leave the connection open', async (t) => {
  const client = (await serveGrpc(t)).connect();
  for (let round = 0; round < 4; round += 1) {
    const calls = Array.from({ length: 400 }, () => client.open());
    await client.check();
    for (const { stream } of calls) stream.destroy();
    await Promise.all(calls.map(({ reply }) => reply));
  }
  t.like(await client.shouldRateLimit(), OK);
  t.false(client.session.closed);
});

import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, Socket } from 'node:net';
import test from 'ava';
import { createHandler } from '../../../src/protocols/http/app.ts';
import { RoundRobin } from '../../../src/protocols/http/routes/round-robin.ts';
import { apiOf, TestService } from '../../app/node/test-service.ts';
import { ask, PATIENT } from './harness.ts';

test('a request leaves the queue as soon as its connection closes, and the others keep their order', async (t) => {
  const turns = new RoundRobin();
  const events: string[] = [];
  const sockets = [new Socket(), new Socket(), new Socket(), new Socket()];
  const waits = sockets.map((socket, at) =>
    turns.next(socket).then(
      () => events.push(`ran ${at}`),
      () => events.push(`left ${at}`),
    ),
  );
  sockets[2]?.destroy();
  await Promise.all(waits);
  t.deepEqual(events, ['left 2', 'ran 0', 'ran 1', 'ran 3']);
  t.is(sockets[0]?.listenerCount('close'), 0);
});

for (const [method, path, body, calls] of [
  ['POST', '/counters', 'a 1', 1],
  // It reads the counter, and then writes it.
  ['POST', '/import', '{"counters": [{"name": "a", "value": "1"}]}', 2],
  ['GET', '/export?consistency=local', '', 1],
] as const) {
  test(`${method} ${path} does no work for a connection that closed while it waited`, async (t) => {
    const service = new TestService();
    const handler = createHandler({ ...apiOf(service), onError: (error) => t.fail(`${error}`) });
    const server = createServer(PATIENT, (request, response) => {
      handler.serve(request, response);
      if (request.headers.evict === undefined) return;
      if (method === 'GET') request.socket.destroy();
      else request.once('end', () => request.socket.destroy());
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close().closeAllConnections());
    const { port } = server.address() as AddressInfo;
    await t.throwsAsync(ask(port, method, path, { body, headers: { evict: '1' } }));
    t.is((await ask(port, method, path, { body })).status, 200);
    t.is(service.calls.length, calls);
  });
}

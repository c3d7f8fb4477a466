import test from 'ava';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';
import { type Idempotent, retry } from '../history/retry.ts';
import { traceCheck } from '../trace/examine.ts';

const KEYS = 400;
const CLIENTS = 16;

test('idempotency keys and holds survive kill -9 of all nodes', async (t) => {
  const cluster = await ProcessCluster.start(3, [], traceCheck());
  t.teardown(() => cluster.dispose());
  const { nodes } = cluster;
  const urls = nodes.map(({ url }) => url);
  const send = async (node: number, method: Idempotent['method'], path: string, body?: string) => {
    const request = { method, path: `/counter/seats${path}`, ...(body === undefined ? {} : { body }) };
    const { status, text } = await retry(urls, node, request);
    return status === 200 ? text : status;
  };
  /** More keys than a state can carry, so most of them exist only as rows. The last ones are rejected. */
  const addAll = async (shift: number) => {
    const responses: string[] = [];
    const add = async (client: number) => {
      for (let at = client; at < KEYS; at += CLIENTS) {
        const request = { path: `/counter/seats?max=${KEYS}`, body: '1', key: `order-${at}` };
        const { status, text } = await retry(urls, at + shift, { method: 'POST', ...request });
        responses[at] = `${status} ${text}`;
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, (_, client) => add(client)));
    return responses;
  };

  for (const id of ['live', 'committed', 'voided'])
    t.is(await send(0, 'PUT', `/holds/${id}?max=${KEYS}&ttl=1h`, '10'), '0');
  t.is(await send(1, 'POST', '/holds/committed/commit', '7'), '7');
  t.is(await send(2, 'DELETE', '/holds/voided'), '7');
  const first = await addAll(0);
  t.is(first.filter((response) => response.startsWith('409')).length, 17);

  await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
  await Promise.all(nodes.map((node) => node.start()));

  const full = KEYS - 10;
  t.is(await send(0, 'POST', '/holds/committed/commit', '7'), `${full}`);
  t.is(await send(1, 'POST', '/holds/voided/commit'), 409);
  t.is(await send(2, 'GET', '/holds/live'), 'held');
  // This frees capacity, which must not turn a rejected key into an accepted one.
  t.is(await send(0, 'POST', '/holds/live/commit', '4'), `${full + 4}`);
  t.deepEqual(await addAll(1), first);
  t.is(await send(1, 'GET', '/consistent_value'), `${full + 4}`);
  t.deepEqual(await cluster.examineTraces(), []);
});

/** What the clients of a node see when it loses its majority. */

import { Agent } from 'node:http';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { send } from '../transport/raw.ts';
import { cut, heal, type Machine, machines } from './machines.ts';

const EVENTS = { headers: { accept: 'text/event-stream' } };

test('a node without a majority ends watches and rejects lists, but still serves local reads and accepts increments', async (t) => {
  const [a, b, c] = await machines(t, 3);
  await c.says('/counters?sum', /^200 5$/);
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => agent.destroy());
  const request = (options = {}, body?: string) => send(c.address, '/counter/a', { agent, ...options }, body);
  const stream = await request(EVENTS);
  cut(c, a, b);
  t.regex(
    (await text(stream)).replaceAll(': keep-alive\n\n', ''),
    /^id: \S+\ndata: 5\n\nevent: error\ndata: \{.*"code":"unavailable".*"status":503.*no majority.*\}\n\n$/,
  );
  t.is((await request(EVENTS)).statusCode, 503);
  t.regex(await c.ask('/counters?sum'), /^503 no majority/);
  t.is(await c.ask('/counters?sum&stale'), '200 5');
  t.regex(await c.ask('/dashboard/counters?limit=1'), /^200 .*"value":"5"/);
  const answers = [
    await request(),
    await request({ method: 'POST' }, '1'),
    await request({ method: 'DELETE' }),
  ];
  t.deepEqual(
    answers.map(({ statusCode, headers }) => [statusCode, headers['counter-stale'], headers.connection]),
    [
      [200, 'true', 'keep-alive'],
      [202, undefined, 'keep-alive'],
      [503, undefined, 'close'],
    ],
  );
  heal(a, b, c);
  await c.says('/counters?sum', /^200 6$/);
  t.is((await request()).headers['counter-stale'], undefined);
});

type Fetch = typeof fetch;

/** The real `fetch` does some of its work in the background, which the fake clock would not wait for. */
const fetchAtOnce: Fetch = async (url, { method, headers, signal } = {}) => {
  const { host, pathname, search } = new URL(String(url));
  const options = { method, headers: Object.fromEntries(new Headers(headers)), agent: false };
  const response = await send(host, pathname + search, { ...options, ...(signal && { signal }) });
  const init = { status: response.statusCode as number, headers: response.headers as Record<string, string> };
  return new Response(ReadableStream.from(response), init);
};

test('the client moves its watch and its local reads to the majority', async (t) => {
  const [a, b, c] = await machines(t, 3);
  const nodes = [a, b, c];
  let asked = '';
  const clientOf = (some: readonly Machine[], fetch: Fetch = fetchAtOnce) =>
    new Quorate({ nodes: some.map(({ address }) => `http://${address}`), fetch }, a.clock);
  const quorate = clientOf(nodes, (url, init) => {
    asked = new URL(String(url)).host;
    return fetchAtOnce(url, init);
  });
  for (const node of nodes) await node.says('/counter/a', /^200 5$/);
  const reader = clientOf(nodes);
  const watch = quorate.watch('a');
  t.teardown(async () => void (await watch.return(undefined)));
  t.like((await watch.next()).value, { value: 5n });
  const [isolated = a, ...majority] = nodes.toSorted(
    (x, y) => +(y.address === asked) - +(x.address === asked),
  );
  cut(isolated, ...majority);
  await majority[0]?.ask('/counter/a', '1');
  t.like((await watch.next()).value, { value: 6n });
  for (const node of majority) await node.says('/counter/a', /^200 6$/);
  t.is(await reader.value('a'), 6n);
  t.is(await clientOf([isolated]).value('a'), 5n, 'stale is better than nothing');
});

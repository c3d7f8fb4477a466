/** What the clients of a node see when it loses its majority. */
import test from 'ava';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { cut, heal, machines } from './machines.ts';

const EVENTS = { headers: { accept: 'text/event-stream' } };

test('a node without a majority ends watches and rejects lists, but still serves local reads and accepts increments', async (t) => {
  const [a, b, c] = await machines(t, 3);
  await c.says('/counters?sum', /^200 5$/);
  const url = `http://${c.address}/counter/a`;
  const stream = await fetch(url, EVENTS);
  cut(c, a, b);
  t.regex(
    (await stream.text()).replaceAll(': keep-alive\n\n', ''),
    /^id: \S+\ndata: 5\n\nevent: error\ndata: \{.*"code":"unavailable".*"status":503.*no majority.*\}\n\n$/,
  );
  t.is((await fetch(url, EVENTS)).status, 503);
  t.regex(await c.ask('/counters?sum'), /^503 no majority/);
  t.is(await c.ask('/counters?sum&stale'), '200 5');
  t.regex(await c.ask('/dashboard/counters?limit=1'), /^200 .*"value":"5"/);
  const answers = [
    await fetch(url),
    await fetch(url, { method: 'POST', body: '1' }),
    await fetch(url, { method: 'DELETE' }),
  ];
  t.deepEqual(
    answers.map(({ status, headers }) => [status, headers.get('Counter-Stale'), headers.get('Connection')]),
    [
      [200, 'true', 'keep-alive'],
      [202, null, 'keep-alive'],
      [503, null, 'close'],
    ],
  );
  heal(a, b, c);
  await c.says('/counters?sum', /^200 6$/);
  t.is((await fetch(url)).headers.get('Counter-Stale'), null);
});

test('the client moves its watch and its local reads to the majority', async (t) => {
  const [a, b, c] = await machines(t, 3);
  const nodes = [a, b, c];
  let asked = '';
  const quorate = new Quorate({
    nodes: nodes.map(({ address }) => `http://${address}`),
    attemptTimeout: 5_000,
    timeout: 60_000,
    fetch: (url, init) => {
      asked = new URL(String(url)).host;
      return fetch(url, init);
    },
  });
  for (const node of nodes) await node.says('/counter/a', /^200 5$/);
  const reader = new Quorate({
    nodes: nodes.map(({ address }) => `http://${address}`),
    attemptTimeout: 5_000,
  });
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
  t.is(
    await new Quorate({ nodes: [`http://${isolated.address}`] }).value('a'),
    5n,
    'stale is better than nothing',
  );
});

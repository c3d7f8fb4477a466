import test from 'ava';
import { eventually, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';

const cluster = await ProcessCluster.start(1);
test.after.always(() => cluster.dispose());
const [node] = cluster.nodes as [NodeProcess];

test('an export matches reads: it includes negative values, and omits expired and deleted counters', async (t) => {
  t.is((await node.request('POST', '/counter/debt?min=-10', '-7')).body, '-7');
  t.is((await node.request('POST', '/counter/short?window=1ms', '5')).body, '5');
  await eventually('the window has expired', async () =>
    (await node.request('GET', '/counter/short/consistent_value')).body === '0' ? true : null,
  );
  t.is((await node.request('POST', '/counter/gone', '3')).body, '3');
  t.is((await node.request('DELETE', '/counter/gone')).body, '3');
  const values = /^.*\n\{"name":"debt","value":"-7"\}\n\{"counters":1,.*\n$/;
  t.regex((await node.request('GET', '/export')).body, values);
  // The chosen state reaches the store some time after the response.
  await eventually('a local export returns the same', async () =>
    values.test((await node.request('GET', '/export?consistency=local')).body) ? true : null,
  );
  const restore = { counters: [{ name: 'gone', value: '-7' }] };
  t.is((await node.request('POST', '/import', JSON.stringify(restore))).status, 200);
  t.is((await node.request('GET', '/counter/gone/consistent_value')).body, '-7');
});

test('counters can be incremented in bulk, listed, summed, deleted and watched', async (t) => {
  const lines = Array.from({ length: 1_000 }, (_, at) => `shop/${at} ${at}`.replace('/', '%2F'));
  const added = await node.request('POST', '/counters', lines.join('\n'));
  t.is(added.body, `${lines.join('\n')}\n`);
  t.is((await node.request('GET', '/counters?prefix=shop/&sum')).body, `${(999 * 1_000) / 2}`);
  t.is((await node.request('DELETE', '/counter/shop%2F7')).body, '7');
  const list = async (query: string) =>
    JSON.parse((await node.request('GET', `/counters?${query}`)).body).counters;
  t.deepEqual(await list('prefix=shop/7&limit=2'), [
    { name: 'shop/70', value: '70', held: '0', available: '70' },
    { name: 'shop/700', value: '700', held: '0', available: '700' },
  ]);
  t.is((await node.request('POST', '/counter/shop%2F7', '1')).body, '1');
  t.deepEqual(await list('prefix=shop/7&limit=1'), [
    { name: 'shop/7', value: '1', held: '0', available: '1' },
  ]);

  t.is((await node.request('POST', '/counter/rejected?max=0', '1')).status, 409);
  t.deepEqual(await list('prefix=rejected'), [], 'nothing was ever added');

  const headers = { Accept: 'text/event-stream' };
  const stream = await fetch(`${node.url}/counter/shop%2F7/value`, { headers });
  const events = stream.body?.pipeThrough(new TextDecoderStream()).getReader();
  t.regex(String((await events?.read())?.value), /^id: \S+\ndata: 1\n\n$/);
  await node.request('POST', '/counter/shop%2F7', '4');
  t.regex(String((await events?.read())?.value), /^id: \S+\ndata: 5\n\n$/);
  t.is(await node.stop('SIGTERM'), 0);
  t.regex(String((await events?.read())?.value), /^event: error\ndata: .*this node is stopping/);
  t.true((await events?.read())?.done, 'a node that shuts down closes the stream');
});

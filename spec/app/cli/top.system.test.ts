import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { eventually, type NodeProcess, ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';

test('top adds up the nodes that it can reach, and names the others', async (t) => {
  const cluster = await ProcessCluster.start(2);
  t.teardown(() => cluster.dispose());
  const [a, b] = cluster.nodes as [NodeProcess, NodeProcess];
  const add = async ({ url }: NodeProcess, path: string) =>
    (await fetch(`${url}/counter/${path}`, { method: 'POST', body: '1' })).text();
  for (const node of [a, a, b]) await add(node, 'api?max=2');
  await add(b, '%1B[2J');
  const { output, code } = await quorate('top', '--node', a.node);
  t.is(code, 0);
  t.deepEqual(output.split('\n\n'), [
    'Writes in the last 60 seconds, on 2 of 2 nodes.',
    'WRITES  COUNTER\n3       api\n1       \\u001b[2J',
    'REJECTED  COUNTER\n1         api',
    'These are numbers of requests. For the counters with the highest values, run: quorate rank PREFIX\n',
  ]);
  for (const mistake of [['views:'], ['--prefix', 'views:'], ['--order', 'desc']])
    t.regex((await quorate('top', ...mistake)).errors, /top counts requests; .* quorate rank PREFIX/);

  await b.stop('SIGKILL');
  t.deepEqual(JSON.parse((await quorate('top', '--json', '--node', a.node)).output), {
    windowMs: 60_000,
    nodes: [a.node],
    unreachable: [b.node],
    hottest: [{ name: 'api', count: 2, error: 0 }],
    rejected: [],
    prefixes: [''],
  });
  await eventually('the writes are in the history', async () => {
    const { samples } = JSON.parse(await (await fetch(`${a.url}/status/history`)).text());
    return samples.some(({ counted }: { counted: number }) => counted > 0) || null;
  });
});

test('a counter that an import skips is not listed as rejected', async (t) => {
  const cluster = await ProcessCluster.start(1);
  t.teardown(() => cluster.dispose());
  const [node] = cluster.nodes as [NodeProcess];
  const run = (...args: string[]) => quorate(...args, '--node', node.node);
  await run('add', 'seats', '1', '--key', 'order');
  const file = join(cluster.home(node), 'backup.ndjson');
  await writeFile(file, (await run('export')).output);
  t.like(await run('import', file), { code: 0 });
  t.deepEqual(JSON.parse((await run('top', '--json')).output).rejected, []);
});

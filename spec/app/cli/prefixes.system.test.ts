/** `quorate rank`, `quorate usage --order` and `quorate reset --prefix`, on three nodes of which one dies. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { LAUNCHER } from '../../../testbed/built.ts';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../../testbed/cluster/processes.ts';

toleratePauses();
const policies = join(import.meta.dirname, '../../../examples/policies.yaml');
const cluster = await ProcessCluster.start(3, ['--policies', policies]);
test.after.always(() => cluster.dispose());
const client = new Quorate({
  nodes: cluster.nodes.map(({ url }) => url),
  timeout: 60_000,
  attemptTimeout: 60_000,
});

async function run(command: string, input = '') {
  const args = [LAUNCHER, ...command.split(' '), '--node', cluster.nodes.map(({ node }) => node).join()];
  const child = spawn(process.execPath, command.startsWith('usage') ? args : [...args, '--timeout', '60s']);
  child.stdin.end(input);
  const [output, errors, [code]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ]);
  return { code, output, errors };
}

const count = async (prefix: string) => (await client.deletePrefix(prefix, { dryRun: true })).matched;

test('a deletion finishes when its node is killed midway, and spares the counters beside it', async (t) => {
  await client.addMany(
    [...Array.from({ length: 2_500 }, (_, at) => `old:${at}`), 'old', 'older'].map((name) => ({
      name,
      amount: 1,
    })),
  );
  let killed: Promise<unknown> | undefined;
  const kill = () => cluster.nodes.find(({ log }) => log.includes('deleting by prefix'))?.stop('SIGKILL');
  await client.deletePrefix('old:', { onProgress: () => (killed ??= kill()) });
  t.is(await killed, null);
  t.deepEqual([await count('old:'), await count('old')], [0, 2]);
});

test('rank prints the highest or the lowest values', async (t) => {
  await client.addMany(Array.from({ length: 12 }, (_, at) => ({ name: `stock:${at}`, amount: at + 1 })));
  await client.hold('stock:11', -12, { min: 0, ttl: '1h' });
  for (const { url } of cluster.nodes.filter(
    ({ log }) => !log.includes('deleting by prefix'),
  ) as NodeProcess[])
    await eventually(
      'the node has the hold',
      async () => (await (await fetch(`${url}/counter/stock:11/available`)).text()) === '0' || null,
    );
  const { output } = await run('rank stock:');
  t.deepEqual([output.split('\n')[0], output.split('\n').length], ['          12  stock:11', 11]);
  t.is(
    (await run('rank stock: --order asc --limit 2 --available')).output,
    '           0  stock:11\n           1  stock:0\n',
  );
  t.is((await run('rank stock: --order asc --limit 1 --json')).output, '{"name":"stock:0","value":"1"}\n');
  t.like(await run('rank stock:*'), { code: 1, output: '' });
});

test('reset --prefix says what it will touch, and changes nothing without a yes', async (t) => {
  const found =
    '12 counters under the prefix "stock:":\n  stock:0\n  stock:1\n  stock:10\n  stock:11\n  stock:2\n  and 7 more\n';
  t.like(await run('reset --prefix stock: --dry-run --yes'), {
    code: 0,
    output: `This would reset ${found}`,
  });
  const declined = await run('reset --prefix stock:', 'n\n');
  t.like(declined, { code: 1, output: '' });
  t.true(declined.errors.includes(`This will reset ${found}Continue? [y/N] `));
  for (const [command, says] of [
    ['reset --prefix stock:', /no answer.*--yes/],
    ['reset --prefix= --yes', /must not be empty/],
    ['reset --prefix stock:* --yes', /has a wildcard/],
    ['reset --prefix a --prefix stock: --yes', /only once/],
    ['reset stock:1 --prefix stock: --yes', /either/],
    ['reset stock:1 --dry-run', /--dry-run requires --prefix/],
    ['reset', /either/],
  ] as const) {
    const { code, errors } = await run(command);
    t.is(code, 1, command);
    t.regex(errors, says);
  }
  t.is(await count('stock:'), 12);
  t.like(await run('reset --prefix stock:', 'Yes\r\n'), { code: 0, output: 'Reset 12 counters.\n' });
  t.like(await run('reset --prefix stock:'), { code: 0, output: 'No counter starts with "stock:".\n' });
});

test('a customer who was reset is still ranked by usage, and is found by an erase', async (t) => {
  for (const [name, amount] of Object.entries({ a: 1, b: 3, c: 2 })) await client.add(`api:${name}`, amount);
  t.like(await run('reset api:b'), { output: '3\n' });
  const top = async () => (await run('usage --prefix api: --order desc --limit 2')).output.match(/^api:\w/gm);
  t.deepEqual(await top(), ['api:b', 'api:c']);
  const { output, errors } = await run('reset --prefix api: --erase -y --json');
  t.like(JSON.parse(output), { prefix: 'api:', erase: true, dryRun: false, matched: 3, customers: 3 });
  t.regex(
    errors,
    /3 of them have usage history, credits or a subscription, which will be lost, .* Only a backup can bring them back/,
  );
  t.is(await top(), null);
});

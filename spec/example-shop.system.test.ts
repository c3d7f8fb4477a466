/** The example of views, likes and stock, and its recipe, on three nodes whose leader is killed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../clients/js/src/quorate.ts';
import { LAUNCHER } from '../testbed/built.ts';
import { eventually, ProcessCluster, toleratePauses } from '../testbed/cluster/processes.ts';
import { temporaryDirectory } from './consensus/store/temporary.ts';
import { sessionOf } from './markdown.ts';
import { needing, programs } from './needs.ts';

const root = join(import.meta.dirname, '..');
const sectionOf = (path: string) =>
  readFileSync(join(root, path), 'utf8')
    .split(/^###? /m)
    .find((one) => one.startsWith('Views, likes and stock')) ?? '';

toleratePauses();
const cluster = await ProcessCluster.start(3);
test.after.always(() => cluster.dispose());
const nodes = cluster.nodes.map(({ url }) => url);
const env = { PATH: process.env.PATH, QUORATE_NODES: nodes.join() };
const quorate = new Quorate({ nodes, timeout: 60_000 });

async function startApp(t: ExecutionContext, cursorFile?: string) {
  const child = spawn(process.execPath, [join(root, 'examples/shop/app.ts')], {
    env: { ...env, PORT: '0', CURSOR_FILE: cursorFile },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  const kill = () => child.kill('SIGKILL') && closed;
  t.teardown(async () => void (await kill()));
  let output = '';
  child.stdout.on('data', (chunk) => (output += chunk));
  const printed = (pattern: RegExp) =>
    eventually(`the app prints ${pattern}`, async () => pattern.exec(output));
  const [, host = ''] = await printed(/Listening on http:\/\/(.*)\n/);
  /** Repeats a request after a 503, as the app's callers may. */
  const call = (method: string, path: string, json?: object) =>
    eventually(`${method} ${path}`, async () => {
      const headers = { 'Content-Type': 'application/json' };
      const response = await fetch(`http://${host}${path}`, { method, headers, body: JSON.stringify(json) });
      const body = await response.json();
      return response.status === 503 ? null : { status: response.status, body };
    });
  return { host, call, printed, kill, output: () => output };
}

/** Runs the `console` blocks in a directory that stands in for a clone. */
async function checkSession(t: ExecutionContext, markdown: string) {
  const cwd = await temporaryDirectory(t);
  await mkdir(join(cwd, 'bin'));
  await symlink(join(root, 'examples'), join(cwd, 'examples'));
  await writeFile(join(cwd, 'bin/quorate'), `#!/bin/sh\nexec '${process.execPath}' '${LAUNCHER}' "$@"\n`, {
    mode: 0o755,
  });
  const { script, session } = sessionOf(markdown);
  const shell = spawn('sh', ['-euc', script], { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] });
  const [output, errors] = await Promise.all([text(shell.stdout), text(shell.stderr)]);
  t.not(session, '');
  t.is(output, session, errors);
}

const range = (length: number) => Array.from({ length }, (_, at) => at);

test('likes, orders and deliveries count once, although the leader is killed among their repeats', async (t) => {
  const [one, other] = await Promise.all([startApp(t), startApp(t)]);
  const both = (...request: Parameters<typeof one.call>) =>
    Promise.all([one.call(...request), other.call(...request)]);
  await both('PUT', '/deliveries/first', { lamp: 30 });
  const leader = await eventually('a node leads', async () => {
    const { body } = await (cluster.nodes[0] as (typeof cluster.nodes)[number]).request('GET', '/leader');
    return cluster.nodes.find(({ node }) => body.includes(node)) ?? null;
  });
  const orders = range(40).map((at) => both('PUT', `/orders/lamp-${at}`, { product: 'lamp', quantity: 1 }));
  const likes = range(20).map((at) => both('PUT', `/users/u${at}/likes/lamp`));
  const delivery = both('PUT', '/deliveries/second', { desk: 50, sofa: 20 });
  await Promise.race(orders);
  await leader.stop('SIGKILL');
  const sold = (await Promise.all(orders)).map((pair) => pair.map(({ status }) => status).join());
  await Promise.all([...likes, delivery]);
  t.deepEqual(sold.sort(), [...Array(30).fill('200,200'), ...Array(10).fill('409,409')]);
  const values = ['stock:lamp', 'likes:lamp', 'stock:desk', 'stock:sofa'].map((name) =>
    quorate.consistentValue(name),
  );
  t.deepEqual(await Promise.all(values), [0n, 20n, 50n, 20n]);

  // Neither `u10` nor `u1:x` is under the prefix of `u1`.
  await one.call('PUT', '/users/u1:x/likes/lamp');
  await one.call('DELETE', '/users/u1');
  t.like(await quorate.deletePrefix('liked:', { dryRun: true }), { matched: 20 });
  t.is(await quorate.get('liked:u1:lamp'), null);
  t.like(await one.call('PUT', '/orders/refund', { product: 'lamp', quantity: -1 }), { status: 400 });
  for (const lamp of [0.5, -100]) t.like(await one.call('PUT', '/deliveries/bad', { lamp }), { status: 400 });
  t.like(await one.call('PUT', '/orders/lamp-0', { product: 'lamp', quantity: 2 }), { status: 422 });
});

test('an alert arrives even if the app was down when the stock got low', async (t) => {
  const file = join(await temporaryDirectory(t), 'stock.cursor');
  const first = await startApp(t, file);
  await first.printed(/Low stock: lamp has 0 left/);
  await eventually('the cursor is saved', () => readFile(file).catch(() => null));
  await first.kill();
  await quorate.add('stock:sofa', -11, { min: 0 });
  await quorate.add('stock:desk', -1, { min: 0 });
  const second = await startApp(t, file);
  await second.printed(/Low stock: sofa has 9 left/);
  t.notRegex(second.output(), /desk/);
});

needing(programs('curl'), test)(
  'the session in the README works with a node dead (needs curl)',
  async (t) => {
    const app = await startApp(t, join(await temporaryDirectory(t), 'stock.cursor'));
    await checkSession(t, sectionOf('examples/README.md').replaceAll('127.0.0.1:3000', app.host));
    await app.printed(/Low stock: mug has 7 left/);
  },
);

test('so does the recipe', (t) =>
  checkSession(
    t,
    sectionOf('docs/build/counters.md').replace(
      /127\.0\.0\.1:777([789])/g,
      (_, last) => `${cluster.nodes[last - 7]?.node}`,
    ),
  ));

/** What the JavaScript client bills: in each form of its middleware, and through a deploy. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type FailedCommit, type Holding, Quorate } from '../../../clients/js/src/quorate.ts';
import { eventually, freePorts } from '../../../testbed/cluster/processes.ts';
import { blocksOf } from '../../markdown.ts';
import { testBilling } from './runner.ts';
import type { Feature } from './table.ts';

const app = (framework: string, ...features: Feature[]) => ({
  command: `exec '${process.execPath}' '${import.meta.dirname}/javascript.ts' ${framework}`,
  features,
});

const cluster = await testBilling({
  Express: app('express', 'interim', 'websocket', 'timeout'),
  Koa: app('koa', 'interim', 'websocket', 'timeout'),
  Fastify: app('fastify', 'interim', 'websocket', 'timeout'),
  Hono: app('hono', 'timeout'),
  'A Fetch handler': app('fetch'),
});

const root = join(import.meta.dirname, '../../..');
const nodes = cluster.nodes.map(({ url }) => url);
const reader = new Quorate({ nodes, timeout: 60_000 });

/** Runs the README's program that has `text`, with these replacements. */
function runExample(t: ExecutionContext, text: string, replacements: Readonly<Record<string, string>>) {
  const blocks = blocksOf(readFileSync(join(root, 'clients/js/README.md'), 'utf8'), 'js');
  let program = blocks.find((block) => block.includes(text)) ?? '';
  const local = { "'quorate-client'": "'./clients/js/src/quorate.ts'" };
  for (const [from, to] of Object.entries({ ...local, ...replacements })) {
    t.true(program.includes(from), from);
    program = program.replace(from, to);
  }
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    cwd: root,
    env: { ...process.env, QUORATE_NODES: nodes.join() },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.teardown(() => child.kill('SIGKILL'));
  return child;
}

test("through SIGTERM, the README's server bills its open streams and jobs, and no unanswered request", async (t) => {
  const [port] = await freePorts(1);
  const child = runExample(t, 'app.listen', {
    '`api:': '`open:',
    'req.user.id': 'req.path',
    'timeout: 2_000': 'timeout: 60_000',
    'setTimeout(10_000)': 'setTimeout(100)',
    '3000': `${port}, '127.0.0.1'`,
    '// Add your routes here.': `
      app.get('/unanswered', () => console.log('arrived'));
      app.get('/stream', (req, res) => quorate.withHold('open:tokens', 100, {}, ({ report }) => {
        report(Number(req.query.tokens));
        res.write('piece');
        return new Promise(() => {});
      }));`,
  });
  const get = (path: string) => fetch(`http://127.0.0.1:${port}${path}`).catch(() => null);
  await eventually('the server listens', () => get('/'));
  for (const tokens of [20, 30, 3]) t.is((await get(`/stream?tokens=${tokens}`))?.status, 200);
  void get('/unanswered');
  await once(child.stdout, 'data');
  child.kill('SIGTERM');
  t.deepEqual(await once(child, 'exit'), [0, null]);
  for (const [name, value] of Object.entries({ '/stream': 3n, tokens: 53n, '/unanswered': 0n }))
    t.like(await reader.available(`open:${name}`), { value, held: 0n }, name);
});

test("through SIGTERM, the README's job bills what it has reported", async (t) => {
  const child = runExample(t, 'withHolds', {
    'new Quorate()': 'new Quorate({ timeout: 60_000 })',
    'return text;': "console.log('reported'); await new Promise(() => {});",
  });
  await once(child.stdout, 'data');
  child.kill('SIGTERM');
  await once(child, 'exit');
  t.like(await reader.getMany(['llm/ann', 'llm/acme']), [{ value: 1_200n }, { value: 1_200n }]);
});

/** Runs a job of up to 100 under a limit of `max`, whose work is `work`, and returns what it has billed and given up. */
async function billedBy(name: string, max: number, work: (job: Holding, quorate: Quorate) => Promise<void>) {
  const failed: bigint[] = [];
  const onCommitFailed = ({ amount }: FailedCommit) => failed.push(amount);
  const quorate = new Quorate({ nodes, timeout: 60_000, onCommitFailed });
  const bounds = { limits: [{ max, window: '1h' }] } as const;
  await quorate.withHold(name, 100, bounds, (job) => work(job, quorate));
  const { value, held, limits } = await quorate.quota(name, bounds);
  return { value, held, used: limits[0]?.used, failed };
}

test('a job that goes on after a flush is billed its last report, even beyond its limit', async (t) => {
  const billed = await billedBy('goes on', 100, async ({ report }, quorate) => {
    for (const amount of [10n, 10n, 30n]) {
      report(amount);
      await quorate.flush();
      t.is(await quorate.consistentValue('goes on'), amount);
    }
    report(150);
  });
  t.deepEqual(billed, { value: 150n, held: 0n, used: 150n, failed: [] });
});

test('if nothing is left after a flush, the application learns of the rest', async (t) => {
  const billed = await billedBy('used up', 100, async ({ report }, quorate) => {
    report(100);
    await quorate.flush();
    report(107);
  });
  t.deepEqual(billed, { value: 100n, held: 0n, used: 100n, failed: [7n] });
});

test('flush leaves a job alone if it has reported nothing, or if it is told to', async (t) => {
  const billed = await billedBy('left alone', 100, async ({ report }, quorate) => {
    await quorate.flush();
    report(60);
    await quorate.flush({ running: false });
    t.like(await quorate.available('left alone'), { value: 0n, held: 100n });
  });
  t.like(billed, { value: 60n, held: 0n });
});

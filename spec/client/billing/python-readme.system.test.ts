/** Serves the web apps in the Python client's README as they are printed, and stops them with SIGTERM in the middle of their work. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { eventually, freePorts, ProcessCluster, toleratePauses } from '../../../testbed/cluster/processes.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { blocksOf } from '../../markdown.ts';
import { needing } from '../../needs.ts';
import { CLIENTS, PYTHON_ENV, pythonWith } from '../toolchains.ts';

toleratePauses();
const cluster = await ProcessCluster.start(3, ['--policies', join(CLIENTS, '../examples/policies.yaml')]);
await cluster.nodes[2]?.stop('SIGKILL');
test.after.always(() => cluster.dispose());
const nodes = cluster.nodes.map(({ url }) => url);
const quorate = new Quorate({ nodes, timeout: 60_000 });

const readme = readFileSync(join(CLIENTS, 'python/README.md'), 'utf8');
const printed = (language: string, text: string) =>
  blocksOf(readme, language).find((block) => block.includes(text)) as string;

/** Debian's uvicorn has no grace period, and runs Python's exit handlers. */
const current = process.env.QUORATE_CURRENT_PYTHON ?? '';
const uvicornTest = needing({ QUORATE_CURRENT_PYTHON: existsSync(current) }, test);
const UVICORN = `'${current}' -m ${printed('sh', 'uvicorn').trim().replace(/\d+$/, '1')} --port $PORT`;

/** Returns a function that makes a request, and one that stops the server and waits for it to exit. */
async function serve(t: ExecutionContext, command: string, program: string, config = '') {
  const [cwd, [port]] = await Promise.all([temporaryDirectory(t), freePorts(1)]);
  await writeFile(join(cwd, 'app.py'), program);
  await writeFile(join(cwd, 'gunicorn.conf.py'), config);
  const env = { ...PYTHON_ENV, PATH: process.env.PATH, PORT: `${port}`, QUORATE_NODES: nodes.join() };
  const child = spawn('sh', ['-c', `exec ${command}`], { cwd, env, stdio: ['ignore', 'ignore', 'pipe'] });
  let output = '';
  child.stderr.on('data', (chunk) => (output += chunk));
  const closed = once(child, 'close');
  const stop = () => {
    child.kill('SIGTERM');
    return closed;
  };
  t.teardown(async () => {
    await stop();
    if (!t.passed) t.log(output);
  });
  const get = (path: string) =>
    fetch(`http://127.0.0.1:${port}${path}`, { headers: { 'X-Api-Key': 'key-1' } });
  await eventually('the app serves requests', () => get('/missing').catch(() => null));
  return { get, stop };
}

/** The examples' short timeouts can expire on a busy machine, which gets a 503 and bills nothing. */
const answered = (request: () => Promise<Response>) =>
  eventually('the app responds with 200', async () => (await request()).status === 200 || null);

uvicornTest(
  'the middleware for FastAPI bills answered calls whose background tasks are running',
  async (t) => {
    const rest = `
import asyncio, types
from fastapi import BackgroundTasks

@app.get("/work")
def work(tasks: BackgroundTasks):
    tasks.add_task(asyncio.sleep, 3600)

app.add_middleware(lambda app: lambda scope, *rest: app({**scope, "user": types.SimpleNamespace(identity="bob")}, *rest))
`;
    const { get, stop } = await serve(t, UVICORN, printed('python', 'quorate.asgi') + rest);
    for (let call = 0; call < 3; call += 1) await answered(() => get('/work'));
    await stop();
    t.is(await quorate.consistentValue('api:bob'), 3n);
  },
);

uvicornTest('the streaming example bills the tokens of streams that are open', async (t) => {
  const model = `
import time

def model():
    yield from "t" * 29
    time.sleep(3600)
`;
  const program = printed('python', 'MeteredStream').replace(/\["It .*?\]/, 'model()');
  const { get, stop } = await serve(t, UVICORN, model + program);
  for (let call = 0; call < 3; call += 1) {
    const { body } = await get('/answer');
    let tokens = 0;
    for await (const piece of body?.values({ preventCancel: true }) ?? []) {
      tokens += piece.length;
      if (tokens === 29) break;
    }
    t.teardown(() => body?.cancel().catch(() => {}));
  }
  await stop();
  t.is(await quorate.consistentValue('llm:ann'), 87n);
});

const gunicorn = pythonWith('flask', 'gevent', 'gunicorn');
const gunicornTest = needing({ 'Flask, gevent and gunicorn': gunicorn !== null }, test);

gunicornTest('the middleware for Flask bills the last calls of a worker', async (t) => {
  const command = `'${gunicorn}' -m gunicorn -k gevent --bind 127.0.0.1:$PORT app:app`;
  const program = `${printed('python', 'quorate.wsgi')}\napp.get("/work")(lambda: "done")\n`;
  const { get, stop } = await serve(t, command, program);
  for (let call = 0; call < 3; call += 1) await answered(() => get('/work'));
  await stop();
  t.is(await quorate.consistentValue('api:acme'), 3n);
});

for (const worker of ['gevent', 'gthread'])
  gunicornTest(`the streaming example bills the tokens that a ${worker} worker has sent`, async (t) => {
    const model = `
import time

def model():
    while True:
        yield "t"
        time.sleep(0.05)
`;
    const name = `llm:${worker}`;
    const program = printed('python', 'llm:eve')
      .replace('llm:eve', name)
      .replace(/\["It .*?\]/, 'model()');
    const command = `'${gunicorn}' -m gunicorn -k ${worker} --threads 4 --graceful-timeout 11 --bind 127.0.0.1:$PORT app:app`;
    const { get, stop } = await serve(t, command, model + program, printed('python', 'post_worker_init'));
    let tokens = 0n;
    const responses = await Promise.all([1, 2, 3].map(() => get('/answer')));
    const streams = responses.map(async ({ body }) => {
      for await (const piece of body ?? []) tokens += BigInt(piece.length);
    });
    await Promise.all([stop(), Promise.allSettled(streams)]);
    t.true(tokens >= 3n);
    t.like(await quorate.available(name), { value: tokens, held: 0n });
  });

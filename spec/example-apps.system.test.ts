/** Runs the programs in examples/ with the commands in their README, against three nodes behind proxies that fail every write. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { cp, rm } from 'node:fs/promises';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { parse } from 'yaml';
import { eventually, freePorts, type NodeProcess, ProcessCluster } from '../testbed/cluster/processes.ts';
import { hasGo, PYTHON, PYTHON_ENV, PYTHON_SETUP, pythonWith } from './client/toolchains.ts';
import { temporaryDirectory } from './consensus/store/temporary.ts';
import { inFull } from './extent.ts';
import { sessionOf } from './markdown.ts';
import { needing, programs } from './needs.ts';

const root = join(import.meta.dirname, '..');
const sections = readFileSync(join(root, 'examples/README.md'), 'utf8').split(/^## /m);
const section = (title: string) => sections.find((one) => one.startsWith(title)) ?? '';

const pythonTest = needing({ Python: PYTHON !== null }, test);
const goTest = needing({ Go: hasGo }, test);
const curlTest = needing(programs('curl'), test);
const fastApiPython = pythonWith('fastapi', 'uvicorn');
const fastApiTest = needing({ 'FastAPI and uvicorn': fastApiPython !== null }, curlTest);

const [closedPort] = await freePorts(1);
const DEAD_NODE = `http://127.0.0.1:${closedPort}`;
/** One cluster serves all examples, so it gets the policies of both files. */
const policies = join(mkdtempSync(join(tmpdir(), 'quorate-spec-')), 'policies.json');
const policiesIn = (file: string) => parse(readFileSync(join(root, 'examples', file), 'utf8')).policies;
writeFileSync(
  policies,
  JSON.stringify({ policies: { ...policiesIn('policies.yaml'), ...policiesIn('ai/policies.yaml') } }),
);
const cluster = await ProcessCluster.start(3, ['--policies', policies]);
const NODES = cluster.nodes.map(({ url }) => url).join();
test.after.always(() => cluster.dispose().then(() => rm(dirname(policies), { recursive: true })));

/** What happens to the first attempts of each write. The node applies the first two. */
const FAULTS = ['lost response', 520, 503] as const;

/** Starts a proxy for each node. Returns QUORATE_NODES, which starts with a node that is down, and the nodes that saw each write. */
async function faultyNodes(t: ExecutionContext) {
  const attempts = new Map<string, string[]>();
  const forward = (node: NodeProcess, incoming: IncomingMessage, outgoing: ServerResponse) => {
    const { method, url, headers } = incoming;
    const isWrite = method !== 'GET' || 'quorate-limit' in headers;
    const write = `${method} ${url} ${headers['idempotency-key'] ?? headers['idempotency-sequence'] ?? headers['quorate-limit']}`;
    const earlier = attempts.get(write) ?? [];
    const fault = isWrite ? FAULTS[earlier.length] : undefined;
    if (isWrite) attempts.set(write, [...earlier, node.id]);
    if (fault === 503) return void outgoing.writeHead(503).end('no majority');
    const upstream = request(`${node.url}${url}`, { method, headers }, async (response) => {
      const body = await text(response);
      if (fault === 'lost response') outgoing.destroy();
      else if (fault === 520) outgoing.writeHead(520).end('unknown');
      else outgoing.writeHead(response.statusCode ?? 502, response.headers).end(body);
    });
    incoming.pipe(upstream).on('error', () => outgoing.destroy());
  };
  const urls = cluster.nodes.map(async (node) => {
    const server = createServer((incoming, outgoing) => forward(node, incoming, outgoing));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close().closeAllConnections());
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  return { nodes: [DEAD_NODE, ...(await Promise.all(urls))].join(), attempts };
}

function assertFailedOver(t: ExecutionContext, attempts: ReadonlyMap<string, readonly string[]>) {
  t.true(attempts.size > 0);
  for (const [write, nodes] of attempts)
    t.true(nodes.length > FAULTS.length && new Set(nodes).size > 1, write);
}

/** Runs a script in a copy of examples/, with standard error merged into the output. */
async function shell(t: ExecutionContext, script: string, nodes: string, input = '') {
  const cwd = await temporaryDirectory(t);
  for (const directory of ['examples', 'clients/go'])
    await cp(join(root, directory), join(cwd, directory), { recursive: true });
  // Go keeps its build cache under HOME.
  const env = { PATH: process.env.PATH, HOME: process.env.HOME ?? cwd, QUORATE_NODES: nodes };
  const child = spawn('sh', ['-euc', `exec 2>&1\n${PYTHON_SETUP}\n${script}`], { cwd, env });
  child.stdin.end(input);
  const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
  return { output, code };
}

async function checkSession(t: ExecutionContext, markdown: string, nodes = '') {
  const { script, session } = sessionOf(markdown);
  t.not(session, '');
  t.deepEqual(await shell(t, script, nodes), { output: session, code: 0 });
}

async function checkWithFaults(t: ExecutionContext, title: string, expected: Record<string, string>) {
  const { nodes, attempts } = await faultyNodes(t);
  await checkSession(t, section(title), nodes);
  assertFailedOver(t, attempts);
  for (const [name, value] of Object.entries(expected))
    t.like(await cluster.nodes[0]?.request('GET', `/counter/${name}/consistent_value`), { body: value });
  // A rejected hold needs a void too, because its unanswered attempts could still place it.
  const writes = [...attempts.keys()];
  for (const [, path] of writes.join('\n').matchAll(/^PUT ([^?]+)/gm))
    t.true(
      writes.some((one) => one.startsWith(`POST ${path}/commit`) || one.startsWith(`DELETE ${path} `)),
      path,
    );
}

pythonTest('the metering job counts each event once (needs Python)', (t) =>
  checkWithFaults(t, 'A metering job', { 'usage:acme:2026-11': '290', 'usage:acme:2026-12': '10' }),
);

pythonTest('the metering job skips invalid events and counts the others (needs Python)', async (t) => {
  const event = (fields: object) =>
    JSON.stringify({ id: 'a', customer: 'müller/eu', time: '2026-01-01T00:00:00Z', units: 1, ...fields });
  const invalid = [
    'not JSON',
    '[]',
    event({ units: 2 }),
    event({ id: undefined }),
    event({ id: 'b', units: 1.5 }),
    event({ id: 'c', time: undefined }),
    event({ id: 'c', time: '2026-01-01T00:00:00' }),
    event({ id: 'd'.repeat(256) }),
  ];
  // Each queue of BullMQ 6.9.0 numbers its jobs from 1.
  const queued = ['exports', 'uploads', 'exports'].map((source) => event({ source, id: '1', units: 10 }));
  const input = [event({}), ...invalid, '', event({ id: 'ü\n', units: 4 }), ...queued].join('\n');
  const { output, code } = await shell(
    t,
    'python3 examples/python/meter.py -',
    `${cluster.nodes[0]?.url}`,
    input,
  );
  t.deepEqual(
    output
      .trim()
      .split('\n')
      .map((line) => /^skipped line \d+/.exec(line)?.[0] ?? line),
    [...invalid.map((_, at) => `skipped line ${at + 2}`), 'usage:müller/eu:2026-01 25'],
  );
  t.is(code, 1);
});

pythonTest('the metering job stops if no node responds (needs Python)', async (t) => {
  const command = 'python3 examples/python/meter.py --timeout 0 examples/python/events.jsonl';
  const { output, code } = await shell(t, command, DEAD_NODE);
  t.regex(output, /^stopped: .*ConnectionRefusedError.*\nIt is safe to run the job again/);
  t.is(code, 2);
});

pythonTest('the metering job stops if QUORATE_NODES is invalid (needs Python)', async (t) => {
  const command = 'python3 examples/python/meter.py examples/python/events.jsonl';
  const { output, code } = await shell(t, command, 'ftp://127.0.0.1:7777');
  t.regex(output, /^stopped: a node must be a URL/);
  // An uncaught exception exits with 1, which would mean that all valid events are counted.
  t.is(code, 2);
});

inFull(pythonTest)('the token budget commits each call once (needs Python)', (t) =>
  checkWithFaults(t, 'A token budget', { 'tokens:ann': '2400' }),
);

goTest('the ticket sale sells each order once (needs go)', (t) =>
  checkWithFaults(t, 'A ticket sale', { 'concert:seats': '10', 'concert:revenue': '250' }),
);

curlTest('the Express app charges each request once, and reports the quota (needs curl)', async (t) => {
  const { nodes, attempts } = await faultyNodes(t);
  const app = spawn(process.execPath, ['examples/express/app.ts'], {
    cwd: root,
    env: { ...process.env, QUORATE_NODES: nodes, PORT: '0' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.teardown(() => app.kill());
  const { value: line } = await createInterface(app.stdout)[Symbol.asyncIterator]().next();
  const { host } = new URL(String(line).replace('Listening on ', ''));
  const get = (path: string, key: string) =>
    fetch(`http://${host}${path}`, { headers: { 'X-API-Key': key } });

  const session = section('A rate-limited API').replaceAll('127.0.0.1:3000', host);
  await checkSession(t, session.replaceAll('127.0.0.1:7777', `${cluster.nodes[0]?.node}`));
  t.regex((await get('/hello', 'key-2')).headers.get('RateLimit') ?? '', /"month";r=999;/);
  t.like(await (await get('/quota', 'key-1')).json(), { remaining: '0' });
  t.is((await get('/hello', 'wrong')).status, 401);
  // It delivers its commits before it exits.
  app.kill('SIGTERM');
  await once(app, 'exit');
  for (const [name, body] of Object.entries({ 'api:stark': '2', 'api:wayne': '1' }))
    t.like(await cluster.nodes[0]?.request('GET', `/counter/${name}/consistent_value`), { body });
  assertFailedOver(t, attempts);
});

/** Starts the FastAPI app. `call` sends a GET, or a POST if it has a body, as the customer Globex. */
async function startApi(t: ExecutionContext, nodes: string, timeout = 60) {
  const [port] = await freePorts(1);
  const host = `127.0.0.1:${port}`;
  const args = ['-m', 'uvicorn', '--app-dir', 'examples/python', 'api:app', '--port', `${port}`];
  const app = spawn(`${fastApiPython}`, [...args, '--log-level', 'warning'], {
    cwd: root,
    env: {
      PATH: process.env.PATH,
      ...PYTHON_ENV,
      QUORATE_NODES: nodes,
      QUORATE_TIMEOUT: `${timeout}`,
      WEBHOOK_SECRET: 'secret',
    },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const log = text(app.stderr);
  t.teardown(async () => {
    app.kill();
    t.log(await log);
  });
  const call = (path: string, body?: object, secret = 'secret') =>
    fetch(`http://${host}${path}`, {
      headers: { 'X-API-Key': 'key-2', 'X-Webhook-Secret': secret, 'Content-Type': 'application/json' },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
  await eventually('the app listens', () => call('/').catch(() => null));
  return { host, call };
}

fastApiTest('the FastAPI app counts each payment and each request once (needs FastAPI)', async (t) => {
  const { nodes, attempts } = await faultyNodes(t);
  const { host } = await startApi(t, nodes);
  await checkSession(t, section('A FastAPI app').replaceAll('127.0.0.1:8000', host));
  assertFailedOver(t, attempts);
});

fastApiTest('without a cluster, the FastAPI app fails open only for search (needs FastAPI)', async (t) => {
  const { call } = await startApi(t, DEAD_NODE, 0);
  const payment = { id: 'pi_2', org: 'globex', cents: 1 };
  t.like(await call('/search'), { status: 200 });
  t.like(await call('/complete', { text: 'a' }), { status: 503 });
  t.like(await call('/stream', { text: 'a' }), { status: 503 });
  t.like(await call('/webhooks/payment', payment), { status: 503 });
  t.like(await call('/webhooks/payment', payment, 'wrong'), { status: 401 });
});

/** Freezes a node, and waits until the others serve writes. */
async function freezeFirstNode(t: ExecutionContext) {
  const [frozen, ...others] = cluster.nodes;
  frozen?.signal('SIGSTOP');
  t.teardown(() => frozen?.signal('SIGCONT'));
  for (const node of others)
    await eventually(`node ${node.id} serves writes`, async () =>
      (await node.request('POST', '/counter/probe?min=0', '1')).status === 200 ? true : null,
    );
}

fastApiTest(
  'with a frozen node, the FastAPI app charges exactly what was used (needs FastAPI)',
  async (t) => {
    await freezeFirstNode(t);
    const { call } = await startApi(t, NODES);
    const post = async (hook: string, event: object) =>
      t.like(await call(`/webhooks/${hook}`, { org: 'globex', ...event }), { status: 200 });
    const settledValue = () =>
      eventually('no hold is live', async () => {
        const response = await fetch(`${cluster.nodes[1]?.url}/counter/org:globex/quota`, {
          headers: { Accept: 'application/json' },
        });
        const { value, held } = (await response.json()) as Record<string, string>;
        return held === '0' ? Number(value) : null;
      });

    await post('payment', { id: 'pi_3', cents: 2 });
    await post('payment', { id: 'pi_4', cents: 500, refunded: true });
    await post('payment', { id: 'pi_4', cents: 500 });
    const searches = await Promise.all(Array.from({ length: 30 }, () => call('/search')));
    t.deepEqual(searches.map(({ status }) => status).sort(), [
      ...Array(20).fill(200),
      ...Array(10).fill(429),
    ]);
    for (const { status, headers } of [...searches, await call('/stream', { text: 'a' })]) {
      t.regex(
        `${headers.get('RateLimit')} ${headers.get('RateLimit-Policy')}`,
        /^"month";r=\d+.* "month";q=/,
      );
      t.is(headers.get('X-Should-Retry'), status === 429 ? 'false' : null);
    }

    await post('subscription', { plan: 'team', changed_at_ms: 2 });
    await post('subscription', { plan: 'prepaid', changed_at_ms: 1 });
    t.is(await (await call('/stream', { text: 'a b c' })).text(), 'a b c ');
    t.is(await settledValue(), 20_000 + 150);

    // This stream would take over an hour.
    const abandoned = await call('/stream', { text: 'a '.repeat(100_000), max_tokens: 100_000 });
    t.true(abandoned.headers.has('RateLimit'));
    const reader = abandoned.body?.getReader();
    await reader?.read();
    await reader?.cancel();
    const tokens = ((await settledValue()) - 20_150) / 50;
    t.true(tokens >= 1 && tokens < 100_000, `${tokens} tokens`);
  },
);

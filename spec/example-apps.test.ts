/** Runs the programs in examples/ with the commands in their README, against three nodes behind proxies that fail every write. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { cp } from 'node:fs/promises';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { freePorts, type NodeProcess, ProcessCluster } from './cluster/processes.ts';
import { sessionOf } from './markdown.ts';
import { temporaryDirectory } from './store/temporary.ts';

const root = join(import.meta.dirname, '..');
const sections = readFileSync(join(root, 'examples/README.md'), 'utf8').split(/^## /m);
const section = (title: string) => sections.find((one) => one.startsWith(title)) ?? '';

const needs = (tool: string, ...args: string[]) =>
  spawnSync(tool, args).status === 0 ? test.serial : test.serial.skip;
const pythonTest = needs('python3', '--version');
const goTest = needs('go', 'version');
const curlTest = needs('curl', '--version');

const [closedPort] = await freePorts(1);
const DEAD_NODE = `http://127.0.0.1:${closedPort}`;
const cluster = await ProcessCluster.start(3, ['--policies', join(root, 'examples/policies.yaml')]);
test.after.always(() => cluster.dispose());

/** What happens to the first attempts of each write. The node applies the first two. */
const FAULTS = ['lost response', 520, 503] as const;

/** Starts a proxy for each node. Returns QUORATE_NODES, which starts with a node that is down, and the nodes that saw each write. */
async function faultyNodes(t: ExecutionContext) {
  const attempts = new Map<string, string[]>();
  const forward = (node: NodeProcess, incoming: IncomingMessage, outgoing: ServerResponse) => {
    const { method, url, headers } = incoming;
    const isWrite = method !== 'GET' || 'quorate-limit' in headers;
    const write = `${method} ${url} ${headers['idempotency-key'] ?? headers['quorate-limit']}`;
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
  await cp(join(root, 'examples'), join(cwd, 'examples'), { recursive: true });
  // Go keeps its build cache under HOME.
  const env = { PATH: process.env.PATH, HOME: process.env.HOME ?? cwd, QUORATE_NODES: nodes };
  const child = spawn('sh', ['-euc', `exec 2>&1\n${script}`], { cwd, env });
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

pythonTest('the metering job counts each event once (needs python3)', (t) =>
  checkWithFaults(t, 'A metering job', { 'usage:acme:2026-11': '290', 'usage:acme:2026-12': '10' }),
);

pythonTest('the metering job skips invalid events and counts the others (needs python3)', async (t) => {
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

pythonTest('the metering job stops if no node responds (needs python3)', async (t) => {
  const command = 'python3 examples/python/meter.py --timeout 0 examples/python/events.jsonl';
  const { output, code } = await shell(t, command, DEAD_NODE);
  t.regex(output, /^stopped: .*ConnectionRefusedError.*\nIt is safe to run the job again/);
  t.is(code, 2);
});

pythonTest('the metering job stops if QUORATE_NODES is invalid (needs python3)', async (t) => {
  const command = 'python3 examples/python/meter.py examples/python/events.jsonl';
  const { output, code } = await shell(t, command, '127.0.0.1:7777');
  t.regex(output, /^stopped: a node must be a URL/);
  // An uncaught exception exits with 1, which would mean that all valid events are counted.
  t.is(code, 2);
});

pythonTest('the token budget commits each call once (needs python3)', (t) =>
  checkWithFaults(t, 'A token budget', { 'tokens:ann': '2400' }),
);

goTest('the ticket sale sells each order once (needs go)', (t) =>
  checkWithFaults(t, 'A ticket sale', { 'concert:seats': '10', 'concert:revenue': '250' }),
);

for (const [check, language, command] of [
  [
    pythonTest,
    'Python',
    `cd examples/python; python3 -c 'import quorate; quorate.Quorate().add("shed", 1, "a")'`,
  ],
  [goTest, 'Go', 'go run examples/go/main.go shed 1'],
] as const)
  check(`the ${language} client waits for the Retry-After of an overloaded node`, async (t) => {
    const times: number[] = [];
    const server = createServer((_, response) => {
      const headers = { 'Quorate-Error': 'unavailable', 'Quorate-Overloaded': 'true', 'Retry-After': '1' };
      if (times.push(performance.now()) === 1) response.writeHead(503, headers);
      response.end('1');
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close());
    t.like(await shell(t, command, `http://127.0.0.1:${(server.address() as AddressInfo).port}`), {
      code: 0,
    });
    const [first = 0, second = 0] = times;
    t.true(second - first >= 1_000);
  });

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
  t.like(await (await get('/quota', 'key-1')).json(), { value: '2', remaining: '0' });
  t.is((await get('/hello', 'wrong')).status, 401);
  assertFailedOver(t, attempts);
});

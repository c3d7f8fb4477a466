/** Each runtime's `fetch` reports failures in its own way, and some resend requests. Runtimes that aren't on PATH are skipped. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import test, { type ExecutionContext } from 'ava';
import { Quorate, type QuorateOptions } from '../../clients/js/src/quorate.ts';
import { type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { needing, succeeds } from '../needs.ts';

const RUNTIMES = { node: [], deno: ['run', '--no-config', '--allow-net'], bun: [] };
const ENV = { ...process.env, NO_PROXY: '127.0.0.1', no_proxy: '127.0.0.1', DENO_NO_UPDATE_CHECK: '1' };
const PATIENT = { timeout: 60_000, attemptTimeout: 30_000 };

const cluster = await ProcessCluster.start(3);
test.after.always(() => cluster.dispose());
const urls = cluster.nodes.map(({ url }) => url);
const victim = cluster.nodes[0] as NodeProcess;
const observer = new Quorate({ nodes: urls.slice(1), ...PATIENT });

/** Resolves to `ok` or to the name of the error. */
type Call = (options: QuorateOptions, method: keyof Quorate, ...args: unknown[]) => Promise<string>;

const needsOf = (runtime: string) => ({ [runtime]: succeeds(runtime, '--version') });

function onEachRuntime(
  title: string,
  body: (t: ExecutionContext, call: Call, prefix: string) => Promise<void>,
) {
  for (const [runtime, flags] of Object.entries(RUNTIMES)) {
    needing(needsOf(runtime), test)(`${runtime}: ${title}`, (t) => {
      const child = spawn(runtime, [...flags, join(import.meta.dirname, 'remote.ts')], {
        env: ENV,
        stdio: ['pipe', 'pipe', 'inherit'],
      });
      t.teardown(() => void child.kill());
      const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
      const call: Call = async (...request) => {
        child.stdin.write(`${JSON.stringify(request)}\n`);
        return String((await lines.next()).value);
      };
      return body(t, call, t.title);
    });
  }
}

// Bun 1.3.14 and 1.4.0 drop the type once `body` is read.
// Deno 2.9.6 drops the length.
for (const [runtime, flags] of Object.entries({ bun: [], deno: ['run', '--no-lock', '--allow-net'] }))
  needing(needsOf(runtime), test)(`${runtime}: a text keeps its type and length behind a middleware`, (t) => {
    const args = [...flags, join(import.meta.dirname, 'text-server.ts')];
    const { stdout, stderr } = spawnSync(runtime, args, { env: ENV });
    t.is(`${stdout}${stderr}`, 'text/plain 5 left hello\n'.repeat(2));
  });

for (const [runtime, flags] of Object.entries(RUNTIMES))
  needing(needsOf(runtime), test)(
    `${runtime}: a hold that cannot be voided does not keep the process alive`,
    (t) => {
      const args = [...flags, join(import.meta.dirname, 'abandoned-job.ts')];
      t.like(spawnSync(runtime, args, { env: ENV, encoding: 'utf8', timeout: 30_000 }), {
        status: 0,
        stdout: 'Unknown\n',
      });
    },
  );

/** Proxies to all nodes. Setting `fault` drops the next response, so the node has applied that request. */
async function proxies(t: ExecutionContext) {
  const network = { nodes: [] as string[], fault: null as string | null };
  for (const url of urls) {
    const sockets: Socket[] = [];
    const close = () => {
      server.close();
      for (const socket of sockets) socket.destroy();
    };
    const server = createServer((client) => {
      const node = connect(Number(new URL(url).port), '127.0.0.1');
      for (const socket of [client, node]) sockets.push(socket.on('error', () => {}));
      client.pipe(node).on('data', (data) => {
        const { fault } = network;
        network.fault = null;
        if (fault === null) client.write(data);
        else if (fault === 'reset') client.resetAndDestroy();
        else if (fault === 'close') client.destroy();
        else close();
      });
    });
    t.teardown(close);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    network.nodes.push(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  }
  return network;
}

/** A name for which a client tries `victim` first. */
async function nameAtVictim(prefix: string): Promise<string> {
  const fetch = async (url: unknown) =>
    Response.json({ value: String(url).startsWith(`${victim.url}/`) ? '1' : '0' });
  const probe = new Quorate({ nodes: urls, fetch });
  for (let at = 0; ; at += 1) if ((await probe.value(`${prefix} ${at}`)) === 1n) return `${prefix} ${at}`;
}

onEachRuntime('every shape of request reaches its counter', async (t, call, name) => {
  const [sold, dropped] = ['sold', 'dropped'].map((id) => ({ name, id }));
  for (const [method, ...args] of [
    ['set', name, 1],
    ['addAll', [{ name, amount: 2 }]],
    ['hold', name, 4, { id: 'sold' }],
    ['hold', name, 8, { id: 'dropped' }],
    ['extend', sold, '5m'],
    ['commit', sold],
    ['void', dropped],
    ['list'],
  ] as const)
    t.is(await call({ nodes: urls, ...PATIENT }, method, ...args), 'ok', method);
  t.like(await observer.quota(name, { max: 100 }), { value: 7n, held: 0n });
});

onEachRuntime('a write whose response is lost is resent only with a key', async (t, call, prefix) => {
  const [actual, expected]: [string[], string[]] = [[], []];
  for (const fault of ['reset', 'close', 'crash'])
    for (const key of [null, undefined])
      for (const [method, args, value] of [
        ['add', [5], 6],
        ['set', [5], 5],
        ['reset', [], 0],
      ] as const) {
        const label = `${fault}, ${method}, key ${key}`;
        const name = `${prefix} ${label}`;
        const network = await proxies(t);
        const options = { nodes: network.nodes, ...PATIENT };
        await observer.set(name, 1);
        // Runtimes resend only on a connection that they have used before.
        await call(options, 'get', name);
        network.fault = fault;
        const outcome = await call(options, method, name, ...args, { key });
        actual.push(`${label}: ${outcome} ${await observer.consistentValue(name)}`);
        expected.push(`${label}: ${key === null ? 'Unknown' : 'ok'} ${value}`);
      }
  t.deepEqual(actual, expected);
});

onEachRuntime('calls fail over from a frozen node', async (t, call, prefix) => {
  const name = await nameAtVictim(prefix);
  victim.signal('SIGSTOP');
  t.teardown(() => victim.signal('SIGCONT'));
  for (const method of ['add', 'get', 'watch'] as const)
    t.is(await call({ nodes: urls, timeout: 60_000, attemptTimeout: 200 }, method, name), 'ok', method);
  t.is(await observer.consistentValue(name), 1n);
  t.is(await call({ nodes: urls, timeout: 300 }, 'add', name, 1, { key: null }), 'Unknown');
});

onEachRuntime('calls fail over from a dead node, even without a key', async (t, call, prefix) => {
  const name = await nameAtVictim(prefix);
  await victim.stop('SIGKILL');
  const options = { nodes: urls, ...PATIENT };
  for (const method of ['add', 'get', 'watch'] as const)
    t.is(await call(options, method, name), 'ok', method);
  t.is(await call(options, 'add', name, 1, { key: null }), 'ok');
  t.is(await call({ nodes: [victim.url], timeout: 1_000 }, 'add', name), 'NotCounted');
  t.is(await observer.consistentValue(name), 2n);
});

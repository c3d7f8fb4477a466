/** Runs the proxy configurations of docs/operate/load-balancers.md as written. A proxy that is not installed is skipped. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { WATCH_HEARTBEAT_INTERVAL_MS } from '../../src/protocols/http/routes/watch.ts';
import { eventually, freePorts, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { needsOf, PROXIES, type ProxyProgram, runProxy, snippetOf } from '../../testbed/gateways/proxies.ts';
import { inFull } from '../extent.ts';
import { needing } from '../needs.ts';

/** The response timeout that all the configurations use. */
const PROXY_TIMEOUT_MS = 10_000;

/**
 * One of the proxy's three backends: a TCP relay to the node. For a POST to a counter named `…-closes`, `…-resets` or
 * `…-hangs`, it lets the node apply the increment and then loses the response that way.
 */
class Backend {
  readonly port: number;
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer((socket) => this.#relay(socket));

  constructor(port: number) {
    this.port = port;
  }

  async start(): Promise<void> {
    await once(this.#server.listen(this.port, '127.0.0.1'), 'listening');
  }

  stop(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #relay(proxy: Socket): void {
    const upstream = connect(Number(new URL(node.url).port), '127.0.0.1');
    let fault: string | undefined;
    this.#sockets.add(proxy);
    proxy.on('data', (chunk) => {
      fault ??= /^POST \S+-(closes|resets|hangs) /.exec(chunk.toString())?.[1];
      upstream.write(chunk);
    });
    upstream.on('data', (chunk) => {
      if (fault === undefined) proxy.write(chunk);
      else if (fault === 'closes') proxy.end();
      else if (fault === 'resets') proxy.resetAndDestroy();
    });
    proxy.on('error', () => {}).on('close', () => upstream.destroy());
    upstream.on('error', () => {}).on('close', () => fault === undefined && proxy.end());
  }
}

let cluster: ProcessCluster;
let node: NodeProcess;
/** The node's responses before it was configured. */
let unavailable: readonly Response[];

test.before(async () => {
  cluster = await ProcessCluster.spawn(1);
  [node] = cluster.nodes as [NodeProcess];
  const chunked = { body: new Blob(['1']).stream(), duplex: 'half' } as const;
  unavailable = await Promise.all([
    fetch(`${node.url}/readyz`),
    fetch(`${node.url}/counter/a`, { method: 'POST', body: '1' }),
    fetch(`${node.url}/counter/a?max=1`, { method: 'POST', ...chunked }),
    fetch(`${node.url}/counter/a`, { headers: { Accept: 'text/event-stream' } }),
    fetch(`${node.url}/counter/a/consistent_value`, { headers: { Accept: 'application/json' } }),
    fetch(`${node.url}/counters`),
    fetch(`${node.url}/export`),
  ]);
  await cluster.configure();
});
test.after.always(() => cluster.dispose());

async function startProxy(t: ExecutionContext, proxy: ProxyProgram) {
  const ports = await freePorts(3);
  const backends = ports.map((each) => new Backend(each));
  await Promise.all(backends.map((backend) => backend.start()));
  const shown = snippetOf('operate/load-balancers.md', proxy);
  const snippet = shown.replaceAll(/10\.0\.0\.(\d):7777/g, (_, id) => `127.0.0.1:${ports[id - 1]}`);
  const { port, assertRunning } = await runProxy(t, proxy, snippet, cluster.directory);
  t.teardown(() => {
    for (const backend of backends) backend.stop();
  });
  const url = `http://127.0.0.1:${port}`;
  const serves = () =>
    eventually(`${proxy.name} serves`, async () => {
      assertRunning();
      return (await fetch(`${url}/readyz`).catch(() => null))?.ok ? true : null;
    });
  await serves();
  return { url, backends, serves };
}

const read = async (name: string) => (await node.request('GET', `/counter/${name}/consistent_value`)).body;
const increment = (url: string, name: string, headers = {}) =>
  fetch(`${url}/counter/${name}`, { method: 'POST', body: '1', headers });

/** Adds 5 to each counter with a single `curl --retry`, and returns the status codes. */
async function curl(url: string, ...names: string[]): Promise<string> {
  const targets = names.flatMap((name) => ['-o', '/dev/null', `${url}/counter/${name}`]);
  const options = ['-s', '--noproxy', '*', '--retry', '2', '-d', '5', '-w', '%{http_code} '];
  return (await promisify(execFile)('curl', [...options, ...targets])).stdout.trim();
}

/** Opens a watch, and returns a function that reads until the stream has delivered the given text. */
async function watch(t: ExecutionContext, url: string, name: string) {
  const abort = new AbortController();
  t.teardown(() => abort.abort());
  const headers = { Accept: 'text/event-stream' };
  const { body } = await fetch(`${url}/counter/${name}`, { headers, signal: abort.signal });
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  return async (expected: string) => {
    for (let text = ''; !text.includes(expected);) {
      const { value } = (await reader?.read()) ?? {};
      if (value === undefined) throw new Error(`the watch ended before ${JSON.stringify(expected)}`);
      text += value;
    }
  };
}

test('an idle watch sends two heartbeats per proxy timeout', (t) => {
  t.true(2 * WATCH_HEARTBEAT_INTERVAL_MS <= PROXY_TIMEOUT_MS);
});

// After retrying a chunked 503, Traefik returns the next response as 200, even if it is a 409.
test('a 503 always has a Content-Length', (t) => {
  for (const { url, status, headers } of unavailable) {
    t.deepEqual([status, headers.has('Content-Length')], [503, true], url);
  }
});

for (const proxy of PROXIES) {
  const { name } = proxy;
  const check = needing(needsOf(proxy), test);
  const slowCheck = inFull(check);

  check(`${name} passes names, same-origin writes and watches through, and blocks /peer/`, async (t) => {
    const { url } = await startProxy(t, proxy);
    t.is((await increment(url, `x%2F..%2F${name}`)).status, 200);
    t.deepEqual([await read(`x%2F..%2F${name}`), await read(name)], ['1', '0']);

    const receive = await watch(t, url, name);
    await receive('data: 0\n');
    t.is((await increment(url, name, { Origin: url })).status, 200);
    await receive('data: 1\n');
    t.is((await increment(url, name, { Origin: 'http://shop.example' })).status, 403);

    t.is((await node.request('GET', '/peer/id')).status, 200);
    for (const path of ['/peer/id', '//peer/id', '/%70eer/id', '/PEER/id']) {
      t.is((await fetch(`${url}${path}`)).status, 404, path);
    }
  });

  check(`${name} returns 520 for a lost response, so curl --retry counts once`, async (t) => {
    const { url } = await startProxy(t, proxy);
    t.is(await curl(url, `${name}-closes`), '520');
    t.is(await curl(url, `${name}-resets`), '520');
    // If a reused connection is just closed, curl resends the request even without --retry.
    const warmUp = Array(3).fill(`${name}-warm`);
    t.is(await curl(url, ...warmUp, `${name}-reused-closes`), '200 200 200 520');
    for (const counter of ['closes', 'resets', 'reused-closes'])
      t.is(await read(`${name}-${counter}`), '5', counter);
  });

  check(`${name} avoids a dead node throughout a rolling restart`, async (t) => {
    const { url, backends, serves } = await startProxy(t, proxy);
    for (const backend of backends) {
      backend.stop();
      await serves();
      for (const _ of backends) t.is((await increment(url, `${name}-restarts`)).status, 200);
      await backend.start();
    }
    t.is(await read(`${name}-restarts`), '9');
  });

  slowCheck(
    `${name} times out a hung request with 520, and keeps an idle watch open meanwhile`,
    async (t) => {
      const { url } = await startProxy(t, proxy);
      const receive = await watch(t, url, `${name}-idle`);
      await receive('data: 0\n');
      t.is(await curl(url, `${name}-hangs`), '520');
      t.is(await read(`${name}-hangs`), '5');
      await increment(url, `${name}-idle`);
      await receive('data: 1\n');
    },
  );
}

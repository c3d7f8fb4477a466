/** `--node` with URLs and lists, against three real nodes. */
import { once } from 'node:events';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { createServer, type ServerResponse } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { parseTargets } from '../../../src/app/cli/targets.ts';
import {
  eventually,
  freePorts,
  type NodeProcess,
  ProcessCluster,
} from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { authority, foreignAuthority, identity } from '../../base/security/credentials.ts';
import { fullTest } from '../../extent.ts';
import { backupOf, countersIn, fileWith } from './backups.ts';

let cluster: ProcessCluster;
let a: NodeProcess, b: NodeProcess, c: NodeProcess, empty: NodeProcess;
let dead: string;

test.before(async () => {
  cluster = await ProcessCluster.start(3, [
    '--policies',
    join(import.meta.dirname, '../../../examples/policies.yaml'),
  ]);
  await cluster.add(1);
  [a, b, c, empty] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess, NodeProcess];
  dead = `127.0.0.1:${await freePorts(1)}`;
  const write = { method: 'POST', body: '5', headers: { 'Idempotency-Key': 'apples' } };
  await eventually(
    'the first write is counted',
    async () => (await fetch(`${a.url}/counter/apples?limit=100/month`, write)).ok || null,
  );
});
test.after.always(() => cluster.dispose());

const run = (nodes: readonly string[], line: string) => quorate(...line.split(' '), '--node', nodes.join());

async function succeeds(t: ExecutionContext, nodes: readonly string[], line: string, expected = /^/) {
  const result = await run(nodes, line);
  t.is(result.code, 0, `${line}: ${result.errors}`);
  t.regex(result.output, expected, line);
  return result;
}

/** Forwards to `node` under a path prefix. `fault` handles the response if the method, path and body match `pattern`. */
async function proxy(
  t: ExecutionContext,
  node: NodeProcess,
  pattern: Pick<RegExp, 'test'>,
  fault: (response: ServerResponse, body: string) => void,
) {
  const server = createServer(async (request, response) => {
    const { method = '', url = '' } = request;
    const [path, sent] = [url.slice('/db'.length), await text(request)];
    const headers = request.headers as Record<string, string>;
    const upstream = await fetch(`${node.url}${path}`, { method, headers, body: sent || null }).catch(
      () => null,
    );
    if (upstream === null) return void response.destroy();
    const body = await upstream.text();
    response.setHeader('Content-Type', upstream.headers.get('Content-Type') ?? 'text/plain');
    if (pattern.test(`${method} ${path} ${sent}`)) fault(response, body);
    else response.writeHead(upstream.status, Object.fromEntries(upstream.headers)).end(body);
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/db/`;
}

/** Proxies for two nodes, which lose the response to each write that matches `pattern`, unless it is a replay. */
function losingFirst(t: ExecutionContext, pattern: RegExp): Promise<string[]> {
  const lose = (response: ServerResponse, body: string) =>
    body.includes('"replayed":true')
      ? response.writeHead(200, { 'Counter-Outcome': 'counted' }).end(body)
      : response.destroy();
  return Promise.all([a, b].map((node) => proxy(t, node, pattern, lose)));
}

const breakOff = (response: ServerResponse, body: string) =>
  response.write(body.slice(0, -20), () => response.destroy());

/**
 * Proxies for `nodes`. Only one is up at a time: it breaks its response to a request that matches `pattern`, and the next takes over.
 * If all were up, a command would skip a node that is slow for a moment, and never meet its fault.
 */
function failingInTurn(
  t: ExecutionContext,
  nodes: readonly NodeProcess[],
  pattern: RegExp,
  faults: readonly Parameters<typeof proxy>[3][] = [breakOff],
): Promise<string[]> {
  let turn = 0;
  const proxies = nodes.map((node, at) => {
    const fault = faults[at];
    const isFaulty = (request: string) => at !== turn || (fault !== undefined && pattern.test(request));
    return proxy(t, node, { test: isFaulty }, (response, body) => {
      if (at !== turn) return void response.destroy();
      turn += 1;
      fault?.(response, body);
    });
  });
  return Promise.all(proxies);
}

test('a list can mix addresses and URLs', (t) => {
  t.deepEqual(parseTargets('DB1:7777, db1,::1,HTTPS://db2:443/q/,http://[::1]:1'), [
    'db1',
    '::1',
    'https://db2/q',
    'http://[::1]:1',
  ]);
  for (const list of [
    '',
    'a,,b',
    'a b',
    'redis://a',
    'http://',
    'http://a?',
    'http://:secret@a',
    'http://a/ http://b/',
  ])
    t.throws(() => parseTargets(list), { code: 'commander.invalidArgument' }, list);
});

test('commands skip a dead and an unconfigured node', async (t) => {
  const nodes = [dead, empty.url, b.url];
  await succeeds(t, nodes, 'get apples', /^5\n$/);
  await succeeds(t, nodes, 'usage apples', /month/);
  await succeeds(t, nodes, 'top', /on 3 of 3 nodes/);
  await succeeds(t, nodes, 'export --local', /apples/);
  await succeeds(t, nodes, `members add ${a.node}`, new RegExp(c.node));
  process.env.QUORATE_NODES = nodes.join();
  t.teardown(() => void delete process.env.QUORATE_NODES);
  const { output, errors } = await quorate('status', '--json');
  t.is(JSON.parse(output).own.node, b.node);
  t.regex(errors, /ECONNREFUSED.*\n.*not configured/);
});

test('an unconfigured node never stands in for a dead one', async (t) => {
  for (const line of [`members add ${empty.node}`, 'export --local', 'add apples --timeout 2s']) {
    const { code, output, errors } = await run([empty.node, dead], line);
    t.deepEqual({ code, output }, { code: 1, output: '' }, errors);
    t.notRegex(errors, /To create/);
  }
  t.is(JSON.parse((await empty.request('GET', '/config')).body).epoch, 0);
});

test('a write whose response is lost counts once', async (t) => {
  const nodes = await losingFirst(t, /^POST/);
  await succeeds(t, nodes, 'add once 3 --json', /"value":"3".*"replayed":true/);
  t.is((await c.request('GET', '/counter/once/consistent_value')).body, '3');
});

test('a grant or a revocation is not reported as an earlier one after its own retry', async (t) => {
  for (const [line, report] of [
    ['credits grant api:acme pi_1 50', 'granted 50 (credits left: 50)\n'],
    ['credits revoke api:acme pi_1', 'revoked 50 of 50 (credits left: 0)\n'],
  ] as const) {
    const { output, errors } = await succeeds(t, await losingFirst(t, /credits/), line);
    t.is(output, report);
    t.regex(errors, /was retried/);
    // A refused connection leaves no doubt, but an attempt that a busy machine delays does.
    const repeat = async () => (await run([dead, b.node], line)).output === `already ${report}` || null;
    await eventually('a second command says that it changed nothing', repeat);
  }
  await succeeds(t, [a.node], 'reset api:acme --erase');
});

test('a membership change whose response is lost has an unknown outcome', async (t) => {
  const lossy = await proxy(t, a, /^POST/, (response) => response.writeHead(502).end());
  t.like(await run([lossy, b.node], `members add ${a.node}`), { code: 3 });
});

test('so does a move of the leadership, unless another node completes it', async (t) => {
  const broken = await proxy(t, a, /^PUT/, (response) => response.destroy());
  const lossy = await proxy(t, a, /^PUT/, (response) => response.writeHead(502).end());
  for (const nodes of [[broken], [lossy], [broken, dead]])
    t.like(await run(nodes, 'move-leader --auto'), { code: 3 }, `${nodes}`);
  t.like(await run([dead], 'move-leader --auto'), { code: 1 });
  await succeeds(t, [broken, b.node], 'move-leader --auto');
});

test('a broken download starts over at another node for a file, and fails for a pipe', async (t) => {
  const shorten = (response: ServerResponse, body: string) => response.end(body.slice(0, -20));
  const nodes = await failingInTurn(t, [a, b, c], /^GET \/export/, [breakOff, shorten]);
  const file = await fileWith(t, 'previous');
  const { errors } = await succeeds(t, nodes, `export --output ${file}`);
  t.is(errors.match(/interrupted/g)?.length, 2);
  t.like(await countersIn(await readFile(file, 'utf8')), [{ name: 'apples', value: '5' }]);
  await succeeds(t, await failingInTurn(t, [a, c], /^GET \/usage/), `usage --prefix apples --output ${file}`);
  t.regex(await readFile(file, 'utf8'), /^name[^\n]*\napples[^\n]*\n$/);
  t.deepEqual(await readdir(dirname(file)), ['counters.ndjson']);
  const piped = await run(await failingInTurn(t, [a, c], /^GET \/export/), 'export');
  t.is(piped.code, 1);
  await t.throwsAsync(countersIn(piped.output), { code: 'truncated' });
});

test('a web page or a report that a proxy cut short never replaces a report', async (t) => {
  const page = await proxy(t, a, /^/, (response) =>
    response.setHeader('Content-Type', 'text/html').end('<p>Sign in\n'),
  );
  const shortened = await proxy(t, a, /^GET \/usage/, (response, body) =>
    response.end(body.replace(/\n.*/s, '\n')),
  );
  const file = await fileWith(t, 'previous');
  t.like(await run([page], `usage --output ${file}`), { code: 1 });
  t.is(await readFile(file, 'utf8'), 'previous');
  await succeeds(t, [shortened, b.node], `usage --output ${file}`);
  t.regex(await readFile(file, 'utf8'), /\napples.*\n$/);
  await succeeds(t, [page, b.node], 'export', /apples/);
});

/** A node of another cluster, whose other nodes are dead. */
async function foreignNode(t: ExecutionContext, size = 1): Promise<NodeProcess> {
  const other = await ProcessCluster.start(size);
  t.teardown(() => other.dispose());
  const [node, ...peers] = other.nodes as [NodeProcess, ...NodeProcess[]];
  for (const peer of peers) peer.signal('SIGKILL');
  return node;
}

test('backups, restores and membership changes reject nodes of different clusters', async (t) => {
  const nodes = [dead, a.node, (await foreignNode(t)).url];
  const backup = await backupOf([{ name: 'plums', value: '7' }]);
  const file = await fileWith(t, backup);
  for (const line of [`export --output ${file}`, `import ${file}`, `members add ${empty.node}`]) {
    const { code, errors } = await run(nodes, line);
    t.is(code, 1, line);
    t.regex(errors, /different clusters/);
  }
  t.is(await readFile(file, 'utf8'), backup);
});

test('a cluster without a majority is not passed over for another one', async (t) => {
  const lone = await foreignNode(t, 2);
  await eventually(
    'it is not ready',
    async () => (await lone.request('GET', '/readyz')).status === 503 || null,
  );
  t.regex((await run([lone.url, a.node], 'export')).errors, /different clusters/);
});

fullTest('a node that missed the replacement of all members is not taken for another cluster', async (t) => {
  const lone = await foreignNode(t, 2);
  await eventually(
    'it is not ready',
    async () => (await lone.request('GET', '/readyz')).status === 503 || null,
  );
  const later = await proxy(t, a, /^GET \/config/, (response, body) =>
    response.end(JSON.stringify({ ...JSON.parse(body), epoch: 9 })),
  );
  await succeeds(t, [lone.url, later], 'export', /apples/);
  t.regex((await run([later, (await foreignNode(t)).url], 'export')).errors, /different clusters/);
});

test('the nodes of a new cluster belong together before they have met', async (t) => {
  // Only `b` knows its own ID, and it knows no other.
  const unmet = (node: NodeProcess) =>
    proxy(t, node, /^GET \/config/, (response, body) => {
      const config = JSON.parse(body);
      for (const member of config.nodes)
        if ((member.address === b.node) === (node === a)) member.id = member.address;
      response.end(JSON.stringify(config));
    });
  await succeeds(t, await Promise.all([a, b].map(unmet)), 'export', /apples/);
});

test('a command does not fail over to another cluster that was down when it began', async (t) => {
  const foreign = await foreignNode(t);
  const backup = await backupOf([{ name: 'figs', value: '7' }]);
  const file = await fileWith(t, backup);
  for (const line of [`import ${file}`, `export --output ${file}`]) {
    let isUp = false;
    const failing = await proxy(t, a, /"counters"|^GET \/export/, (response, body) => {
      isUp = true;
      breakOff(response, body);
    });
    const late = await proxy(t, foreign, /^/, (response, body) =>
      isUp ? response.end(body) : response.destroy(),
    );
    t.regex((await run([failing, late], line)).errors, /different clusters/, line);
  }
  t.is((await foreign.request('GET', '/counter/figs/consistent_value')).body, '0');
  t.is(await readFile(file, 'utf8'), backup);
});

test('an import continues at another node, and names the one that may still write', async (t) => {
  const listed = async () => [empty.node, ...(await failingInTurn(t, [a, b], /"counters"/))];
  const file = await fileWith(t, await backupOf([{ name: 'pears', value: '7' }]));
  const nodes = await listed();
  const { errors } = await succeeds(t, nodes, `import ${file}`);
  t.regex(errors, new RegExp(`were retried.*Warning: .*${nodes[1]?.slice(0, -1)}.* may still apply`, 's'));
  t.like(await run(await listed(), `import --overwrite ${file}`), { code: 3 });
  t.is((await c.request('GET', '/counter/pears/consistent_value')).body, '7');
});

fullTest('commands leave a node that freezes, and its delayed write does not count again', async (t) => {
  const freezing = await proxy(t, a, /^GET \/export/, (response, body) => {
    a.signal('SIGSTOP');
    response.write(body.slice(0, -20));
  });
  const { errors } = await succeeds(t, [freezing, b.node], `export --output ${await fileWith(t, '')}`);
  t.regex(errors, /stopped responding/);
  await succeeds(t, [a.node, b.node], 'members', /no, since/);
  // The client starts at a different node for each of these names.
  const names = ['x0', 'x1'];
  for (const name of names) await succeeds(t, [a.node, b.node], `add ${name}`, /^1\n$/);
  a.signal('SIGCONT');
  for (const name of names) await succeeds(t, [a.node], `add ${name} --timeout 1m`, /^2\n$/);
});

test('an emptied node is skipped, and can be replaced through the same list', async (t) => {
  await a.stop('SIGKILL');
  await cluster.lose(a);
  await a.start();
  await eventually('the node is rejected', async () => a.log.includes('"rejected"') || null);
  await succeeds(t, [a.url, b.url], 'export', /apples/);
  t.like(await run([empty.url, a.url], `members add ${empty.node}`), { code: 1 });
  for (const [node, line] of [
    [a, 'members'],
    [a, `members add ${a.node}`],
    [empty, `members add ${empty.node} ${a.node}`],
  ] as const) {
    const { code, errors } = await run([node.url], line);
    t.is(code, 1, `${line} must not lead to a second database`);
    t.regex(errors, /was rejected by .* quorate members replace /s);
  }
  // The bootstrap jobs in deploy/ ask each node in turn.
  await succeeds(t, [a.url], 'members --json', /"epoch":0/);
  await succeeds(t, [a.url, b.url], `members replace ${a.node} ${a.node}`, new RegExp(`--node ${b.url}\n`));
});

test('without a majority, a member is preferred to an empty node', async (t) => {
  await Promise.all([a.stop('SIGKILL'), b.stop('SIGKILL')]);
  await eventually(
    'the majority is lost',
    async () => (await c.request('GET', '/readyz')).status === 503 || null,
  );
  const { code, output } = await run([empty.node, a.node, c.node], 'status --json');
  t.deepEqual([code, JSON.parse(output).own.node], [1, c.node]);
});

test('a cluster is created if all listed nodes are unconfigured', async (t) => {
  await succeeds(t, [empty.url, empty.node], `members add ${empty.node}`, /yes +100%/);
});

test('an https URL sends the host name, and requires a trusted certificate', async (t) => {
  const path = (name: string) => join(cluster.directory, 'certs', name);
  await quorate('certs', 'localhost', '--dir', path(''));
  const [cert, key] = await Promise.all([
    readFile(path('localhost.pem')),
    readFile(path('localhost-key.pem')),
  ]);
  const names: unknown[] = [];
  const server = createTlsServer({ cert, key }, ({ socket }, response) => {
    names.push((socket as TLSSocket).servername);
    response.end('{"value":"4"}');
  }).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const url = `https://localhost:${(server.address() as AddressInfo).port}`;
  t.regex((await run([url], 'members')).errors, /failed authentication/);
  t.deepEqual(names, []);
  await succeeds(t, [dead, url], `get a --tls-ca ${path('ca.pem')}`, /^4\n$/);
  t.is(names[0], 'localhost');
});

test('bench sends nothing to a member with an untrusted certificate', async (t) => {
  let member = '';
  const serve = async (by: typeof authority) => {
    const { certificate: cert, key } = await identity(by);
    const paths: unknown[] = [];
    const server = createTlsServer({ cert, key }, ({ url }, response) => {
      paths.push(url);
      response.end(JSON.stringify({ nodes: [{ address: member }] }));
    }).listen(0, '127.0.0.1');
    t.teardown(() => server.close().closeAllConnections());
    await once(server, 'listening');
    return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, paths };
  };
  const [trusted, impostor] = [await serve(authority), await serve(foreignAuthority)];
  const ca = join(cluster.directory, 'bench-ca.pem');
  await writeFile(ca, authority.certificate);
  for (const { address } of [impostor, trusted]) {
    member = address;
    await run([trusted.address], `bench --clients 1 --tls-ca ${ca}`);
  }
  t.deepEqual(impostor.paths, []);
  t.regex(trusted.paths.join(), /consistent_value/);
});

/** Runs each scenario of table.ts against all clients at once, or against the driver in QUORATE_DRIVER. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { hashOf } from '../../../src/service/auth/tokens.ts';
import {
  eventually,
  freePorts,
  type NodeProcess,
  ProcessCluster,
} from '../../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../../testbed/random.ts';
import { needing } from '../../needs.ts';
import { Network } from '../checker/network.ts';
import { startProxy } from '../checker/proxy.ts';
import { hasGo, PYTHON, PYTHON_ENV } from '../toolchains.ts';
import { Driver } from './driver.ts';
import type { Run, Scenario } from './run.ts';
import { SCENARIOS } from './table.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-spec-'));

function ownDrivers(): Record<string, Driver> {
  const sources = join(import.meta.dirname, 'drivers');
  const drivers: Record<string, Driver> = {
    JavaScript: new Driver(`'${process.execPath}' '${sources}/javascript.ts'`),
  };
  if (PYTHON === null)
    needing({ 'Python 3.10': false }, test)('the Python client passes the scenarios', () => {});
  else
    for (const mode of ['threads', 'asyncio'])
      drivers[`Python with ${mode}`] = new Driver(`'${PYTHON}' '${sources}/python.py' ${mode}`, PYTHON_ENV);
  if (!hasGo) needing({ Go: false }, test)('the Go client passes the scenarios', () => {});
  else {
    execFileSync('go', ['build', '-buildvcs=false', '-o', join(directory, 'driver')], {
      cwd: join(sources, 'go'),
    });
    drivers.Go = new Driver(`'${directory}/driver'`);
  }
  return drivers;
}

const outside = process.env.QUORATE_DRIVER;
const drivers = Object.entries(outside ? { 'your client': new Driver(outside) } : ownDrivers());

/** Each token's secret is its name. Each client has its own, so that it can be revoked. */
const ADMIN = 'admin';
const tokens = new Set([ADMIN, ...drivers.map((_, at) => `client-${at}`)]);
const [tokenFile, secretFile] = [join(directory, 'tokens'), join(directory, 'secret')];

function saveTokens(): void {
  const entries = [...tokens].map((name) => ({ name, sha256: hashOf(name), admin: true }));
  writeFileSync(`${tokenFile}.new`, JSON.stringify(entries), { mode: 0o600 });
  renameSync(`${tokenFile}.new`, tokenFile);
}

saveTokens();
writeFileSync(secretFile, hashOf('peers'), { mode: 0o600 });
const policyFile = join(directory, 'policies.yaml');
writeFileSync(
  policyFile,
  'policies: { plan: { prefix: "plan:", expire: never, history: 3, plans: { pro: { limit: 100/year } } } }',
);
const cluster = await ProcessCluster.spawn(3, [
  '--tokens',
  tokenFile,
  '--secret',
  secretFile,
  '--policies',
  policyFile,
]);
await cluster.configure(ADMIN);
const [first, healthy] = cluster.nodes as [NodeProcess, NodeProcess];
const [closedPort] = await freePorts(1);

test.after.always(async () => {
  for (const [, driver] of drivers) driver.stop();
  await cluster.dispose();
  rmSync(directory, { recursive: true });
});

async function setToken(token: string, isValid: boolean): Promise<void> {
  if (tokens.has(token) === isValid) return;
  if (isValid) tokens.add(token);
  else tokens.delete(token);
  saveTokens();
  for (const node of cluster.nodes)
    await eventually(`node ${node.id} reloads its tokens`, async () => {
      const { status } = await node.request('GET', '/config', undefined, token);
      return status === (isValid ? 200 : 401) || null;
    });
}

let keys = 0;

/** Retries through a failover. */
function ask(method: string, path: string, body?: string) {
  keys += 1;
  const key = path.startsWith('/counter/') && method !== 'GET' && { 'Idempotency-Key': `direct-${keys}` };
  const headers = { Authorization: `Bearer ${ADMIN}`, Accept: 'application/json', ...key };
  return eventually(`a node serves ${method} ${path}`, async () => {
    const response = await fetch(`${healthy.url}${path}`, { method, headers, body: body ?? null });
    const json = JSON.parse(await response.text());
    return response.status < 500 ? { status: response.status, json } : null;
  });
}

async function perform(scenario: Scenario, driver: Driver, token: string, seed: number): Promise<void> {
  const name = `${token} ü/?#%+${seed};`;
  const path = `/counter/${encodeURIComponent(name)}`;
  const network = new Network(new SeededRandom(seed), scenario.faultRate ?? 0);
  const proxy = await startProxy(
    network,
    cluster.nodes.map(({ url }) => url),
  );
  const defaults = { nodes: proxy.urls, token, timeoutMs: 60_000, attemptTimeoutMs: 30_000 };
  const run: Run = {
    network,
    name,
    ask,
    send: (command) => driver.send(command),
    closedUrl: `http://127.0.0.1:${closedPort}`,
    connect: async (options) => void (await driver.send({ op: 'connect', ...defaults, ...options })),
    add: (fields) => driver.send({ op: 'add', name, ...fields }),
    start: (fields) => driver.send({ op: 'start', name, ...fields }),
    finish: (fields) => driver.send({ op: 'finish', ...fields }),
    direct: async (method, suffix, body) => (await ask(method, `${path}${suffix}`, body)).status,
    async addDirectly(body, key) {
      await ask(
        'POST',
        '/counters/batch',
        JSON.stringify({ requests: [{ method: 'POST', path, body, key }] }),
      );
    },
    async state() {
      const { value, held } = (await ask('GET', `${path}/quota?max=${10n ** 29n}`)).json;
      return { value, held };
    },
    setToken: (isValid) => setToken(token, isValid),
  };
  try {
    await run.connect({});
    await scenario.run(run);
    assert.equal(network.pendingFaults, 0, 'the client met every fault');
  } finally {
    proxy.close();
    await setToken(token, true);
  }
}

for (const [seed, [title, scenario]] of Object.entries(SCENARIOS).entries())
  test(title, async (t) => {
    if (scenario.firstNode === 'frozen') first.signal('SIGSTOP');
    if (scenario.firstNode === 'dead') await first.stop('SIGKILL');
    const failures = await Promise.all(
      drivers.map(([client, driver], at) => {
        driver.transcript = '';
        return perform(scenario, driver, `client-${at}`, seed).then(
          () => '',
          (error: Error) => `${client}: ${error.message}\n${driver.transcript}\n`,
        );
      }),
    );
    if (scenario.firstNode === 'frozen') first.signal('SIGCONT');
    if (scenario.firstNode === 'dead') await first.start();
    await first.ready();
    t.true(failures.join('') === '', failures.join(''));
  });

import { setTimeout as pause } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { metricsAt } from '../../../testbed/cluster/metrics.ts';
import type { Deployment } from '../deployment.ts';
import type { Instance } from '../instance.ts';
import { waits } from '../measures.ts';
import { Traffic } from '../partial/traffic.ts';
import { rolesIn } from '../partial/trial.ts';
import { Clients, type Sample, type Send } from './clients.ts';
import { bestLeaders, type Layout, minimums, roundTrip } from './layout.ts';

/** The time that a new cluster has to find its best leader. */
const SETTLE_MS = 15_000;
const LATENCY_MARGIN_MS = 10;
const RESTART_MARGIN_MS = 50;
const JITTER_REQUESTS_PER_SECOND = 30;
const LIGHT_PAUSE_MS = 20;
export const REDIS_PORT = 6379;

interface Scene {
  readonly deployment: Deployment;
  readonly layout: Layout;
  readonly seconds: number;
  /** When the nodes were given their configuration. */
  readonly started: number;
}

export interface Row {
  readonly cells: readonly (string | number)[];
  readonly isPassed: boolean;
}

export interface Scenario {
  readonly columns: readonly string[];
  /** How long it measures by default. */
  readonly seconds: number;
  readonly isInEveryOrder?: true;
  run(scene: Scene): Promise<Row[]>;
}

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  latency: {
    columns: ['Leader', 'Median write at nodes 1 / 2 / 3, ms', 'Minimum', 'Failed'],
    seconds: 5,
    isInEveryOrder: true,
    run: latency,
  },
  jitter: {
    columns: ['Requests', 'Failed', 'New terms', 'Median, ms', 'p99', 'Slowest'],
    seconds: 600,
    run: jitter,
  },
  restart: {
    columns: ['Restarted', 'Writes', 'Failed', 'Slowest, ms', 'Longest delay', 'Limit'],
    seconds: 5,
    run: restart,
  },
  contention: {
    columns: ['Load', 'Requests', 'Failed', 'Median, ms', 'Slowest'],
    seconds: 5,
    run: contention,
  },
  client: {
    columns: ['Load in each region', 'Calls', 'Failed', 'Median in regions 1 / 2 / 3, ms', 'Slowest'],
    seconds: 10,
    run: client,
  },
};

/** Each client has its own counter, so that no write waits for another. */
const add: Send = (http, { client }) => http.post(`/counter/own-${client}`, '1');

async function measure(clients: Clients, ms: number): Promise<Sample[]> {
  await pause(Math.max(0, ms));
  return clients.stop();
}

function settle({ deployment, started }: Scene): Promise<unknown> {
  return measure(new Clients(deployment.instances, 3, 100, add), started + SETTLE_MS - performance.now());
}

function medians(nodes: readonly Instance[], samples: readonly Sample[]): number[] {
  return nodes.map((node) => waits(samples.filter((sample) => sample.node === node)).p50);
}

/** Returns `0`, or a count for each status, such as `3 × 520`. */
function failures(samples: readonly Pick<Sample, 'status'>[]): string {
  const failed = samples.filter(({ status }) => status !== 200);
  const counts = [...Map.groupBy(failed, ({ status }) => status)].map(
    ([status, { length }]) => `${length} × ${status || 'no response'}`,
  );
  return counts.join(', ') || '0';
}

async function latency(scene: Scene): Promise<Row[]> {
  const { deployment, layout, seconds } = scene;
  await settle(scene);
  const samples = await measure(new Clients(deployment.instances, 3, LIGHT_PAUSE_MS, add), seconds * 1_000);
  const { id } = (await rolesIn(deployment)).leader;
  const best = bestLeaders(layout);
  const least = minimums(layout, best.includes(id) ? id : (best[0] as number));
  const measured = medians(deployment.instances, samples);
  const failed = failures(samples);
  const isFast = measured.every((ms, index) => ms <= (least[index] as number) + LATENCY_MARGIN_MS);
  const cells = [id, measured.map(Math.round).join(' / '), least.join(' / '), failed];
  return [{ cells, isPassed: isFast && failed === '0' }];
}

async function jitter(scene: Scene): Promise<Row[]> {
  const { deployment, layout, seconds } = scene;
  const term = async () => {
    const metrics = await Promise.all(deployment.instances.map(({ url }) => metricsAt(url)));
    return Math.max(...metrics.map((metric) => metric('quorate_term') ?? Number.NaN));
  };
  await settle(scene);
  const before = await term();
  await deployment.network.delay({ roundTrip: (a, b) => roundTrip(layout, a, b), jitter: 0.5, loss: 0.01 });
  const traffic = new Traffic(deployment.instances, 'jitter', JITTER_REQUESTS_PER_SECOND);
  await pause(seconds * 1_000);
  const violations = await traffic.audit();
  const newTerms = (await term()) - before;
  const { samples } = traffic;
  const failed = [failures(samples), ...violations].join('; ');
  const { p50, p99, max } = waits(samples);
  const cells = [samples.length, failed, newTerms, ...[p50, p99, max].map(Math.round)];
  return [{ cells, isPassed: failed === '0' && newTerms === 0 }];
}

/** A write's delay is what it takes beyond its node's median before the first restart. */
async function restart(scene: Scene): Promise<Row[]> {
  const { deployment, layout, seconds } = scene;
  const limit = 3 * Math.max(...layout) + RESTART_MARGIN_MS;
  await settle(scene);
  const calm = await measure(new Clients(deployment.instances, 3, LIGHT_PAUSE_MS, add), 2_000);
  const usual = medians(deployment.instances, calm);
  const rows: Row[] = [];
  for (const node of deployment.instances) {
    const { leader } = await rolesIn(deployment);
    const others = deployment.instances.filter((other) => other !== node);
    const clients = new Clients(others, 8, LIGHT_PAUSE_MS, (http, ids) =>
      ids.client < 4
        ? add(http, ids)
        : http.post(`/counter/own-${ids.client}`, '1', `Idempotency-Key: ${node.id}-${ids.request}\r\n`),
    );
    await pause(1_000);
    await node.stop('SIGTERM');
    await node.start();
    await node.ready();
    const samples = await measure(clients, seconds * 1_000);
    const delay = Math.max(
      ...samples.map(({ node, start, end }) => end - start - (usual[node.id - 1] as number)),
    );
    const failed = failures(samples);
    const name = node === leader ? `${node.id}, the leader` : node.id;
    const cells = [name, samples.length, failed, Math.round(waits(samples).max), Math.round(delay), limit];
    rows.push({ cells, isPassed: failed === '0' && delay <= limit });
  }
  return rows;
}

const BOTH = JSON.stringify({ counters: ['user', 'team'].map((name) => ({ name, amount: 1 })) });

const SCRIPT = "return redis.call('SET', KEYS[1], (redis.call('GET', KEYS[1]) or 0) + 1)";

/** A script that fails counts as a 503. */
async function contention(scene: Scene): Promise<Row[]> {
  const { deployment, seconds } = scene;
  const nodes = deployment.instances;
  const redis = nodes.map(({ id }) => new Redis(REDIS_PORT, deployment.network.address(id)));
  const keyed: Send = (http, { request }) =>
    http.post('/counter/hot', '1', `Idempotency-Key: ${request}\r\n`);
  const both: Send = (http, { request }) =>
    http.post('/counters?all', BOTH, `Idempotency-Key: all-${request}\r\n`);
  const scriptOrAdd: Send = (http, { client }) =>
    redis[client]?.eval(SCRIPT, 1, 'scripted').then(
      () => ({ status: 200, body: '' }),
      (error) => ({ status: 503, body: String(error) }),
    ) ?? http.post('/counter/scripted', '1');
  await settle(scene);
  const rows: Row[] = [];
  for (const [name, count, send] of [
    ['100 keyed clients', 100, keyed],
    ['30 all-or-nothing clients', 30, both],
    ['scripts and adds at each node', 2 * nodes.length, scriptOrAdd],
  ] as const) {
    const samples = await measure(new Clients(nodes, count, 0, send), seconds * 1_000);
    const failed = failures(samples);
    const { p50, max } = waits(samples);
    rows.push({
      cells: [name, samples.length, failed, Math.round(p50), Math.round(max)],
      isPassed: failed === '0',
    });
  }
  for (const connection of redis) connection.disconnect();
  return rows;
}

/** Our client with its default options, next to `home`. Its requests are delayed, but its handshakes are not. */
function clientNear(home: Instance, { deployment, layout }: Scene): Quorate {
  const delayed: typeof fetch = async (url, request) => {
    const { id } = deployment.instances.find((node) => String(url).startsWith(node.url)) as Instance;
    const travel = () => id === home.id || pause(roundTrip(layout, home.id, id) / 2);
    await travel();
    return fetch(url, request).finally(travel);
  };
  return new Quorate({ nodes: deployment.instances.map(({ url }) => url), fetch: delayed });
}

/** Each call adds 1 to the counter that it is given. */
const CLIENT_LOADS: readonly {
  readonly name: string;
  readonly callers: number;
  readonly isShared?: true;
  call(quorate: Quorate, counter: string): Promise<unknown>;
}[] = [
  { name: 'one caller', callers: 1, call: (quorate, counter) => quorate.add(counter) },
  {
    name: '30 bounded adds to one counter',
    callers: 30,
    isShared: true,
    call: (quorate, counter) => quorate.add(counter, 1, { max: 1e9 }),
  },
  {
    name: '5 addAll calls on one pair',
    callers: 5,
    isShared: true,
    call: (quorate, counter) =>
      quorate.addAll([counter, `${counter}-team`].map((name) => ({ name, amount: 1 }))),
  },
];

/** Runs each load on a healthy cluster, and again with the leader killed halfway. */
async function client(scene: Scene): Promise<Row[]> {
  const { deployment, seconds } = scene;
  const clients = deployment.instances.map((home) => clientNear(home, scene));
  const rows: Row[] = [];
  await settle(scene);
  for (const isKilled of [false, true]) {
    for (const { name, callers, isShared, call } of CLIENT_LOADS) {
      const { leader } = await rolesIn(deployment);
      const until = performance.now() + seconds * 1_000;
      const problems = new Set<string>();
      const totals = new Map<string, bigint>();
      const keepCalling = async (quorate: Quorate, counter: string) => {
        const times = [];
        for (let start = performance.now(); start < until; start = performance.now()) {
          await call(quorate, counter).then(
            () => totals.set(counter, (totals.get(counter) ?? 0n) + 1n),
            (error) => problems.add(`${error.name} (${error.code})`),
          );
          times.push({ start, end: performance.now() });
          await pause(LIGHT_PAUSE_MS);
        }
        return times;
      };
      const running = clients.map(async (quorate, region) => {
        const counter = `load-${rows.length}-${isShared ? 'all' : region}`;
        return (
          await Promise.all(Array.from({ length: callers }, () => keepCalling(quorate, counter)))
        ).flat();
      });
      if (isKilled) await pause(seconds * 500).then(() => leader.stop('SIGKILL'));
      const regions = await Promise.all(running);
      if (isKilled) await leader.start().then(() => settle({ ...scene, started: performance.now() }));
      for (const [counter, total] of problems.size === 0 ? totals : []) {
        const value = await clients[0]?.consistentValue(counter);
        if (value !== total) problems.add(`${counter} is ${value} instead of ${total}`);
      }
      const cells = [
        isKilled ? `${name}, leader killed` : name,
        regions.flat().length,
        [...problems].join(', ') || 0,
        regions.map((times) => Math.round(waits(times).p50)).join(' / '),
        Math.round(waits(regions.flat()).max),
      ];
      rows.push({ cells, isPassed: problems.size === 0 });
    }
  }
  return rows;
}

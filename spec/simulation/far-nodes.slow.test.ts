/** Three nodes with the real mesh, at the distances between continents (docs/internals/protocol.md, "Timeouts"). */
import test from 'ava';
import { int64Add } from '../../src/counter/ops/add.ts';
import { valueIn, zero } from '../../src/counter/state/state.ts';
import { latestValue } from '../../src/counter/value.ts';
import type { Interpreter, ScriptCall } from '../../src/protocols/resp/scripts/round.ts';
import { ScriptCaller, ScriptRunner } from '../../src/protocols/resp/scripts/runner.ts';
import type { Request, Result } from '../../src/service/api/execute.ts';
import type { NodeService } from '../../src/service/api/service.ts';
import { type Client, NO_TOKENS } from '../../src/service/auth/access.ts';
import { ProtocolMetrics, ScriptMetrics } from '../../src/service/statistics/metrics.ts';
import { RequestRecorder } from '../../src/service/statistics/recorder.ts';
import { FakeClock } from '../fake-clock.ts';
import { all, keyed, keyOf, part } from '../service/api/cluster.ts';
import { type Machine, MeshCluster } from './counter/partial/mesh-cluster.ts';

type Three = readonly [Machine, Machine, Machine];

const ADD = { type: 'sum', counter: 'hot', amount: 1n } as const;
const READ = { type: 'linearizable read', counter: 'hot', all: false } as const;

/** A settled cluster with these round trips between nodes 1–2, 1–3 and 2–3. */
function apart(...roundTrips: [number, number, number]): { cluster: MeshCluster; nodes: Three } {
  const cluster = new MeshCluster(1, 3);
  const nodes = cluster.machines as Three;
  const [a, b, c] = nodes;
  for (const [at, [from, to]] of (
    [
      [a, b],
      [a, c],
      [b, c],
    ] as const
  ).entries())
    cluster.shape(from, to, { latency: (roundTrips[at] as number) / 2 });
  cluster.runFor(2_000);
  a.execute(ADD, () => {});
  cluster.runFor(13_000);
  return { cluster, nodes };
}

type Call = (done: (result: { readonly type: string }) => void) => void;

/** Runs each call again as soon as it has ended, for `ms`. Returns the distinct outcomes. */
function repeat(cluster: MeshCluster, ms: number, calls: readonly Call[]): string[] {
  const [end, outcomes] = [cluster.agenda.now + ms, new Set<string>()];
  let running = calls.length;
  const next = (call: Call) => {
    if (cluster.agenda.now >= end) running -= 1;
    else
      call(({ type }) => {
        outcomes.add(type);
        cluster.agenda.after(1, () => next(call));
      });
  };
  calls.forEach(next);
  while (running > 0) cluster.runFor(100);
  return [...outcomes].sort();
}

function clients(nodes: Three, count: number, request: (id: string) => Request): Call[] {
  let sent = 0;
  return Array.from({ length: count }, (_, client) => (done) => {
    sent += 1;
    (nodes[client % 3] as Machine).execute(request(`request ${sent}`), done);
  });
}

/** A client of the real script runner, whose script reads the counter and adds 1. */
function scripts(cluster: MeshCluster, node: Machine): Call {
  const { host } = node;
  const service = {
    get now() {
      return host.time;
    },
    get minTimeout() {
      return node.core.status.minTimeout;
    },
    peek: (counter: string) => latestValue(valueIn(node.core.peek(counter) ?? zero), host.time),
    policyOf: () => null,
    clock: { monotonic: () => cluster.agenda.now } as NodeService['clock'],
  } as Partial<NodeService> as NodeService;
  const schedule = (act: () => void) => cluster.agenda.after(1, () => host.run(host.proc, act));
  const run: Interpreter['run'] = ({ jobs }, _, done) =>
    schedule(() =>
      done({
        jobs: jobs.map(() => ({ type: 'done', results: [':1'], usedKey: true })),
        writes: [int64Add(BigInt(jobs.length))],
      }),
    );
  const runner = new ScriptRunner(
    {
      execute: node.execute,
      service,
      interpreter: { run } as Interpreter,
      metrics: new ScriptMetrics(),
      onError(error) {
        throw error;
      },
    },
    schedule,
  );
  const [caller, client] = [new ScriptCaller(1, () => {}), NO_TOKENS.anonymous as Client];
  return (done) =>
    runner.submit({ caller, client, counter: 'hot', steps: [{ type: 'script' } as ScriptCall], done });
}

function timed(cluster: MeshCluster, node: Machine, request: Request): { result: Result; ms: number } {
  const start = cluster.agenda.now;
  const ends: { result: Result; ms: number }[] = [];
  node.execute(request, (result) => ends.push({ result, ms: cluster.agenda.now - start }));
  while (ends[0] === undefined) cluster.runFor(10);
  return ends[0];
}

for (const distance of [120, 380])
  test(`scripts don't starve at ${distance} ms from the leader`, (t) => {
    const { cluster, nodes } = apart(20, distance, distance);
    const term = cluster.leader.core.stats.term;
    const adds: Call = (done) => nodes[0].execute(ADD, done);
    t.deepEqual(repeat(cluster, 7_000, [adds, scripts(cluster, nodes[2])]), ['counted', 'done']);
    t.is(cluster.leader.core.stats.term, term, 'no writer takes over while it waits for a reservation');
  });

for (const layout of [
  [200, 100, 150],
  [380, 380, 380],
] as [number, number, number][]) {
  test(`no request for a hot counter times out with round trips of ${layout.join(', ')} ms`, (t) => {
    const { cluster, nodes } = apart(...layout);
    const { term } = cluster.leader.core.stats;
    const adds = clients(nodes, 100, (id) => keyed('hot', int64Add(1n), keyOf(id)));
    t.deepEqual(repeat(cluster, 4_000, adds), ['applied']);
    const both = clients(nodes, 30, (id) => all(id, part('user', 1n), part('team', 1n)));
    t.deepEqual(repeat(cluster, 6_000, both), ['all']);
    const scripted = nodes.flatMap((node) => Array(2).fill(scripts(cluster, node)));
    t.deepEqual(repeat(cluster, 8_000, [...scripted, ...clients(nodes, 3, () => ADD)]), ['counted', 'done']);
    t.is(cluster.leader.core.stats.term, term);
    t.deepEqual(
      nodes.map(({ core }) => core.stats.recovered),
      [0, 0, 0],
      'recovery leaves live requests alone',
    );
  });
}

test('a flood of keyed writes to one counter is shed, and exactly the rest is counted', (t) => {
  const { cluster, nodes } = apart(200, 100, 150);
  const metrics = new ProtocolMetrics();
  const recorder = new RequestRecorder(metrics, new FakeClock());
  const { changes } = metrics;
  for (let ms = 0; ms < 4_000; ms += 1) {
    for (const { node, execute } of nodes) {
      const request = keyed('flooded', int64Add(1n), keyOf(`${node} ${ms}`));
      const startedAt = recorder.begin(request);
      execute(request, (result) => recorder.end(request, result, startedAt));
    }
    cluster.runFor(1);
  }
  cluster.runFor(5_000);
  t.like(changes, { unknown: 0, 'not-counted': metrics.shed });
  t.true(changes.counted > 3_000 && metrics.shed > 0, JSON.stringify(changes));
  const { result } = timed(cluster, nodes[0], { ...READ, counter: 'flooded' });
  t.like(result, { state: { total: BigInt(changes.counted) } });
});

test('recovery gives a distant coordinator the time for both of its rounds', (t) => {
  const { cluster, nodes } = apart(200, 200, 200);
  const { leader } = cluster;
  const coordinator = nodes.find((node) => node !== leader) as Machine;
  coordinator.execute(all('key', part('user', 1n), part('team', 1n)), () => {});
  cluster.runFor(200);
  coordinator.crash();
  cluster.runFor(6_000);
  t.is(leader.core.stats.recovered, 0);
  cluster.runFor(3_000);
  t.is(leader.core.stats.recovered, 1);
});

test('a write times out after a second among nodes that are up to 50 ms apart', (t) => {
  const { cluster, nodes } = apart(50, 50, 50);
  for (const { host } of nodes.slice(1)) host.pause(true);
  const { result, ms } = timed(cluster, nodes[0], keyed('hot', int64Add(1n), keyOf('key')));
  t.is(result.type, 'unknown');
  t.true(ms >= 980 && ms <= 1_020, `${ms} ms`);
});

test('a distant link survives the pause in which TCP retransmits a packet twice', (t) => {
  const { cluster, nodes } = apart(200, 100, 150);
  const [a, b] = nodes;
  cluster.wire(a, b).latency += 800;
  cluster.runFor(150);
  cluster.wire(a, b).latency -= 800;
  for (let ms = 0; ms < 2_000; ms += 10) {
    cluster.runFor(10);
    if (!b.linked.has(a.node)) return t.fail(`the link is down after ${ms} ms`);
  }
  t.pass();
});

test('a read waits for the farthest node, unless it needs only a majority', (t) => {
  const { cluster, nodes } = apart(2, 300, 300);
  const unresponsive = (result: Result) => (result.type === 'read' ? result.unresponsive : result.type);
  const patient = timed(cluster, nodes[0], READ);
  t.deepEqual(unresponsive(patient.result), []);
  t.true(patient.ms >= 300, `${patient.ms} ms`);
  // Neither a round in flight nor a read that arrives at the same time may hold it up.
  nodes[0].execute(READ, () => {});
  cluster.runFor(10);
  nodes[0].execute(READ, () => {});
  const eager = timed(cluster, nodes[0], { ...READ, isEager: true });
  t.deepEqual(
    unresponsive(eager.result),
    [],
    'a node that the read did not wait for is not reported as unresponsive',
  );
  t.true(eager.ms < 10, `${eager.ms} ms`);
  nodes[2].crash();
  cluster.runFor(3_000);
  t.deepEqual(unresponsive(timed(cluster, nodes[0], { ...READ, isEager: true }).result), [nodes[2].node]);
});

test('each node reports the round trip to its farthest peer in milliseconds', (t) => {
  const { nodes } = apart(202, 102, 152);
  t.deepEqual(
    nodes.map(({ core }) => core.status.farthest),
    [200, 200, 150],
  );
});

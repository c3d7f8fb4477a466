/** Applies one fault to a running cluster, observes it, and heals it. */
import { setTimeout as pause } from 'node:timers/promises';
import type { ConfigReport } from '../../../src/service/api/service.ts';
import { leaderAmong } from '../../../testbed/cluster/metrics.ts';
import { stolenSeconds } from '../../../testbed/process-stats.ts';
import type { Deployment } from '../deployment.ts';
import type { Instance } from '../instance.ts';
import { type Waits, waits } from '../measures.ts';
import { type Fault, heal, others, type Scene } from './faults.ts';
import { type Sample, Traffic } from './traffic.ts';

/** The time that the cluster has to adapt to a fault. */
export const GRACE_SECONDS = 5;
const LEAD_IN_MS = 1_000;
const RECOVERY_TIMEOUT_MS = 15_000;
const POLL_MS = 250;

/** The state of the cluster at a whole second after the fault. */
export interface Probe {
  /** The highest term of a healthy node, or NaN if one didn't respond. */
  readonly term: number;
  readonly leaders: readonly Instance[];
  /** The nodes whose /readyz failed. The faulty node is asked only if it is expected to be among them. */
  readonly unready: readonly Instance[];
}

interface Observation {
  /** When the fault was in place, on the clock of the samples. */
  readonly began: number;
  readonly faulty: Instance | null;
  readonly probes: readonly Probe[];
  /** The requests at healthy nodes, from the end of the grace period to the end of the export. */
  readonly judged: readonly Sample[];
  /** The latency of those that were due before the export. */
  readonly latency: Waits;
  readonly newTerms: number;
  readonly exported: { readonly ms: number; readonly error: string | null };
  /** The share of CPU time that the hypervisor withheld while latency was measured. */
  readonly steal: number;
  /** What was amiss according to the healthy nodes, just before healing. */
  readonly symptoms: readonly string[];
}

export interface Trial extends Observation {
  readonly fault: Fault;
  readonly nodes: number;
  /** The leader before the fault. */
  readonly leader: Instance;
  readonly samples: readonly Sample[];
  readonly violations: readonly string[];
  /** The symptoms that outlasted the wait for recovery, and so may affect the next trial. */
  readonly lingering: readonly string[];
}

export async function rolesIn(deployment: Deployment): Promise<Pick<Scene, 'leader' | 'followers'>> {
  const leader = deployment.instances[
    (await leaderAmong(deployment.instances.map(({ url }) => url))) ?? 0
  ] as Instance;
  return { leader, followers: others(deployment, leader) as [Instance, Instance, ...Instance[]] };
}

/** Measures latency for `seconds`, on new counters that start with `prefix`. */
export async function runTrial(
  deployment: Deployment,
  fault: Fault,
  seconds: number,
  prefix: string,
): Promise<Trial> {
  const { instances } = deployment;
  const traffic = new Traffic(instances, prefix);
  const ended = new AbortController();
  try {
    await pause(LEAD_IN_MS);
    const roles = await rolesIn(deployment);
    const observed = await observe({ deployment, traffic, ...roles, signal: ended.signal }, fault, seconds);
    ended.abort();
    await heal(deployment);
    const violations = await traffic.audit();
    const lingering = await recover(instances);
    const { samples } = traffic;
    return {
      ...observed,
      fault,
      nodes: instances.length,
      leader: roles.leader,
      samples,
      violations,
      lingering,
    };
  } finally {
    ended.abort();
    await traffic.stop();
  }
}

async function observe(scene: Scene, fault: Fault, seconds: number): Promise<Observation> {
  const { deployment, traffic, followers } = scene;
  const faulty = await fault.inject(scene);
  const began = performance.now();
  const at = (second: number) => began + second * 1_000;
  const healthy = others(deployment, faulty);
  const asked = fault.expectsUnready ? deployment.instances : healthy;
  const probing: Promise<Probe>[] = [];
  let stolen = 0;
  for (let second = 0; second <= GRACE_SECONDS + seconds; second += 1) {
    await pause(Math.max(0, at(second) - performance.now()));
    if (second === GRACE_SECONDS) stolen = stolenSeconds();
    probing.push(probe(healthy, asked));
  }
  const steal = (stolenSeconds() - stolen) / seconds;
  const probes = await Promise.all(probing);
  const exported = await exportAt(followers.find((node) => node !== faulty) as Instance, traffic);
  const end = performance.now();
  // A request that is stuck must not be rescued by the healing.
  const [{ term }, symptoms] = await Promise.all([
    probe(healthy, []),
    symptomsAt(healthy),
    traffic.drain(healthy),
  ]);
  const judged = traffic.samples.filter(
    ({ node, start }) => node !== faulty && start >= at(GRACE_SECONDS) && start < end,
  );
  const latency = waits(judged.filter(({ start }) => start < at(GRACE_SECONDS + seconds)));
  const newTerms = term - (probes[GRACE_SECONDS] as Probe).term;
  return { began, faulty, probes, judged, latency, newTerms, exported, steal, symptoms };
}

/** Asks one node at a time, because a burst of requests would show in the tail latency. */
async function probe(healthy: readonly Instance[], asked: readonly Instance[]): Promise<Probe> {
  const leaders: Instance[] = [];
  const unready: Instance[] = [];
  let term = 0;
  for (const node of healthy) {
    const { body } = await node.request('/metrics');
    term = Math.max(term, Number(/^quorate_term (\d+)$/m.exec(body)?.[1]));
    if (/^quorate_is_leader 1$/m.test(body)) leaders.push(node);
  }
  for (const node of asked) if ((await node.request('/readyz')).status !== 200) unready.push(node);
  return { term, leaders, unready };
}

async function exportAt(node: Instance, { hot, acknowledged }: Traffic): Promise<Observation['exported']> {
  const start = performance.now();
  const { status, body } = await node.request('/export');
  const ms = performance.now() - start;
  const failure = (what: string) => ({ ms, error: `the export at node ${node.id} ${what}` });
  if (status !== 200) return failure(`got ${status ?? 'no complete response'} ${body}`.trim());
  if (!body.includes('"sha256"')) return failure('has no trailer');
  const value = Number(new RegExp(`"name":"${hot}","value":"(\\d+)"`).exec(body)?.[1] ?? 0);
  return value >= acknowledged ? { ms, error: null } : failure(`has ${value} of ${acknowledged} keyed adds`);
}

/** Waits until no node reports anything amiss. Returns the symptoms that remain at the timeout. */
export async function recover(nodes: readonly Instance[]): Promise<string[]> {
  const deadline = performance.now() + RECOVERY_TIMEOUT_MS;
  for (; ; await pause(POLL_MS)) {
    const symptoms = await symptomsAt(nodes);
    if (symptoms.length === 0 || performance.now() > deadline) return symptoms;
  }
}

async function symptomsAt(nodes: readonly Instance[]): Promise<string[]> {
  const symptoms: string[] = [];
  for (const node of nodes) {
    const [ready, config] = await Promise.all([node.request('/readyz'), node.request('/config')]);
    if (ready.status !== 200) symptoms.push(`node ${node.id} is not ready: ${ready.body.trim()}`);
    if (config.status !== 200) continue;
    for (const { address, unreachableSince, via, slow } of (JSON.parse(config.body) as ConfigReport).nodes) {
      const marks = [unreachableSince && 'unreachable', via && `via ${via}`, slow && 'slow'].filter(Boolean);
      if (marks.length > 0) symptoms.push(`node ${node.id} to ${address}: ${marks.join(', ')}`);
    }
  }
  return symptoms;
}

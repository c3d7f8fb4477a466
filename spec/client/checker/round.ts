/**
 * One round of the client checker (docs/internals/testing.md, "The client checker"). Each call adds its own power of eight, so the
 * octal digits of a counter's final value and holds show what every call did.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { ATTEMPT_TIMEOUT_MS } from '../../../clients/js/src/limits.ts';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import type { ProcessCluster } from '../../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../../testbed/random.ts';
import { CALLS, type Claim, MAX, NOTHING } from './calls.ts';
import { Network } from './network.ts';

/** The most octal digits whose total stays below MAX. */
const CALLS_PER_GROUP = 32;
const TIMEOUTS = { timeout: 600, attemptTimeout: 150 };
/** Only the default attempt timeout grows with the distance, and only to half of the call's. */
const DISTANT_TIMEOUTS = { timeout: 3 * ATTEMPT_TIMEOUT_MS };
/** Calls start at random times within this period. */
const CALLING_MS = 1_800;

type Kind = keyof typeof CALLS;
const KINDS = Object.keys(CALLS) as Kind[];
/** Each group has its own client, network and counters. Some are specialized, because a uniform mix rarely merges calls. */
const GROUPS: readonly {
  readonly kinds: readonly Kind[];
  readonly faultRate: number;
  readonly hasOutage?: true;
  /** Starts the calls in this many bursts, so that they share batches. */
  readonly bursts?: number;
  readonly distanceMs?: number;
}[] = [
  { kinds: ['merged add', 'merged add without a key'], faultRate: 0, hasOutage: true },
  { kinds: ['merged add'], faultRate: 0.3, hasOutage: true },
  { kinds: ['hold', 'withHolds'], faultRate: 0.4 },
  { kinds: ['withHolds'], faultRate: 0 },
  { kinds: KINDS, faultRate: 0.1 },
  { kinds: KINDS, faultRate: 0.4, hasOutage: true },
  { kinds: ['bounded add', 'keyed add'], faultRate: 0.3, hasOutage: true, bursts: 6 },
  { kinds: ['bounded add without a key'], faultRate: 0.6, bursts: 16 },
  { kinds: KINDS, faultRate: 0.3, hasOutage: true, bursts: 3 },
  { kinds: KINDS, faultRate: 0.4, bursts: 16, distanceMs: 200 },
];

const NODE_FAULTS = ['none', 'pause one', 'pause two', 'kill one', 'kill two'] as const;
type NodeFault = (typeof NODE_FAULTS)[number];

export const nodeFaultOf = (seed: number) => NODE_FAULTS[seed % NODE_FAULTS.length] as NodeFault;

export interface Report {
  /** Each call's kind and outcome, such as `hold: OutOfBounds`. */
  readonly outcomes: readonly string[];
  readonly violations: readonly string[];
  /** How many batches the clients have sent. */
  readonly batches: number;
}

/** The seed determines the calls and the schedule of faults, but not the timing of the nodes. Use it once per cluster.
 * `outageMs` is added to the fault of the nodes. */
export async function runRound(
  cluster: ProcessCluster,
  seed: number,
  { Client = Quorate, outageMs = 0 } = {},
): Promise<Report> {
  const random = new SeededRandom(seed);
  const fork = () => new SeededRandom(random.below(2 ** 31));
  const nodes = cluster.nodes.map(({ url }) => url);
  const reliable = new Quorate({ nodes, timeout: 60_000 + outageMs });
  const recovered = disturbNodes(cluster, nodeFaultOf(seed), fork(), outageMs);
  const groups = GROUPS.map(async ({ kinds, faultRate, hasOutage, bursts, distanceMs }, group) => {
    const network = new Network(fork(), faultRate, distanceMs);
    const timeouts = distanceMs === undefined ? TIMEOUTS : DISTANT_TIMEOUTS;
    const quorate = new Client({ nodes, ...timeouts, fetch: network.fetch });
    const shared = [`${seed}-${group}-a`, `${seed}-${group}-b`] as const;
    const starts = Array.from({ length: bursts ?? CALLS_PER_GROUP }, () => pause(random.below(CALLING_MS)));
    const calls = Array.from({ length: CALLS_PER_GROUP }, async (_, digit) => {
      const kind = random.pick(kinds);
      const context = {
        quorate,
        random: fork(),
        shared,
        own: `${seed}-${group}-${digit}`,
        unit: 8n ** BigInt(digit),
      };
      await starts[digit % starts.length];
      const claim: Claim = await CALLS[kind](context);
      return { kind, claim };
    });
    await Promise.all([
      ...calls,
      recovered,
      hasOutage && disconnect(network, fork()),
      fill(reliable, shared[0], fork()),
    ]);
    await network.heal();
    await quorate.flush();
    return { ...(await check(reliable, shared, await Promise.all(calls))), batches: network.batches };
  });
  const reports = await Promise.all(groups);
  return {
    outcomes: reports.flatMap(({ outcomes }) => outcomes),
    violations: reports.flatMap(({ violations }) => violations),
    batches: reports.reduce((sum, { batches }) => sum + batches, 0),
  };
}

async function disturbNodes(
  { nodes }: ProcessCluster,
  fault: NodeFault,
  random: SeededRandom,
  outageMs: number,
): Promise<void> {
  if (fault === 'none') return;
  const chosen = random.pick(nodes);
  const victims = fault.endsWith('one') ? [chosen] : nodes.filter((node) => node !== chosen);
  const isKill = fault.startsWith('kill');
  await pause(random.below(CALLING_MS / 2));
  await Promise.all(victims.map((node) => (isKill ? node.stop('SIGKILL') : node.signal('SIGSTOP'))));
  await pause(random.between(0.5, 2) * TIMEOUTS.timeout + outageMs);
  await Promise.all(victims.map((node) => (isKill ? node.start() : node.signal('SIGCONT'))));
  await Promise.all(nodes.map((node) => node.ready()));
}

/** An outage that outlasts some of the calls that start during it. */
async function disconnect(network: Network, random: SeededRandom): Promise<void> {
  await pause(random.below(CALLING_MS / 2));
  network.isDown = true;
  await pause(random.between(1, 1.6) * TIMEOUTS.timeout);
  network.isDown = false;
}

/** Takes all of a counter's capacity for a while, so that a call is rejected and its delayed attempt then fits. */
async function fill(quorate: Quorate, name: string, random: SeededRandom): Promise<void> {
  await pause(random.below(CALLING_MS / 2));
  const hold = await quorate.hold(name, MAX, { ttl: '1h' });
  await pause(random.between(0.2, 0.6) * CALLING_MS);
  await quorate.void(hold);
}

const digitOf = (total: bigint, digit: number) => Number((total >> BigInt(3 * digit)) & 7n);

async function check(
  quorate: Quorate,
  shared: readonly string[],
  calls: readonly { readonly kind: Kind; readonly claim: Claim }[],
): Promise<Omit<Report, 'batches'>> {
  const claims = await Promise.all(calls.map(({ claim }) => claim.settle?.(quorate) ?? claim));
  const outcomes = claims.map(({ outcome }, digit) => `${calls[digit]?.kind}: ${outcome}`);
  const violations: string[] = [];
  for (const name of new Set([...shared, ...claims.flatMap(({ counters }) => counters)])) {
    const final = await quorate.quota(name, { max: MAX });
    claims.forEach(({ counters, allowed, value }, digit) => {
      const violated = (what: string) =>
        violations.push(`${outcomes[digit]}, but ${what} (call ${digit} on ${name})`);
      const effect = `counted ${digitOf(final.value, digit)}, held ${digitOf(final.held, digit)}` as const;
      if (!(counters.includes(name) ? allowed : [NOTHING]).includes(effect)) violated(effect);
      if (value === undefined || name !== counters[0]) return;
      const isPartOfFinal = (value & final.value) === value;
      if (digitOf(value, digit) !== 1 || !isPartOfFinal)
        violated(`the value was never 0o${value.toString(8)}`);
    });
  }
  return { outcomes, violations };
}

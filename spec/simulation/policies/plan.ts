/** Draws runs in which plans change and periods end. The clocks leap from the end of one period to the next. */
import { POLICY_MODES, type Policy } from '../../../src/counter/limits/policy.ts';
import { FINAL_AFTER_MS, MAX_CLOCK_SKEW_MS } from '../../../src/limits.ts';
import type { NodeId } from '../../../src/paxos/ballot.ts';
import type { SeededRandom } from '../../history/random.ts';
import type { Step } from '../steps.ts';
import { drawFaultRates, FAULTS, named } from '../swarm.ts';
import { type FaultRates, rng } from '../world.ts';
import { CALENDARS, type Customer, HALF_HOUR, SIZES } from './policy.ts';

/** Virtual milliseconds. In each round, clients write while a period ends, and then the billing job runs. */
const [WARM_UP_MS, WRITING_MS, ROUND_MS] = [200, 800, 1_400];
export const FAULT_PHASE_MS = WARM_UP_MS + 2 * ROUND_MS;

const FAILURES = ['crash', 'silence', 'silence', 'deafness', 'pause'] as const;

interface Later {
  readonly after: number;
  readonly node: NodeId;
}

type Action =
  | { readonly type: 'add' | 'refund' | 'set' | 'delete' | 'read' }
  /** A delete by a token without `assign`, at a node without the policy. */
  | { readonly type: 'intrude' }
  | { readonly type: 'assign'; readonly assignment: string }
  | {
      readonly type: 'hold';
      readonly ttl: number;
      readonly isRefund: boolean;
      readonly ending: Later & { readonly with: 'commit' | 'void' | 'extend and commit' };
    };

export type Request = Action & {
  readonly kind: 'request';
  /** Null stands for the leader. */
  readonly node: NodeId | null;
  readonly counter: string;
  /** If set, the request has a key, and is repeated whatever its first outcome was. */
  readonly retry: Later | null;
};

export type PolicyStep = { readonly at: number } & (
  | Step
  | Request
  | { readonly kind: 'report'; readonly node: NodeId; readonly all: boolean }
  | { readonly kind: 'leap'; readonly by: number }
  /** Leaps to `before` milliseconds before the next multiple of `every`. */
  | { readonly kind: 'period ends'; readonly every: number; readonly before: number }
);

export interface PolicyPlan {
  readonly seed: number;
  readonly nodes: readonly NodeId[];
  readonly customers: readonly Customer[];
  readonly faultRates: FaultRates;
  readonly steps: readonly PolicyStep[];
}

type Cast = Pick<PolicyPlan, 'nodes' | 'customers'>;

export function drawPolicyPlan(seed: number): PolicyPlan {
  const random = rng(seed, 'policies');
  const nodes = named(random.pick([3, 3, 3, 3, 4, 5]), 'node');
  const customers = named(random.pick([1, 1, 2]), 'customer').map((name) => drawCustomer(random, name));
  const steps: PolicyStep[] = [];
  for (let at = WARM_UP_MS; at < FAULT_PHASE_MS; at += ROUND_MS)
    steps.push(...drawRound(random, { nodes, customers }, at));
  steps.push(...drawIntrusions(rng(seed, 'intrusions'), nodes, steps));
  const faultRates = random.chance(0.3)
    ? drawFaultRates(random)
    : { loss: 0, duplication: 0, delay: random.pick([2, 20]), flush: random.pick([1, 10]) };
  return { seed, nodes, customers, faultRates, steps: steps.sort((a, b) => a.at - b.at) };
}

/** Each one follows a request so closely that its node may not know that the counter is now protected. */
function drawIntrusions(
  random: SeededRandom,
  nodes: readonly NodeId[],
  steps: readonly PolicyStep[],
): PolicyStep[] {
  if (!random.chance(0.2)) return [];
  return steps.flatMap((step) => {
    if (step.kind !== 'request' || random.chance(0.5)) return [];
    const { kind, counter, retry, at } = step;
    return {
      kind,
      counter,
      retry,
      type: 'intrude',
      node: random.pick(nodes),
      at: at + random.pick([0, 5, 20]),
    } as const;
  });
}

function drawCustomer(random: SeededRandom, name: string): Customer {
  return {
    name,
    mode: random.pick<Policy['mode']>(['enforce', 'enforce', ...POLICY_MODES]),
    hasDefault: random.chance(0.6),
    expires: random.chance(0.5),
    lowersBy: random.pick([null, null, 'set', 'set', 'refund', 'delete'] as const),
  };
}

function* drawRound(random: SeededRandom, cast: Cast, start: number): Generator<PolicyStep> {
  const { nodes, customers } = cast;
  const scene = random.pick([
    null,
    null,
    null,
    signUp,
    lateVote,
    lateVote,
    clocksStepBack,
    lateClock,
    clocksReturn,
  ]);
  const before =
    scene === lateVote || scene === lateClock || scene === clocksReturn
      ? WRITING_MS
      : random.pick([450, 600, WRITING_MS]);
  yield { kind: 'period ends', at: start, every: random.pick([1, 2, 2]) * HALF_HOUR, before };
  yield { kind: 'leap', at: start + WRITING_MS, by: FINAL_AFTER_MS + random.pick([-300, 0, 5_000, 5_000]) };
  for (const after of [before + random.between(0, 100), WRITING_MS + random.pick([1, 30, 400])])
    yield { kind: 'report', at: start + after, node: random.pick(nodes), all: random.chance(0.5) };
  for (const node of nodes.filter(() => random.chance(0.4))) {
    const by = (random.pick([-1, 1]) * MAX_CLOCK_SKEW_MS) / 2;
    yield { kind: 'wall clock', at: start, for: ROUND_MS - 1, node, by };
  }
  const request = { kind: 'request', node: null, counter: random.pick(customers).name, retry: null } as const;
  if (scene !== null) yield* scene({ random, nodes, request, start, end: start + before });
  // Later votes would supersede a late one.
  const end = start + (scene === null || scene === signUp ? WRITING_MS + 200 : 100);
  for (
    let at = start + (scene === signUp ? 300 : 1), left = 16;
    at < end && left > 0;
    at += random.pick([0, 5, 40, 220]), left -= 1
  )
    yield { at, ...drawRequest(random, cast, `${start + left}`) };
  for (let faults = random.pick([0, 1, 1, 3]); faults > 0; faults -= 1) {
    const drawn = random.pick(FAULTS)(random, nodes, start + random.between(0, ROUND_MS));
    yield* drawn.filter(({ kind }) => kind !== 'wipe');
  }
  if (random.chance(0.3)) {
    const at = start + before + random.between(-300, 100);
    yield { kind: 'leader fails', at, for: random.between(50, 1_500), with: random.pick(FAILURES) };
  }
}

/** The setting of a race that random requests rarely produce. The round begins at `start`, and a period ends at `end`. */
interface Scene {
  readonly random: SeededRandom;
  readonly nodes: readonly NodeId[];
  readonly request: Omit<Request, 'type'>;
  readonly start: number;
  readonly end: number;
}

/** A plan is used or cleared at a node that hasn't learned of it. */
function* signUp({ random, nodes, request, start }: Scene): Generator<PolicyStep> {
  const node = random.pick(nodes);
  const others = nodes.filter((other) => other !== node);
  yield { kind: 'slow link', at: start, for: 100, ways: others.map((other) => [other, node]), takes: 150 };
  const assignment = `8 ${CALENDARS[0]} ${start}`;
  yield { ...request, at: start + 1, node: random.pick(others), type: 'assign', assignment };
  const action = random.pick<Action>([{ type: 'add' }, { type: 'assign', assignment: '' }]);
  yield { ...request, ...action, at: start + 100, node };
}

/** The period's last vote is still undecided when the billing job runs. */
function* lateVote({ random, nodes, request, end }: Scene): Generator<PolicyStep> {
  const [at, lasts] = [end - random.pick([5, 20, 100]), random.between(50, 1_000)];
  yield { ...request, at, type: 'add' };
  if (random.chance(0.5))
    yield {
      kind: 'leader fails',
      at: at + random.pick([-1, 0.1, 2]),
      for: lasts,
      with: random.pick(FAILURES),
    };
  else
    for (const node of nodes)
      yield { kind: 'slow disk', at: at - 1, for: 30, node, times: random.pick([30, 100]) };
}

/** A report or a vote finds that the period has ended, but the next write has an earlier time. */
function* clocksStepBack({ random, nodes, request, start, end }: Scene): Generator<PolicyStep> {
  const by = MAX_CLOCK_SKEW_MS / 2;
  for (const node of nodes) yield { kind: 'wall clock', at: end - by, for: 100, node, by };
  if (random.chance(0.5)) yield { kind: 'report', at: end - by + 1, node: random.pick(nodes), all: true };
  else yield { ...request, at: end - by + 10, type: 'assign', assignment: `8 ${CALENDARS[0]} ${start}` };
  yield { ...request, at: end - by + 110, type: 'add' };
}

/** Some nodes miss the leap over the end of the period, and clients keep writing while another one bills it. */
function* lateClock({ random, nodes, request, end }: Scene): Generator<PolicyStep> {
  const reporter = random.pick(nodes);
  const by = -FINAL_AFTER_MS - random.pick([6_000, 200_000]);
  yield { ...request, at: end - 300, type: 'add' };
  for (const node of nodes)
    if (node !== reporter) yield { kind: 'wall clock', at: end - 1, for: 550, node, by };
  yield { kind: 'report', at: end + 310, node: reporter, all: random.chance(0.5) };
  for (const after of [200, 450]) yield { ...request, at: end + after, type: 'add' };
}

/** The period is billed, and then all clocks are set back into it. A hold from it may be live again. */
function* clocksReturn({ random, nodes, request, end }: Scene): Generator<PolicyStep> {
  const ending = { after: 700, node: random.pick(nodes), with: 'commit' } as const;
  yield { ...request, at: end - 350, type: 'add' };
  yield { ...request, at: end - 300, type: 'hold', ttl: 1_000, isRefund: false, ending };
  yield { kind: 'leap', at: end + 250, by: -FINAL_AFTER_MS - random.pick([10_000, 200_000]) };
  yield { ...request, at: end + 300, type: 'add' };
}

function drawRequest(random: SeededRandom, { nodes, customers }: Cast, id: string): Request {
  const { name: counter, lowersBy } = random.pick(customers);
  const later = () => ({ after: random.pick([0, 30, 300, 700, 1_400]), node: random.pick(nodes) });
  const retry = random.chance(0.3) ? later() : null;
  const request = { kind: 'request', node: random.pick(nodes), counter, retry } as const;
  const roll = random.next();
  if (roll < 0.2) {
    const calendar = random.chance(0.75) ? CALENDARS[0] : random.pick(CALENDARS);
    const assignment = random.chance(0.15) ? '' : `${random.pick([...SIZES, 'unknown'])} ${calendar} ${id}`;
    return { ...request, type: 'assign', assignment };
  }
  if (roll < 0.4) {
    const ending = {
      ...later(),
      with: random.pick(['commit', 'commit', 'void', 'extend and commit'] as const),
    };
    const isRefund = lowersBy === 'refund' && random.chance(0.7);
    return {
      ...request,
      type: 'hold',
      ttl: random.pick([1_000, FINAL_AFTER_MS, HALF_HOUR]),
      isRefund,
      ending,
    };
  }
  return { ...request, type: roll < 0.45 ? 'read' : roll < 0.52 ? (lowersBy ?? 'add') : 'add' };
}

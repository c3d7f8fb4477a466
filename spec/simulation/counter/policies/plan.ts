import { FINAL_AFTER_MS, MAX_CLOCK_SKEW_MS } from '../../../../src/base/limits.ts';
import type { NodeId } from '../../../../src/consensus/paxos/ballot.ts';
import type { SeededRandom } from '../../../../testbed/random.ts';
import type { Step } from '../../steps.ts';
import { drawFaultRates, FAULTS, named } from '../../swarm.ts';
import { type FaultRates, rng } from '../../world.ts';
import { type Customer, type Cycle, HALF_HOUR, HOURLY, SIZES, WEEKLY } from './policy.ts';

/** Virtual milliseconds. In each round, clients write while a period ends, and then the billing job runs. */
const [WARM_UP_MS, WRITING_MS, ROUND_MS] = [200, 800, 1_400];
export const FAULT_PHASE_MS = WARM_UP_MS + 2 * ROUND_MS;

const FAILURES = ['crash', 'silence', 'silence', 'deafness', 'pause'] as const;

interface Later {
  readonly after: number;
  readonly node: NodeId;
}

/** All but a void end in a commit. `exceed` and `force` commit more than is held. */
const ENDINGS = ['commit', 'commit', 'void', 'extend', 'grow', 'shrink', 'exceed', 'force'] as const;

export interface Ending extends Later {
  readonly with: (typeof ENDINGS)[number];
  readonly hasPolicy: boolean;
}

type Action =
  | { readonly type: 'add' | 'refund' | 'erase' | 'read' }
  | { readonly type: 'set' | 'delete'; readonly hasPolicy: boolean }
  /** Adds to all customers. Its coordinator dies after sending `life` operations. */
  | { readonly type: 'all or nothing'; readonly life: number }
  /** The ID is also the amount, in units. A time is in milliseconds from now. */
  | { readonly type: 'grant'; readonly id: number; readonly expires: number | 'period-end' | 'never' }
  /** The total is in units. Null revokes everything. */
  | { readonly type: 'revoke'; readonly id: number; readonly total: number | null }
  /** A delete by a token without `assign`, at a node without the policy. */
  | { readonly type: 'intrude' }
  /** `until` is in milliseconds from now, or the next time at which a period can end. After it, the allowance is `size`. */
  | {
      readonly type: 'assign';
      readonly assignment: string;
      readonly later?: { readonly until: number | 'period-end'; readonly size: number };
    }
  | {
      readonly type: 'hold';
      readonly ttl: number;
      readonly isRefund: boolean;
      readonly ending: Ending;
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
  const cycle = random.chance(0.8) ? HOURLY : WEEKLY;
  const customers = named(random.pick([1, 1, 2]), 'customer').map((name) =>
    drawCustomer(random, name, cycle),
  );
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

function drawCustomer(random: SeededRandom, name: string, cycle: Cycle): Customer {
  const mode = random.pick<Customer['mode']>([
    'enforce',
    'enforce',
    'enforce',
    'enforce',
    'enforce',
    'soft',
    'soft',
  ]);
  const customer = { name, mode, hasDefault: random.chance(0.7), expires: random.chance(0.5) };
  return {
    ...customer,
    cycle,
    sizes: random.chance(0.5) ? SIZES : [random.pick(SIZES)],
    overages: random.pick([[0], [0, 2, 4]]),
    lowersBy: random.pick([null, null, null, 'reset', 'reset', 'refund', 'refund', 'erase'] as const),
    credits: random.pick([null, 'lasting', 'expiring', 'revoked'] as const),
  };
}

function* drawRound(random: SeededRandom, cast: Cast, start: number): Generator<PolicyStep> {
  const { nodes, customers } = cast;
  const scene = random.pick([
    null,
    null,
    null,
    signUp,
    planEnds,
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
  const { step, length } = (customers[0] as Customer).cycle;
  yield { kind: 'period ends', at: start, every: random.pick([step, length, length]), before };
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
  const assignment = `8 0 ${start}`;
  yield { ...request, at: start + 1, node: random.pick(others), type: 'assign', assignment };
  const action = random.pick<Action>([{ type: 'add' }, { type: 'assign', assignment: '' }]);
  yield { ...request, ...action, at: start + 100, node };
}

/** A plan ends with the period, while writes under it are on their way to a leader whose clock may differ from their origin's. */
function* planEnds({ random, nodes, request, end }: Scene): Generator<PolicyStep> {
  const later = { until: 'period-end', size: random.pick(SIZES) } as const;
  yield { ...request, at: end - 340, type: 'assign', assignment: `8 0 ${end}`, later };
  if (random.chance(0.5)) yield { kind: 'leader fails', at: end - 60, for: 120, with: 'pause' };
  for (const after of [-50, -10, -1, 1, 10])
    yield { ...request, at: end + after, node: random.pick(nodes), type: 'add' };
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
  else yield { ...request, at: end - by + 10, type: 'assign', assignment: `8 0 ${start}` };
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
  const ending = { after: 700, node: random.pick(nodes), with: 'commit', hasPolicy: true } as const;
  yield { ...request, at: end - 350, type: 'add' };
  yield { ...request, at: end - 300, type: 'hold', ttl: 1_000, isRefund: false, ending };
  yield { kind: 'leap', at: end + 250, by: -FINAL_AFTER_MS - random.pick([10_000, 200_000]) };
  yield { ...request, at: end + 300, type: 'add' };
}

function drawRequest(random: SeededRandom, { nodes, customers }: Cast, id: string): Request {
  const customer = random.pick(customers);
  const later = () => ({ after: random.pick([0, 30, 300, 700, 1_400]), node: random.pick(nodes) });
  const retry = random.chance(0.3) ? later() : null;
  const request = { kind: 'request', node: random.pick(nodes), counter: customer.name, retry } as const;
  return { ...request, ...drawAction(random, customer, later(), id) };
}

function drawAction(random: SeededRandom, customer: Customer, later: Later, id: string): Action {
  const { lowersBy, credits } = customer;
  const hasPolicy = random.chance(0.75);
  const roll = random.next();
  if (roll < 0.17) return drawAssignment(random, customer, id);
  if (roll < 0.41) {
    const isRefund = lowersBy === 'refund' && random.chance(0.3);
    const ending = random.pick(isRefund ? ENDINGS.slice(0, 4) : ENDINGS);
    const ttl = random.pick([1_000, FINAL_AFTER_MS, HALF_HOUR, HALF_HOUR]);
    return { type: 'hold', ttl, isRefund, ending: { ...later, with: ending, hasPolicy } };
  }
  if (roll < 0.45) return { type: 'read' };
  if (roll < 0.53 && lowersBy === 'reset') return { type: random.pick(['set', 'delete']), hasPolicy };
  if (roll < 0.53) return { type: lowersBy === 'reset' || lowersBy === null ? 'add' : lowersBy };
  if (roll < 0.6)
    return { type: 'all or nothing', life: random.pick([Infinity, Infinity, 1 + random.below(6)]) };
  if (roll < 0.8 || credits === null) return { type: 'add' };
  if (roll < 0.86 && credits === 'revoked')
    return { type: 'revoke', id: 1 + random.below(4), total: random.pick([null, 1, 2]) };
  const expires = random.pick(['never', 'period-end', 'period-end', 300, HALF_HOUR] as const);
  return { type: 'grant', id: 1 + random.below(4), expires: credits === 'lasting' ? 'never' : expires };
}

function drawAssignment(random: SeededRandom, { sizes, overages, cycle }: Customer, id: string): Action {
  if (random.chance(0.15)) return { type: 'assign', assignment: '' };
  const size = random.chance(0.1) ? 'unknown' : random.pick(sizes);
  const blocked = random.chance(0.2) ? ' blocked' : '';
  const assignment = `${size} ${random.below(cycle.calendars.length)} ${id} ${random.pick(overages)}${blocked}`;
  if (random.chance(0.6)) return { type: 'assign', assignment };
  const later = { until: random.pick([40, 250, 'period-end'] as const), size: random.pick(sizes) };
  return { type: 'assign', assignment, later };
}

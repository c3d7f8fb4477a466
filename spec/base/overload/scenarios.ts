/** What the gate must achieve. Loads are multiples of the capacity, and times are in milliseconds. */
import { MIN_MEMORY_BYTES } from '../../../src/base/limits.ts';
import type { Gate } from '../../../src/base/overload/gate.ts';
import { budgetsFor } from '../../../src/base/runtime/memory.ts';
import { burst, clients, type Load, observe, pool, workers } from './loads.ts';
import { type Cluster, World } from './world.ts';

type Figures = ReturnType<ReturnType<typeof observe>>;
/** The highest `p99` and the lowest other figures, for the calls in a span of time. */
type Goal = Partial<Figures> & { readonly from?: number; readonly to?: number };
type Scenario = readonly [Partial<Cluster>, ...(readonly [Load, ...Goal[]])[]];

const SMALL = { ceiling: budgetsFor(MIN_MEMORY_BYTES).requests / 2 };
const GATEWAY = { timeout: 250 };
const UNLIMITED = { size: 9_000 };
const CONNECTED = { size: 9_000, open: 9_000 };
const BULK = { cost: 1_000 };
const SLOW_SCRIPTS = { kind: 'pipeline', parkedMs: 5_000 } as const;
const ALL_OK = { ok: 1 };
const STEADY = { from: 6_000, goodput: 0.9, answered: 0.99 };
const RECOVERS = { from: 10_000, ok: 0.99 };

const surge =
  (rate: number, usual = 0.5) =>
  (now: number) =>
    now >= 2_000 && now < 8_000 ? rate : usual;
/** This leaves out the first two seconds of a surge. */
const survives = (goodput: number, answered = 0.95) => [
  { from: 4_000, to: 8_000, goodput, answered },
  RECOVERS,
];
const leavers = (count: number): [Load] => [burst(count, 2_000, { timeout: 20 })];
/** Callers that close their connection right after sending a request, about 20 times per second. */
const hangUps = (options: Parameters<typeof pool>[1], rate = 0.007): [Load] => [
  pool(rate, { ...options, timeout: 1, open: 0 }),
];
/** Its requests are slow, so each hang-up is a loss. */
const IMPATIENT = { token: 'impatient', parkedMs: 800 };
const at = (time: number, change: Partial<World>): [Load] => [
  (world) => world.after(time, () => Object.assign(world, change)),
];

export const SCENARIOS = {
  'a gateway at 1.2x': [{}, [pool(surge(1.2), GATEWAY), ...survives(0.8)]],
  'a gateway at 2x': [{}, [pool(surge(2), GATEWAY), ...survives(0.55)]],
  'a gateway at 10x': [{}, [pool(surge(10), GATEWAY), RECOVERS]],
  '200 tokens at 2x': [{}, [pool(surge(2), { ...GATEWAY, tokens: 200 }), ...survives(0.5, 0.9)]],
  'a slow node at 2x': [
    {},
    at(0, { slowdown: 3 }),
    [pool(surge(2 / 3, 0.5 / 3), GATEWAY), ...survives(0.5 / 3)],
  ],
  '5,000 tokens at a slow node at 2x': [
    {},
    at(0, { slowdown: 3 }),
    [pool(surge(2 / 3, 0.5 / 3), { ...GATEWAY, tokens: 5_000 }), ...survives(0.5 / 3)],
  ],
  'patient callers at 2x': [
    {},
    [pool(surge(2), CONNECTED), ...survives(0.55), { from: 6_000, to: 8_000, p99: 300 }],
  ],
  'one client at 1.5x': [{}, [clients(1, 1.5), STEADY]],
  '32 clients at 10x': [{}, [clients(32, 10), STEADY]],
  '1,000 clients at 3x': [{}, [clients(1_000, 3), STEADY]],
  'commits at 2x': [
    {},
    [clients(8, 1.6), { ...STEADY, goodput: 0.4 }],
    [pool(0.4, { isUrgent: true, isBatched: true }), { ok: 1, p99: 1_000 }],
  ],
  'a pause': [{}, at(3_000, { freeAt: 3_400 }), [pool(0.5, UNLIMITED), ALL_OK]],
  'a pause of the leader': [{}, at(3_000, { leaderBackAt: 3_400 }), [pool(0.5, UNLIMITED), ALL_OK]],
  'a pause behind a gateway': [
    {},
    at(3_000, { freeAt: 3_400 }),
    [pool(0.5, GATEWAY), { ok: 0.9 }, { from: 5_000, ok: 1 }],
  ],
  'a long failover': [
    SMALL,
    at(3_000, { leaderBackAt: 6_000 }),
    [pool(0.5, UNLIMITED), { from: 8_000, ok: 1 }],
  ],
  'a slow disk': [{ diskMs: 300 }, [pool(0.5, UNLIMITED), ALL_OK, { from: 3_000, p99: 600 }]],
  'distant nodes': [{ rttMs: 200 }, [pool(0.8, CONNECTED), ALL_OK, { from: 5_000, p99: 300 }]],
  'distant nodes at 3x': [{ rttMs: 200 }, [clients(8, 3), STEADY]],
  'a gateway at 2x across regions': [
    { rttMs: 40 },
    [pool(surge(2), GATEWAY), { from: 2_000, to: 8_000, goodput: 0.29 }, RECOVERS],
  ],
  'a burst across regions': [{ rttMs: 100 }, [burst(250, 1_000), { ok: 1, p99: 250 }]],
  'a burst': [{}, [burst(2_000), ALL_OK]],
  'a burst after an overload': [{}, [pool(surge(2, 0.01), GATEWAY)], [burst(2_000, 11_000), ALL_OK]],
  'a burst at a small node': [
    SMALL,
    [burst(9_000), { answered: 1 }],
    [pool(0.02, { token: 'quiet' }), ALL_OK],
  ],
  'a cold start': [{}, at(0, { slowdown: 4 }), at(5_000, { slowdown: 1 }), [workers(500), ALL_OK]],
  'one caller that leaves': [{}, leavers(1), [workers(500), ALL_OK]],
  'ten callers that leave': [
    {},
    leavers(10),
    [workers(400), { from: 3_000, to: 6_000, goodput: 0.45 }, { from: 11_000, goodput: 0.85 }],
  ],
  'ten callers that leave a long line': [
    {},
    leavers(10),
    [workers(500), { from: 3_000, to: 6_000, goodput: 0.45 }, { from: 11_000, goodput: 0.7 }],
  ],
  'callers of another token that leave': [
    {},
    [burst(10, 2_000, { timeout: 20, token: 'impatient' })],
    [workers(2_000), ALL_OK],
  ],
  'a burst during hang-ups': [{}, hangUps({ token: 'reader' }), [burst(2_000, 3_000), ALL_OK]],
  'a burst during hang-ups of the same token': [{}, hangUps({}), [burst(500, 3_000), ALL_OK]],
  'a burst during hang-ups of 20 tokens': [{}, hangUps({ tokens: 20 }, 0.1), [burst(1_000, 3_000), ALL_OK]],
  'a burst during losses of another token': [{}, hangUps(IMPATIENT, 0.03), [burst(2_000, 3_000), ALL_OK]],
  'a burst across regions during losses of another token': [
    { rttMs: 100, hasBusyPeer: true },
    hangUps(IMPATIENT),
    [burst(200, 3_000), { ok: 1, p99: 250 }],
  ],
  'a burst of connections during losses of another token': [
    {},
    at(0, { slowdown: 2 }),
    hangUps(IMPATIENT),
    [burst(500, 3_000, { isNew: true }), ALL_OK],
  ],
  'a burst after the overload of another token': [
    {},
    [pool(surge(2, 0.01), { ...GATEWAY, token: 'noisy' })],
    [burst(1_000, 8_100), ALL_OK],
  ],
  'instant retries': [{}, [workers(4_000), { from: 6_000, answered: 0.99 }]],
  'a noisy token': [
    {},
    [pool(surge(2), GATEWAY)],
    [pool(0.1, { ...GATEWAY, token: 'quiet' }), { from: 4_000, ok: 0.99 }],
  ],
  'a hot counter': [
    { rttMs: 100 },
    [pool(0.8, { ...UNLIMITED, isHot: true }), { ...STEADY, goodput: 0.25 }],
    [pool(0.1), { from: 3_000, ok: 0.99 }],
  ],
  loaders: [{}, [workers(12, BULK), ALL_OK], [pool(0.3), { ok: 1, p99: 700 }]],
  'too many loaders': [{}, [burst(60, 0, BULK), { answered: 1, p99: 11_000 }]],
  'loaders and callers that leave': [{}, leavers(10), [workers(4, BULK)], [pool(0.03), { ok: 0.99 }]],
  'loaders at a small node': [{ ...SMALL, rttMs: 200 }, [workers(3, BULK), ALL_OK], [pool(2)]],
  'slow scripts': [
    { ...SMALL, hasBusyPeer: true },
    [workers(1_500, SLOW_SCRIPTS)],
    [pool(0.3), ALL_OK, { from: 2_000, p99: 100 }],
  ],
  'a queue at the turnstile': [
    { hasBusyPeer: true },
    [workers(600, { cost: 2, parkedMs: 2_000 })],
    [pool(0.3), ALL_OK, { from: 2_000, p99: 100 }],
  ],
} satisfies Record<string, Scenario>;

export type ScenarioName = keyof typeof SCENARIOS;

/** Runs a scenario, and describes each goal that it missed and each invariant that it broke. */
export function violationsOf(name: ScenarioName, TestedGate: typeof Gate, seed: number): string[] {
  const [cluster, ...loads]: Scenario = SCENARIOS[name];
  const world = new World(TestedGate, seed, cluster);
  const observed = loads.map(([load, ...goals]) => ({ figuresOf: observe(world, load), goals }));
  world.run();
  const { requests, peakInMemory } = world;
  const broken = {
    'applied after a 503': requests.some(({ status, applied }) => status === 503 && applied > 0),
    'partly applied': requests.some(({ applied, cost }) => applied > 0 && applied < cost),
    'never answered': requests.some(({ status }) => status === null),
    'too many requests in memory': peakInMemory > 3 * world.cluster.ceiling,
  };
  const violations = Object.entries(broken).flatMap(([what, isBroken]) => (isBroken ? what : []));
  for (const { figuresOf, goals } of observed)
    for (const { from = 0, to, ...bounds } of goals) {
      const figures = figuresOf(from, to);
      for (const [figure, bound] of Object.entries(bounds)) {
        const value = figures[figure as keyof Figures];
        const isMet = figure === 'p99' ? value <= bound : value >= bound;
        if (!isMet) violations.push(`${figure} from ${from} ms on is ${value} instead of ${bound}`);
      }
    }
  return violations;
}

/** A cluster beyond its capacity: what becomes of requests, and of new connections. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Quorate } from '../../clients/js/src/quorate.ts';
import { LoadClient, type LoadResponse } from '../../src/app/cli/load-client.ts';
import { cpuOf } from '../../testbed/process-stats.ts';
import { closedLoop, meanwhile } from '../load/closed-loop.ts';
import { type Code, otherCode, THIS_CODE } from '../load/code.ts';
import { GatewayPool, Tally, TIMEOUT_MS } from '../load/gateway-pool.ts';
import { Durations } from '../load/histogram.ts';
import { type Measured, perSecond } from '../load/measured.ts';
import { preciseMetronome } from '../load/metronome.ts';
import { caughtUp, type RunningQuorate, succeed } from '../load/quorate.ts';
import { LIMIT, MAX } from '../load/requests.ts';
import type { Report } from '../report/report.ts';
import { withCgroups } from '../tail/cgroups.ts';
import { type Bench, type Settings, START_SECONDS, Violated, withQuorate } from './bench.ts';

const [PREFIX, COUNTERS, CLIENTS] = ['overload:', 10_000, 256];
/** The load before and after the overload as a share of the capacity, and the seconds that it lasts. */
const NORMAL = { load: 0.5, seconds: 4, recovery: 2 };
const CAPACITY_SECONDS = 4;
/** A shared machine can change its speed twofold between a measurement of the capacity and the overload that follows. */
const ROUNDS = 5;
/** Until every node has learned the latest writes. */
const SETTLE_SECONDS = 1;
const PRIMING = { seconds: 1, rate: 300 };
const RETRIES = { attempts: 20, pauseMs: 1_000 };
const COLD_SECONDS = 12;
/** Microseconds. With the usual 100 ms, throttling alone would take most of a request's timeout. */
const CPU_PERIOD = 10_000;
/** How many instances of the JavaScript client there are, and their load. Their queues take a timeout of 5 s to drain. */
const FLEET = { size: 8, load: 3, recovery: 5, capacitySeconds: 15, tries: 20 };
const UNANSWERED = [
  ['late', 'timed out'],
  ['unsent', 'found no connection'],
  ['skipped', 'the generator was too busy to send'],
] as const;
const BURST = { connections: 500, rounds: 3 };

const nextName = () => `${PREFIX}${Math.floor(Math.random() * COUNTERS)}`;
const nextPath = () => `/counter/${nextName()}?limit=${LIMIT}`;
const nextRequest = () => `POST ${nextPath()} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1\r\n\r\n1`;

type WithCluster = <T>(use: (running: RunningQuorate) => Promise<T>) => Promise<T>;

/** Measures this code, or with `--against`, that one instead. */
function scenario(
  measure: (withCluster: WithCluster, settings: Settings, report: Report, code: Code) => Promise<void>,
): Bench['run'] {
  return (settings, report) => {
    const { nodes, against } = settings;
    const code = against === undefined ? THIS_CODE : otherCode(against);
    const withCluster: WithCluster = (use) =>
      withCgroups(nodes, { ...settings, period: CPU_PERIOD }, (cgroups) =>
        withQuorate({ nodes, program: code.program, before: cgroups.map(({ enter }) => enter) }, use),
      );
    return measure(withCluster, settings, report, code);
  };
}

export const overload: Bench = {
  name: 'overload',
  description: "goodput and responses at twice the capacity, from a gateway's connection pool",
  seconds: 15,
  // With 0.45 cores, V8 compiles for about 40 s. After 12 s, a cluster has less than half of its capacity.
  burnIn: 60,
  duration: ({ seconds, burnIn, brief }) =>
    START_SECONDS +
    PRIMING.seconds +
    burnIn +
    ROUNDS * (CAPACITY_SECONDS + 2 * (NORMAL.seconds + SETTLE_SECONDS) + seconds) +
    (brief ? 0 : START_SECONDS + COLD_SECONDS),
  run: scenario(async (withCluster, settings, report) => {
    const rounds: Round[] = [];
    await withCluster(async (running) => {
      await prime(running);
      for (let round = 1; round <= ROUNDS; round += 1) {
        const measured = await capacityOf(running, round === 1 ? settings.burnIn : settings.warmUp);
        report.measurement(`round ${round}: capacity, ${CLIENTS} clients`, measured);
        const result = await exceed(running, perSecond(measured), settings.seconds);
        report.figure(`round ${round}: goodput vs. the capacity`, goodputOf([result], settings.seconds), '');
        report.figure(`round ${round}: share answered in time`, shareOf([result.during], answered), '');
        rounds.push(result);
      }
    });
    reportRounds(rounds, settings.seconds, report);
    if (settings.brief) return;
    const [cold, capacity] = [new Tally(), sumOf(rounds, ({ capacity }) => capacity) / ROUNDS];
    await withCluster((running) =>
      withPool(running, (pool) => pool.offer(COLD_SECONDS, NORMAL.load * capacity, () => cold)),
    );
    report.atMost(0, 'requests shed at half the capacity, right after a start', cold.shed);
    report.figure('share with a 200 in time, right after a start', cold.ok / cold.offered, '');
  }),
};

/**
 * A node's first closed connection and first GET make V8 discard much of the optimized request path. In production, health checks
 * cause that at startup. Here, it would happen between the warm-up and the measurement.
 */
async function prime(running: RunningQuorate): Promise<void> {
  await withPool(running, (pool) => pool.offer(PRIMING.seconds, PRIMING.rate, () => new Tally()));
  await running.sum(PREFIX);
}

async function capacityOf(running: RunningQuorate, warmUp: number): Promise<Measured> {
  const clients = Array.from({ length: CLIENTS }, (_, at) => running.http(running.node(at)));
  const workers = clients.map((client) => () => succeed(postUntilAdmitted(client)));
  const cpu = () => cpuOf(running.pids);
  const measured = await closedLoop(workers, { seconds: CAPACITY_SECONDS, warmUp, cpu });
  for (const client of clients) client.close();
  return measured;
}

/** A throttled node that has just started can't serve all clients in time, and sheds some while it warms up. */
async function postUntilAdmitted(client: LoadClient): Promise<LoadResponse> {
  for (let attempt = 1; ; attempt += 1) {
    const response = await client.post(nextPath(), '1');
    if (response.status !== 503 || attempt === RETRIES.attempts) return response;
    await pause(RETRIES.pauseMs);
  }
}

async function withPool(running: RunningQuorate, use: (pool: GatewayPool) => Promise<void>): Promise<void> {
  const ports = running.cluster.nodes.map(({ url }) => Number(new URL(url).port));
  const pool = new GatewayPool(ports, nextRequest);
  try {
    await use(pool);
    while (!pool.isIdle) await pause(10);
  } finally {
    pool.close();
  }
}

/** The requests per second that the cluster could serve, and what became of those before, during and after the overload. */
interface Round {
  readonly capacity: number;
  readonly before: Tally;
  readonly during: Tally;
  readonly after: Tally;
}

async function exceed(running: RunningQuorate, capacity: number, seconds: number): Promise<Round> {
  const [before, during, recovery, after] = [new Tally(), new Tally(), new Tally(), new Tally()];
  const sum = async () => {
    await pause(1_000 * SETTLE_SECONDS);
    return Number(await running.sum(PREFIX));
  };
  const initial = await sum();
  const normal = NORMAL.load * capacity;
  await withPool(running, async (pool) => {
    await pool.offer(NORMAL.seconds, normal, () => before);
    await pool.offer(seconds, 2 * capacity, () => during);
    await pool.offer(NORMAL.seconds, normal, (second) => (second < NORMAL.recovery ? recovery : after));
  });
  const all = [before, during, recovery, after];
  const [least, most] = [sumOf(all, ({ ok }) => ok), sumOf(all, ({ ok, late, other }) => ok + late + other)];
  checkSum((await sum()) - initial, least, most);
  return { capacity, before, during, after };
}

const sumOf = <T>(items: readonly T[], of: (item: T) => number) =>
  items.reduce((sum, item) => sum + of(item), 0);
const answered = ({ ok, shed }: Tally) => ok + shed;

function shareOf(tallies: readonly Tally[], of: (tally: Tally) => number): number {
  return sumOf(tallies, of) / sumOf(tallies, ({ offered }) => offered);
}

function goodputOf(rounds: readonly Round[], seconds: number): number {
  return sumOf(rounds, ({ during }) => during.ok) / sumOf(rounds, ({ capacity }) => capacity * seconds);
}

function reportRounds(rounds: readonly Round[], seconds: number, report: Report): void {
  const shareIn = (phase: 'during' | 'after', of: (tally: Tally) => number) =>
    shareOf(
      rounds.map((round) => round[phase]),
      of,
    );
  const shed = sumOf(rounds, ({ before }) => before.shed);
  report.atMost(0, 'requests shed at half the capacity', shed);
  report.atLeast(0.6, 'goodput at twice the capacity vs. the capacity', goodputOf(rounds, seconds));
  report.atLeast(0.95, `share with a 200 or a 503 within ${TIMEOUT_MS} ms`, shareIn('during', answered));
  for (const [outcome, what] of UNANSWERED)
    report.figure(
      `share that ${what}`,
      shareIn('during', (tally) => tally[outcome]),
      '',
    );
  const recovered = shareIn('after', ({ ok }) => ok);
  report.atLeast(0.99, `share with a 200 in time, ${NORMAL.recovery} s afterward`, recovered);
}

function checkSum(counted: number, least: number, most: number): void {
  if (!(counted >= least && counted <= most))
    throw new Violated(`${counted} requests were counted, but the responses allow ${least} to ${most}`);
}

export const flood: Bench = {
  name: 'flood',
  description: 'goodput and outcomes at three times the capacity, through the JavaScript client',
  seconds: 30,
  burnIn: 90,
  duration: ({ seconds, burnIn }) =>
    START_SECONDS + burnIn + FLEET.capacitySeconds + seconds + FLEET.recovery + NORMAL.seconds,
  run: scenario((withCluster, { seconds, burnIn }, report, code) =>
    withCluster(async (running) => {
      const library: { readonly Quorate: typeof Quorate } = await import(code.client);
      const nodes = running.cluster.nodes.map(({ url }) => url);
      const fleet = Array.from({ length: FLEET.size }, () => new library.Quorate({ nodes }));
      const total = { ok: 0, unknown: 0 };
      const add = async (index: number, tally = { ok: 0, unknown: 0 }) => {
        const outcome = await outcomeOf(
          (fleet[index % FLEET.size] as Quorate).add(nextName(), 1, { max: MAX }),
        );
        if (outcome !== null) for (const one of [tally, total]) one[outcome] += 1;
        return outcome === 'ok';
      };
      let pending = 0;
      const offer = async (rate: number, duration: number) => {
        const tally = { ok: 0, unknown: 0, calls: 0 };
        await preciseMetronome.beat(rate, duration, () => {
          pending += 1;
          void add(tally.calls++, tally).then(() => pending--);
        });
        return tally;
      };
      const workers = Array.from({ length: CLIENTS }, (_, index) => async () => {
        // Calls time out while the nodes warm up, and must not count as capacity.
        for (let tries = 0; tries < FLEET.tries; tries += 1) if (await add(index)) return;
        throw new Error(`${FLEET.tries} calls in a row failed`);
      });
      const cpu = () => cpuOf(running.pids);
      const measured = await closedLoop(workers, { seconds: FLEET.capacitySeconds, warmUp: burnIn, cpu });
      report.measurement(`capacity, ${CLIENTS} callers`, measured);
      const capacity = perSecond(measured);
      const [start, okBefore] = [performance.now(), total.ok];
      const during = await offer(FLEET.load * capacity, seconds);
      const [served, elapsed] = [total.ok - okBefore, (performance.now() - start) / 1_000];
      await offer(NORMAL.load * capacity, FLEET.recovery);
      const after = await offer(NORMAL.load * capacity, NORMAL.seconds);
      while (pending > 0) await pause(10);
      report.figure(
        'load that the generator reached vs. the capacity',
        during.calls / elapsed / capacity,
        '',
      );
      report.atLeast(0.6, 'goodput vs. the capacity', served / elapsed / capacity);
      report.figure('share that ended as Unknown', during.unknown / during.calls, '');
      report.atLeast(0.99, `share that succeeded, ${FLEET.recovery} s afterward`, after.ok / after.calls);
      await pause(1_000 * FLEET.recovery);
      await caughtUp(running.node(0));
      checkSum(Number(await running.sum(PREFIX)), total.ok, total.ok + total.unknown);
    }),
  ),
};

/** Null if the write was not counted. Each version of the client has its own error classes. */
async function outcomeOf(call: Promise<unknown>): Promise<'ok' | 'unknown' | null> {
  try {
    await call;
    return 'ok';
  } catch (error) {
    const { name } = error as Error;
    if (name !== 'Unknown' && name !== 'NotCounted') throw error;
    return name === 'Unknown' ? 'unknown' : null;
  }
}

export const reconnects: Bench = {
  name: 'reconnects',
  description: 'a burst of requests on new connections vs. open ones, at a saturated node',
  seconds: 1,
  burnIn: 10,
  duration: ({ seconds, burnIn }) => START_SECONDS + burnIn + 2 * BURST.rounds * (seconds + 1),
  run: scenario((withCluster, settings, report) =>
    withCluster(async (running) => {
      const { url } = (await running.roles()).leader;
      const open = (count: number) => Promise.all(Array.from({ length: count }, () => LoadClient.open(url)));
      const [load, idle] = [await open(CLIENTS), await open(BURST.connections)];
      const [onOpen, onNew] = [new Durations(), new Durations()];
      let shed = 0;
      const workers = load.map((client) => async () => {
        if ((await client.post(nextPath(), '1')).status === 503) shed += 1;
      });
      await meanwhile(workers, async () => {
        // A connection that stays silent for too long would be closed.
        await burst(idle, new Durations());
        await pause(1_000 * settings.burnIn);
        for (let round = 0; round < BURST.rounds; round += 1) {
          shed += await burst(idle, onOpen);
          await pause(1_000 * settings.seconds);
          const fresh = idle.map(() => new LoadClient(url));
          shed += await burst(fresh, onNew);
          for (const client of fresh) client.close();
          await pause(1_000 * settings.seconds);
        }
      });
      for (const client of [...load, ...idle]) client.close();
      report.figure(`p90 on ${BURST.connections} open connections`, onOpen.at(90), 'ms');
      report.figure(`p90 on ${BURST.connections} new connections`, onNew.at(90), 'ms');
      report.figure('requests shed', shed, '');
      report.atMost(3, 'p90 on new connections vs. open ones', onNew.at(90) / onOpen.at(90));
    }),
  ),
};

/** Sends one request on each client at once. Returns how many were shed. */
async function burst(clients: readonly LoadClient[], durations: Durations): Promise<number> {
  const start = performance.now();
  const send = async (client: LoadClient) => {
    const { status } = await client.post(nextPath(), '1');
    durations.record(performance.now() - start);
    return status;
  };
  return (await Promise.all(clients.map(send))).filter((status) => status === 503).length;
}

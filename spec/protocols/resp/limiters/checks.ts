/** The checks that every rate limiter gets, whichever language it is written in. */
import { leaderAmong } from '../../../../testbed/cluster/metrics.ts';
import { eventually, type NodeProcess } from '../../../../testbed/cluster/processes.ts';
import type { RedisCluster } from '../nodes.ts';

/** One instance of an application that uses a rate limiter. */
export interface App {
  /** Resolves with whether the request was admitted, and rejects if the library reported an error. */
  request(key: string): Promise<boolean>;
  close(): unknown;
}

/** Starts an instance that uses the server at `port`, and admits `limit` requests per key in `WINDOW_SECONDS`. */
export type Start = (port: number, limit: number) => Promise<App>;

/** Long enough that no window ends during a check. */
export const WINDOW_SECONDS = 3_600;
export const CONCURRENCY = 60;
export const BURST_LIMIT = 20;
/** The node is killed after `CONCURRENCY` requests. Even if as many are in flight and count twice, some are left. */
export const KILL_LIMIT = 4 * CONCURRENCY;

export interface Tally {
  admitted: number;
  rejected: number;
  readonly errors: string[];
}

/** Runs `use` with one instance per port. */
export async function withApps<T>(
  start: Start,
  ports: readonly number[],
  limit: number,
  use: (apps: readonly App[]) => Promise<T>,
): Promise<T> {
  const apps = await Promise.all(ports.map((port) => start(port, limit)));
  try {
    return await use(apps);
  } finally {
    await Promise.all(apps.map((app) => app.close()));
  }
}

/** Sends one request and records its outcome. Resolves with null after an error. */
async function send(app: App, key: string, tally: Tally): Promise<boolean | null> {
  try {
    const isAdmitted = await app.request(key);
    tally[isAdmitted ? 'admitted' : 'rejected'] += 1;
    return isAdmitted;
  } catch (error) {
    tally.errors.push(String(error));
    return null;
  }
}

async function concurrently(apps: readonly App[], work: (app: App) => Promise<unknown>): Promise<void> {
  await Promise.all(Array.from({ length: CONCURRENCY }, (_, at) => work(apps[at % apps.length] as App)));
}

/** Sends a few more requests than `BURST_LIMIT`, each to the next instance. */
export async function oneByOne(apps: readonly App[], key: string): Promise<Tally> {
  const tally = { admitted: 0, rejected: 0, errors: [] };
  for (let at = 0; at < BURST_LIMIT + 5; at += 1) await send(apps[at % apps.length] as App, key, tally);
  return tally;
}

/** Sends `CONCURRENCY` requests at once, spread across the instances. */
export async function burst(apps: readonly App[], key: string): Promise<Tally> {
  const tally = { admitted: 0, rejected: 0, errors: [] };
  await concurrently(apps, (app) => send(app, key, tally));
  return tally;
}

/**
 * Each of `CONCURRENCY` clients sends requests until one is rejected, so a count that was lost shows up as an extra
 * admission. `kill` is called for every admission from the `CONCURRENCY`th on.
 */
export async function exhaust(apps: readonly App[], key: string, kill: () => void): Promise<Tally> {
  const tally = { admitted: 0, rejected: 0, errors: [] };
  await concurrently(apps, async (app) => {
    // The bound stops a limiter that admits everything.
    while (tally.admitted <= 2 * KILL_LIMIT) {
      if (!(await eventually('a request succeeds', () => send(app, key, tally)))) return;
      if (tally.admitted >= CONCURRENCY) kill();
    }
  });
  return tally;
}

/**
 * Whether `exhaust` had the right outcome. A request that was in flight at the kill can use up the limit without being
 * admitted, because it either failed or was sent again.
 */
export function isWithinLimit({ admitted, rejected }: Tally): boolean {
  return admitted <= KILL_LIMIT && admitted >= KILL_LIMIT - CONCURRENCY && rejected === CONCURRENCY;
}

export type Role = 'leader' | 'follower';

/** Runs `use` with a function that kills a node with the given role, and then restarts that node. */
export async function withVictim<T>(
  { nodes }: RedisCluster,
  role: Role,
  use: (kill: () => void) => Promise<T>,
): Promise<T> {
  const processes = nodes.map(({ process }) => process);
  const urls = processes.map(({ url }) => url);
  const leader = (await leaderAmong(urls)) ?? 0;
  const victim = processes[role === 'leader' ? leader : (leader + 1) % nodes.length] as NodeProcess;
  try {
    return await use(() => victim.signal('SIGKILL'));
  } finally {
    await victim.stop('SIGKILL');
    await victim.start();
    await victim.ready();
  }
}

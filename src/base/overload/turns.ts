/**
 * Lets a busy node accept many connections between two turns of work. Node.js accepts one connection per port and iteration of
 * the event loop (libuv/libuv#3696), so a burst of 500 would otherwise wait for 500 turns. While connections keep arriving, the
 * node's work is put off, and an iteration takes only microseconds. Unlike more listening sockets, this needs neither descriptors
 * nor SO_REUSEPORT, with which a port in use would no longer be an error.
 *
 * The state is global, because the event loop is.
 */
import type { Server } from 'node:net';
import type { Clock } from '../clock.ts';
import { LISTEN_BACKLOG } from '../limits.ts';

/**
 * For how many milliseconds the node accepts connections before its work gets another turn. A backlog that `lastsMs` may not be a
 * burst, and must not make the open connections time out too.
 */
export const ACCEPT_SLICES = { first: 50, later: 20, lastsMs: 90 } as const;
/**
 * Reading the requests of many open connections can use up a slice in one iteration of the event loop, which accepts one connection.
 * So once a backlog has lasted for `ms`, a slice has at least this many `iterations`. That excludes the time until the latest drop,
 * because in a reconnect storm, longer slices only make more clients time out.
 */
const STUCK_BACKLOG = { ms: 500, iterations: 32 } as const;

/** The connections that wait in the kernel for one port. */
interface Backlog {
  readonly clock: Clock;
  readonly since: number;
  /** When connections were last dropped, or else `since`. */
  droppedAt: number;
  /** Whether the current iteration has taken one. If not, there are none left. */
  hasMore: boolean;
  /** How many more to close. */
  toDrop: number;
}

/** The work that waits until no more connections do. Null unless the node is accepting. */
let postponed: Record<'requests' | 'turns', (() => void)[]> | null = null;
const backlogs = new Map<Server, Backlog>();
let accepted = 0;

export function acceptInBursts(server: Server, clock: Clock): void {
  const taken = () => {
    const now = clock.monotonic();
    const backlog = backlogs.getOrInsert(server, {
      clock,
      since: now,
      droppedAt: now,
      hasMore: true,
      toDrop: 0,
    });
    backlog.hasMore = true;
    if (postponed === null) accept(clock);
    return backlog;
  };
  server.prependListener('connection', () => {
    accepted += 1;
    taken();
  });
  server.on('drop', () => {
    const backlog = taken();
    if (--backlog.toDrop <= 0) server.maxConnections = Infinity;
  });
}

function accept(clock: Clock): void {
  postponed = { requests: [], turns: [] };
  const { first, later, lastsMs } = ACCEPT_SLICES;
  const age = ACCEPTS.backlogAge();
  const isStuck = longestSince('droppedAt') >= STUCK_BACKLOG.ms;
  const iterations = isStuck ? STUCK_BACKLOG.iterations : 1;
  setImmediate(endIteration, clock, clock.monotonic() + (age < lastsMs ? first : later), iterations);
}

function longestSince(event: 'since' | 'droppedAt'): number {
  return backlogs
    .values()
    .reduce((age, backlog) => Math.max(age, backlog.clock.monotonic() - backlog[event]), 0);
}

/** @param iterations How many the slice must still have, including this one. */
function endIteration(clock: Clock, deadline: number, iterations: number): void {
  for (const [server, backlog] of backlogs) {
    if (!backlog.hasMore) {
      backlogs.delete(server);
      server.maxConnections = Infinity;
    }
    backlog.hasMore = false;
  }
  const mayHaveMore = backlogs.size > 0;
  const isOver = iterations <= 1 && clock.monotonic() >= deadline;
  if (mayHaveMore && !isOver) return void setImmediate(endIteration, clock, deadline, iterations - 1);
  // This is the order of an ordinary iteration, on which the limits per turn depend.
  const work = [...(postponed?.requests ?? []), ...(postponed?.turns ?? [])];
  postponed = null;
  for (const run of work) run();
  if (mayHaveMore) accept(clock);
}

/** What the gate needs for the connections that wait in the kernel. Times are in milliseconds. */
export const ACCEPTS = {
  /** How many connections the process has accepted so far. */
  count: (): number => accepted,
  /** For how long some connection has always been waiting to be accepted. */
  backlogAge: (): number => longestSince('since'),
  /** Closes the connections in each backlog of at least this age. Node.js does that cheaply, without creating sockets. */
  drop(age: number): void {
    for (const [server, backlog] of backlogs) {
      backlog.droppedAt = backlog.clock.monotonic();
      if (backlog.droppedAt - backlog.since < age || backlog.toDrop > 0) continue;
      backlog.toDrop = LISTEN_BACKLOG;
      server.maxConnections = 0;
    }
  },
};

/** If the node is accepting connections, returns true and calls `run` afterward. */
export function postpone(run: () => void): boolean {
  postponed?.requests.push(run);
  return postponed !== null;
}

/** `setImmediate` for work that can make a turn long. */
export function nextTurn(run: () => void): void {
  setImmediate(runOrPostpone, run);
}

function runOrPostpone(run: () => void): void {
  if (postponed === null) run();
  else postponed.turns.push(run);
}

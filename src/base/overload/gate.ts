/**
 * Admission control for all protocols (docs/internals/how-it-works.md, "Overload"). A request can't be called back once it has started, so
 * the node keeps little in flight, and the rest waits here, where rejecting it changes nothing. As in CoDel (Nichols and Jacobson,
 * ACM Queue 10(5), 2012), a queue that drains is tolerated. spec/base/overload has a scenario that needs each rule.
 */
import type { Socket } from 'node:net';
import type { Clock } from '../clock.ts';
import { MAX_PIPELINED, REQUEST_TIMEOUT_MS } from '../limits.ts';
import { MEMORY } from '../runtime/memory.ts';
import type { Holder } from './pool.ts';
import { ACCEPTS } from './turns.ts';

/** How long the work in flight should take. With more, every pause makes clients time out. With less, batches get too small. */
const TARGET_MS = 70;
/** A request that takes this long, apart from the travel time, has been held up by the node. */
const SLOW_MS = 2 * TARGET_MS;
/** How often the window is adjusted. */
const PERIOD_MS = 100;
/** The usual minimum lets a burst start at once, but is more than a slow node can finish in time for impatient callers. */
const MIN_WINDOW = { usual: MAX_PIPELINED, impatient: 16 };
/** The longest and the shortest wait, and how long a wait takes to double again while requests are still being shed. */
const WAIT_MS = { max: 1_000, min: 30, doubling: 10_000 };
/** If this many queues fail in the same period, the node is the cause, and not their callers. */
const CROWD = 10;
/**
 * A reconnect storm begins when a backlog of connections is stale, with so many losses per accepted connection. It lasts for a
 * while, because closing the backlog hides its signs.
 */
const STORM = { staleBacklogMs: 200, lostShare: 1 / 10, lastsMs: 1_000 };
/** A request with more operations than this is bulk work. */
export const MAX_SINGLE_COST = 64;

/** A connection, or a call of gRPC. */
type Caller = Pick<Socket, 'destroyed' | 'readableEnded'> | { readonly isAbandoned: boolean };

/** A client that closes its connection looks like one that only half-closes it, until a write fails. */
function hasLeft(caller: Caller): boolean {
  return 'isAbandoned' in caller ? caller.isAbandoned : caller.destroyed || caller.readableEnded;
}

export interface Conditions {
  /** Whether the node has a majority, and its event loop or a peer's is busy. If not, requests wait for a disk or a timeout. */
  readonly isCpuBound: boolean;
  /** The milliseconds that the distance between the nodes explains. */
  readonly travelMs: number;
  /** The operations in flight that take no time from others, because they wait at the turnstile or for the slow script thread. */
  readonly parked: number;
}

/** How long single requests may wait. A wait in which callers give up only wastes their time, so losses shorten it. */
class Wait {
  /** When a request was last shed or lost. */
  #failedAt = 0;
  /** The wait at that time. */
  #ms = WAIT_MS.max;

  /** The wait in milliseconds. */
  at(now: number): number {
    return now - this.#failedAt >= WAIT_MS.max ? WAIT_MS.max : this.#ms;
  }

  /** Notes that requests have failed. `losses` of them had waited in vain, and each of those halves the wait. */
  noteFailure(now: number, losses: number): void {
    const grown = Math.min(WAIT_MS.max, this.at(now) * 2 ** ((now - this.#failedAt) / WAIT_MS.doubling));
    this.#ms = Math.max(WAIT_MS.min, grown / 2 ** losses);
    this.#failedAt = now;
  }
}

/**
 * The wait that all queues have in common. If an overload comes from thousands of tokens, each has too few requests to learn from
 * its own losses. So a crowd of queues that fail in the same period counts as one failure here, and fewer count as none.
 */
class CommonWait extends Wait {
  readonly #failed = new Set<object>();
  readonly #lost = new Set<object>();

  noteShed(queue: object): void {
    this.#failed.add(queue);
  }

  noteLost(queue: object): void {
    this.#failed.add(queue);
    this.#lost.add(queue);
  }

  endPeriod(now: number): void {
    if (this.#failed.size >= CROWD) this.noteFailure(now, Math.floor(this.#lost.size / CROWD));
    this.#failed.clear();
    this.#lost.clear();
  }
}

/** Each token has a queue of each kind. Only single requests have callers that are in a hurry. */
export type QueueKind = 'single' | 'pipeline' | 'bulk';

interface Queue {
  readonly kind: QueueKind;
  /** Oldest first. */
  readonly waiting: Ticket[];
  /** Its operations in flight. */
  running: number;
  /** The turns that it has had since it last started a request. */
  turns: number;
  /** Only its own losses shorten it, so that one token's callers can't cost another its requests. */
  readonly wait: Wait;
}

/** One request's place. Pass it to `leave` in any state. */
export interface Ticket {
  state: 'waiting' | 'granted' | 'shed' | 'ended';
  readonly queue: Queue;
  readonly caller: Caller;
  readonly cost: number;
  /** When it arrived, if it had to wait or is a single request. Otherwise nothing asks, which saves reading the clock. */
  readonly since: number;
  /** Whether its queue was impatient when it started. */
  isImpatient: boolean;
  readonly decided: () => void;
}

const DEFAULTS = {
  /** One token's share of the limit on waiting requests, which would otherwise reject only some operations of a request. */
  ceiling: MEMORY.requests / 2,
  defer: (run: () => void) => queueMicrotask(run),
  accepts: ACCEPTS,
};

export class Gate {
  readonly #clock: Pick<Clock, 'monotonic'>;
  readonly #options: typeof DEFAULTS;
  /** Requests start while fewer operations than this are in flight. Losses don't affect it. */
  #window = MIN_WINDOW.usual;
  /** The part of the window that impatient queues may fill. Only its minimum differs. */
  #impatientWindow = MIN_WINDOW.usual;
  #travelMs = 0;
  /** The losses since about when the backlog of connections began, and how many had been accepted before that. */
  #backlog = { lost: 0, acceptedBefore: 0 };
  #stormEndsAt = 0;
  readonly #commonWait = new CommonWait();
  /** In operations. */
  #running = 0;
  #runningImpatient = 0;
  /** In requests. */
  #waiting = 0;
  #period = { start: 0, finished: 0, peak: 0, parked: 0 };
  readonly #queues = new WeakMap<Holder, Partial<Record<QueueKind, Queue>>>();
  /** The queues that aren't empty. The first has the next turn. */
  readonly #rotation: Queue[] = [];
  #isScheduled = false;

  constructor(clock: Pick<Clock, 'monotonic'>, options: Partial<typeof DEFAULTS> = {}) {
    this.#clock = clock;
    this.#options = { ...DEFAULTS, ...options };
  }

  /** Whether a request of `cost` operations would start at once, whatever its queue. */
  hasRoom(cost = 1): boolean {
    return (
      this.#waiting === 0 && this.#fits(cost) && !this.#crowdsOut(this.#running) && this.#fitsImpatient()
    );
  }

  /** `cost` is the number of operations. Only a ticket that is returned as `waiting` gets a call of `decided`, which must not throw. */
  enter(holder: Holder, kind: QueueKind, cost: number, caller: Caller, decided: () => void): Ticket {
    const { ceiling } = this.#options;
    const queue = this.#queueOf(holder, kind);
    const hasRoom = this.hasRoom(cost);
    const since = hasRoom && kind !== 'single' ? 0 : this.#clock.monotonic();
    const ticket: Ticket = { state: 'waiting', queue, caller, cost, since, isImpatient: false, decided };
    if (hasRoom) this.#grant(ticket);
    else if (this.#waiting >= ceiling && this.#exceedsShare(queue, ceiling)) this.#shed(ticket);
    else {
      this.#waiting += 1;
      if (queue.waiting.push(ticket) === 1) this.#rotation.push(queue);
      this.#schedule();
    }
    return ticket;
  }

  leave(ticket: Ticket): void {
    const { state, queue, cost, caller, since } = ticket;
    ticket.state = 'ended';
    if (state === 'waiting') this.#remove(ticket);
    if (state !== 'granted') return;
    this.#running -= cost;
    queue.running -= cost;
    if (ticket.isImpatient) this.#runningImpatient -= cost;
    this.#period.finished += cost;
    // If the node was quick, a hang-up says nothing about its load.
    if (
      queue.kind === 'single' &&
      hasLeft(caller) &&
      this.#clock.monotonic() - since >= SLOW_MS + this.#travelMs
    )
      this.#lose(queue);
    this.#schedule();
  }

  /** Call this every TICK_MS. `measure` is called once per period. */
  tick(measure: () => Conditions): void {
    const now = this.#clock.monotonic();
    if (now - this.#period.start >= PERIOD_MS) this.#adjust(now, measure());
    for (const { waiting } of [...this.#rotation])
      for (let oldest = waiting[0]; oldest && this.#expires(oldest, now); oldest = waiting[0]) {
        this.#remove(oldest);
        this.#shed(oldest);
        oldest.decided();
      }
    this.#schedule();
  }

  #adjust(now: number, { isCpuBound, travelMs, parked }: Conditions): void {
    const { accepts } = this.#options;
    const { start, finished, peak } = this.#period;
    // Connections that wait to be accepted can't even get a 503 until the node has time for them.
    const isAccepting = accepts.backlogAge() >= PERIOD_MS;
    const measured = isAccepting ? 0 : (finished * (TARGET_MS + travelMs)) / (now - start);
    const adjusted = (window: number, floor: number) => {
      // A disk or a link serves more requests in the same time.
      const spare = isCpuBound ? 0 : 2 * Math.min(window, peak - parked);
      return Math.max((window + measured) / 2, spare, floor);
    };
    this.#window = adjusted(this.#window, MIN_WINDOW.usual);
    this.#impatientWindow = adjusted(this.#impatientWindow, MIN_WINDOW.impatient);
    this.#commonWait.endPeriod(now);
    this.#travelMs = travelMs;
    if (!isAccepting) this.#backlog = { lost: 0, acceptedBefore: accepts.count() };
    this.#period = { start: now, finished: 0, peak: this.#running, parked };
  }

  #expires({ queue, since, caller }: Ticket, now: number): boolean {
    if (queue.kind !== 'single') return now - since >= REQUEST_TIMEOUT_MS;
    const isLost = now - since >= (hasLeft(caller) ? WAIT_MS.min : WAIT_MS.max);
    if (isLost) this.#lose(queue);
    const isOverdue = now - since >= this.#waitOf(queue, now);
    return isLost || (isOverdue && this.#exceedsShare(queue, this.#impatientWindow / 2));
  }

  /** A request has waited in vain, which is what tells an overload from a burst, a pause or a cold start. */
  #lose(queue: Queue): void {
    const now = this.#clock.monotonic();
    this.#detectStorm(now);
    // Callers that still leave must be waiting to be accepted. Each comes back on a new connection, behind the dead ones.
    if (now < this.#stormEndsAt && this.#waitOf(queue, now) < 2 * WAIT_MS.min)
      this.#options.accepts.drop(STORM.staleBacklogMs);
    queue.wait.noteFailure(now, 1);
    this.#commonWait.noteLost(queue);
  }

  /** Call this for each loss. The backlog has the connections of all tokens, so a few hang-ups in a burst must not get it closed. */
  #detectStorm(now: number): void {
    const { accepts } = this.#options;
    this.#backlog.lost += 1;
    const isWasted = this.#backlog.lost > STORM.lostShare * (accepts.count() - this.#backlog.acceptedBefore);
    if (isWasted && accepts.backlogAge() >= STORM.staleBacklogMs) this.#stormEndsAt = now + STORM.lastsMs;
  }

  #waitOf(queue: Queue, now: number): number {
    return Math.min(queue.wait.at(now), this.#commonWait.at(now));
  }

  /** Requests start in a microtask, because the engine may be in the middle of delivering results. */
  #schedule(): void {
    if (this.#isScheduled || this.#waiting === 0 || !this.#fits(1)) return;
    this.#isScheduled = true;
    this.#options.defer(this.#advance);
  }

  /** A request needs a turn for each of its operations. Nothing passes it after that, so it can't starve. */
  readonly #advance = (): void => {
    const rotation = this.#rotation;
    this.#isScheduled = false;
    for (let skipped = 0; skipped < rotation.length && this.#fits(1);) {
      const queue = rotation[0] as Queue;
      const ticket = queue.waiting[0] as Ticket;
      skipped = this.#mustYield(queue) ? skipped + 1 : 0;
      const isDue = skipped === 0 && ++queue.turns >= ticket.cost;
      if (isDue && !this.#fits(ticket.cost)) return;
      if (rotation.length > 1) rotation.push(rotation.shift() as Queue);
      if (!isDue) continue;
      queue.turns = 0;
      this.#remove(ticket);
      this.#grant(ticket);
      ticket.decided();
    }
  };

  #fits(cost: number): boolean {
    const isOpen = this.#running - this.#period.parked < this.#window;
    return this.#running === 0 || (isOpen && this.#running + cost <= this.#options.ceiling);
  }

  /** Whether `queue` has used up its part of the room, so that only other queues may start requests. */
  #mustYield(queue: Queue): boolean {
    return this.#crowdsOut(queue.running) || (!this.#fitsImpatient() && this.#isImpatient(queue));
  }

  #fitsImpatient(): boolean {
    return this.#runningImpatient - this.#period.parked < this.#impatientWindow;
  }

  /** Whether losses have made the queue's wait much shorter. The start of the period is exact enough, and saves reading the clock. */
  #isImpatient(queue: Queue): boolean {
    return queue.kind === 'single' && this.#waitOf(queue, this.#period.start) < WAIT_MS.max / 4;
  }

  /** A queue stops at three quarters of the room that the others leave, so that its slow requests can't lock them out. */
  #crowdsOut(running: number): boolean {
    return running > 3 * (this.#options.ceiling - this.#running);
  }

  #exceedsShare({ waiting }: Queue, total: number): boolean {
    return waiting.length * this.#rotation.length >= total;
  }

  #grant(ticket: Ticket): void {
    ticket.state = 'granted';
    ticket.queue.running += ticket.cost;
    this.#running += ticket.cost;
    ticket.isImpatient = this.#isImpatient(ticket.queue);
    if (ticket.isImpatient) this.#runningImpatient += ticket.cost;
    this.#period.peak = Math.max(this.#period.peak, this.#running);
  }

  #shed(ticket: Ticket): void {
    ticket.state = 'shed';
    ticket.queue.wait.noteFailure(this.#clock.monotonic(), 0);
    this.#commonWait.noteShed(ticket.queue);
  }

  #remove(ticket: Ticket): void {
    const { waiting } = ticket.queue;
    if (waiting[0] === ticket) waiting.shift();
    else waiting.splice(waiting.indexOf(ticket), 1);
    this.#waiting -= 1;
    if (waiting.length === 0) this.#rotation.splice(this.#rotation.lastIndexOf(ticket.queue), 1);
  }

  #queueOf(holder: Holder, kind: QueueKind): Queue {
    const queues = this.#queues.get(holder) ?? {};
    if (queues[kind] === undefined) this.#queues.set(holder, queues);
    queues[kind] ??= { kind, waiting: [], running: 0, turns: 0, wait: new Wait() };
    return queues[kind];
  }
}

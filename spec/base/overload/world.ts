/**
 * A discrete-event model of a cluster behind the real gate, in virtual milliseconds. One event loop stands for all nodes. It leaves out
 * Paxos, the parsers and V8.
 */
import { RANKS, TICK_MS } from '../../../src/base/limits.ts';
import { type Gate, MAX_SINGLE_COST, type QueueKind, type Ticket } from '../../../src/base/overload/gate.ts';
import type { Holder } from '../../../src/base/overload/pool.ts';
import { SeededRandom } from '../../../testbed/random.ts';

/** Writes per millisecond. */
export const CAPACITY = 3;
/** When the load ends. The world runs for as long again. */
export const END = 12_000;
/** CPU time, in writes. A write has three steps, each in a turn of its own. */
const CPU = { connect: 1, readOrReply: 1 / 8, batched: 1 / 32, step: 1 / 4, turn: 1 };
const PER_TURN = { reads: 1_024, steps: 256, acceptMs: 20 };
const LISTEN_BACKLOG = 511;
/** A hot counter commits this many operations at a time. */
const HOT_BATCH = 128;

export type Status = 200 | 503 | 520 | 'timeout';

export interface RequestOptions {
  readonly token?: string;
  readonly kind?: QueueKind;
  readonly cost?: number;
  readonly timeout?: number;
  /** For how long it waits after the gate without using the CPU, like a slow script. */
  readonly parkedMs?: number;
  readonly isHot?: boolean;
  /** Like a commit, it goes around the gate. */
  readonly isUrgent?: boolean;
  readonly isBatched?: boolean;
}

class Request {
  readonly options: RequestOptions;
  readonly cost: number;
  readonly #done: (status: Status) => void;
  /** Whether it opens a connection. */
  isNew = false;
  ticket: Ticket | null = null;
  startedAt = 0;
  finished = 0;
  applied = 0;
  /** The node's response, which the caller may not have waited for. */
  status: Status | null = null;
  isAbandoned = false;
  #isOver = false;

  constructor(options: RequestOptions, done: (status: Status) => void) {
    this.options = options;
    this.cost = options.cost ?? 1;
    this.#done = done;
  }

  end(status: Status): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.isAbandoned = status === 'timeout';
    this.#done(status);
  }
}

const CLUSTER = { rttMs: 0, diskMs: 2, ceiling: 10_000, hasBusyPeer: false };
export type Cluster = typeof CLUSTER;

export class World {
  readonly cluster: Cluster;
  readonly random: SeededRandom;
  readonly requests: Request[] = [];
  now = 0;
  peakInMemory = 0;
  /** The event loop is busy or paused until then. */
  freeAt = 0;
  /** Nothing commits until then. */
  leaderBackAt = 0;
  slowdown = 1;
  readonly #gate: Gate;
  readonly #commitTimeout: number;
  readonly #events = new Map<number, (() => void)[]>();
  readonly #microtasks: (() => void)[] = [];
  readonly #tokens: Record<string, Holder> = {};
  readonly #backlog = { requests: [] as Request[], since: 0 };
  readonly #unread: Request[] = [];
  readonly #inbox: { readonly request: Request; step: number }[] = [];
  readonly #hot = { queue: [] as Request[], running: 0 };
  #utilization = { busyMs: 0, since: 0 };
  #turnMs = 0;
  #tickAt = 0;
  #inMemory = 0;
  #operations = 0;
  #parked = 0;
  #accepted = 0;

  constructor(TestedGate: typeof Gate, seed: number, cluster: Partial<Cluster> = {}) {
    this.cluster = { ...CLUSTER, ...cluster };
    this.random = new SeededRandom(seed);
    this.#commitTimeout = Math.max(1_000, 16 * this.cluster.rttMs);
    this.#gate = new TestedGate(
      { monotonic: () => this.now },
      {
        ceiling: this.cluster.ceiling,
        defer: (run) => this.#microtasks.push(run),
        accepts: this.#accepts,
      },
    );
  }

  after(ms: number, run: () => void): void {
    const time = this.now + Math.max(1, Math.round(ms));
    if (!this.#events.has(time)) this.#events.set(time, []);
    this.#events.get(time)?.push(run);
  }

  send(options: RequestOptions, done: (status: Status) => void, isNew = false): void {
    const request = new Request(options, done);
    this.requests.push(request);
    if (options.timeout) this.after(options.timeout, () => request.end('timeout'));
    if (isNew) this.#connect(request);
    else this.#unread.push(request);
  }

  run(): void {
    for (; this.now < 2 * END; this.now += 1) {
      for (const run of this.#events.get(this.now) ?? []) run();
      this.#events.delete(this.now);
      if (this.now + 1 > this.freeAt) this.#turn();
    }
  }

  /** TCP tries again after a second if the backlog is full. */
  #connect(request: Request): void {
    request.isNew = true;
    if (request.isAbandoned) request.status = 'timeout';
    else if (this.#backlog.requests.length < LISTEN_BACKLOG) this.#backlog.requests.push(request);
    else this.after(1_000, () => this.#connect(request));
  }

  readonly #accepts = {
    count: () => this.#accepted,
    backlogAge: () => (this.#backlog.requests.length > 0 ? this.now - this.#backlog.since : 0),
    drop: (age: number): void => {
      if (this.#accepts.backlogAge() < age) return;
      this.#backlog.since = this.now;
      for (const request of this.#backlog.requests.splice(0)) {
        this.#spend(CPU.readOrReply);
        request.status = 'timeout';
        request.end('timeout');
      }
    },
  };

  readonly #measure = () => {
    const { busyMs, since } = this.#utilization;
    this.#utilization = { busyMs: 0, since: this.now };
    const isCpuBound = this.cluster.hasBusyPeer || busyMs >= 0.7 * (this.now - since);
    return { isCpuBound, travelMs: 2 * this.cluster.rttMs, parked: this.#parked };
  };

  #spend(writes: number): void {
    this.#turnMs += (writes * this.slowdown) / CAPACITY;
  }

  #turn(): void {
    this.#turnMs = 0;
    if (this.now >= this.#tickAt) {
      this.#tickAt = this.now + TICK_MS;
      this.#gate.tick(this.#measure);
    }
    const backlog = this.#backlog;
    const accepted = backlog.requests.splice(0, (PER_TURN.acceptMs * CAPACITY) / this.slowdown);
    this.#accepted += accepted.length;
    this.#unread.push(...accepted);
    if (backlog.requests.length === 0) backlog.since = this.now;
    for (const request of this.#unread.splice(0, PER_TURN.reads)) this.#read(request);
    this.#microtasks.pop()?.();
    this.#batchHotCounter();
    if (this.now >= this.leaderBackAt && this.#inbox.length > 0) this.#step();
    this.#microtasks.pop()?.();
    this.freeAt = Math.max(this.now, this.freeAt) + this.#turnMs;
    this.#utilization.busyMs += this.#turnMs;
  }

  #read(request: Request): void {
    const { cost, options, isNew } = request;
    const { token: name = 'main', kind = cost > MAX_SINGLE_COST ? 'bulk' : 'single' } = options;
    this.#spend(options.isBatched ? CPU.batched : CPU.readOrReply + (isNew ? CPU.connect : 0));
    this.peakInMemory = Math.max(this.peakInMemory, ++this.#inMemory);
    const decided = () => {
      if (request.ticket?.state === 'shed') this.#reply(request, 503);
      else if (options.parkedMs) this.#park(request, options.parkedMs);
      else this.#start(request);
    };
    this.#tokens[name] ??= { name, rank: RANKS.global };
    if (!options.isUrgent)
      request.ticket = this.#gate.enter(this.#tokens[name], kind, cost, request, decided);
    if (request.ticket?.state !== 'waiting') decided();
  }

  #park(request: Request, ms: number): void {
    this.#parked += request.cost;
    this.after(this.random.between(ms / 2, ms), () => {
      this.#parked -= request.cost;
      this.#start(request);
    });
  }

  #start(request: Request): void {
    request.startedAt = this.now;
    this.after(this.#commitTimeout, () => this.#reply(request, 520));
    // The limit on waiting requests rejects one operation at a time.
    const limit = this.cluster.ceiling * (request.options.isUrgent ? 9 / 8 : 1);
    for (let at = 0; at < request.cost; at += 1) {
      if (++this.#operations > limit) this.#finish(request, 503);
      else if (request.options.isHot) this.#hot.queue.push(request);
      else this.#inbox.push({ request, step: 0 });
    }
  }

  /** Like the operation batcher, this keeps a long queue short. */
  #batchHotCounter(): void {
    const { queue, running } = this.#hot;
    while (queue.length > HOT_BATCH && this.now - (queue[0] as Request).startedAt > this.#commitTimeout / 4)
      this.#finish(queue.shift() as Request, 503);
    if (running > 0 || queue.length === 0) return;
    const batch = queue.splice(0, HOT_BATCH);
    this.#hot.running = batch.length;
    this.#inbox.push(...batch.map((request) => ({ request, step: 0 })));
  }

  #step(): void {
    const inputs = this.#inbox.splice(0, PER_TURN.steps);
    this.#spend(CPU.turn);
    for (const input of inputs) {
      this.#spend(CPU.step);
      if (++input.step < 3) continue;
      input.request.applied += 1;
      if (input.request.options.isHot) this.#hot.running -= 1;
      this.#finish(input.request, 200);
    }
    const { rttMs, diskMs } = this.cluster;
    const unfinished = inputs.filter(({ step }) => step < 3);
    this.after(this.#turnMs + (rttMs + diskMs) / 2, () => this.#inbox.push(...unfinished));
  }

  #finish(request: Request, status: Status): void {
    this.#operations -= 1;
    if (++request.finished === request.cost) this.#reply(request, status);
  }

  #reply(request: Request, status: Status): void {
    if (request.status !== null) return;
    request.status = status;
    this.#inMemory -= 1;
    this.#spend(request.options.isBatched ? CPU.batched : CPU.readOrReply);
    this.after(this.#turnMs, () => request.end(status));
    if (request.ticket !== null) this.#gate.leave(request.ticket);
  }
}

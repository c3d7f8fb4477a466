/** The callers in the model, and what becomes of their calls. */
import { CAPACITY, END, type RequestOptions, type Status, type World } from './world.ts';

interface Call {
  readonly at: number;
  readonly ms: number;
  readonly status: Status | 'no connection';
}

/** Starts a load. It calls `begin` for each call, and the result of that when the call ends. */
export type Load = (world: World, begin: () => (status: Call['status']) => void) => void;

/** A share of the capacity, which may depend on the time. */
type Rate = number | ((now: number) => number);

/** Starts `load`. Returns a function that yields its figures for a span of time, once the world has run. */
export function observe(world: World, load: Load) {
  const all: Call[] = [];
  load(world, () => {
    const at = world.now;
    return (status) => all.push({ at, status, ms: world.now - at });
  });
  return (from = 0, to = END) => {
    const calls = all.filter(({ at }) => at >= from && at < to);
    const share = (...statuses: Call['status'][]) =>
      calls.filter(({ status }) => statuses.includes(status)).length / calls.length;
    const served = all.filter(({ status, at, ms }) => status === 200 && at + ms >= from && at + ms < to);
    return {
      ok: share(200),
      answered: share(200, 503),
      goodput: served.length / (to - from) / CAPACITY,
      p99: new Uint32Array(calls.map(({ ms }) => ms)).sort()[Math.floor(0.99 * calls.length)] ?? NaN,
    };
  };
}

/** A Poisson process. */
function arrivals(world: World, rate: Rate, arrive: () => void): void {
  let due = 0;
  const next = () => {
    const perMs = CAPACITY * (typeof rate === 'number' ? rate : rate(world.now));
    for (; due <= world.now; due += -Math.log(1 - world.random.next()) / perMs) arrive();
    if (due < END) world.after(due - world.now, next);
  };
  next();
}

/** A pool of up to `size` connections, of which `open` exist at first. It closes a connection that times out. */
export function pool(
  rate: Rate,
  options: RequestOptions & { size?: number; open?: number; tokens?: number } = {},
): Load {
  return (world, begin) => {
    const { size = 1_000, open = 64, tokens } = options;
    let [idle, busy] = [open, 0];
    arrivals(world, rate, () => {
      const end = begin();
      if (busy >= size) return end('no connection');
      const isNew = idle === 0;
      busy += 1;
      if (!isNew) idle -= 1;
      const done = (status: Status) => {
        busy -= 1;
        if (status !== 'timeout') idle += 1;
        end(status);
      };
      world.send(tokens ? { ...options, token: `${world.random.below(tokens)}` } : options, done, isNew);
    });
  };
}

/** Each sends its next request as soon as it has any response. */
export function workers(count: number, options: RequestOptions = {}): Load {
  return (world, begin) => {
    const next = () => {
      const end = begin();
      world.send(options, (status) => {
        end(status);
        if (world.now < END) next();
      });
    };
    for (let at = 0; at < count; at += 1) next();
  };
}

/** With `isNew`, each request opens a connection. */
export function burst(count: number, time = 0, options: RequestOptions & { isNew?: boolean } = {}): Load {
  return (world, begin) => {
    for (let at = 0; at < count; at += 1)
      world.after(time, () => world.send(options, begin(), options.isNew));
  };
}

/** Instances of our client, which share `rate`. */
export function clients(count: number, rate: number): Load {
  return (world, begin) => {
    for (let at = 0; at < count; at += 1) {
      const client = new Client(world);
      arrivals(world, rate / count, () => client.call(begin()));
    }
  };
}

interface ClientCall {
  readonly deadline: number;
  readonly end: (status: Status) => void;
  round: number;
  failure: 503 | 520;
}

/** A sketch of clients/js/src: its concurrency limit, its retry budget, and the margin that keeps late calls from being sent. */
class Client {
  readonly #world: World;
  readonly #fresh: ClientCall[] = [];
  readonly #retries: ClientCall[] = [];
  #limit = 512;
  #running = 0;
  #budget = 10;

  constructor(world: World) {
    this.#world = world;
  }

  call(end: ClientCall['end']): void {
    this.#enqueue(this.#fresh, { deadline: this.#world.now + 5_000, end, round: 0, failure: 503 });
  }

  #enqueue(queue: ClientCall[], call: ClientCall): void {
    queue.push(call);
    this.#pump();
  }

  #pump(): void {
    while (this.#running < this.#limit) {
      const call = this.#retries.shift() ?? this.#fresh.shift();
      if (call === undefined) return;
      if (call.deadline - this.#world.now < (call.failure === 520 ? 50 : 1_250)) call.end(call.failure);
      else this.#attempt(call);
    }
  }

  #attempt(call: ClientCall): void {
    const world = this.#world;
    const timeout = Math.min(call.deadline - world.now, (500 + 10 * world.cluster.rttMs) * 2 ** call.round);
    this.#running += 1;
    world.send({ timeout, isBatched: true }, (status) => {
      this.#running -= 1;
      if (status === 200) {
        this.#limit = Math.min(512, this.#limit + 1 / 4);
        this.#budget = Math.min(10, this.#budget + 0.1);
        call.end(200);
      } else this.#retry(call, status);
      this.#pump();
    });
  }

  #retry(call: ClientCall, status: Status): void {
    if (status === 503) {
      this.#limit = Math.max(8, this.#limit - 1);
      if (this.#budget < 1) return void call.end(call.failure);
      this.#budget -= 1;
    } else call.failure = 520;
    const backoff = this.#world.random.between(0, 20 * 2 ** call.round++);
    this.#world.after(backoff, () => this.#enqueue(this.#retries, call));
  }
}

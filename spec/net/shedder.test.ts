import test from 'ava';
import {
  MAX_PIPELINED,
  RANKS,
  SHED_CALLERS,
  SHED_GRACE,
  SHED_RECONNECTS,
  SHED_WARM_UP,
  SHED_WINDOW_MS,
} from '../../src/limits.ts';
import type { Holder } from '../../src/net/pool.ts';
import { type Conditions, type SheddableCaller, Shedder } from '../../src/net/shedder.ts';

const [A, B] = ['a', 'b'].map((name): Holder => ({ name, rank: RANKS.global })) as [Holder, Holder];
/** Requests per millisecond. */
const CAPACITY = 5;
const TIMEOUT_MS = 250;

interface Waiting {
  readonly token: Holder;
  readonly caller: SheddableCaller;
  readonly since: number;
}

/** A first-in, first-out server in virtual time. A rejection costs it a fifth of a request. */
class Model {
  /** The connections in the kernel. */
  readonly kernel = { age: 0, drops: 0 };
  #collectedAt = -Infinity;
  readonly shedder = new Shedder(
    { backlogAge: () => this.kernel.age, drop: () => void this.kernel.drops++ },
    undefined,
    () => this.#collectedAt,
  );
  conditions: Conditions = { isCpuBound: true, travelMs: 0 };
  capacity = CAPACITY;
  /** The least time that a request takes. */
  latency = 0;
  timeout = TIMEOUT_MS;
  readonly queue: Waiting[] = [];
  #now = 0;
  #budget = 0;
  #counts = new Map<Holder, { ok: number; shed: number; late: number }>();

  /** A node that has been running for a while. */
  static warm(): Model {
    const model = new Model();
    model.offer(1_000 + SHED_WARM_UP.ms, 2);
    return model;
  }

  /** Notes that a full garbage collection starts. */
  collect(): void {
    this.#collectedAt = this.#now;
  }

  send(count: number, token = A, caller?: SheddableCaller): void {
    const since = this.#now;
    const isLate = () => this.#now - since > this.timeout;
    for (let sent = 0; sent < count; sent += 1) {
      const own = {
        get isAbandoned() {
          return isLate();
        },
      };
      const waiting = { token, caller: caller ?? own, since };
      if (this.shedder.admit(token, waiting.caller)) this.queue.push(waiting);
      else {
        this.of(token).shed += 1;
        this.#budget -= 0.2;
      }
    }
  }

  /** Calls `each` every millisecond, and returns what became of token A's requests meanwhile. */
  run(ms: number, each = () => {}) {
    this.#counts = new Map();
    for (const end = this.#now + ms; this.#now < end; this.#now += 1) {
      each();
      this.#budget = Math.min(this.#budget, 1) + this.capacity;
      while (this.#budget >= 1 && this.#now - (this.queue[0]?.since ?? Infinity) >= this.latency) {
        const { token, caller, since } = this.queue.shift() as Waiting;
        const isLate = this.#now - since > this.timeout;
        this.shedder.release(token, caller);
        this.of(token)[isLate ? 'late' : 'ok'] += 1;
        this.#budget -= 1;
      }
      if (this.#now % 10 === 0) this.shedder.tick(this.#now, () => this.conditions);
    }
    return this.of(A);
  }

  offer(ms: number, rate: number) {
    return this.run(ms, () => this.send(rate));
  }

  of(token: Holder) {
    const counts = this.#counts.get(token) ?? { ok: 0, shed: 0, late: 0 };
    this.#counts.set(token, counts);
    return counts;
  }
}

for (const capacity of [1, 5])
  test(`at twice a capacity of ${capacity},000/s, requests are answered in time, and service returns to normal`, (t) => {
    const model = Model.warm();
    model.capacity = capacity;
    model.offer(2_000, capacity);
    const { ok, shed, late } = model.offer(10_000, 2 * capacity);
    t.true(ok >= 0.6 * capacity * 10_000, `${ok} succeeded`);
    t.true(late <= 0.05 * (ok + shed + late), `${late} were late`);
    model.capacity = 2 * capacity;
    model.offer(2_000, capacity);
    t.false(model.shedder.isShedding);
    t.like(model.offer(1_000, capacity), { shed: 0, late: 0 });
  });

test('a burst that drains is not shed, nor are the requests behind it', (t) => {
  const model = Model.warm();
  model.send(5_000);
  t.is(model.offer(6_000, 4).shed, 0);
  t.is(model.offer(200, 3 * CAPACITY).shed + model.offer(3_000, 4).shed, 0);
});

for (const ms of [150, 400, 2_000])
  test(`the backlog of a pause of ${ms} ms is not shed`, (t) => {
    const model = Model.warm();
    model.capacity = 0;
    const during = model.offer(ms, 4);
    model.capacity = CAPACITY;
    t.is(during.shed + model.offer(5 * ms, 4).shed, 0);
  });

for (const [who, age] of [
  ['this node', SHED_RECONNECTS.dropMs],
  ['the leader', 0],
] as const)
  test(`nothing is shed at half the capacity while a full collection slows down ${who}, even if clients give up`, (t) => {
    const model = Model.warm();
    if (who === 'this node') model.collect();
    [model.capacity, model.kernel.age] = [0.2, age];
    const during = model.offer(800, 2);
    [model.capacity, model.kernel.age] = [CAPACITY, 0];
    t.true(during.late > 0);
    t.deepEqual([during.shed, model.offer(2_000, 2).shed], [0, 0]);
  });

test('connections that wait to be accepted may hide more load, unless a collection explains them', (t) => {
  const model = Model.warm();
  model.collect();
  model.offer(1_000, 2);
  [model.capacity, model.kernel.age] = [0.2, SHED_RECONNECTS.dropMs];
  t.true(model.offer(TIMEOUT_MS + 100, 2).shed > 0);
});

test('a collection does not delay shedding if the load has grown too', (t) => {
  const model = Model.warm();
  model.collect();
  t.true(model.offer(700, 2 * CAPACITY).shed > 0);
});

test('a load that has grown by half gets no time to catch up', (t) => {
  const model = Model.warm();
  model.capacity = 2;
  t.true(model.offer(1_000, 3).shed > 0);
});

const BEFORE_SLOWDOWN: Record<string, (model: Model) => void> = {
  'its load had just dipped': (model) => model.offer(SHED_WINDOW_MS + 10, 1),
  'connections wait briefly to be accepted': (model) => {
    model.kernel.age = SHED_RECONNECTS.acceptMs;
  },
  'the collection began while it was still keeping up': (model) => {
    model.collect();
    model.offer(SHED_WINDOW_MS + 10, 2);
    model.kernel.age = SHED_RECONNECTS.dropMs;
  },
  'its leader is far away': (model) => {
    [model.conditions, model.latency] = [{ isCpuBound: true, travelMs: 150 }, 150];
    model.offer(2 * SHED_GRACE.ms, 2);
  },
};

for (const [name, prepare] of Object.entries(BEFORE_SLOWDOWN))
  test(`a node gets time to catch up even if ${name}`, (t) => {
    const model = Model.warm();
    prepare(model);
    model.capacity = 0.2;
    t.is(model.offer(800, 2).shed, 0);
  });

test('a node that has long been behind with its connections gets no time to catch up', (t) => {
  const model = Model.warm();
  model.kernel.age = SHED_RECONNECTS.acceptMs;
  model.offer(SHED_GRACE.ms, 2);
  model.capacity = 0.2;
  t.true(model.offer(TIMEOUT_MS + 100, 2).shed > 0);
});

test('a node that has lost capacity for good sheds, although its load has not grown', (t) => {
  const model = Model.warm();
  model.capacity = 1;
  t.true(model.offer(2_000, 2).shed > 0);
  model.offer(2_000, 2);
  t.is(model.offer(2_000, 2).late, 0);
});

test('a node that is still compiling its code sheds nothing, even if it was idle for long', (t) => {
  const model = new Model();
  model.run(2 * SHED_WARM_UP.ms);
  model.capacity = 2;
  t.is(model.offer(SHED_WARM_UP.ms, 3).shed, 0);
  t.true(model.offer(2_000, 3).shed > 0);
});

for (const [clients, pipeline] of [
  [512, 1],
  [64, 256],
] as const)
  test(`${clients} clients that wait for ${pipeline} replies each are not shed, however slow the node is`, (t) => {
    const model = Model.warm();
    Object.assign(model, { capacity: 1, timeout: Infinity });
    const callers = Array.from({ length: clients }, () => ({ isAbandoned: false }));
    let turn = 0;
    const refill = () => {
      for (let count = model.queue.length; count < clients * pipeline; count += 1)
        model.send(1, A, callers[turn++ % clients]);
    };
    t.is(model.run(5_000, refill).shed, 0);
  });

/** Returns a function that refills `count` endless pipelines of a token, as far as they have room. */
function pipelines(model: Model, token: Holder, count: number): () => void {
  const callers = Array.from({ length: count }, () => ({ isAbandoned: false }));
  return () => {
    const inFlight = Map.groupBy(model.queue, ({ caller }) => caller);
    for (const caller of callers) {
      let own = inFlight.get(caller)?.length ?? 0;
      while (own++ < MAX_PIPELINED && model.shedder.hasRoom(token, caller)) model.send(1, token, caller);
    }
  };
}

test('long pipelines use the whole capacity, but keep no request waiting for long', (t) => {
  const model = Model.warm();
  const refill = pipelines(model, A, 60);
  model.run(500, refill);
  const { ok, shed, late } = model.run(2_000, refill);
  t.deepEqual([shed, late], [0, 0]);
  t.true(ok >= 0.99 * CAPACITY * 2_000, `${ok} succeeded`);
});

test("one connection gets its token's share beside many pipelines of another", (t) => {
  const model = Object.assign(Model.warm(), { timeout: Infinity });
  const refills = [pipelines(model, B, 100), pipelines(model, A, 1)];
  const { ok } = model.run(3_000, () => refills.map((refill) => refill()));
  t.true(ok >= 0.25 * CAPACITY * 3_000, `${ok} succeeded`);
});

test('after an idle time, one pipeline fills the limit, but another can still start', (t) => {
  const model = Object.assign(Model.warm(), { conditions: { isCpuBound: false, travelMs: 0 } });
  model.offer(2_000, 1);
  model.run(10);
  for (let count = 0; count < 2; count += 1) pipelines(model, A, 1)();
  t.is(model.queue.length, 1.5 * MAX_PIPELINED);
});

test('a burst that fills the limit briefly does not saturate a node', (t) => {
  const model = Model.warm();
  const refill = pipelines(model, A, 8);
  model.run(400, () => {
    refill();
    if (model.shedder.isSaturated) t.fail();
  });
  model.run(1_000, refill);
  t.true(model.shedder.isSaturated);
  model.offer(1_000, 1);
  t.false(model.shedder.isSaturated);
});

test('a node is saturated only if it is short of CPU, and has compiled its code', (t) => {
  const [cold, busy, idle] = [new Model(), Model.warm(), Model.warm()];
  idle.conditions = { isCpuBound: false, travelMs: 0 };
  for (const model of [cold, busy, idle]) model.run(1_000, pipelines(model, A, 60));
  t.deepEqual(
    [cold, busy, idle].map(({ shedder }) => shedder.isSaturated),
    [false, true, false],
  );
});

test('pipelines are not held back by the wait for distant nodes or a disk', (t) => {
  for (const conditions of [
    { isCpuBound: true, travelMs: 300 },
    { isCpuBound: false, travelMs: 0 },
  ]) {
    const model = Object.assign(Model.warm(), { conditions, latency: 300, timeout: Infinity });
    const refill = pipelines(model, A, 10);
    model.run(5_000, refill);
    const { ok } = model.run(2_000, refill);
    t.true(ok >= 0.9 * CAPACITY * 2_000, `${ok} succeeded`);
  }
});

test('waiting for distant nodes, a disk or a majority is not overload', (t) => {
  for (const conditions of [
    { isCpuBound: true, travelMs: 600 },
    { isCpuBound: false, travelMs: 0 },
  ]) {
    const model = Object.assign(Model.warm(), { conditions, latency: 600 });
    t.is(model.offer(5_000, 3).shed, 0);
  }
});

test('a busy token does not take the share of another', (t) => {
  const model = Model.warm();
  const both = () => {
    model.send(10, B);
    model.send(1, A);
  };
  t.is(model.run(3_000, both).shed, 0);
  t.like(model.run(2_000, both), { shed: 0, late: 0 });
  t.true(model.of(B).ok >= 2 * 2_000, 'the busy token gets the rest');
});

test('a token is light only while it sends far less than the others', (t) => {
  const model = Model.warm();
  const light = () => [A, B, null].map((token) => model.shedder.isLight(token));
  t.deepEqual(light(), [false, true, false]);
  const both = (ofB: number) => () => [model.send(9), model.send(ofB, B)];
  model.run(300, both(1));
  t.deepEqual(light(), [false, true, false]);
  model.send(2_000, B);
  t.deepEqual(light(), [false, false, false]);
  model.run(300, both(6));
  t.deepEqual(light(), [false, false, false]);
});

test('clients that retry at once leave the node time for requests', (t) => {
  const model = Model.warm();
  // Those of an earlier overload have given up, but these wait.
  model.offer(3_000, 3 * CAPACITY);
  model.offer(4_000, 1);
  model.timeout = Infinity;
  model.offer(5_000, 6 * CAPACITY);
  t.true(model.offer(2_000, 6 * CAPACITY).shed <= 0.81 * 6 * CAPACITY * 2_000);
});

test('so they do if a client half-closes its connection now and then', (t) => {
  const model = Model.warm();
  model.timeout = Infinity;
  const halfClosed = { destroyed: false, readableEnded: true };
  for (let second = 0; second < 6; second += 1) {
    model.send(1, A, halfClosed);
    model.offer(1_000, 6 * CAPACITY);
  }
  t.true(model.offer(2_000, 6 * CAPACITY).shed <= 0.81 * 6 * CAPACITY * 2_000);
});

test('if clients give up, a node that must shed most requests still admits only what it serves in time', (t) => {
  const model = Model.warm();
  model.offer(4_000, 3 * CAPACITY);
  const { ok, late } = model.offer(20_000, 3 * CAPACITY);
  t.is(late, 0);
  t.true(ok >= 0.45 * CAPACITY * 20_000, `${ok} succeeded`);
});

test('even if clients give up, a node admits at least one request in 20', (t) => {
  const model = Model.warm();
  model.offer(3_000, 6 * CAPACITY);
  t.true(model.offer(2_000, 6 * CAPACITY).shed <= 0.95 * 6 * CAPACITY * 2_000);
});

test('a backlog of connections is overload only once their clients give up', (t) => {
  const model = Model.warm();
  model.kernel.age = 500;
  model.offer(500, 4);
  t.false(model.shedder.isShedding);
  t.is(model.kernel.drops, 0);
  model.run(200, () => {
    const caller = { isAbandoned: true };
    if (model.shedder.admit(A, caller)) model.shedder.release(A, caller);
  });
  t.true(model.shedder.isShedding);
  t.true(model.kernel.drops > 0);
  t.false(model.shedder.admit(A, { isAbandoned: true }), 'its client has disconnected');
  t.true(model.shedder.admit(A, { isAbandoned: false }));
});

test('a reconnect storm is noticed as soon as clients give up, even if it keeps every request from ending', (t) => {
  const model = Model.warm();
  model.kernel.age = SHED_RECONNECTS.acceptMs;
  model.capacity = 0;
  t.is(model.offer(TIMEOUT_MS, 2 * CAPACITY).shed, 0);
  t.true(model.offer(20, 2 * CAPACITY).shed > 0);
});

test('requests that wait to be parsed count as backlog', (t) => {
  const model = Model.warm();
  model.shedder.queued = () => 3_000;
  t.true(model.offer(1_000, CAPACITY).shed > 0);
});

test('an overloaded node admits few requests while connections wait to be accepted', (t) => {
  const model = Model.warm();
  model.offer(3_000, 2 * CAPACITY);
  t.true(model.queue.length > SHED_CALLERS.always);
  model.kernel.age = SHED_RECONNECTS.acceptMs;
  model.capacity = CAPACITY / 2;
  model.offer(500, CAPACITY);
  t.true(model.queue.length <= SHED_CALLERS.accepting, `${model.queue.length} are in flight`);
});

test('a short lull does not end an overload, or its return would start another reconnect storm', (t) => {
  const model = Model.warm();
  model.offer(3_000, 2 * CAPACITY);
  model.offer(1_000, CAPACITY / 2);
  t.true(model.shedder.isShedding);
});

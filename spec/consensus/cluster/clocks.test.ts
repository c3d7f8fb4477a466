import test from 'ava';
import { TICK_MS } from '../../../src/base/limits.ts';
import { ClusterClock } from '../../../src/consensus/cluster/clocks.ts';
import { EventQueue } from '../../simulation/agenda.ts';

const EPOCH = 1_700_000_000_000;
const HOUR = 3_600_000;

interface Machine {
  /** In milliseconds: how far the wall clock is ahead, and how much time the monotonic clock has missed. */
  error: number;
  missed: number;
  /** The latency of each message to this machine, in milliseconds. */
  delay: number;
  clock: ClusterClock | null;
}

/** Machines whose wall clocks are ahead by `errors` milliseconds. Those in `down` are not started. */
class Clocks {
  readonly machines: Machine[];
  readonly log: string[] = [];
  readonly jumps: string[] = [];
  readonly #agenda = new EventQueue();

  constructor(errors: readonly number[], { down = [] as number[], delay = 1 } = {}) {
    this.machines = errors.map((error) => ({ error, missed: 0, delay, clock: null }));
    for (const node of errors.keys()) if (!down.includes(node)) this.start(node);
  }

  at(node: number): Machine {
    return this.machines[node] as Machine;
  }

  start(node: number): void {
    const machine = this.at(node);
    const names = this.machines.map((_, at) => `${at}`);
    machine.clock = new ClusterClock({
      wall: () => Math.floor(EPOCH + this.#agenda.now + machine.error),
      monotonic: () => this.#agenda.now - machine.missed,
      earliest: EPOCH - 1_000 * HOUR,
      self: () => `${node}`,
      voters: () => names,
      linked: () => new Set(names.filter((name) => this.at(Number(name)).clock !== null)),
      send: (to, message) => {
        const { clock, delay } = this.at(Number(to));
        this.#agenda.after(delay, () => clock?.receive(`${node}`, message));
      },
      synchronized: () => {},
      failed: (reason) => this.log.push(`${node}: ${reason}`),
      jumped: (by) => this.jumps.push(`${node}: ${Math.round(by / HOUR)} h`),
      wrong: (offset) => this.log.push(`${node} is off by ${Math.round(offset / 1_000)} s`),
    });
    for (const { clock } of this.machines) clock?.peersChanged();
  }

  stop(node: number): void {
    this.at(node).clock = null;
    for (const { clock } of this.machines) clock?.peersChanged();
  }

  /** Advances time. Returns the largest error that any synchronized node had along the way. */
  run(milliseconds: number): number {
    let worst = 0;
    for (let passed = 0; passed < milliseconds; passed += TICK_MS) {
      this.#agenda.runUntil(this.#agenda.now + TICK_MS);
      for (const { clock } of this.machines) clock?.tick();
      worst = Math.max(worst, ...this.errors.map((error) => Math.abs(error ?? 0)));
    }
    return worst;
  }

  /** Each node's cluster time minus the true time, rounded to 10 ms; null if it is down or not synchronized. */
  get errors(): (number | null)[] {
    return this.machines.map(({ clock }) =>
      clock?.isSynchronized ? 10 * Math.round((clock.now - EPOCH - this.#agenda.now) / 10) + 0 : null,
    );
  }
}

for (const [errors, expected] of [
  [[70], [70]],
  [
    [0, HOUR, 0],
    [0, 0, 0],
  ],
  [
    [-HOUR, 0, 0],
    [0, 0, 0],
  ],
  [
    [0, 5_000, 9_000],
    [5_000, 5_000, 5_000],
  ],
  [
    [0, 0, 0, HOUR],
    [0, 0, 0, 0],
  ],
  [
    [HOUR, HOUR, 0, 0, 0],
    [0, 0, 0, 0, 0],
  ],
  [
    [0, HOUR],
    [null, null],
  ],
  [
    [0, 0, HOUR, HOUR],
    [null, null, null, null],
  ],
] as const) {
  test(`nodes that start with clock errors of ${errors.join(', ')} ms end up with ${expected.map(String).join(', ')}`, (t) => {
    const clocks = new Clocks(errors);
    clocks.run(3_000);
    t.deepEqual(clocks.errors, [...expected]);
  });
}

for (const [size, down] of [
  [2, []],
  [3, []],
  [3, [2]],
  [4, []],
  [4, [3]],
  [5, [3, 4]],
] as const) {
  test(`with ${size - down.length} of ${size} nodes up, stepping, correcting or restarting one clock does not move cluster time`, (t) => {
    for (const step of [HOUR, -HOUR, 300, -60]) {
      const clocks = new Clocks(new Array(size).fill(0), { down: [...down] });
      clocks.run(1_000);
      clocks.at(0).error = step;
      const stepped = clocks.run(3_000);
      clocks.stop(0);
      clocks.start(0);
      const restarted = clocks.run(3_000);
      clocks.at(0).error = 0;
      t.deepEqual([stepped, restarted, clocks.run(3_000)], [0, 0, 0], `a step of ${step} ms`);
      t.is(clocks.errors.filter((error) => error === 0).length, size - down.length);
    }
  });
}

test('cluster time follows a majority of clocks that step forward or back', (t) => {
  for (const errors of [[0], [0, 0], [0, 0, 0], [0, 0, 0, 0, 0]]) {
    const clocks = new Clocks(errors);
    for (const step of [0, HOUR, -HOUR, 0]) {
      for (const machine of clocks.machines.slice(0, errors.length / 2 + 1)) machine.error = step;
      clocks.run(2_500);
      t.deepEqual(new Set(clocks.errors), new Set([step]));
    }
  }
});

test('two clocks that are both wrong for less than one round do not move cluster time', (t) => {
  const clocks = new Clocks([HOUR, 0, 0]);
  clocks.run(2_000);
  clocks.at(1).error = HOUR;
  const together = clocks.run(100);
  clocks.at(0).error = 0;
  t.deepEqual([together, clocks.run(3_000)], [0, 0]);
});

test('a delay is not mistaken for skew, and slow replies are not used to synchronize', (t) => {
  const clocks = new Clocks([0, 0, 0], { down: [2], delay: 7_000 });
  clocks.run(20_000);
  t.deepEqual(clocks.errors, [null, null, null]);
  t.regex(String(clocks.log[0]), /too few nodes answered a clock probe within 500 ms/);
  clocks.at(0).delay = 400;
  clocks.at(1).delay = 1;
  t.is(clocks.run(3_000), 0);
  clocks.at(0).delay = 7_000;
  t.is(clocks.run(20_000), 0);
  t.deepEqual(clocks.errors, [0, 0, null]);
});

test('only a later probe of the wall clocks shows that they were set back', (t) => {
  const clocks = new Clocks([0, 0, 0]);
  clocks.run(2_500);
  const clock = clocks.at(0).clock as ClusterClock;
  const passed = { time: clock.now + HOUR / 2 };
  for (const node of [1, 2]) clocks.at(node).error = HOUR;
  // This node's last round shows the old wall clocks. In the next one, its peers still share its cluster time.
  for (let left = 3_000; left > 0; left -= TICK_MS, clocks.run(TICK_MS)) t.false(clock.isSetBackFrom(passed));
  for (const node of [1, 2]) clocks.at(node).error = 0;
  clocks.run(1_100);
  t.true(clock.isSetBackFrom(passed));
});

test('a step back is recognized even if one of the clocks that made it is down', (t) => {
  const clocks = new Clocks([0, 0, 0]);
  clocks.run(2_000);
  const clock = clocks.at(0).clock as ClusterClock;
  const passed = { time: clock.now };
  for (const node of [0, 1]) clocks.at(node).error = -HOUR;
  clocks.run(3_000);
  clocks.stop(1);
  t.false(clock.isSetBackFrom(passed));
  clocks.run(3_100);
  t.true(clock.isSetBackFrom(passed));
});

test('a large cluster accepts longer round trips', (t) => {
  const clocks = new Clocks(new Array(25).fill(0), { delay: 500 });
  clocks.run(3_000);
  t.deepEqual(new Set(clocks.errors), new Set([0]));
});

test('two starting nodes whose clocks disagree stay unsynchronized until a third node breaks the tie', (t) => {
  const clocks = new Clocks([0, HOUR, 0], { down: [2] });
  clocks.run(5_000);
  t.true(clocks.at(0).clock?.hasFailed);
  t.deepEqual(
    clocks.log,
    [0, 1].map(
      (node) => `${node}: cannot find a majority of nodes whose clocks are within 500 ms of each other`,
    ),
  );
  clocks.start(2);
  clocks.run(1_000);
  t.deepEqual(clocks.errors, [0, 0, 0]);
  t.false(clocks.at(0).clock?.hasFailed);
});

test('a node whose monotonic clock stopped immediately becomes unsynchronized, and then catches up', (t) => {
  const clocks = new Clocks([0, 0, 0]);
  clocks.run(1_000);
  clocks.at(0).missed = HOUR;
  t.deepEqual(clocks.errors, [null, 0, 0]);
  t.is(clocks.run(1_000), 0);
  t.deepEqual(clocks.errors, [0, 0, 0]);
});

test('a node whose clocks jump together immediately becomes unsynchronized, and then catches up', (t) => {
  for (const jump of [HOUR, 3_000, -HOUR]) {
    const clocks = new Clocks([0, 0, 0]);
    clocks.run(1_000);
    Object.assign(clocks.at(0), { missed: -jump, error: jump });
    t.deepEqual(clocks.errors, [null, 0, 0], `a jump of ${jump} ms`);
    t.is(clocks.run(1_000), 0);
    t.deepEqual(clocks.errors, [0, 0, 0]);
  }
});

test('a node that was paused with both of its clocks becomes unsynchronized once its links close', (t) => {
  const clocks = new Clocks([0, 0, 0]);
  clocks.run(1_000);
  const { clock } = clocks.at(0);
  for (const node of [1, 2]) clocks.stop(node);
  Object.assign(clocks.at(0), { missed: HOUR, error: -HOUR });
  t.deepEqual([clock?.isSynchronized, clock?.isSet], [false, true]);
});

test('a wrong clock is reported once each time it diverges from cluster time', (t) => {
  const clocks = new Clocks([0, 0, 0]);
  for (const error of [0, HOUR, 510, 490, 510, 0, -7_000]) {
    clocks.at(1).error = error;
    clocks.run(2_000);
  }
  t.deepEqual(clocks.log, ['1 is off by 3600 s', '1 is off by -7 s']);
});

test('a starting node with a wrong clock neither confirms nor adopts the time of a node that was suspended', (t) => {
  const clocks = new Clocks([0, 0, 0], { down: [2] });
  clocks.run(1_000);
  clocks.stop(1);
  clocks.at(0).missed = 5_000;
  clocks.at(1).error = -HOUR;
  clocks.start(1);
  t.is(clocks.run(3_000), 0);
  clocks.start(2);
  t.is(clocks.run(2_000), 0);
  t.deepEqual(clocks.errors, [0, 0, 0]);
});

test('two of five clocks can step at once while two other nodes are down', (t) => {
  const clocks = new Clocks([0, 0, 0, 0, 0], { down: [3, 4] });
  clocks.run(1_000);
  for (const node of [0, 1]) clocks.at(node).error = HOUR;
  t.is(clocks.run(100), 0);
  t.deepEqual(clocks.errors, [0, 0, 0, null, null]);
});

test('a node whose clock stepped while it was alone is confirmed by a starting node with a correct clock', (t) => {
  const clocks = new Clocks([0, 0, 0], { down: [2] });
  clocks.run(1_000);
  clocks.stop(1);
  clocks.at(0).error = HOUR;
  clocks.run(1_000);
  clocks.start(1);
  t.is(clocks.run(1_000), 0);
  t.deepEqual(clocks.errors, [0, 0, null]);
});

test('a node with a correct clock adds no error when it adopts the time over a slow link', (t) => {
  const clocks = new Clocks([0, -HOUR, 0], { down: [1] });
  clocks.run(1_000);
  clocks.at(1).delay = 440;
  clocks.start(1);
  clocks.run(500);
  for (const node of [0, 2]) clocks.stop(node);
  [clocks.at(1).delay, clocks.at(2).delay] = [1, 440];
  clocks.start(2);
  clocks.run(1_000);
  t.deepEqual(clocks.errors, [null, -220, -220]);
});

test('cluster time does not follow a majority of clocks that are reset to 1970', (t) => {
  for (const errors of [[-EPOCH], [-EPOCH, 30_000 - EPOCH, 0], [-EPOCH, -EPOCH, -EPOCH]]) {
    const clocks = new Clocks(errors.map(() => 0));
    clocks.run(1_000);
    for (const [node, error] of errors.entries()) clocks.at(node).error = error;
    t.is(clocks.run(5_000), 0);
    t.deepEqual(new Set(clocks.errors), new Set([0]));
  }
});

test('nodes that reboot at 1970 adopt the time of the one that kept running', (t) => {
  const clocks = new Clocks([0, 0, 0]);
  clocks.run(1_000);
  for (const node of [0, 1]) clocks.stop(node);
  for (const node of [0, 1]) {
    clocks.at(node).error = -EPOCH;
    clocks.start(node);
  }
  t.is(clocks.run(5_000), 0);
  t.deepEqual(clocks.errors, [0, 0, 0]);
});

test('nodes that all boot at 1970 have no cluster time until their clocks are set', (t) => {
  for (const errors of [[-EPOCH], [-EPOCH, -EPOCH, -EPOCH]]) {
    const clocks = new Clocks(errors);
    clocks.run(3_000);
    t.deepEqual(new Set(clocks.errors), new Set([null]));
    t.regex(clocks.log[0] ?? '', /^0: too many clocks have not been set/);
    for (const machine of clocks.machines) machine.error = 0;
    t.is(clocks.run(3_000), 0);
    t.deepEqual(new Set(clocks.errors), new Set([0]));
  }
});

test('every node reports a jump of cluster time, but not the step of a single clock', (t) => {
  const clocks = new Clocks([0, 0, 0]);
  clocks.run(1_000);
  clocks.at(0).error = HOUR;
  clocks.run(3_000);
  t.deepEqual(clocks.jumps, []);
  clocks.at(1).error = HOUR;
  clocks.run(3_000);
  t.deepEqual(clocks.jumps.splice(0).sort(), ['0: 1 h', '1: 1 h', '2: 1 h']);
  for (const machine of clocks.machines) machine.error = 0;
  clocks.run(3_000);
  t.deepEqual(clocks.jumps.sort(), ['0: -1 h', '1: -1 h', '2: -1 h']);
});

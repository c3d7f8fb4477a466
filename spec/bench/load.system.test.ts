import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { alternate } from '../../bench/load/alternate.ts';
import { closedLoop, meanwhile } from '../../bench/load/closed-loop.ts';
import { Gaps } from '../../bench/load/gaps.ts';
import { Durations } from '../../bench/load/histogram.ts';
import { type LoadTime, medianRatio, merge, perSecond, ratioOf } from '../../bench/load/measured.ts';
import { Progress } from '../../bench/report/progress.ts';
import { anonymousOf, cpuOf, peakRssOf, rssOf, writtenBy } from '../../testbed/process-stats.ts';
import { NotStarted, requireDisk, withResource } from '../../testbed/resources.ts';

const cpu = () => ({ servers: 0, generator: 0 });

test("a closed loop measures its workers' operations, excluding the warm-up", async (t) => {
  let done = 0;
  const work = async () => {
    await pause(5);
    done += 1;
  };
  const { operations, durations, seconds } = await closedLoop([work, work], {
    seconds: 0.2,
    warmUp: 0.1,
    cpu,
  });
  t.true(operations > 0 && operations < done, `${operations} of ${done}`);
  t.true(durations.at(50) >= 4);
  t.true(seconds >= 0.19);
});

test('a round that is shorter than an operation still measures one per worker', async (t) => {
  const work = () => pause(50);
  const { operations } = await closedLoop([work, work], { seconds: 0.001, warmUp: 0.001, cpu });
  t.true(operations >= 2);
});

test('a failing worker stops the loop immediately and aborts the accompanying task', async (t) => {
  const failing = () => Promise.reject(new Error('failed'));
  await t.throwsAsync(closedLoop([failing], { seconds: 60, warmUp: 0, cpu }), { message: 'failed' });
  let isAborted = false;
  const use = async (signal: AbortSignal) => {
    signal.addEventListener('abort', () => {
      isAborted = true;
    });
    return new Promise(() => {});
  };
  await t.throwsAsync(meanwhile([failing], use), { message: 'failed' });
  t.true(isAborted);
});

test('loads alternate in reversing order, and the first round is discarded', async (t) => {
  const done: string[] = [];
  const load = (name: string) => {
    const work = () => pause(1, done.push(name));
    return { name, pids: [], load: { measure: (time: LoadTime) => closedLoop([work], time) } };
  };
  const rounds = { seconds: 0.08, warmUp: 0, rounds: 4 };
  const measured = await alternate([load('a'), load('b')], rounds, new Progress());
  const turns = done.filter((name, index) => name !== done[index - 1]);
  // b a, a b, b a, a b, b a
  t.deepEqual(turns, ['b', 'a', 'b', 'a', 'b', 'a']);
  for (const [index, { seconds, operations, parts }] of measured.entries()) {
    const all = done.filter((name) => name === 'ab'[index]).length;
    t.true(operations > 0 && operations < all, `${operations} of ${all}, which include the discarded round`);
    t.is(parts.length, 4);
    t.true(seconds >= 0.075, 'the total of four rounds');
  }
});

test('a ratio covers all rounds, and reports the lowest and highest round', (t) => {
  const part = (operations: number) => ({
    ...{ operations, seconds: 1, durations: new Durations() },
    cpu: { servers: 0, generator: 0 },
  });
  const ratio = ratioOf(perSecond, merge([part(10), part(30)]), merge([part(20), part(20)]));
  t.deepEqual(ratio, { value: 1, spread: [0.5, 1.5] });
});

test('two versions are compared by the median of their pairs, without those that lack a figure', (t) => {
  t.deepEqual(medianRatio(Number, [90, 10, 4], [10, 20, 4]), { value: 1, spread: [0.5, 9] });
  t.deepEqual(medianRatio(Number, [1, Number.NaN, 3], [1, 1, 1]), { value: 2, spread: [1, 3] });
  t.is(medianRatio(Number, [0], [0]), null);
});

test('merging measurements adds them up', (t) => {
  const part = (ms: number) => {
    const durations = new Durations();
    durations.record(ms);
    return { operations: 1, seconds: 2, durations, cpu: { servers: 3, generator: 4 } };
  };
  const { operations, seconds, durations, cpu: used } = merge([part(1), part(9)]);
  t.deepEqual([operations, seconds, used.servers, used.generator], [2, 4, 6, 8]);
  t.true(durations.at(50) < 1.1 && durations.at(100) > 8.9);
});

test('a gap is the longest time between two successful increments, and is marked as open until it ends', (t) => {
  const gaps = new Gaps();
  for (const time of [0, 10, 500, 510]) gaps.served('a', time);
  for (const time of [0, 100]) gaps.served('b', time);
  t.deepEqual(gaps.longest(520), [
    { ms: 420, isOpen: true },
    { ms: 490, isOpen: false },
  ]);
  gaps.restart();
  gaps.served('a', 530);
  t.deepEqual(gaps.longest(540), [
    { ms: 20, isOpen: false },
    { ms: 440, isOpen: true },
  ]);
});

test('the CPU time of a process includes its children', (t) => {
  const { servers, generator } = cpuOf([process.pid]);
  t.true(servers > 0 && generator > 0);
  t.true(cpuOf([process.ppid]).servers >= servers);
  t.is(cpuOf([]).servers, 0);
});

test('an unreadable process statistic throws instead of returning 0', (t) => {
  t.true(rssOf(process.pid) > 0 && peakRssOf(process.pid) > 0);
  t.true(anonymousOf(process.pid) > 0);
  for (const read of [anonymousOf, rssOf, peakRssOf, writtenBy])
    t.throws(() => read(0), { message: /^\/proc\/0\/.* cannot be read/ });
});

test('an in-memory file system is rejected as a disk', (t) => {
  const TMPFS = 0x01021994;
  const EXT4 = 0xef53;
  t.notThrows(() => requireDisk('somewhere', EXT4));
  t.throws(() => requireDisk('somewhere', TMPFS), { message: /^somewhere is in memory.*TMPDIR=/ });
});

test('a resource is stopped exactly once if it started, even after an error', async (t) => {
  const stopped: number[] = [];
  const use = withResource(
    Promise.resolve(7),
    (resource) => stopped.push(resource),
    () => Promise.reject(new Error('failed')),
  );
  await t.throwsAsync(use, { message: 'failed' });
  t.deepEqual(stopped, [7]);
  const failing = withResource(
    Promise.reject(new Error('no')),
    () => stopped.push(8),
    async () => 1,
  );
  await t.throwsAsync(failing, { instanceOf: NotStarted });
  t.deepEqual(stopped, [7]);
});

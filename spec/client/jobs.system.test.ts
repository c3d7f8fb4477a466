/** Jobs under holds, on three real nodes: all work that was done is billed, and only that. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { SYSTEM_CLOCK } from '../../clients/js/src/clock.ts';
import { HoldEnded, OutOfBounds, Quorate, type QuorateOptions } from '../../clients/js/src/quorate.ts';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';
import { uuidAt } from '../../testbed/uuids.ts';
import { createDirectory } from '../consensus/store/temporary.ts';
import { pacedClock } from './paced-clock.ts';

const directory = await createDirectory();
const file = join(directory, 'policies.yaml');
await writeFile(file, 'policies: { prepaid: { prefix: "org:", expire: never, history: 3, limit: 0/year } }');
const cluster = await ProcessCluster.start(3, () => ['--policies', file]);
test.after.always(() => Promise.all([cluster.dispose(), rm(directory, { recursive: true })]));
const nodes = cluster.nodes.map(({ url }) => url);
const clientOf = (options: Partial<QuorateOptions> = {}, clock = SYSTEM_CLOCK) =>
  new Quorate({ nodes, timeout: 60_000, ...options }, clock);
const quorate = clientOf();

const valuesOf = (...names: string[]) => Promise.all(names.map((name) => quorate.consistentValue(name)));
const each = (amount: number, ...names: string[]) => names.map((name) => ({ name, amount }));

function signalMajority(signal: 'SIGSTOP' | 'SIGCONT'): void {
  for (const node of cluster.nodes.slice(1)) node.signal(signal);
}

test('work that exceeds the credits is billed, and the next job is rejected', async (t) => {
  for (const [name, amount] of [
    ['org:alone', 1_000],
    ['org:poor', 1_000],
    ['org:rich', 9_000],
  ] as const)
    await quorate.grantCredits(name, 'payment', amount);
  await quorate.withHold('org:alone', 800, {}, ({ report }) => report(1_100));
  await quorate.withHolds(each(800, 'org:poor', 'org:rich'), {}, ({ report }) => report(1_100));
  t.deepEqual(await valuesOf('org:alone', 'org:poor', 'org:rich'), [1_100n, 1_100n, 1_100n]);
  await t.throwsAsync(
    quorate.withHold('org:alone', 800, {}, () => t.fail()),
    { instanceOf: OutOfBounds },
  );
});

test('jobs that end while the majority is away return their results, and are billed afterward', async (t) => {
  const clock = pacedClock(t);
  const impatient = clientOf({ onCommitFailed: () => t.fail() }, clock);
  await quorate.grantCredits('org:outage', 'payment', 1_000);
  const [started, outage] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let running = 0;
  const jobs = Array.from({ length: 20 }, (_, at) =>
    impatient.withHolds(each(10, 'org:outage', 'plain'), {}, async ({ report }) => {
      running += 1;
      if (running === 20) started.resolve();
      await outage.promise;
      report(7);
      return at;
    }),
  );
  await Promise.race([started.promise, ...jobs]);
  signalMajority('SIGSTOP');
  clock.hurry();
  outage.resolve();
  const results = await Promise.all(jobs).finally(() => signalMajority('SIGCONT'));
  clock.hurry(false);
  t.deepEqual(results, [...jobs.keys()]);
  await impatient.flush();
  t.deepEqual(await valuesOf('org:outage', 'plain'), [140n, 140n]);
});

test('a script does not exit before its commit is delivered', async (t) => {
  const program = `
    const { Quorate } = await import(${JSON.stringify(import.meta.resolve('../../clients/js/src/quorate.ts'))});
    let failures = 0;
    // A proxy's 429 ends a call at once, so the commit fails without a short timeout.
    const flaky = async (url, init) => (failures-- > 0 ? new Response('', { status: 429 }) : fetch(url, init));
    const quorate = new Quorate({ nodes: ${JSON.stringify(nodes)}, timeout: 60_000, fetch: flaky });
    await quorate.withHold('script', 5, {}, () => { failures = Infinity; });
    failures = 2;`;
  const [code] = await once(execFile(process.execPath, ['--input-type=module', '--eval', program]), 'exit');
  t.deepEqual([code, await valuesOf('script')], [0, [5n]]);
});

/** The advice in the client's README: no `id`, and the result is saved inside the function. */
test('a job that a queue retries runs once it can, and is billed once', async (t) => {
  const results = new Map<string, string>();
  let calls = 0;
  const handle = async (job: string, worker = quorate) => {
    const id = results.get(job);
    if (id !== undefined) return void (await worker.commit({ name: 'org:queue', id }, 100, { force: true }));
    await worker.withHold('org:queue', 100, {}, async ({ id }) => {
      calls += 1;
      if (calls === 1) throw new Error('the model is busy');
      results.set(job, id);
    });
  };
  await t.throwsAsync(handle('job-1'), { instanceOf: OutOfBounds });
  await quorate.grantCredits('org:queue', 'top-up', 200);
  await t.throwsAsync(handle('job-1'), { message: 'the model is busy' });
  for (const _ of [1, 2]) await handle('job-1');
  t.deepEqual([calls, await valuesOf('org:queue')], [2, [100n]]);

  // This worker dies after it has saved the result, and before its commit leaves.
  const failed: unknown[] = [];
  const clock = pacedClock(t);
  const dead = () => {
    clock.hurry();
    return Promise.reject(new Error('dead'));
  };
  const dying = clientOf(
    {
      fetch: (url, init) => (results.has('job-2') ? dead() : fetch(url, init)),
      onCommitFailed: (commit) => setImmediate().then(() => failed.push(commit)),
    },
    clock,
  );
  await handle('job-2', dying);
  await dying.flush({ signal: AbortSignal.abort() });
  t.is(failed.length, 1, 'flush waits for onCommitFailed');
  for (const _ of [1, 2]) await handle('job-2');
  t.deepEqual([calls, await valuesOf('org:queue')], [3, [200n]]);
});

test('a retry with the ID of a failed attempt says what to do instead', async (t) => {
  const attempt = () =>
    quorate.withHold('reused', 1, { id: 'job-1' }, () => Promise.reject(new Error('busy')));
  await t.throwsAsync(attempt(), { message: 'busy' });
  await t.throwsAsync(attempt(), { instanceOf: HoldEnded, message: /each attempt of a job its own id/ });
});

test("an order's lines all count, whatever its ID looks like", async (t) => {
  const orders = [0, 3 * 3_600_000].map((age) => uuidAt(Date.now() - age, 7));
  const lines = orders.flatMap((order) => [3, 2, 1].map((line) => `${order}/${line}`));
  for (const key of lines) await quorate.add('alone', 10, { key });
  await Promise.all([...lines, ...lines].map((key) => quorate.add('batched', 10, { key })));
  t.deepEqual(await valuesOf('alone', 'batched'), [60n, 60n]);
});

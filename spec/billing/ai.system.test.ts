/** Runs the recipe of docs/build/credits.md against three real nodes, of which one is dead. */
import { readFileSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { OutOfBounds, Quorate } from '../../clients/js/src/quorate.ts';
import { eventually, NodeProcess, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { blocksOf } from '../markdown.ts';
import { EXAMPLES } from './job.ts';

const read = (path: string) => readFileSync(join(EXAMPLES, path), 'utf8');
const dollars = (amount: number) => BigInt(amount * 1_000_000);

const directory = await mkdtemp(join(tmpdir(), 'quorate-spec-'));
const clock = join(directory, 'clock');
// The app compares a month's end with its own clock, so the cluster lives in the past.
writeFileSync(clock, '2025-01-15T00:00:00Z');
process.env.CLOCK_FILE = clock;
toleratePauses();
NodeProcess.nodeFlags = [...NodeProcess.nodeFlags, '--import', join(EXAMPLES, 'saas/clock.mjs')];
const cluster = await ProcessCluster.start(3, ['--policies', join(EXAMPLES, 'ai/policies.yaml')]);
test.after.always(() => cluster.dispose().then(() => rm(directory, { recursive: true })));

const nodes = cluster.nodes.map(({ url }) => url);
process.env.QUORATE_NODES = nodes.join();
const { bill, complete, onPayment } = await import('../../examples/ai/app.ts');
// A jump of the clock expires the client's keys, which it can replace only if no attempt has timed out.
const quorate = new Quorate({ nodes, timeout: 60_000, attemptTimeout: 30_000 });
const creditsOf = async (org: string) => (await quorate.credits(`org:${org}`)).left;

/** Spends `cost` dollars on the large model, after holding `most`. */
const spend = (org: string, user: string, cost: number, most = cost) =>
  complete(org, user, 'large', most * 20_000, async () => ({ text: 'Paris', tokens: cost * 20_000 }));

/** Sets the clocks, and waits until both live nodes report that all of the organization's periods are final. */
async function travelTo(time: string, org = 'acme') {
  writeFileSync(clock, time);
  for (const node of nodes.slice(1))
    await eventually(`${node} reaches ${time}`, async () => {
      const { periods } = await new Quorate({ nodes: [node], timeout: 60_000 }).usage(`org:${org}`);
      return periods.every(({ final }) => final) || null;
    });
}

test.before(async () => {
  for (const org of ['acme', 'globex', 'idle']) await quorate.setPlan(`org:${org}`, { plan: 'team' });
  await quorate.setPlan('org:daily', { plan: 'team', limit: `${dollars(10)}/day` });
  await cluster.nodes[0]?.stop('SIGKILL');
  await quorate.add('probe', 1);
});

test('the recipe has at most 25 lines of code, and the docs show it as it is', (t) => {
  const [app, page] = [read('ai/app.ts'), read('../docs/build/credits.md')];
  const code = app.split('\n').filter((line) => !/^\s*($|\/\/|\/\*\*.*\*\/$)/.test(line));
  t.true(code.length <= 25, `${code.length} lines`);
  t.deepEqual([blocksOf(page, 'ts'), blocksOf(page, 'yaml')], [[app], [read('ai/policies.yaml')]]);
});

test('a payment that is delivered three times is granted once', async (t) => {
  await Promise.all([onPayment('acme', 'pi_1', 1_000), onPayment('acme', 'pi_1', 1_000)]);
  await onPayment('acme', 'pi_1', 1_000);
  t.is(await creditsOf('acme'), dollars(10));
});

test('a prepaid customer can spend only its credits, at the price of each model', async (t) => {
  await t.throwsAsync(spend('solo', 'sam', 1), { instanceOf: OutOfBounds });
  await onPayment('solo', 'pi_2', 100);
  for (const model of ['small', 'large'] as const)
    t.is(await complete('solo', 'sam', model, 8_000, async () => ({ text: model, tokens: 1_000 })), model);
  await t.throwsAsync(complete('solo', 'sam', 'large', 8_000, () => Promise.reject(new Error('down'))));
  t.is(await creditsOf('solo'), dollars(1) - 2_000n - 50_000n);
});

test('the allowance pays first, then credits, then overage, and each member has a cap', async (t) => {
  const rejection = async (user: string, cost: number) => {
    const call = complete('acme', user, 'large', cost * 20_000, () => t.fail());
    return (await t.throwsAsync(call, { instanceOf: OutOfBounds })).counter;
  };
  await spend('acme', 'ann', 19, 24);
  t.is(await creditsOf('acme'), dollars(10));
  await spend('acme', 'ann', 5);
  t.is(await creditsOf('acme'), dollars(6));
  t.is(await rejection('ann', 2), 'member:acme/ann');
  await spend('acme', 'bob', 9, 11);
  t.is(await rejection('bob', 3), 'org:acme');
  await spend('globex', 'gil', 12);
  t.like((await quorate.usage('org:acme')).periods, [
    { plan: 'team', included: dollars(20), credited: dollars(10), over: dollars(3), held: 0n },
  ]);
});

test('a month is not billed before it is final, even if it has no usage', async (t) => {
  await t.throwsAsync(bill('globex', dollars(20), 2025, 1), { message: /not final/ });
  await t.throwsAsync(bill('idle', dollars(20), 9000, 1), { message: /not final/ });
  t.deepEqual([await creditsOf('globex'), await creditsOf('idle')], [0n, 0n]);
});

test('billing returns the overage and grants the rollover once, also twice at a time or late', async (t) => {
  const january = (org: string) => bill(org, dollars(20), 2025, 1);
  await travelTo('2025-02-02T00:00:00Z');
  t.deepEqual(await Promise.all(['acme', 'globex', 'globex'].map(january)), [dollars(3), 0n, 0n]);
  t.deepEqual([await creditsOf('acme'), await creditsOf('globex')], [0n, dollars(8)]);
  await spend('globex', 'gil', 23);
  await spend('acme', 'ann', 1);

  await travelTo('2025-05-20T00:00:00Z');
  await quorate.delete('org:acme');
  t.deepEqual(await Promise.all(['acme', 'globex', 'idle'].map(january)), [dollars(3), 0n, 0n]);
  t.is(await bill('globex', dollars(20), 2025, 2), 0n);
  const expires = new Date('2026-02-01');
  t.like((await quorate.credits('org:globex')).grants, [{ left: dollars(5), expires }]);
  t.like((await quorate.credits('org:idle')).grants, [{ left: dollars(20), expires }]);
  t.deepEqual([await creditsOf('acme'), await creditsOf('globex')], [0n, dollars(5)]);
});

test("a daily limit's row for the last day is not billed again", async (t) => {
  await spend('daily', 'dan', 1);
  writeFileSync(clock, '2025-05-31T12:00:00Z');
  for (const node of nodes.slice(1))
    await eventually(`${node} reaches the last day`, async () => {
      const { periods } = await new Quorate({ nodes: [node], timeout: 60_000 }).usage('org:daily');
      return periods.some(({ final }) => final) || null;
    });
  await spend('daily', 'dan', 5);
  await travelTo('2025-06-02T00:00:00Z', 'daily');
  t.is(await bill('daily', dollars(20), 2025, 5), 0n);
  t.is(await creditsOf('daily'), dollars(14));
});

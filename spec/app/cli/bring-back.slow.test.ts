/** Bringing back an erased customer, and what an import does to the keys, holds and grants that came after its backup. */
import test from 'ava';
import { SeededRandom } from '../../../testbed/random.ts';
import { seeds } from '../../extent.ts';
import { ask } from '../../protocols/http/harness.ts';
import type { Call } from '../node/test-service.ts';
import { type CustomerSite, customerSite, DAY, printed } from './customer-site.ts';

/** What a customer sees, and what they are billed. */
async function viewOf({ send }: CustomerSite, name: string) {
  const [usage, credits, plan, counter] = [
    await send(`GET ${name}/usage`),
    await send(`GET ${name}/credits`),
    await send(`GET ${name}/plan`),
    await send(`GET ${name}/consistent_value`),
  ];
  const lines = usage.periods.filter(({ used }: { used: string }) => used !== '0');
  return {
    value: counter.value,
    lines: lines.map(
      (one: Record<string, string>) => `${one.plan} ${one.included}/${one.credited}/${one.over}`,
    ),
    left: credits.left,
    grants: credits.grants.map(({ id, left }: Record<string, string>) => `${id} ${left}`).sort(),
    plan: plan.plan,
    overrides: plan.overrides.map(({ id }: { id: string }) => id),
  };
}

for (const how of ['an erase', 'an erase and a sweep', '--overwrite'])
  test(`what came after the backup counts once when it is sent again, after ${how}`, async (t) => {
    const site = await customerSite(t);
    const { send } = site;
    const early = async () => {
      await send('POST api:acme', '4', 'early');
      await send('PUT api:acme/credits/first', '700');
      await send('PUT api:acme/holds/open?ttl=1h', '2');
    };
    const late = async () => {
      await send('PUT api:acme/plan', { plan: 'pro' }, 'upgrade');
      await send('PUT api:acme/credits/pi_1', '5000');
      await send('DELETE api:acme/credits/first?amount=200');
      await send('POST api:acme', '7', 'late');
      await send('POST api:acme/holds/open/commit', '2');
      await send('PUT api:acme/holds/job?ttl=1h', '3');
      await send('POST api:acme/holds/job/commit', '3');
      t.like(await send('PUT api:acme/holds/running?ttl=1h', '1'), { code: 200, status: 'held' });
    };
    await early();
    const backup = await site.backUp();
    await late();
    const expected = await viewOf(site, 'api:acme');
    t.like(expected, { value: '16', left: '5500', plan: 'pro' });
    if (how !== '--overwrite') await send('DELETE api:acme?erase', '', 'erase');
    if (how.includes('sweep')) site.idle();
    t.is(await site.import(backup, how === '--overwrite' ? { overwrite: true } : {}), 0);
    t.notRegex(printed.join('\n'), /Warning/);
    t.like(await viewOf(site, 'api:acme'), { value: '4', grants: ['first 700'], plan: 'free' });
    if (how.includes('sweep')) site.idle();
    for (const _ of ['again', 'a retry']) {
      await early();
      await late();
      t.deepEqual(await viewOf(site, 'api:acme'), expected);
    }
    if (how !== '--overwrite') t.like(await send('DELETE api:acme?erase', '', 'erase'), { isReplay: true });
    site.idle();
    site.pass(3 * 365 * DAY);
    site.idle();
    for (const [id, amount] of Object.entries({ first: '700', pi_1: '5000' }))
      t.like(await send(`PUT api:acme/credits/${id}`, amount), { left: '5500' }, 'the IDs stay used');
  });

test('an undone grant counts again years later, and in a cluster that is restored meanwhile', async (t) => {
  const [site, other] = [await customerSite(t), await customerSite(t)];
  await site.send('POST api:acme', '1');
  const backup = await site.backUp();
  await site.send('PUT api:acme/credits/pi_1', '5000');
  await site.import(backup, { overwrite: true });
  other.pass(DAY);
  await other.import(await site.backUp());
  t.like(await other.send('PUT api:acme/credits/pi_1', '5000'), { left: '5000' });
  site.idle();
  site.pass(3 * 365 * DAY);
  site.idle();
  t.like(await site.send('PUT api:acme/credits/pi_1', '5000'), { left: '5000' });
});

test('the keys of an ordinary counter are undone, and a later backup makes them count as used again', async (t) => {
  const site = await customerSite(t);
  const add = async (key: string) => (await site.send('POST n', '1', key)).value;
  await add('a');
  const first = await site.backUp();
  await add('b');
  const second = await site.backUp();
  t.like(await site.send('POST n?max=2', '1', 'rejected'), { code: 409 });
  await add('c');
  await site.import(first, { overwrite: true });
  await site.import(second, { overwrite: true });
  for (const key of ['a', 'b', 'c', 'c']) await add(key);
  t.like(await site.send('POST n?max=9', '1', 'rejected'), { code: 409 }, 'a rejection had no effect');
  t.like(await site.send('GET n/consistent_value'), { value: '3' });
});

test('a key is safe to retry after an import, even if the clocks are then set back', async (t) => {
  const site = await customerSite(t);
  await site.send('POST n', '1', 'a');
  const backup = await site.backUp();
  site.pass(30_000);
  await site.import(backup, { overwrite: true });
  site.pass(-20_000);
  for (const _ of [1, 2]) {
    t.like(await site.send('POST n', '1', 'b'), { value: '2' });
    site.idle();
  }
});

test('a customer who has kept calling comes back with the newer usage, once', async (t) => {
  const site = await customerSite(t);
  const { send } = site;
  await send('PUT api:acme/plan', { plan: 'pro', anchor: 5 });
  await send('PUT api:acme/overrides/vip', { cap: { rate: '50/second' } });
  await send('PUT api:acme/credits/old', '50');
  await send('POST api:acme', '49');
  site.pass(1_000);
  await send('POST api:acme', '49');
  const backup = await site.backUp();
  await send('DELETE api:acme?erase');
  await send('POST api:acme', '12', 'newer');
  await send('PUT api:acme/credits/new', '30');
  await send('PUT api:acme/holds/job?ttl=1h', '5');
  const expected = {
    value: '110',
    lines: ['pro 100/10/0'],
    grants: ['new 30', 'old 40'],
    plan: 'pro',
    overrides: ['vip'],
  };
  for (const summary of [/1 merged with newer usage/, /1 skipped/]) {
    t.is(await site.import(backup, { counter: ['api:acme'] }), 0);
    t.regex(printed.join('\n'), summary);
    t.like(await viewOf(site, 'api:acme'), expected);
    site.idle();
  }
  t.like(await send('POST api:acme', '12', 'newer'), { isReplay: true });
  t.like(await send('POST api:acme/holds/job/commit', '5'), { code: 200, value: '115' });
  site.pass(2 * DAY);
  t.is(await site.import(backup), 0);
  t.like(await viewOf(site, 'api:acme'), { value: '115' });
  t.like(await send('GET api:acme/activity'), { activity: { length: 5 } });
});

test('a newer subscription wins, and the periods that have closed since the erase stay', async (t) => {
  const site = await customerSite(t);
  const { send } = site;
  await send('POST api:acme', '8');
  site.pass(31 * DAY);
  await send('POST api:acme', '3');
  const backup = await site.backUp();
  await send('DELETE api:acme?erase');
  await send('PUT api:acme/plan', { plan: 'pro' });
  for (const amount of ['20', '30', '40']) {
    await send('POST api:acme', amount);
    if (amount !== '40') site.pass(31 * DAY);
  }
  t.is(await site.import(backup), 0);
  t.like(await viewOf(site, 'api:acme'), {
    value: '101',
    plan: 'pro',
    lines: ['free 8/0/0', 'free 3/0/0', 'pro 20/0/0', 'pro 30/0/0', 'pro 40/0/0'],
  });
});

test("without history, the newer usage counts against the plan's own window", async (t) => {
  const site = await customerSite(t);
  site.pass(DAY / 2);
  await site.send('PUT daily:acme/plan', { plan: 'pro', zone: 'Europe/Berlin' });
  await site.send('POST daily:acme', '90');
  const backup = await site.backUp();
  await site.send('DELETE daily:acme?erase');
  await site.send('POST daily:acme', '7');
  t.is(await site.import(backup), 0);
  t.like(await site.send('POST daily:acme', '4'), { code: 409 });
  t.like(await site.send('POST daily:acme', '3'), { code: 200, value: '100' });
});

test('a customer who was not erased after the backup is never merged', async (t) => {
  const site = await customerSite(t);
  await site.send('DELETE api:acme?erase');
  await site.send('POST api:acme', '5');
  const backup = await site.backUp();
  await site.send('POST api:acme', '1');
  t.is(await site.import(backup), 4);
  await site.send('DELETE api:acme?erase');
  await site.import(backup, { overwrite: true });
  await site.send('POST api:acme', '1');
  t.is(await site.import(backup), 4);
  t.like(await viewOf(site, 'api:acme'), { value: '6' });
});

test('a bring-back whose responses are lost counts once, while the customer keeps calling', async (t) => {
  const lost = new Set<string>();
  let calls = 0;
  const intercept = ({ request, proceed, respond }: Call) => {
    const type = request.type === 'operations' ? request.operations[0]?.type : undefined;
    if ((type !== 'merge' && type !== 'restore-entry') || lost.has(type)) return proceed();
    lost.add(type);
    calls += 1;
    site.send('POST api:acme', '1').then(() => proceed(() => respond({ type: 'unknown' })));
  };
  const site: CustomerSite = await customerSite(t, { intercept });
  await site.send('PUT api:acme/plan', { plan: 'pro' });
  await site.send('POST api:acme', '50');
  const backup = await site.backUp();
  await site.send('DELETE api:acme?erase');
  t.is(await site.import(backup), 0);
  t.is(calls, 2);
  t.like(await viewOf(site, 'api:acme'), { value: '52', lines: ['pro 52/0/0'] });
});

test('a bring-back that stops after the counter merges nothing when it is repeated days later', async (t) => {
  const site = await customerSite(t);
  await site.send('POST api:acme', '5');
  const body = JSON.stringify({
    counters: await site.records(),
    times: { takenAt: site.clock.now, lastEntryAt: 0 },
  });
  await site.send('DELETE api:acme?erase');
  for (const outcome of ['created', 'skipped']) {
    t.like(JSON.parse((await ask(site.port, 'POST', '/import', { body })).text), { outcome });
    site.pass(2 * DAY);
  }
  t.like(await viewOf(site, 'api:acme'), { value: '5' });
});

/** The reference is a twin who gets the same requests, and is never erased. */
test('after a bring-back and a redelivery, a customer equals one who was never erased', async (t) => {
  for (const seed of seeds(8, 200)) {
    const [random, site] = [new SeededRandom(seed), await customerSite(t)];
    type Step = (name: string) => Promise<unknown>;
    let id = 0;
    const usage = (): Step => {
      const [amount, own] = [`${random.pick([1, 7, 40])}`, `id-${id++}`];
      if (random.chance(0.6)) return (name) => site.send(`POST ${name}`, amount, own);
      return async (name) => {
        await site.send(`PUT ${name}/holds/${own}`, amount);
        await site.send(`POST ${name}/holds/${own}/commit`, amount);
      };
    };
    const grant = (): Step => {
      const [amount, own] = [`${random.pick([5, 60])}`, `id-${id++}`];
      return (name) => site.send(`PUT ${name}/credits/${own}`, amount);
    };
    const run = async (steps: Step[], names = ['api:erased', 'api:twin']) => {
      for (const step of steps) for (const name of names) await step(name);
      if (random.chance(0.5)) site.idle();
      return steps;
    };
    const some = (...kinds: (() => Step)[]) =>
      Array.from({ length: random.pick([0, 2, 5]) }, () => random.pick(kinds)());
    const plan = random.pick(['free', 'pro']);
    const before = await run([
      (name) => site.send(`PUT ${name}/plan`, { plan }, 'plan'),
      ...some(usage, grant),
    ]);
    const backup = await site.backUp();
    const lost = await run(some(usage));
    await run([(name) => site.send(`DELETE ${name}?erase`)], ['api:erased']);
    const after = await run(some(usage));
    for (const _ of ['once', 'again']) {
      t.is(await site.import(backup, { counter: ['api:erased'] }), 0);
      await run([...before, ...lost, ...after], ['api:erased']);
      t.deepEqual(await viewOf(site, 'api:erased'), await viewOf(site, 'api:twin'), `seed ${seed}`);
    }
  }
});

test('a backup from after the erase names the time that brings the customer back', async (t) => {
  const site = await customerSite(t);
  await site.send('POST api:acme', '9');
  await site.send('DELETE api:acme?erase');
  site.pass(1_000);
  await site.send('POST api:acme', '1');
  await site.import(await site.backUp(), { counter: ['api:acme'] });
  t.regex(printed.join('\n'), /"api:acme" was erased at \S+, before this backup\..* --at \S+Z$/m);
});

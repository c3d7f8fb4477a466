/** Policies through the client and the CLI, on three real nodes. One is dead, and only one has the plan `new`. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { NoPlan, NotCounted, OutOfBounds, Quorate } from '../../clients/js/src/quorate.ts';
import { eventually, type NodeProcess, ProcessCluster } from '../../testbed/cluster/processes.ts';
import { quorate as cli } from '../../testbed/cluster/quorate.ts';

const POLICIES = `policies:
  paid: { prefix: "paid:", expire: never, plans: { one: { max: 2 } } }
  soft: { prefix: "soft:", expire: never, mode: soft, limit: 3/1d }
  extra: { prefix: "extra:", expire: never, mode: soft, history: 2, limit: 10/year, overage: 5 }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, limit: 3/1d }
  api:
    prefix: "api:"
    expire: never
    default: free
    history: 3
    plans:
      free: { limit: 10/year, warn: 80% }
      metered: { limit: unlimited/year }
`;

const directory = await mkdtemp(join(tmpdir(), 'quorate-plans-'));
await writeFile(join(directory, 'old.yaml'), POLICIES);
await writeFile(join(directory, 'new.yaml'), `${POLICIES}      new: { limit: 50/year }\n`);
const files = ['new.yaml', 'old.yaml', 'old.yaml'];
const cluster = await ProcessCluster.start(3, () => ['--policies', join(directory, `${files.shift()}`)]);
test.after.always(() => Promise.all([cluster.dispose(), rm(directory, { recursive: true })]));
const [updated, outdated, dead] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];

// On a busy machine, an attempt that timed out would rightly lose a notice, or make an outcome unknown.
const clientOf = (nodes = cluster.nodes) =>
  new Quorate({ nodes: nodes.map(({ url }) => url), timeout: 60_000, attemptTimeout: 60_000 });
const quorate = clientOf();
test.before(async () => {
  await Promise.all(cluster.nodes.map((node) => clientOf([node]).add('api:first')));
  await dead.stop('SIGKILL');
});

const burst = (name: string, length: number) => Array.from({ length }, () => quorate.add(name));
const run = (line: string) => cli(...line.split(' '), '--node', outdated.node, '--timeout', '60s');

test('a plan is set, read and cleared, and binds the next write', async (t) => {
  const until = new Date('2100-01-01T00:00:00Z');
  const plan = await quorate.setPlan('api:a', { plan: 'free', limit: '20/year', max: 15n, until, then: {} });
  t.like(plan, {
    name: 'api:a',
    policy: 'api',
    mode: 'enforce',
    plan: 'free',
    bounds: { limit: ['20/year'] },
  });
  t.deepEqual(await quorate.getPlan('api:a'), plan);
  t.deepEqual(await quorate.setPlan('api:a', { ...plan.assignment, plan: 'free' }), plan);
  t.like(await quorate.add('api:a', 12), { plan: 'free', remaining: 3n, overLimit: false });
  t.like(await quorate.quota('api:a'), { plan: 'free', remaining: 3n, limits: [{ max: 20n, used: 12n }] });
  t.like(await quorate.clearPlan('api:a'), { assignment: null });
  await t.throwsAsync(quorate.add('api:a'), { instanceOf: OutOfBounds, code: 'quota-exceeded' });
  await quorate.setPlan('api:a', { plan: 'metered' });
  t.like(await quorate.add('api:a', 100), { plan: 'metered', remaining: null });
  t.like(await quorate.quota('api:a'), { remaining: 999_999_999_999_999n });
});

test('concurrent changes from several nodes all take effect, and an older revision none', async (t) => {
  const ids = ['a', 'b', 'c', 'd'];
  await Promise.all([
    quorate.setPlan('api:m', { plan: 'metered', revision: 5 }),
    ...ids.map((id, at) =>
      clientOf([at % 2 ? updated : outdated]).setOverride(
        'api:m',
        id,
        { cap: { overage: 3n } },
        { key: at < 2 ? null : undefined },
      ),
    ),
  ]);
  t.like(await quorate.getPlan('api:m'), { plan: 'metered', overrides: ids.map((id) => ({ id })) });
  const superseded = { instanceOf: NotCounted, code: 'plan-superseded' };
  await t.throwsAsync(quorate.setPlan('api:m', { plan: 'free', revision: 4 }), superseded);
  await t.throwsAsync(quorate.clearPlan('api:m', { revision: 4 }), superseded);
  await t.throwsAsync(quorate.setPlan('api:m', { plan: 'free', max: Number.NaN }), {
    code: 'invalid-argument',
  });
  t.is((await quorate.endOverride('api:m', 'a')).overrides.length, 3);
  t.is((await Array.fromAsync(quorate.activity('api:m'))).length, 6);
});

test('quorate plan set replaces, override set blocks, and plan show and activity explain it', async (t) => {
  const set = async (options: string) =>
    JSON.parse((await run(`plan set api:cli ${options} --json`)).output).assignment;
  await quorate.setPlan('api:cli', { plan: 'free', zone: 'Asia/Tokyo', max: 5 });
  const [until, zone] = ['2100-01-01T00:00:00Z', 'Asia/Tokyo'];
  t.deepEqual(await set(`free --overage unlimited --revision 3 --until ${until} --then metered`), {
    ...{ plan: 'free', overage: 'unlimited', zone },
    ...{ until, then: { plan: 'metered' }, revision: 3 },
  });
  t.like(await run('override set api:cli abuse --blocked --note scraping'), { code: 0 });
  const { output } = await run('plan show api:cli');
  t.regex(output, /^Blocked: .*abuse/);
  t.regex(output, /then \(plan metered\), revision 3$/m);
  t.like(await run('override end api:cli abuse'), { code: 0 });
  t.regex((await run('activity api:cli')).output, /abuse.*\n.*abuse.*scraping\n.*metered/);
  t.deepEqual(await set('metered --zone default'), { plan: 'metered', revision: 3 });
});

test('concurrent plain adds get exactly the limit, and only one of them a threshold', async (t) => {
  const results = await Promise.allSettled(burst('api:b', 15));
  t.is(results.filter(({ status }) => status === 'fulfilled').length, 10);
  t.is(await quorate.consistentValue('api:b'), 10n);
  const marked = (await Promise.all(burst('api:c', 9))).filter(({ thresholds }) => thresholds.length > 0);
  t.deepEqual(
    marked.map(({ value, thresholds }) => [value, thresholds]),
    [[8n, [{ policy: 'year', percent: 80 }]]],
  );
  const overLimit = async (name: string) => (await Promise.all(burst(name, 5))).map((one) => one.overLimit);
  t.deepEqual(await overLimit('soft:a'), [false, false, false, true, true]);
  // The client keeps combining under a shadow policy, which judges the sum as a whole.
  await quorate.add('shadow:a', 0);
  t.deepEqual(await overLimit('shadow:a'), [true, true, true, true, true]);
});

async function leftAfter(client: Quorate, name: string, amounts: readonly number[]): Promise<string[]> {
  const results = await Promise.all(amounts.map((amount) => client.add(name, amount)));
  return results.map(
    ({ remaining, limits, overLimit }) => `${remaining} ${limits[0]?.remaining} ${overLimit}`,
  );
}

test("a counter's first concurrent adds each get their own verdict on the overage", async (t) => {
  const expected = ['11 11 false', '7 7 false', '3 3 false', '0 0 true'];
  const client = clientOf();
  // Its response names no plan.
  await client.set('extra:share', 0);
  t.deepEqual((await leftAfter(client, 'extra:share', [4, 4, 4, 4])).sort(), expected.sort());
});

test('if a counter has just got a policy, each add in a sum reports what was left after it', async (t) => {
  const left = async (name: string, amounts: readonly number[]) => {
    const earlier = [Response.json({ value: '0' }, { headers: { 'Counter-Outcome': 'counted' } })];
    const client = new Quorate({
      nodes: [updated.url],
      timeout: 60_000,
      fetch: async (url, init) => earlier.shift() ?? fetch(url, init),
    });
    await client.add(name, 0);
    return leftAfter(client, name, amounts);
  };
  t.deepEqual(await left('api:share', [2, 3, 5]), ['8 8 false', '5 5 false', '0 0 false']);
  const soft = await left('soft:share', [1, 1, 2, 0, 1]);
  t.deepEqual(soft, ['2 2 false', '1 1 false', '0 0 true', '0 0 false', '0 0 true']);
});

test('holds, all-or-nothing adds and requests with their own limits report thresholds', async (t) => {
  const thresholds = [{ policy: 'year', percent: 80 }];
  t.like(await quorate.commit(await quorate.hold('api:d', 9)), { thresholds });
  const limits = [
    { max: 10, window: 'year' },
    { max: 'unlimited', window: 'month' },
  ] as const;
  const own = { limits, warn: 80 };
  t.like(await quorate.add('own/a', 8, own), { thresholds, plan: null });
  const counters = [
    { name: 'api:e', amount: 8 },
    { name: 'own/b', amount: 8, ...own },
    { name: 'soft:e', amount: 8 },
  ];
  t.like(await quorate.addAll(counters), [{ thresholds, plan: 'free' }, { thresholds }, { overLimit: true }]);
});

test('what a policy rules out is known not to be counted', async (t) => {
  await t.throwsAsync(quorate.add('paid:x'), { instanceOf: NoPlan });
  await t.throwsAsync(quorate.hold('paid:x', 1), { instanceOf: NoPlan });
  await t.throwsAsync(quorate.addAll([{ name: 'paid:x', amount: 1 }]), { instanceOf: NoPlan });
  await t.throwsAsync(quorate.quota('paid:x'), { code: 'no-plan' });
  const patient = clientOf([updated]);
  const instanceOf = NotCounted;
  await t.throwsAsync(patient.add('api:x', 1, { window: '1s' }), { instanceOf, code: 'policy-conflict' });
  await t.throwsAsync(patient.set('api:x', 1, { ttl: '1s' }), { instanceOf, code: 'policy-conflict' });
  await t.throwsAsync(patient.setPlan('api:x', { plan: 'gold' }), { instanceOf, code: 'bad-request' });
  await t.throwsAsync(patient.clearPlan('x'), { instanceOf, code: 'no-policy' });
  await t.throwsAsync(patient.setPlan('api:x', { plan: 'free', until: new Date(''), then: {} }), {
    instanceOf,
    code: 'invalid-argument',
  });
});

test('calls fail over to the node that knows the plan', async (t) => {
  // The names hash to different first nodes.
  for (const name of ['api:n1', 'api:n2', 'api:n3', 'api:n4']) {
    await clientOf([updated]).setPlan(name, { plan: 'new' });
    for (const key of [undefined, null, 'order']) await quorate.add(name, 1, { key });
    t.like(await quorate.quota(name), { plan: 'new', remaining: 47n });
  }
  await eventually('the details show the unknown plan', async () => {
    return JSON.parse((await outdated.request('GET', '/counter/api:n1/details')).body).planUnknown ?? null;
  });
});

test("quorate plan show has the usage on a node that doesn't know the plan", async (t) => {
  const show = (...flags: string[]) => cli('plan', 'show', 'api:n1', '--node', outdated.node, ...flags);
  const { output } = await show();
  t.regex(output, /^Failing: the assigned plan.*"plan":"new".*quorate plan set/s);
  t.regex(output, /^Open period .*\nyear .* UTC +new +3 +0 /m);
  t.like(JSON.parse((await show('--json')).output), {
    plan: 'new',
    planUnknown: true,
    periods: [{ used: '3' }],
  });
});

test('usage and the report have what was used before a reset', async (t) => {
  await quorate.add('api:r/1', 4);
  await quorate.set('api:r/1', 0);
  await quorate.add('api:r/1', 10);
  const { periods } = await quorate.usage('api:r/1');
  t.deepEqual(
    periods.map(({ used, open }) => `${used} ${open}`),
    ['14 true'],
  );
  const rows = await Array.fromAsync(
    quorate.usageReport({ prefix: 'api:r/', unit: 'year', at: periods[0]?.start }),
  );
  t.deepEqual(
    rows,
    periods.map((period) => ({ name: 'api:r/1', ...period })),
  );
});

test('a grant that is delivered to every node counts once, and concurrent adds use exactly its credits', async (t) => {
  const deliveries = cluster.nodes.map((node) =>
    clientOf([...new Set([node, outdated])]).grantCredits('api:g', 'pi_1', 5),
  );
  await Promise.all(deliveries);
  t.like(await quorate.credits('api:g'), { left: 5n });
  const results = await Promise.allSettled(burst('api:g', 20));
  t.is(results.filter(({ status }) => status === 'fulfilled').length, 15);
  t.like(await quorate.revokeCredits('api:g', 'pi_1'), { revoked: 0n, left: 0n });
  t.like((await quorate.usage('api:g')).periods, [{ included: 10n, credited: 5n, over: 0n }]);
  const { output } = await run('plan show api:g');
  t.regex(output, /^year +15 \(5 from credits\) +0 +10 +0 /m);
  t.notRegex(output, /blocked/i);
});

test('quorate plan explains a rejection, and lifts it', async (t) => {
  const { output } = await run('plan show api:r/1');
  t.regex(output, /^Calls are rejected: the limit of 10\/year is used up until \d{4}-01-01 00:00:00 UTC/);
  t.regex(output, /^Plan +free \(the default\)$/m);
  t.regex(output, /^year +10 +0 +10 +0 /m);
  t.regex(output, /No credits are available, and the plan has no overage/);
  t.regex(
    (await run('plan set api:r/1 metered --max 12')).output,
    /^In effect +max 12, limit unlimited\/year/m,
  );
  t.like(JSON.parse((await run('plan show api:r/1 --json')).output), {
    exhausted: false,
    limits: [
      { policy: 'total', remaining: '2' },
      { used: '14', max: 'unlimited' },
    ],
  });
  t.like(await run('add api:r/1 3'), { code: 2 });
  t.regex((await run('plan show api:r/1')).output, /^Large calls are rejected: one needed 3, /);
  t.regex((await run('plan clear api:r/1')).output, /^Subscription +none$/m);
  t.regex((await run('plan show paid:x')).output, /^Calls are rejected: no plan/);
  t.like(await run('add paid:x'), { code: 2 });
  t.like(await run('add own/c 9 --limit 10/year --limit unlimited/day --warn 80%'), {
    output: '9\n',
    errors: 'quorate: the usage has reached 80% of the limit per year\n',
  });
});

test('quorate status reports a peer that rejected its policy file', async (t) => {
  await rm(join(directory, 'old.yaml'));
  await eventually('the status has the warning', async () => {
    return /Node \d rejected its policy file/.exec((await cli('status', '--node', updated.node)).output);
  });
  t.like(JSON.parse((await outdated.request('GET', '/dashboard/nodes')).body).own, {
    policiesRejected: true,
  });
});

test('the CLI lists the customers of a plan, and says whom a file would break', async (t) => {
  const client = clientOf([updated]);
  // They fill more than a page, and sort before the others.
  await Promise.all(Array.from({ length: 1_100 }, (_, at) => client.add(`api:z:${at}`)));
  await client.setPlan('api:z:idle', { plan: 'metered', overage: 5 });
  await client.setPlan('api:z:new', { plan: 'new' });
  const node = ['--node', updated.url];
  const listed = await cli('plan', 'ls', 'metered', '--prefix', 'api:z:', ...node);
  t.like(listed, { code: 0, output: 'api:z:idle metered overage=5\n' });
  const file = join(directory, 'edited.yaml');
  await writeFile(
    file,
    'policies: { z: { prefix: "api:z:", expire: never, plans: { metered: { limit: 9/1h } } } }',
  );
  const { code, output } = await cli('policies', 'check', file, ...node);
  t.is(code, 1);
  // The file also leaves the billed counters of the earlier tests without a policy.
  const unbilled = output.match(/: no-policy, /g)?.length ?? 0;
  const summary = `It would break ${1101 + unbilled} of ${1102 + unbilled} counters:`;
  t.true(output.includes(`ignored:\n  api:z:idle: overage\n\n${summary}\n`));
  t.regex(output, /\n {2}api:z:0: no-plan/);
  t.regex(output, /api:z:new: plan-unknown, because the policy z has no plan new\n/);
  await client.setPlan('api:y:a', { plan: 'free', until: 'period-end', then: { plan: 'metered' } });
  const rest = 'expire: never, history: 2, limit: 9/month';
  await writeFile(file, `policies: { y: { prefix: "api:y:", ${rest} }, soft: { prefix: "soft:", ${rest} } }`);
  await client.add('soft:y');
  const warned = (await cli('policies', 'check', file, ...node)).output;
  t.regex(warned, /Warning: The policy y changes the billing unit from year to month/);
  t.regex(warned, /Warning: The policy soft turns on history/);
  t.regex(warned, /api:y:a: plan-unknown, because the policy y has no plan metered/);
});

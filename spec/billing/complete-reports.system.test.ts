/** A report has all the rows that it asks for, or says why not. */
import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import { isEntry } from '../../src/service/backup/records.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { recordsIn } from '../app/cli/backups.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { needing } from '../needs.ts';
import { ask, serve } from '../protocols/http/harness.ts';
import { JOB, runJob } from './job.ts';

const [HOUR, DAY] = [3_600_000, 86_400_000];
const on = (day: string) => Date.parse(`2030-${day}`);
const JANUARY = 'ended=2030-01-01..2030-02-01';

async function start(t: ExecutionContext, fields: string) {
  const clock = { now: on('01-01') };
  const { port, service } = await serve(t, { clock });
  const publish = (text: string) => {
    service.policies = parsePolicies(`policies: { api: { prefix: "api:", expire: never, ${text} } }`);
  };
  publish(fields);
  const send = async (method: string, path: string, body = '') => {
    const { status, text } = await ask(port, method, path, { body });
    t.is(status, 200, text);
    return text;
  };
  return {
    port,
    clock,
    publish,
    send,
    async use(...times: number[]) {
      for (clock.now of times) await send('POST', '/counter/api:a', '100');
    },
    /** The sum of the report on `day`, or the time that its rejection names. */
    async report(day: string, query: string) {
      clock.now = on(day) + HOUR / 2;
      const { status, text } = await ask(port, 'GET', `/usage?prefix=api:&${query}`);
      if (status !== 200) return /earliest complete report has .*?(2\S+Z)/.exec(text)?.[1] ?? text;
      const rows = text
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line));
      return rows.reduce(
        (sum, { plan, used }) => sum + (plan || query.includes('unit') ? Number(used) : 0),
        0,
      );
    },
  };
}

const SIX_DAYS = ['01-01', '01-05', '01-10', '01-15', '01-20', '01-27'].map(on);

for (const [unit, history, day] of [
  ['hour', 3, '02-04'],
  ['day', 3, '05-01'],
  ['day', 1, '03-01'],
  ['week', 1, '03-01'],
  ['month', 1, '03-01'],
] as const)
  test(`history: ${history} keeps every ${unit} of January until ${day}`, async (t) => {
    const { use, report, send } = await start(t, `history: ${history}, limit: 0/${unit}, overage: unlimited`);
    await use(...SIX_DAYS);
    t.is(await report('02-01', JANUARY), 600);
    await use(on(day));
    t.is(await report(day, JANUARY), 600);
    t.like(JSON.parse(await send('GET', '/counter/api:a/plan')), { bounds: { history } });
  });

test('the last 64 totals of each shorter limit are kept, and older ones hold up no invoice', async (t) => {
  const { use, report } = await start(
    t,
    'history: 3, limit: [unlimited/hour, unlimited/day, unlimited/month]',
  );
  await use(...Array.from({ length: 60 }, (_, day) => on('01-01') + day * DAY));
  t.is(await report('03-02', `unit=day&${JANUARY}`), 3_100);
  await use(...Array.from({ length: 11 }, (_, day) => on('03-03') + day * DAY));
  t.is(await report('03-13', `unit=day&${JANUARY}`), '2030-01-07T00:00:00Z');
  t.is(await report('03-13', 'unit=day&ended=2030-01-07..2030-02-01'), 2_500);
  t.is(await report('03-13', 'unit=hour&ended=2030-01-07..2030-02-01'), 2_500);
  t.is(await report('03-13', JANUARY), 3_100);
});

test('a report that reaches back before what is kept is rejected, in every interface', async (t) => {
  const { port, use, report } = await start(t, 'history: 1, limit: 0/day, overage: unlimited');
  await use(...SIX_DAYS);
  const since = '2030-01-12T01:00:00Z';
  for (const query of [JANUARY, 'at=2030-01-05']) t.is(await report('03-15', query), since);
  for (const from of [since, '']) t.is(await report('03-15', `ended=${from}..2030-02-01`), 300);
  const [url, ended, message] = [`http://127.0.0.1:${port}`, '2030-01-01..2030-02-01', new RegExp(since)];
  const { code, output, errors } = await quorate('usage', '--ended', ended, '--node', url);
  t.deepEqual([code, output], [1, '']);
  t.regex(errors, message);
  const rows = new Quorate({ nodes: [url], timeout: 60_000 }).usageReport({ ended });
  await t.throwsAsync(rows.next(), { code: 'history-dropped', message });
});

needing(JOB, test)(
  'the billing job bills nothing if its report reaches back before what is kept',
  async (t) => {
    const { port, clock, use, report } = await start(t, 'history: 1, limit: 0/day, overage: unlimited');
    await use(...SIX_DAYS);
    t.is(await report('03-15', JANUARY), '2030-01-12T01:00:00Z');
    const url = `http://127.0.0.1:${port}`;
    const job = { database: join(await temporaryDirectory(t), 'invoices.db'), url, plans: ['default'] };
    t.like(await runJob({ ...job, until: on('01-17') }), { code: 0 });
    t.is(statSync(job.database).mode & 0o777, 0o600, 'the invoices are private');
    clock.now = on('06-01');
    const late = await runJob({ ...job, until: on('05-01') });
    t.regex(`${late.code} ${late.errors}`, /^1 nothing was billed: .*earliest complete/);
  },
);

test('a rejected report advises raising history only where that helps', async (t) => {
  for (const [limit, query, advice] of [
    ['0/hour', '', /kept for 35 days, whatever history says/],
    ['[9/hour, 0/day]', '&unit=hour', /At most 64 totals per hour/],
    ['0/day', '', /raise the policy's history/],
  ] as const) {
    const { port, clock } = await start(t, `history: 1, limit: ${limit}, overage: unlimited`);
    clock.now = on('06-01');
    t.regex((await ask(port, 'GET', `/usage?prefix=api:&${JANUARY}${query}`)).text, advice);
  }
});

test('the command warns of a lower history, and refuses a name that would go unbilled', async (t) => {
  const { port, use } = await start(t, 'history: 12, limit: 1000/month');
  await use(on('01-10'));
  const cli = (...args: string[]) =>
    quorate(
      ...args,
      '--node',
      `http://127.0.0.1:${port}`,
      ...(args[0] === 'policies' ? [] : ['--timeout', '60s']),
    );
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  writeFileSync(file, 'policies: { api: { prefix: "api:", expire: never, history: 1, limit: 1000/month } }');
  t.regex(
    (await cli('policies', 'check', file)).output,
    /Warning: The policy api lowers history from 12 to 1/,
  );
  for (const args of [
    ['add', '"api:a"', '5000'],
    ['set', 'api%3Aa', '5000'],
    ['hold', 'place', ' api:a', 'job', '5000'],
  ])
    t.regex((await cli(...args)).errors, /misses the policy api\. Did you mean "api:a"\?/);
  for (const name of ["api:o'brien", '"apples"']) t.like(await cli('add', name, '5'), { code: 0 });
});

test("raising history doesn't hide what the shorter one has dropped", async (t) => {
  const { use, report, publish } = await start(t, 'history: 1, limit: unlimited/month');
  await use(...['01-10', '02-10', '03-10', '04-10'].map(on));
  publish('history: 12, limit: unlimited/month');
  const check = async (day: string) => {
    t.is(await report(day, 'ended=2030-01-01..2030-04-01'), '2030-02-01T00:00:00Z');
    t.is(await report(day, 'ended=2030-02-01..2030-04-01'), 200);
  };
  await check('04-11');
  await use(on('04-12'));
  await check('09-01');
});

/** As 2.1 left a customer of `history: 3` who used 100 on each of six days: it kept days for three days. */
function storedBy21(unit: string, from: number, to: number) {
  const ledger = {
    allowance: '0',
    waived: '0',
    lines: [{ plan: 'default', included: '0', credited: '0', over: '100' }],
  };
  const period = { calendar: `${unit}/1/UTC`, used: '0', startedAt: from, resetsAt: to, ledger };
  const limits = [{ ...period, history: { periods: 3, status: 'open' } }];
  return JSON.stringify({ counters: [{ name: 'api:a', value: '600', limits }] });
}

for (const [day, since] of [
  ['02-01', '2030-01-28T00:00:00Z'],
  ['02-10', '2030-01-31T00:00:00Z'],
] as const)
  test(`days that 2.1 has dropped are known to be missing after a write on ${day} and a backup`, async (t) => {
    const fields = 'history: 3, limit: 0/day, overage: unlimited';
    const [old, fresh] = [await start(t, fields), await start(t, fields)];
    old.clock.now = on('01-30');
    await old.send('POST', '/import', storedBy21('day', on('01-30'), on('01-31')));
    t.regex(`${await old.report(day, JANUARY)}`, /^2030-01-(29|31)T/);
    await old.use(on(day));
    t.is(await old.report('03-01', JANUARY), since);
    t.is(await old.report('03-01', 'ended=..2030-03-01'), since);
    t.is(await old.report('03-01', `ended=${since}..2030-03-01`), day === '02-01' ? 200 : 100);
    fresh.clock.now = old.clock.now;
    const counters = (await recordsIn(await old.send('GET', '/export'))).filter((one) => !isEntry(one));
    await fresh.send('POST', '/import', JSON.stringify({ counters }));
    t.is(await fresh.report('03-01', JANUARY), since);
  });

test('a month that 2.1 has stored can be billed', async (t) => {
  const { send, use, report } = await start(t, 'history: 3, limit: 0/month, overage: unlimited');
  await send('POST', '/import', storedBy21('month', on('01-01'), on('02-01')));
  t.is(await report('04-20', JANUARY), 100);
  await use(on('04-21'));
  t.is(await report('05-01', JANUARY), 100);
});

test('quorate usage says why a report has nothing to bill', async (t) => {
  const { port, clock, use } = await start(t, 'history: 3, limit: [unlimited/day, unlimited/month]');
  await use(on('01-10'));
  clock.now = on('02-02');
  for (const [options, expected] of [
    ['--ended 2030-01-01..2030-01-31', /^1 .*use 2030-01-01\.\.2030-02-01/],
    ['--ended 2030-01-01T00:00:00Z..2030-01-31T23:59:59Z', /^1 .*use 2030-01-01\.\.2030-02-01/],
    ['--ended 2030-01-01..2030-02-01 --prefix apu:', /^1 .*no policy with history applies .*"apu:"/],
    ['--ended 2030-01-01..2030-01-31T00:00:00Z', /^0 Warning: .* any billing period that ended after/],
    ['--ended 2030-01-30..2030-01-31', /^0 Warning: .* any period that ended after/],
    ['--ended 2030-01-01..2030-02-01 --unit week', /^0 Warning: .* any week that/],
    ['--ended 2030-01-01..2030-02-01 --prefix api:*', /^1 .*api:/],
    ['--prefix api:b', /^0 Warning: no counter with this prefix has usage/],
    ['--ended 2030-01-01..2030-02-01', /^0 $/],
  ] as const) {
    const { code, errors } = await quorate('usage', ...options.split(' '), '--node', `127.0.0.1:${port}`);
    t.regex(`${code} ${errors}`, expected);
  }
});

/** Gives the billing job the reports that a real cluster produces only by chance. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { parsePolicies } from '../../src/counter/policy/file.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { needing } from '../needs.ts';
import { ask, serve } from '../protocols/http/harness.ts';
import { invoicesIn, JOB, runJob } from './job.ts';

const jobTest = needing(JOB, test);
const day = (number: number) => new Date(Date.UTC(2030, 0, number)).toISOString();
const row = (name: string, end: number, used = '1', final = true) => ({
  name,
  plan: 'pro' as string | null,
  unit: 'month',
  zone: 'UTC',
  start: day(1),
  end: day(end),
  used,
  included: used,
  credited: '0',
  over: '0',
  held: '0',
  open: false,
  final,
});
const line = (
  plan: string | null,
  end: number,
  [included = 0, credited = 0, over = 0]: number[],
  unit = 'month',
) => ({
  ...row('api:a', end, `${included + credited + over}`),
  plan,
  unit,
  included: `${included}`,
  credited: `${credited}`,
  over: `${over}`,
});

async function serveReport(t: ExecutionContext, rows: readonly ReturnType<typeof row>[]) {
  const report = { isTruncated: false };
  const server = createServer((request, response) => {
    if (request.url?.includes('/credits'))
      return void response.end(JSON.stringify({ left: '0', grants: [], next: null }));
    const query = new URL(`http://node${request.url}`).searchParams;
    const [from = '', to = ''] = query.get('ended')?.split('..') ?? [];
    const lines = rows.filter(({ end }) => from < end && end <= to).map((one) => `${JSON.stringify(one)}\n`);
    const proof = { rows: lines.length, sha256: hash('sha256', lines.join('')) };
    const trailer = query.has('trailer') ? `${JSON.stringify(proof)}\n` : '';
    response.end(report.isTruncated ? lines[0] : lines.join('') + trailer);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const database = join(await temporaryDirectory(t), 'invoices.db');
  const run = (plans = ['pro'], until = 40) =>
    runJob({ database, url, plans, until: Date.parse(day(until)) });
  const billed = () => invoicesIn(database).map(({ name, used }) => `${name} ${used}`);
  const amounts = () => invoicesIn(database).map(({ plan, amount }) => `${plan} ${amount}`);
  return { report, database, run, billed, amounts };
}

jobTest('the job stops before a period that is not final, and bills it once it is', async (t) => {
  const held = row('c', 32, '5', false);
  const { run, billed } = await serveReport(t, [row('a', 31), row('b', 32), held, row('d', 33)]);
  t.like(await run(), { code: 75 });
  t.deepEqual(billed(), ['a 1']);
  Object.assign(held, { used: '9', included: '9', final: true });
  t.like(await run(), { code: 0 });
  t.deepEqual(billed(), ['a 1', 'b 1', 'c 9', 'd 1']);
});

jobTest('a truncated report or a missing price bills nothing, and loses nothing', async (t) => {
  const { report, run, billed } = await serveReport(t, [row('a', 32), row('b', 32)]);
  t.like(await run(['free']), { code: 1 });
  report.isTruncated = true;
  t.like(await run(), { code: 75 });
  t.deepEqual(billed(), []);
  report.isTruncated = false;
  await run();
  t.deepEqual(billed(), ['a 1', 'b 1']);
});

jobTest('two concurrent jobs produce one exact invoice for a period with several rows', async (t) => {
  const { run } = await serveReport(t, [row('a', 32, '20000000000000000000'), row('a', 32)]);
  const results = await Promise.all([run(), run()]);
  t.deepEqual(results.map(({ code, output }) => `${code} ${output}`).sort(), [
    '0 ',
    `0 a,pro,${day(1)},${day(32)},20000000000000000001,100000000000000000.01,month,20000000000000000001,0,0\n`,
  ]);
});

jobTest(
  'each plan of a period is billed at its own prices, and a refund can make that negative',
  async (t) => {
    const { run, amounts } = await serveReport(t, [
      line('a', 32, [100, 20, 3]),
      line('b', 32, [100, 20, 3]),
      line('c', 32, [0, 0, -400]),
      line('d', 32, [0, 0, -1]),
    ]);
    t.like(await run(['a=1,0.1,0.01', 'b=1', 'c=0.02', 'd=0.001']), { code: 0 });
    t.deepEqual(amounts(), ['a 102.03', 'b 103.00', 'c -8.00', 'd 0.00']);
  },
);

jobTest('rows of other units are neither billed nor waited for, whichever unit is billed', async (t) => {
  const { run, billed } = await serveReport(t, [
    { ...line(null, 2, [1], 'day'), final: false },
    line('pro', 20, [2], 'day'),
    line('pro', 32, [1]),
    line(null, 60, [7]),
  ]);
  for (const until of [10, 40, 70]) t.like(await run(['pro'], until), { code: 0 });
  t.deepEqual(billed(), ['api:a 2', 'api:a 1']);
});

jobTest('each write is billed once while the billing unit changes back and forth', async (t) => {
  const clock = { now: Date.parse(day(10)) };
  const { port, service } = await serve(t, { clock });
  const database = join(await temporaryDirectory(t), 'invoices.db');
  // Each amount is another digit of the total.
  const dates = [10, 10.5, 11, 40, 70, 70.5, 71, 100];
  for (const [at, date] of dates.entries()) {
    const bill = date > 10 && date <= 70 ? 'day' : 'month';
    const limit = bill === 'day' ? 'unlimited/day' : '[unlimited/day, unlimited/month]';
    clock.now = Date.parse(day(0)) + date * 86_400_000 + 3_600_000;
    const policy = `{ prefix: "api:", expire: never, history: 36, limit: ${limit}, bill: ${bill} }`;
    service.policies = parsePolicies(`policies: { api: ${policy} }`);
    t.like(await ask(port, 'POST', '/counter/api:a', { body: `${10 ** at}` }), { status: 200 });
    const job = { database, url: `http://127.0.0.1:${port}`, plans: ['default'], until: clock.now - 600_000 };
    t.like(await runJob(job), { code: 0 });
  }
  t.deepEqual(
    invoicesIn(database).map(({ used }) => Number(used)),
    [10, 1, 100, 1_000, 10_000, 1_100_000],
  );
});

jobTest('a month without a plan needs a price if nothing else bills it', async (t) => {
  const { run, amounts } = await serveReport(t, [line(null, 32, [7])]);
  t.regex((await run()).errors, /^nothing was billed: api:a needs --price none=PRICE/);
  await run(['none=1']);
  t.deepEqual(amounts(), ['none 7.00']);
});

jobTest(
  'included usage is not charged if credits lay unspent in its period, whatever is left today',
  async (t) => {
    const clock = { now: Date.parse(day(10)) };
    const { port, service } = await serve(t, { clock });
    const plans = '{ flat: { limit: unlimited/month }, metered: { limit: 0/month } }';
    service.policies = parsePolicies(
      `policies: { api: { prefix: "api:", expire: never, history: 3, default: flat, plans: ${plans} } }`,
    );
    const send = async (method: string, path: string, body = '') =>
      t.like(await ask(port, method, `/counter/api:${path}`, { body }), { status: 200 });
    await send('PUT', 'a/credits/expires?expires=2030-02-01', '250000');
    await send('PUT', 'b/credits/spent-later', '5');
    for (const name of ['a', 'b', 'c']) await send('POST', name, '100');
    clock.now = Date.parse(day(32));
    await send('PUT', 'c/credits/bought-later', '5');
    await send('PUT', 'b/plan', '{"plan": "metered"}');
    await send('POST', 'b', '5');
    clock.now = Date.parse(day(33));
    const database = join(await temporaryDirectory(t), 'invoices.db');
    const job = { database, url: `http://127.0.0.1:${port}`, plans: ['flat=1'], until: '2030-02-01' };
    for (const name of ['a', 'b']) {
      t.regex((await runJob(job)).errors, new RegExp(`nothing was billed: api:${name} had unspent credits`));
      await send('DELETE', `${name}?erase`);
    }
    t.like(await runJob(job), { code: 0 });
    t.like(invoicesIn(database), [{ name: 'api:c', amount: '100.00' }]);
  },
);

jobTest('a first run says from which time it bills, and why it has nothing to bill', async (t) => {
  const clock = { now: Date.parse(day(10)) };
  const { port, service } = await serve(t, { clock });
  const policy = '{ prefix: "api:", expire: never, history: 3, limit: 0/day, overage: unlimited }';
  service.policies = parsePolicies(`policies: { api: ${policy} }`);
  await ask(port, 'POST', '/counter/api:a', { body: '600' });
  clock.now = Date.parse('2030-06-20');
  const database = join(await temporaryDirectory(t), 'invoices.db');
  const job = { database, url: `http://127.0.0.1:${port}`, plans: ['default'], until: '2030-06-19' };
  t.regex((await runJob(job)).errors, /^warning: the report starts at 2030-02-15T.*dropped; no counter/);
});

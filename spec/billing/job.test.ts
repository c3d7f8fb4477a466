/** Gives the billing job the reports that a real cluster produces only by chance. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { temporaryDirectory } from '../store/temporary.ts';
import { hasPython, invoicesIn, runJob } from './job.ts';

const jobTest = hasPython ? test.serial : test.serial.skip;
const day = (number: number) => new Date(Date.UTC(2030, 0, number)).toISOString();
const row = (name: string, end: number, used = '1', final = true) => ({
  name,
  plan: 'pro',
  start: day(1),
  end: day(end),
  used,
  final,
});

async function serveReport(t: ExecutionContext, rows: readonly ReturnType<typeof row>[]) {
  const report = { isTruncated: false };
  const server = createServer((request, response) => {
    const [from = '', to = ''] =
      new URL(`http://node${request.url}`).searchParams.get('ended')?.split('..') ?? [];
    const lines = rows.filter(({ end }) => from < end && end <= to).map((one) => `${JSON.stringify(one)}\n`);
    response.end(report.isTruncated ? lines[0] : `${lines.join('')}{"rows":${lines.length}}\n`);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const database = join(await temporaryDirectory(t), 'invoices.db');
  const run = (plans = ['pro']) => runJob({ database, url, plans, until: Date.parse(day(40)) });
  return { report, run, billed: () => invoicesIn(database).map(({ name, used }) => `${name} ${used}`) };
}

jobTest('the job stops before a period that is not final, and bills it once it is', async (t) => {
  const held = row('c', 32, '5', false);
  const { run, billed } = await serveReport(t, [row('a', 31), row('b', 32), held, row('d', 33)]);
  t.like(await run(), { code: 75 });
  t.deepEqual(billed(), ['a 1']);
  Object.assign(held, { used: '9', final: true });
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
    `0 a,pro,${day(1)},${day(32)},20000000000000000001,100000000000000000.01\n`,
  ]);
});

/** The options `policies` and `time` of `startNode`, and `advanceTime`. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../../clients/js/src/quorate.ts';
import { startNode } from '../../../src/app/server/index.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';

const yaml = (limit: string) =>
  `policies:\n  api: { prefix: "api:", expire: never, limit: ${limit}, history: 2 }`;

async function fileWith(t: ExecutionContext, limit: string): Promise<string> {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  await writeFile(file, yaml(limit));
  return file;
}

const get = async (url: string) => (await fetch(url)).text();

for (const [nodes, year] of [
  [1, 2100],
  [3, 2001],
] as const)
  test(`in a cluster of ${nodes} in ${year}, an override ends, a month renews, and its history is billed and dropped`, async (t) => {
    await using server = await startNode({
      nodes,
      policies: await fileWith(t, '10/month'),
      time: `${year}-01-10T00:00:00Z`,
    });
    const quorate = new Quorate({ nodes: server.urls });
    const rejects = (amount: number) =>
      t.throwsAsync(quorate.add('api:a', amount), { code: 'quota-exceeded' });
    await quorate.setPlan('api:a', {
      plan: 'default',
      limit: '20/month',
      until: `${year}-01-17T00:00:00Z`,
      then: {},
    });
    await quorate.add('api:a', 15);
    await server.advanceTime('7d');
    await rejects(1);

    const february = new Date(`${year}-02-01`);
    t.deepEqual(await server.advanceTime(february), february);
    for (const url of server.urls)
      t.is((await fetch(`${url}/counter/api:a`, { method: 'POST', body: '1' })).status, 200);
    await quorate.add('api:a', 10 - nodes);
    await rejects(1);

    await server.advanceTime(60_000);
    const report = `${server.url}/usage?prefix=api:&unit=month&ended=${year}-01-01T00:00:00Z..${february.toISOString()}`;
    t.like(JSON.parse(await get(report)), { name: 'api:a', used: '15', final: true });
    await server.advanceTime('62d');
    t.regex(await get(report), /may have been dropped/);
    t.is(await quorate.consistentValue('api:a'), 25n);
  });

test('an invalid time or a step back is rejected', async (t) => {
  for (const time of ['tomorrow', '2027-01-01T00:00:00', '1960-01-01', new Date(Number.NaN)])
    await t.throwsAsync(startNode({ time }), { code: 'invalid-argument', message: /^time must be a Date/ });
  await using server = await startNode({ time: new Date('2040-01-01') });
  for (const step of [-1, Number.NaN, Infinity, 1e15, '1 month', '2039-12-31'])
    await t.throwsAsync(server.advanceTime(step), { code: 'invalid-argument' });
  t.regex((await server.advanceTime(0)).toISOString(), /^2040-01-01T00/);
});

test('a node needs a valid policy file to start, reloads it, and reports its digest', async (t) => {
  const policies = await fileWith(t, 'many');
  await t.throwsAsync(startNode({ policies }), { code: 'start-failed', message: /line 2: limit must be/ });
  await writeFile(policies, yaml('0/month'));
  let read = Promise.withResolvers<unknown>();
  await using server = await startNode({
    policies,
    onLog: ({ message, digest }) => message === 'policies read' && read.resolve(digest),
  });
  const add = async () => (await fetch(`${server.url}/counter/api:a`, { method: 'POST', body: '1' })).ok;
  t.false(await add());
  read = Promise.withResolvers();
  await writeFile(policies, yaml('1/month'));
  const digest = await read.promise;
  t.true(await add());
  t.is(JSON.parse(await get(`${server.url}/status`)).policies, digest);
  const metrics = await get(`${server.url}/metrics`);
  t.true(metrics.includes(`quorate_policies_info{digest="${digest}"} 1`));
  t.deepEqual(metrics.match(/^quorate_file_rejected.*/gm), ['quorate_file_rejected{file="policies"} 0']);
});

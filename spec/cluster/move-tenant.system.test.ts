/** Runs "Move a tenant" in docs/operate/size.md. */
import { execFile } from 'node:child_process';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { type NodeProcess, ProcessCluster, toleratePauses } from '../../testbed/cluster/processes.ts';
import { createDirectory } from '../consensus/store/temporary.ts';

const ROOT = join(import.meta.dirname, '../..');
const POLICIES =
  'policies: { api: { prefix: "api:", expire: never, default: free, plans: { free: { max: 100 }, pro: { max: 900 } } } }';
const [TENANT, NEIGHBOR] = ['/counter/api:acme:calls', '/counter/api:acme2:calls'];

async function scriptsAfter(page: string, heading: string) {
  const [, rest = ''] = (await readFile(join(ROOT, 'docs', page), 'utf8')).split(`# ${heading}\n`);
  return [...rest.matchAll(/```sh\n(.*?)```/gs)].map(([, block]) => block);
}

const [moving] = await scriptsAfter('operate/size.md', 'Move a tenant');
const RECIPE = [`PATH="${ROOT}/bin:$PATH"`, moving].join('\n');

toleratePauses();

test('a tenant that moves away and back keeps its latest plan and holds, and others are unaffected', async (t) => {
  const cwd = await createDirectory();
  t.teardown(() => rm(cwd, { recursive: true, force: true }));
  await writeFile(join(cwd, 'policies.yaml'), POLICIES);
  const start = async () => {
    const cluster = await ProcessCluster.start(1, ['--policies', join(cwd, 'policies.yaml')]);
    t.teardown(() => cluster.dispose());
    return cluster.nodes[0] as NodeProcess;
  };
  const send = async (node: NodeProcess, ...request: Parameters<NodeProcess['request']>) => {
    const { status, body } = await node.request(...request);
    t.is(status, 200, body);
    return JSON.parse(body);
  };
  const move = async (from: NodeProcess, to: NodeProcess) => {
    const script = RECIPE.replace('old.internal', from.url).replace('new.internal', to.url);
    await promisify(execFile)('sh', ['-ec', script], { cwd });
    for (const path of [TENANT, `${TENANT}/plan`]) await send(from, 'DELETE', path);
  };
  const [first, second] = [await start(), await start()];
  await send(first, 'POST', NEIGHBOR, '1');
  await send(second, 'PUT', `${NEIGHBOR}/holds/job?ttl=1h`, '2');
  await send(first, 'PUT', `${TENANT}/plan`, '{"plan": "free"}');
  await send(first, 'PUT', `${TENANT}/holds/job?ttl=1h`, '10');
  await send(first, 'POST', `${TENANT}/holds/job/resize?revision=1`, '30');

  await move(first, second);
  t.like(await send(second, 'GET', `${NEIGHBOR}/holds/job`), { value: '0', held: '2', status: 'held' });
  t.is(await send(second, 'POST', `${TENANT}/holds/job/commit`), 30);
  await send(second, 'PUT', `${TENANT}/plan`, '{"plan": "pro"}');

  await move(second, first);
  t.is(await send(first, 'POST', `${TENANT}/holds/job/commit`), 30, 'a retried commit counts once');
  t.like(await send(first, 'GET', `${TENANT}/plan`), { plan: 'pro' });
});

/** Whenever clients' writes fail, `quorate status` says so first. */
import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';

toleratePauses();

/** Three nodes, of which the last has been killed. */
async function degraded(t: ExecutionContext, flags: readonly string[] = []) {
  const cluster = await ProcessCluster.start(3, flags);
  t.teardown(() => cluster.dispose());
  const [first, second, third] = cluster.nodes as [NodeProcess, NodeProcess, NodeProcess];
  await third.stop('SIGKILL');
  return { first, second, third };
}

async function statusOf({ node }: NodeProcess): Promise<string> {
  return (await quorate('status', '--node', node)).output;
}

/** Repeats a write until it fails with `error`, and then returns the status. The write is retried meanwhile, as a client's would be. */
async function statusWhileFailing(node: NodeProcess, path: string, error: RegExp): Promise<string> {
  const fails = async () => {
    const request = { method: 'POST', body: '1', headers: { 'Idempotency-Key': randomUUID() } };
    const response = await fetch(`${node.url}${path}`, request);
    return error.test(await response.text()) && response.status === 503;
  };
  await eventually('a write fails', async () => (await fails()) || null);
  let status: string | null = null;
  const running = statusOf(node).then((output) => {
    status = output;
  });
  return eventually('the status is printed', () => fails().then(() => status)).finally(() => running);
}

test('without cluster time, the status opens with the writes that fail', async (t) => {
  const { first, second, third } = await degraded(t);
  const ahead = encodeURIComponent('const{now}=Date;Date.now=()=>now()+72e5');
  await Promise.all([first.stop('SIGKILL'), second.stop('SIGKILL')]);
  await Promise.all([
    first.start(),
    second.start(`export NODE_OPTIONS='--import=data:text/javascript,${ahead}'`),
  ]);
  await Promise.all([first.ready(), second.ready()]);
  const status = await statusWhileFailing(first, '/counter/calls?limit=5/1m', /check their clocks/);
  t.regex(status, /^Writes with limits are failing: 2 of 3 nodes have no cluster time\./);
  t.regex(status, /^Node 3 is unreachable/m);
  t.notRegex(status, /being committed/);
  t.is((await first.request('POST', '/counter/plain', '1')).status, 200, 'as the status says');

  await third.start();
  await eventually('the cluster has recovered', async () => !/fail/.test(await statusOf(first)) || null);
});

test('at --max-keys, the status opens with the writes that fail', async (t) => {
  const { first } = await degraded(t, ['--max-keys', '2']);
  const status = await statusWhileFailing(first, '/counter/calls', /--max-keys/);
  t.regex(status, /^Writes with new idempotency keys or holds are failing/);
  t.notRegex(status, /being committed/);
});

test("if the policy file lacks a customer's plan, the status opens with the writes that fail", async (t) => {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  const withPlan = (plan: string) =>
    writeFile(
      file,
      JSON.stringify({
        policies: { api: { prefix: 'api:', expire: 'never', plans: { [plan]: { max: 9_999 } } } },
      }),
    );
  await withPlan('pro');
  const cluster = await ProcessCluster.start(3, ['--policies', file]);
  t.teardown(() => cluster.dispose());
  const [first] = cluster.nodes as [NodeProcess];
  t.like(await first.request('PUT', '/counter/api:acme/plan', '{"plan": "pro"}'), { status: 200 });
  await withPlan('team');
  const status = await statusWhileFailing(first, '/counter/api:acme', /not in this node's policy file/);
  t.regex(status, /^Writes are failing for customers whose plan is not in the policy file\./);
});

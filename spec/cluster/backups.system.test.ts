/** Continuous backups with real nodes and real commands, in a directory and, if SeaweedFS is installed, in a bucket. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { rename, rm, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import test, { type ExecutionContext } from 'ava';
import { timeOf } from '../../dashboard/account.ts';
import { type Chain, chainsOf, lastOf, storesIn } from '../../src/service/backup/archive/archive.ts';
import { openArchive } from '../../src/service/backup/archive/open.ts';
import { hasSeaweedFs, S3Server, useEnvironment } from '../../testbed/bucket.ts';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { fileWith } from '../app/cli/backups.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { needing } from '../needs.ts';
import { chargeBoth, type Keyed, settle } from './keyed-load.ts';

const POLICIES =
  'policies: { api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 10/month }, pro: { limit: 100/month } } } }';

toleratePauses();

let server: S3Server | undefined;
const s3Test = needing({ SeaweedFS: hasSeaweedFs }, test);

test.before(async () => {
  if (!hasSeaweedFs) return;
  server = await S3Server.start('backups');
  // The nodes and the commands inherit these.
  useEnvironment(server.environment);
});
test.after.always(() => server?.stop());

async function spawn(t: ExecutionContext, size: number, location: string, ...more: string[]) {
  const policies = await fileWith(t, POLICIES);
  const flags = ['--policies', policies, '--backup', location, '--backup-interval', '200ms', ...more];
  const cluster = await ProcessCluster.spawn(size, flags);
  t.teardown(() => cluster.dispose());
  return cluster;
}

async function single(t: ExecutionContext, location: string, ...more: string[]) {
  const cluster = await (await spawn(t, 1, location, ...more)).configure();
  const node = cluster.nodes[0] as NodeProcess;
  /** Runs a command against the node, and returns its output. */
  const run = async (...args: string[]) => {
    const { code, output, errors } = await quorate(...args, '--node', node.node);
    t.is(code, 0, errors);
    return output;
  };
  return { cluster, node, run };
}

async function json(node: NodeProcess, path: string) {
  return JSON.parse(await (await fetch(node.url + path, { headers: { accept: 'application/json' } })).text());
}

/** Waits for a backup whose snapshot was taken after this call, and returns its time. */
async function nextBackup(node: NodeProcess): Promise<string> {
  const { uptime: since } = await json(node, '/status');
  return eventually('a backup is stored', async () => {
    const { backup, uptime } = await json(node, '/status');
    // The age is measured a moment after the uptime, which only errs on the safe side.
    return backup.time !== null && uptime - backup.age > since ? backup.time : null;
  });
}

const failureAt = (node: NodeProcess) =>
  eventually(
    'a backup fails',
    async (): Promise<string | null> => (await json(node, '/status')).backup.error,
  );

async function destroy(cluster: ProcessCluster): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.stop('SIGKILL')));
  for (const node of cluster.nodes) await cluster.lose(node);
  await Promise.all(cluster.nodes.map((node) => node.start()));
}

const membersOf = ({ nodes }: ProcessCluster) => ['--members', nodes.map(({ node }) => node).join()];

async function chainsIn(location: string): Promise<Chain[]> {
  const archive = await openArchive(location);
  return (await Promise.all((await storesIn(archive)).map((store) => chainsOf(archive, store)))).flat();
}

async function survivesTotalLoss(t: ExecutionContext, location: string): Promise<void> {
  const cluster = await (await spawn(t, 3, location)).configure();
  const { nodes } = cluster;
  const [a] = nodes as [NodeProcess];
  const load = { acknowledged: [] as { request: Keyed; body: string }[], isRunning: true };
  const clients = [0, 1, 2, 3].map(async (client) => {
    for (let turn = 0; load.isRunning; turn += 1) {
      const key = `${client}-${turn}`;
      const request: Keyed = client % 2 === 0 ? ['POST /counter/calls', '1', key] : chargeBoth(key);
      const { status, body } = await settle(nodes, request, turn);
      if (status === 200) load.acknowledged.push({ request, body });
    }
  });
  for (const node of nodes) {
    await eventually(
      'the leader moves',
      async () => (await quorate('move-leader', node.node, '--node', a.node)).code === 0 || null,
    );
    await nextBackup(node);
  }
  const safe = [...load.acknowledged];
  await nextBackup(a);
  // The requests in flight are retried until the restored cluster responds.
  load.isRunning = false;
  await destroy(cluster);
  t.regex((await a.request('POST', '/counter/calls', '1')).body, /quorate restore/);
  t.regex((await quorate('status', '--node', a.node)).output, /quorate restore/);
  const { code, errors } = await quorate('restore', location, ...membersOf(cluster));
  t.is(code, 0, errors);
  t.regex(errors, /state as of \S+Z, \d+ (s|min) ago/);
  await Promise.all(clients);
  const values = () =>
    Promise.all(
      ['calls', 'user', 'org'].map(async (name) =>
        Number((await a.request('GET', `/counter/${name}/consistent_value`)).body),
      ),
    );
  const [calls = 0, user = 0, org = 0] = await values();
  t.is(user / 2, org / 3, 'no request is half counted');
  t.true(calls > 0 && user > 0);
  for (const { request, body } of safe) {
    const retried = await settle(nodes, request);
    t.is(retried.status, 200);
    if (request[0].endsWith('calls')) t.is(retried.body, body);
  }
  t.deepEqual(await values(), [calls, user, org], 'every retry is a replay');
  for (const { log } of nodes) t.notRegex(log, /^[^{\n]/m, 'the AWS SDK prints nothing among the JSON lines');
}

test('a cluster that is destroyed under load and leader moves is restored from a directory', async (t) => {
  await survivesTotalLoss(t, await temporaryDirectory(t));
});

s3Test('a cluster that is destroyed under load and leader moves is restored from a bucket', async (t) => {
  await survivesTotalLoss(t, 's3://backups/total loss');
});

test('an erased customer comes back from an earlier moment, with their credits, usage and activity', async (t) => {
  const location = await temporaryDirectory(t);
  const { node, run } = await single(t, location);
  const view = async (name: string) => {
    const [usage, credits, plan, { activity }] = await Promise.all(
      ['usage', 'credits', 'plan', 'activity'].map((part) => json(node, `/counter/${name}/${part}`)),
    );
    return { usage: usage.periods, credits, plan, activity };
  };
  // The entries of the second customer sort among those of the first. It was also erased once before.
  const names = ['api:acme', 'api:acmeb'];
  await node.request('PUT', '/counter/api:acmeb/plan', '{"plan": "free"}');
  await node.request('DELETE', '/counter/api:acmeb?erase');
  for (const name of [...names, 'api:other']) {
    await node.request('PUT', `/counter/${name}/plan`, '{"plan": "pro"}');
    await node.request('PUT', `/counter/${name}/credits/spent`, '5');
    await node.request('PUT', `/counter/${name}/credits/payment`, '7000');
    t.like(await node.request('POST', `/counter/${name}`, '150'), { status: 200 });
  }
  const before = await Promise.all(names.map(view));
  t.like(before[0], { credits: { left: '6955' }, activity: { length: 3 } });
  const moment = await nextBackup(node);
  for (const name of [...names, 'api:other']) await run('reset', name, '--erase', '--note', 'a mistake');
  await nextBackup(node);

  const late = await quorate('import', location, '--counter', 'api:acme', '--node', node.node);
  t.regex(late.errors, /has no such counter.*earlier time with --at. Nothing was changed/);
  for (const _ of ['once', 'again']) {
    await run('import', location, '--at', moment, ...names.flatMap((name) => ['--counter', name]));
    for (const [at, name] of names.entries()) {
      const {
        activity: [erase, ...activity],
        ...rest
      } = await view(name);
      t.deepEqual({ ...rest, activity }, before[at]);
      t.like(erase, { type: 'erase', note: 'a mistake' });
    }
  }
  t.like(await view('api:other'), { credits: { left: '0' }, activity: { length: 1 } });
  await run('reset', 'api:acme', '--erase');
  t.like(await view('api:acme'), { activity: { length: 1 } }, 'a later erase hides it again');
});

test('a customer who keeps calling after an erase comes back as the guide describes', async (t) => {
  const location = await temporaryDirectory(t);
  const { nodes } = await (await spawn(t, 3, location)).configure();
  const [node, , dead] = nodes as [NodeProcess, NodeProcess, NodeProcess];
  const name = 'api:acme';
  const run = async (...args: string[]) =>
    t.like(await quorate(...args, '--node', node.node), { code: 0 }, args.join(' '));
  const webhooks = async () => {
    await run('override', 'set', name, 'abuse', '--cap', 'max=100000', '--key', 'first');
    t.like(await node.request('PUT', `/counter/${name}/credits/pi_1`, '5000'), { status: 200 });
  };
  await node.request('PUT', `/counter/${name}/plan`, '{"plan": "pro"}');
  await node.request('POST', `/counter/${name}`, '90');
  // `quorate activity` prints whole seconds, so the backup must be at least a second older than the erase.
  const backedUpAt = Date.parse(await nextBackup(node));
  await eventually(
    'a later backup',
    async () => Date.parse(await nextBackup(node)) > backedUpAt + 1_000 || null,
  );
  await webhooks();
  await run('reset', name, '--erase');
  await dead.stop('SIGKILL');
  const load = { counted: 0, isRunning: true };
  const calls = (async () => {
    for (let turn = 0; load.isRunning; turn += 1)
      if ((await settle([node], [`POST /counter/${name}`, '1', `call-${turn}`])).status === 200)
        load.counted += 1;
  })();
  await eventually('the customer has called', async () => load.counted > 0 || null);
  for (const _ of ['once', 'again'])
    await run('import', location, '--at', timeOf(new Date(backedUpAt + 1_000)), '--counter', name);
  load.isRunning = false;
  await calls;
  t.like(await json(node, `/counter/${name}/usage`), {
    periods: [{ plan: 'pro', used: `${90 + load.counted}` }],
  });
  await webhooks();
  t.like(await json(node, `/counter/${name}/plan`), { plan: 'pro', overrides: [{ id: 'abuse' }] });
  t.like(await json(node, `/counter/${name}/credits`), { left: '5000' });
});

test('a restore advances the IDs once, and never chooses between two clusters', async (t) => {
  const location = await temporaryDirectory(t);
  const { cluster, node, run } = await single(t, location);
  for (const name of ['ids/orders', 'ids/users', 'stock']) await run('add', name, '3');
  const moment = await nextBackup(node);
  // An orchestrator replaces the lost cluster with an empty one, whose backups are the latest.
  await destroy(cluster);
  await cluster.configure();
  await nextBackup(node);
  await destroy(cluster);
  const restore = (...args: string[]) => quorate('restore', location, ...membersOf(cluster), ...args);
  const { code, errors } = await restore();
  t.is(code, 1);
  const [, id = ''] =
    /2 clusters.*\n +--cluster (\w+) .* about [1-9]\d* records\n.* about 0 records\nNothing was changed/.exec(
      errors,
    ) ?? [];
  t.regex((await restore('--at', '2020-01-01T00:00Z')).errors, /no backup that old. The earliest is from/);
  t.regex((await restore('--at', '2020-01-01 00:00')).errors, /--at must be a time with an offset/);
  t.regex(
    (await restore('--cluster', id, '--at', moment, '--advance', 'id/=5')).errors,
    /no counter in the backup starts with/,
  );
  t.like(await json(node, '/config'), { epoch: 0 });
  const advance = ['--cluster', id, '--advance', 'ids/=1000', '--advance', 'ids/users=5000'];
  for (const changed of [true, false])
    t.like(JSON.parse((await restore(...advance, '--json')).output), { changed });
  t.regex(await run('ls'), /1003 +ids\/orders\s+5003 +ids\/users\s+3 +stock\n/);
  t.like(await restore('--cluster', id, '--advance', 'ids/=2000'), { code: 1 });
});

test('a damaged chain changes nothing, and the time that its error names restores', async (t) => {
  const location = await temporaryDirectory(t);
  const { cluster, node, run } = await single(t, location);
  await node.request('POST', '/counter/n', '1');
  const usable = await nextBackup(node);
  await node.request('POST', '/counter/n', '1');
  for (const _ of [1, 2]) await nextBackup(node);
  await destroy(cluster);
  t.like(await quorate('backups', location, '--verify'), { code: 0 });
  const [{ files }] = (await chainsIn(location)) as [Chain];
  const file = join(location, files.find(({ time }) => time > Date.parse(usable))?.path ?? '');
  for (const damage of [() => truncate(file, 100), () => rm(file)]) {
    await damage();
    const { code, errors } = await quorate('restore', location, ...membersOf(cluster));
    t.is(code, 1);
    t.regex(
      errors,
      new RegExp(`(damaged|missing).*\\nThe last usable time is ${usable}.*\\nNothing was changed`),
    );
    for (const flags of [[], ['--verify']]) {
      const listed = await quorate('backups', location, ...flags, '--json');
      t.like({ ...listed, ...JSON.parse(listed.output) }, { code: 5, clusters: [{ to: usable }] });
    }
  }
  t.like(await json(node, '/config'), { epoch: 0 });
  await run('restore', location, '--at', usable, ...membersOf(cluster));
  t.is(await run('get', 'n'), '1\n');
});

test('a node reports a wrong directory at once, keeps serving, and starts a new chain if its files vanish', async (t) => {
  const parent = join(await temporaryDirectory(t), 'mount');
  const location = join(parent, 'backups');
  const cluster = await spawn(t, 1, location);
  const node = cluster.nodes[0] as NodeProcess;
  t.regex(await failureAt(node), /ENOENT.*mount\/backups/);
  await cluster.configure();
  t.like(await node.request('POST', '/counter/n', '1'), { status: 200 });
  t.regex(
    (await quorate('status', '--node', node.node)).output,
    /Backups are failing on node 1.*ENOENT.*Backups: none/s,
  );
  t.regex((await node.request('GET', '/metrics')).body, /^quorate_backup_failures_total [1-9]/m);
  await rename(await temporaryDirectory(t), parent);
  await nextBackup(node);
  t.regex(node.log, /"backup failed".*"backups resumed"/s);
  t.regex(
    (await quorate('status', '--node', node.node)).output,
    /^One node, ready.*Backups: the latest is \d+ s old/s,
  );
  const [first] = (await chainsIn(location)) as [Chain];
  await rm(join(location, first.files[0]?.path ?? ''));
  await eventually('a new chain starts', async () => (await chainsIn(location)).length === 2 || null);
  t.like(await quorate('import', location, '--check', '--json'), {
    output: '{"counters":1,"entries":0,"invalid":0}\n',
  });
});

test('an incremental file has only what has changed, and restarts leave only the last chains', async (t) => {
  const location = await temporaryDirectory(t);
  const { node } = await single(t, location, '--backup-retention', '1s', '--log-level', 'debug');
  await Promise.all(Array.from({ length: 50 }, (_, at) => node.request('POST', `/counter/${at}`, '1')));
  for (const _ of [1, 2]) await nextBackup(node);
  const since = node.log.length;
  await node.request('POST', '/counter/7', '1');
  for (const _ of [1, 2]) await nextBackup(node);
  const counts = new Set(node.log.slice(since).match(/(?<="incremental backup stored".*"counters":)\d+/g));
  t.true(counts.has('1') && counts.isSubsetOf(new Set(['0', '1'])), [...counts].join());
  const [first] = (await chainsIn(location)) as [Chain];
  await eventually('the first chain is pruned', async () => {
    t.is(await node.stop('SIGTERM'), 0);
    await node.start();
    await nextBackup(node);
    return (await chainsIn(location)).every(({ start }) => start > lastOf(first).time) || null;
  });
  t.true((await chainsIn(location)).length >= 2);
});

test("a directory on the node's own disk gets a warning, and doesn't keep the node from exiting if it hangs", async (t) => {
  const location = await temporaryDirectory(t);
  const { node } = await single(t, location);
  await nextBackup(node);
  // It may be an empty mount point.
  t.is(node.log.match(/"backups stored locally"/g)?.length, 1);
  const [{ store }] = (await chainsIn(location)) as [Chain];
  // Opening a FIFO blocks until it has a reader, much like a file whose NFS server is gone.
  await eventually(
    'no file is being written',
    async () => spawnSync('mkfifo', [join(location, store, 'upload.part')]).status === 0 || null,
  );
  await eventually('the backups stall', async () => (await json(node, '/status')).backup.age > 1 || null);
  t.is(await node.stop('SIGTERM'), 0);
});

s3Test(
  'a frozen bucket delays neither writes nor a shutdown, and the chain continues afterward',
  async (t) => {
    const location = 's3://backups/frozen';
    const { node } = await single(t, location);
    await nextBackup(node);
    t.teardown(() => server?.signal('SIGCONT'));
    for (const value of ['1', '2']) {
      server?.signal('SIGSTOP');
      t.like(await node.request('POST', '/counter/n', '1'), { status: 200, body: value });
      if (value === '1') t.regex(await failureAt(node), /slow or unreachable/);
      else t.is(await node.stop('SIGTERM'), 0);
      server?.signal('SIGCONT');
      if (value === '1') await nextBackup(node);
    }
    t.is((await chainsIn(location)).length, 1);
  },
);

test('an endpoint without a scheme is reported with the name of its variable', async (t) => {
  const node = (await spawn(t, 1, 's3://backups')).nodes[0] as NodeProcess;
  await node.stop('SIGKILL');
  await node.start(
    'export AWS_ENDPOINT_URL=127.0.0.1:9 AWS_ACCESS_KEY_ID=example AWS_SECRET_ACCESS_KEY=example',
  );
  t.regex(await failureAt(node), /AWS_ENDPOINT_URL must start with http/);
});

s3Test('a wrong bucket or key is reported with its cause, and without the credentials', async (t) => {
  const node = (await spawn(t, 1, 's3://no-such-bucket')).nodes[0] as NodeProcess;
  t.regex(await failureAt(node), /^s3:\/\/no-such-bucket\/: NoSuchBucket \(status 404\)/);
  await node.stop('SIGKILL');
  node.extraFlags = ['--backup', 's3://backups'];
  await node.start('export AWS_SECRET_ACCESS_KEY=another-example-key');
  t.regex(await failureAt(node), /SignatureDoesNotMatch \(status 403\)/);
  t.notRegex(node.log + (await node.request('GET', '/status')).body, /example-(access-)?key/);
});

s3Test('a large file is uploaded in parts, and one that fails leaves no object', async (t) => {
  const archive = await openArchive('s3://backups/parts');
  t.teardown(() => archive.close());
  const content = randomBytes(11_000_000);
  async function* failing() {
    yield content;
    throw new Error('the snapshot is closed');
  }
  await t.throwsAsync(archive.put('failed', Readable.from(failing())), { message: /snapshot is closed/ });
  await archive.put('whole', Readable.from([content]));
  t.like((await archive.list('')).files, { length: 1, 0: { name: 'whole', size: content.length } });
  t.true(content.subarray(5_242_000, 5_243_000).equals(await archive.read('whole', 5_242_000, 1_000)));
});

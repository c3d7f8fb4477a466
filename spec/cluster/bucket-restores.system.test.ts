/** The commands that read backups, on a bucket that follows Amazon's documentation. */
import { dirname } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { pathOf } from '../../src/service/backup/archive/archive.ts';
import { openArchive } from '../../src/service/backup/archive/open.ts';
import { prune } from '../../src/service/backup/archive/prune.ts';
import { hasSeaweedFs, S3Server } from '../../testbed/bucket.ts';
import {
  eventually,
  type NodeProcess,
  ProcessCluster,
  toleratePauses,
} from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { idOf } from '../consensus/store/samples.ts';
import { needing } from '../needs.ts';
import { exported } from '../protocols/http/harness.ts';
import { ChainWriter, storeId } from '../service/backup/archives.ts';
import { failure, SLOW_DOWN, StrictBucket } from '../service/backup/strict-bucket.ts';

const s3Test = needing({ SeaweedFS: hasSeaweedFs }, test);
const [A, B] = [storeId('a'), storeId('b')];

toleratePauses();

let store: S3Server;
test.before(async () => {
  if (hasSeaweedFs) store = await S3Server.start('backups');
});
test.after.always(() => store?.stop());

const timeOf = (second: number) => new Date(second * 1_000).toISOString();

/** Writes a chain whose file of each second has that many counters. Returns their paths. */
async function write(bucket: StrictBucket, folder: string, seconds: readonly number[]): Promise<string[]> {
  const archive = await openArchive(bucket.location);
  const [writer, paths] = [new ChainWriter(archive, folder), [] as string[]];
  for (const second of seconds) {
    const counters = Array.from({ length: second }, (_, at) => ({ name: `n${10 + at}`, value: '1' }));
    paths.push(
      await writer.add(second * 1_000, exported(counters, { cluster: [A, B], position: idOf(second) })),
    );
  }
  archive.close();
  return paths;
}

/** The second of the backup that a restore would use, or its errors. */
async function restored({ location }: StrictBucket, ...args: string[]): Promise<number | string> {
  const { code, output, errors } = await quorate('import', location, '--check', '--json', ...args);
  return code === 0 ? JSON.parse(output).counters : errors;
}

async function listed({ location }: StrictBucket, ...args: string[]) {
  const { code, output, errors } = await quorate('backups', location, '--json', ...args);
  return { code, errors, chains: output === '' ? [] : JSON.parse(output).clusters[0].chains };
}

const remove = ({ admin, name }: StrictBucket, Key: string) => admin.deleteObject({ Bucket: name, Key });
const overwrite = ({ admin, name }: StrictBucket, Key: string) =>
  admin.putObject({ Bucket: name, Key, Body: 'ransom' });
const versioned = (t: ExecutionContext) => StrictBucket.start(t, store, { isVersioned: true });

s3Test(
  'a node backs up to a locked bucket, and is restored after every file was overwritten or deleted',
  async (t) => {
    const bucket = await versioned(t);
    bucket.isLocked = true;
    const cluster = await ProcessCluster.spawn(1, [
      '--backup',
      bucket.location,
      '--backup-interval',
      '200ms',
    ]);
    t.teardown(() => cluster.dispose());
    const node = (await cluster.configure()).nodes[0] as NodeProcess;
    await node.request('POST', '/counter/n', '5000');
    const uploads = () => bucket.calls.filter(({ method }) => method === 'PUT').map(({ key }) => key);
    const { length } = uploads();
    await eventually('three more uploads begin', async () => uploads().length >= length + 3 || null);
    await eventually('a warning', async () => /"deleted backups are kept"/.test(node.log) || null);
    t.notRegex(node.log, /backup failed/);
    await node.stop('SIGKILL');
    await cluster.lose(node);
    const { Contents = [] } = await bucket.admin.listObjectsV2({ Bucket: bucket.name });
    for (const [at, { Key = '' }] of Contents.entries()) {
      if (at % 3 !== 1) for (const _ of [1, 2]) await overwrite(bucket, Key);
      if (at % 3 !== 0) await remove(bucket, Key);
    }
    t.regex(
      (await quorate('backups', bucket.location, '--verify')).output,
      /old versions.*All files are intact/s,
    );
    node.extraFlags = [];
    await node.start();
    // An outage of 1.5 s, in the middle of the downloads.
    let outageEnds: number | undefined;
    bucket.intercept = ({ key }) => {
      if (key === Contents[1]?.Key) outageEnds ??= performance.now() + 1_500;
      return performance.now() < (outageEnds ?? 0) ? SLOW_DOWN : undefined;
    };
    const { code, errors } = await quorate('restore', bucket.location, '--members', node.node);
    t.is(code, 0, errors);
    t.regex(errors, /Reading \d+ files from old versions/);
    t.like(await node.request('GET', '/counter/n/consistent_value'), { body: '5000' });
  },
);

s3Test(
  'a pruned chain is usable as far as its old versions are left, and is never reported as damaged',
  async (t) => {
    const bucket = await versioned(t);
    const pruned = await write(bucket, A, [1, 2, 3, 4]);
    await write(bucket, A, [8, 9]);
    for (const path of pruned) await remove(bucket, path);
    const current = { to: timeOf(9), damage: null, hidden: 0 };
    t.like(await listed(bucket), { code: 0, chains: [{ to: timeOf(4), hidden: 4 }, current] });
    await overwrite(bucket, pathOf({ store: A, start: 1_000 }, 0));
    t.is(await restored(bucket, '--at', timeOf(4)), 4);

    await bucket.expire(pruned[2] as string);
    t.like(await listed(bucket), { code: 0, chains: [{ to: timeOf(2), damage: null }, current] });
    t.regex(
      `${await restored(bucket, '--at', timeOf(4))}`,
      new RegExp(`missing.*\\nThe last usable time is ${timeOf(2)}`),
    );
    await bucket.expire(pruned[2] as string, { withMarkers: true });
    t.like(await listed(bucket, '--verify'), { code: 0, chains: [{ to: timeOf(2), damage: null }, current] });

    await bucket.expire(pruned[0] as string, { withMarkers: true });
    t.like(await listed(bucket, '--verify'), { code: 0, chains: { length: 1, 0: current } });
    t.regex(`${await restored(bucket, '--at', timeOf(4))}`, /no backup that old/);
  },
);

s3Test('a node sees only the current files', async (t) => {
  const bucket = await versioned(t);
  const [deleted = '', overwritten = ''] = await write(bucket, A, [1, 2]);
  await remove(bucket, deleted);
  await overwrite(bucket, overwritten);
  const archive = await openArchive(bucket.location);
  t.teardown(() => archive.close());
  t.like((await archive.list(deleted.replace(/[^/]*$/, ''))).files, { length: 1, 0: { size: 6 } });
  t.is(`${Buffer.from(await archive.read(overwritten, 0, 6))}`, 'ransom');
});

s3Test('without access to versions, a command uses the current files and says so', async (t) => {
  const bucket = await versioned(t);
  for (const path of await write(bucket, A, [1])) await remove(bucket, path);
  await write(bucket, A, [2, 3]);
  const notImplemented = ({ query }: { query: URLSearchParams }) =>
    query.has('versions') ? failure(501, 'NotImplemented') : undefined;
  for (const limit of [
    { allowed: ['s3:ListBucket', 's3:GetObject'] },
    { allowed: ['s3:ListBucket', 's3:GetObject', 's3:ListBucketVersions'] },
    { allowed: null, intercept: notImplemented },
  ]) {
    Object.assign(bucket, limit);
    const { errors, ...result } = await listed(bucket, '--verify');
    t.like(result, { code: 0, chains: { length: 1, 0: { to: timeOf(3) } } });
    t.regex(
      errors,
      /^Warning: only the current versions.*s3:ListBucketVersions and s3:GetObjectVersion\.\n$/,
    );
  }
  // This store ignores the parameter, and responds with an ordinary listing.
  const body = '<ListBucketResult><Name>b</Name><Contents><Key>k</Key></Contents></ListBucketResult>';
  bucket.intercept = ({ query }) => (query.has('versions') ? { status: 200, body } : undefined);
  t.is(await restored(bucket), 3);
});

s3Test('a file in Glacier blocks only the backups that need it, and the error names it', async (t) => {
  const bucket = await StrictBucket.start(t, store);
  const [old, former] = [await write(bucket, A, [1, 2]), await write(bucket, B, [3, 4])];
  const [full = ''] = await write(bucket, A, [7, 9]);
  const other = await write(bucket, B, [6, 8]);
  for (const path of [...old, ...former]) bucket.archived.add(path);
  t.is(await restored(bucket), 9);
  const inGlacier = (path = '') => `${path} is archived in Glacier.*restore-object`;
  t.regex(`${await restored(bucket, '--at', timeOf(2))}`, new RegExp(inGlacier(old[0])));
  const { chains } = await listed(bucket);
  t.like(chains, [{ to: null }, { to: null }, { to: timeOf(8) }, { to: timeOf(9) }]);
  t.regex(chains[0].damage, new RegExp(inGlacier(old[0])));

  bucket.archived.add(full);
  t.regex(
    `${await restored(bucket)}`,
    new RegExp(`${inGlacier(full)}.*\\nThe last usable time is ${timeOf(8)}`),
  );
  t.is(await restored(bucket, '--at', timeOf(8)), 8);
  for (const { key } of bucket.calls) if (key !== '') bucket.archived.add(key);
  t.true(bucket.archived.isSupersetOf(new Set(other)));
  t.regex(`${await restored(bucket)}`, new RegExp(`${inGlacier(full)}.*\\nNo earlier time`));
});

s3Test(
  'pruning passes over a folder in Glacier, and over a delete that Google has already carried out',
  async (t) => {
    const bucket = await StrictBucket.start(t, store);
    bucket.isGoogle = true;
    const archived = await write(bucket, B, [1, 2, 3, 4]);
    for (const path of archived) bucket.archived.add(path);
    const kept = [];
    await write(bucket, A, [1, 2]);
    for (const second of [5, 6]) kept.push(...(await write(bucket, A, [second])));
    // The first delete succeeds, but its response is lost.
    let isFirst = true;
    bucket.intercept = ({ method }) => {
      if (method !== 'DELETE' || !isFirst) return undefined;
      isFirst = false;
      return 'lost';
    };
    const archive = await openArchive(bucket.location);
    t.teardown(() => archive.close());
    await prune(
      archive,
      { store: A, cluster: [A, B], members: [A], before: 9_000 },
      new AbortController().signal,
    );
    const { Contents = [] } = await bucket.admin.listObjectsV2({ Bucket: bucket.name });
    t.deepEqual(
      Contents.map(({ Key }) => Key),
      [...kept, ...archived],
    );
    t.is(bucket.calls.filter(({ method }) => method === 'DELETE').length, 3);
    t.is(bucket.calls.filter(({ action }) => action === 's3:GetObject').length, 2);
  },
);

s3Test('a node starts a new chain if its full file is moved to Glacier', async (t) => {
  const bucket = await StrictBucket.start(t, store);
  const cluster = await ProcessCluster.spawn(1, ['--backup', bucket.location, '--backup-interval', '200ms']);
  t.teardown(() => cluster.dispose());
  const node = (await cluster.configure()).nodes[0] as NodeProcess;
  await node.request('POST', '/counter/n', '1');
  const uploads = () => bucket.calls.filter(({ method }) => method === 'PUT').map(({ key }) => key);
  await eventually('an incremental file is uploaded', async () => uploads()[1] ?? null);
  const [full = ''] = uploads();
  bucket.archived.add(full);
  const elsewhere = () => uploads().filter((key) => dirname(key) !== dirname(full));
  await eventually('a new chain has its full file', async () => elsewhere()[1] ?? null);
  t.regex(node.log, new RegExp(`${full} was moved to Glacier`));
  t.is(await restored(bucket), 1);
});

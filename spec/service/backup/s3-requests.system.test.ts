/** Single requests to a bucket that follows Amazon's documentation: digests, permissions, retries, proxies and credentials. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { createServer, request } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { pipeline, Readable } from 'node:stream';
import { S3Client } from '@aws-sdk/client-s3';
import test, { type ExecutionContext } from 'ava';
import { SYSTEM_CLOCK } from '../../../src/base/clock.ts';
import type { Archive, Patience } from '../../../src/service/backup/archive/archive.ts';
import { connectionsFor } from '../../../src/service/backup/archive/bucket/connections.ts';
import { whyDeletedFilesStay } from '../../../src/service/backup/archive/bucket/versions.ts';
import { openArchive, openToRestore } from '../../../src/service/backup/archive/open.ts';
import { BucketArchive } from '../../../src/service/backup/archive/s3.ts';
import { CREDENTIALS, hasSeaweedFs, ROTATED, S3Server, useEnvironment } from '../../../testbed/bucket.ts';
import { eventually, freePorts } from '../../../testbed/cluster/processes.ts';
import { authority, identity } from '../../base/security/credentials.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { FakeClock } from '../../fake-clock.ts';
import { needing } from '../../needs.ts';
import { pausingWith } from '../../pausing.ts';
import { failure, SLOW_DOWN, StrictBucket } from './strict-bucket.ts';

const s3Test = needing({ SeaweedFS: hasSeaweedFs }, test);
/** Two parts, the first of which the SDK sends with "Expect: 100-continue". */
const LARGE = randomBytes(5_300_000);
const SMALL = Buffer.from('content');

let store: S3Server;
test.before(async () => {
  if (hasSeaweedFs) store = await S3Server.start('backups');
});
test.after.always(() => store?.stop());

async function closing(t: ExecutionContext, opening: Archive | Promise<Archive>): Promise<Archive> {
  const archive = await opening;
  t.teardown(() => archive.close());
  return archive;
}

const put = (archive: Archive, path: string, content = SMALL) => archive.put(path, Readable.from([content]));

async function fileWith(t: ExecutionContext, text: string): Promise<string> {
  const path = join(await temporaryDirectory(t), 'file');
  await writeFile(path, text);
  return path;
}

/** The JSON in docs/operate/backup.md that has this word. */
async function documented(word: string) {
  const guide = await readFile(new URL('../../../docs/operate/backup.md', import.meta.url), 'utf8');
  return JSON.parse(guide.match(/(?<=```json\n)[^`]*/g)?.find((block) => block.includes(word)) ?? '');
}

s3Test('a bucket with Object Lock takes files and parts', async (t) => {
  const bucket = await StrictBucket.start(t, store, { isVersioned: true });
  bucket.isLocked = true;
  const archive = await closing(t, openArchive(bucket.location));
  for (const content of [SMALL, LARGE]) {
    await put(archive, `${content.length}`, content);
    t.true(content.equals(await archive.read(`${content.length}`, 0, content.length)));
  }
  t.is(bucket.calls.filter(({ query }) => query.has('partNumber')).length, 2);
});

s3Test('the documented policy allows every request, and has nothing that no request needs', async (t) => {
  const bucket = await StrictBucket.start(t, store, { isVersioned: true });
  const { Statement } = await documented('Statement');
  const allowed: string[] = Statement.flatMap(({ Action }: { Action: string[] }) => Action);
  Object.assign(bucket, { allowed, hasKmsKey: true });
  const warnings: string[] = [];
  const node = await closing(
    t,
    openArchive(bucket.location, (_, event) => warnings.push(event)),
  );
  await put(node, 'large', LARGE);
  async function* failing() {
    yield LARGE;
    throw new Error('the snapshot is closed');
  }
  await t.throwsAsync(node.put('failed', Readable.from(failing())), { message: /snapshot is closed/ });
  await node.read('large', 0, 1);
  await node.delete('large');
  const command = await closing(t, openToRestore(bucket.location, t.fail));
  t.like(await command.list(''), { files: [{ name: 'large', hidden: 'deleted' }] });
  await eventually('the lifecycle rules are checked', async () => warnings[0] ?? null);
  t.deepEqual(
    [...new Set(bucket.calls.map(({ action }) => action))].sort(),
    allowed.filter((one) => one.startsWith('s3:')).sort(),
  );
});

s3Test('a denied request names the file and the permission', async (t) => {
  const bucket = await StrictBucket.start(t, store);
  const archive = await closing(t, openArchive(`${bucket.location}/prefix`));
  bucket.allowed = [];
  await t.throwsAsync(archive.prepare(), { message: /prefix\/: AccessDenied.*Allow s3:ListBucket/ });
  await t.throwsAsync(put(archive, 'a'), { message: /prefix\/a: AccessDenied.*Allow s3:PutObject/ });
  await t.throwsAsync(archive.read('a', 0, 1), { message: /prefix\/a: AccessDenied.*Allow s3:GetObject/ });
  await t.throwsAsync(archive.delete('a'), { message: /prefix\/a: AccessDenied.*Allow s3:DeleteObject/ });
  t.is(bucket.calls.length, 4, 'none is retried');
  Object.assign(bucket, { hasKmsKey: true, allowed: ['s3:PutObject'] });
  await t.throwsAsync(put(archive, 'a'), { message: /Allow kms:GenerateDataKey and kms:Decrypt/ });
});

s3Test('a repeated delete succeeds on Google Cloud Storage, but not if the bucket is gone', async (t) => {
  const bucket = await StrictBucket.start(t, store);
  bucket.isGoogle = true;
  const archive = await closing(t, openArchive(bucket.location));
  await put(archive, 'a');
  for (const _ of [1, 2]) await archive.delete('a');
  bucket.intercept = () => failure(404, 'NoSuchBucket');
  await t.throwsAsync(archive.delete('a'), { message: /NoSuchBucket/ });
});

s3Test('a node warns that deleted files stay, unless a lifecycle rule removes them', async (t) => {
  const bucket = await StrictBucket.start(t, store, { isVersioned: true });
  const lines: string[] = [];
  const log = (level: string, event: string, fields = {}) =>
    lines.push([level, event, ...Object.values(fields)].join(' '));
  const archive = await closing(t, openArchive(`${bucket.location}/quorate`, log));
  for (const name of ['a', 'b']) await put(archive, name);
  await archive.delete('a');
  await eventually('a warning', async () => lines[0] ?? null);
  t.regex(
    lines.join('\n'),
    /^warn deleted backups are kept .*no lifecycle rule.*NoncurrentVersionExpiration[^\n]*$/,
  );

  const client = new S3Client({ region: 'us-east-1', forcePathStyle: true });
  t.teardown(() => client.destroy());
  const xmlOf = (json: object): string =>
    Object.entries(json)
      .map(([name, value]) => `<${name}>${typeof value === 'object' ? xmlOf(value) : value}</${name}>`)
      .join('');
  const [rule] = (await documented('Rules')).Rules;
  const reasonWith = (changes: object) => {
    bucket.lifecycle = xmlOf({ Rule: { ...rule, ...changes } });
    return whyDeletedFilesStay(client, bucket.name, 'quorate/');
  };
  for (const changes of [{}, { Filter: {} }, { Filter: { And: { Prefix: 'quo' } } }])
    t.is(await reasonWith(changes), null);
  for (const changes of [
    { Status: 'Disabled' },
    { Filter: { Prefix: 'logs/' } },
    { Filter: {}, Prefix: 'logs/' },
    { Filter: { And: { Prefix: 'quorate/', Tag: { Key: 'a', Value: 'b' } } } },
    { Filter: { ObjectSizeGreaterThan: 1_000 } },
    { NoncurrentVersionExpiration: { NoncurrentDays: 1, NewerNoncurrentVersions: 1 } },
    { NoncurrentVersionExpiration: {} },
  ])
    t.regex((await reasonWith(changes)) ?? '', /no lifecycle rule/, JSON.stringify(changes));
  bucket.allowed = [];
  t.regex((await reasonWith({})) ?? '', /cannot tell.*s3:GetLifecycleConfiguration/);
  bucket.allowed = null;
  t.is(await whyDeletedFilesStay(client, 'backups', ''), null, 'this bucket has no versioning');
});

s3Test('each request outlasts the attempts of the SDK, also if its response breaks off', async (t) => {
  const bucket = await StrictBucket.start(t, store);
  // Leaves only our own retries.
  process.env.AWS_MAX_ATTEMPTS = '1';
  const warnings: string[] = [];
  const archive = await closing(
    t,
    openToRestore(bucket.location, (text) => warnings.push(text), pausingWith()),
  );
  for (const fault of [
    SLOW_DOWN,
    failure(400, 'RequestTimeout'),
    { status: 502, body: '<html>Bad Gateway' },
  ]) {
    bucket.intercept = () => (bucket.calls.length % 2 === 1 ? fault : undefined);
    await put(archive, 'large', LARGE);
  }
  bucket.calls.length = 0;
  bucket.intercept = () => (['cut', SLOW_DOWN, undefined] as const)[(bucket.calls.length - 1) % 3];
  t.like(await archive.list(''), { files: [{ name: 'large' }] });
  t.true(LARGE.subarray(5, 100_005).equals(await archive.read('large', 5, 100_000)));
  t.regex(warnings[0] ?? '', /^Warning: s3:\/\/strict-\d+\/large: SlowDown \(status 503\).* Retrying\.$/);
});

s3Test('a command retries for minutes, and a node for seconds', async (t) => {
  const bucket = await StrictBucket.start(t, store);
  process.env.AWS_MAX_ATTEMPTS = '1';
  const clock = pausingWith();
  const [node, command] = [
    await closing(
      t,
      openArchive(bucket.location, () => {}, clock),
    ),
    await closing(
      t,
      openToRestore(bucket.location, () => {}, clock),
    ),
  ];
  let step = 0;
  bucket.intercept = () => {
    clock.advance(step);
    return SLOW_DOWN;
  };
  const attemptsOf = async (stepMs: number, send: () => Promise<unknown>) => {
    [step, bucket.calls.length] = [stepMs, 0];
    await t.throwsAsync(send, { message: /^s3:\/\/strict-\d+\/a: SlowDown/ });
    return bucket.calls.length;
  };
  t.is(await attemptsOf(101_000, () => command.read('a', 0, 1)), 3);
  t.is(await attemptsOf(21_000, () => put(node, 'a')), 3);
  t.is(await attemptsOf(3_000, () => node.delete('a')), 2);
});

test('an endpoint that has never responded is given up sooner, and closing ends the retries', async (t) => {
  useEnvironment({
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(await freePorts(1))[0]}`,
    AWS_MAX_ATTEMPTS: '1',
  });
  const open = (patience: Patience, log = () => {}) =>
    new BucketArchive('backups', '', { patience, readsFirstVersions: false, log, clock: SYSTEM_CLOCK });
  const forever = { first: Infinity, upload: Infinity, other: Infinity };
  await t.throwsAsync(open({ ...forever, first: 1 }).prepare(), { message: /ECONNREFUSED/ });
  const archive = open(forever, () => archive.close());
  await t.throwsAsync(archive.prepare(), { message: /aborted/ });
});

s3Test('AWS_CA_BUNDLE is trusted, and each mistake with it is named', async (t) => {
  const bucket = await StrictBucket.start(t, store, { tls: await identity() });
  const upload = async () => put(await closing(t, openArchive(bucket.location)), 'large', LARGE);
  await t.throwsAsync(upload, { message: /certificate.*Set AWS_CA_BUNDLE/ });
  for (const path of ['/no/such/file', await fileWith(t, 'not a certificate')]) {
    process.env.AWS_CA_BUNDLE = path;
    await t.throwsAsync(upload, { message: new RegExp(`AWS_CA_BUNDLE must name .* ${path}`) });
  }
  for (const text of [authority.certificate, `\ufeff${authority.certificate.replaceAll('\n', '\r\n')}`]) {
    process.env.AWS_CA_BUNDLE = await fileWith(t, text);
    await t.notThrowsAsync(upload);
  }
});

/** A proxy that leads only to `bucket`, whatever it is asked for. */
async function proxyTo(t: ExecutionContext, { endpoint }: StrictBucket) {
  const proxy = { address: '', targets: new Set<string>(), authorization: '', refusal: '' };
  const port = Number(new URL(endpoint).port);
  const server = createServer((incoming, response) => {
    const { method, headers, url = '' } = incoming;
    proxy.targets.add(new URL(url).host);
    const path = url.slice(new URL(url).origin.length);
    incoming.pipe(
      request({ host: '127.0.0.1', port, method, headers, path, agent: false }, (reply) =>
        reply.pipe(response.writeHead(reply.statusCode ?? 500, reply.headers)),
      ),
    );
  }).on('connect', ({ url = '', headers }, socket) => {
    proxy.targets.add(url);
    proxy.authorization = atob(headers['proxy-authorization']?.slice('Basic '.length) ?? '');
    if (proxy.refusal !== '') return void socket.end(`HTTP/1.1 ${proxy.refusal}\r\n\r\n`);
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(socket, connect(port, '127.0.0.1'), socket, () => {});
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return Object.assign(proxy, { address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
}

for (const scheme of ['https', 'http']) {
  const variable = `${scheme.toUpperCase()}_PROXY`;
  s3Test(`${variable} carries all requests, unless NO_PROXY lists the store`, async (t) => {
    const bucket = await StrictBucket.start(t, store, { tls: scheme === 'https' ? await identity() : null });
    const proxy = await proxyTo(t, bucket);
    // Nothing listens there, so a request that bypasses the proxy fails.
    const unreachable = `127.0.0.1:${(await freePorts(1))[0]}`;
    const AWS_CA_BUNDLE = await fileWith(t, authority.certificate);
    const upload = async (variables: Record<string, string>) => {
      useEnvironment({ AWS_ENDPOINT_URL: `${scheme}://${unreachable}`, AWS_CA_BUNDLE, ...variables });
      proxy.targets.clear();
      await put(await closing(t, openArchive(bucket.location)), 'large', LARGE);
      return [...proxy.targets];
    };
    t.deepEqual(await upload({ [variable]: `http://${proxy.address}` }), [unreachable]);
    t.deepEqual(await upload({ [variable.toLowerCase()]: proxy.address }), [unreachable]);
    const direct = { AWS_ENDPOINT_URL: bucket.endpoint, NO_PROXY: 'example.com, 127.0.0.1' };
    t.deepEqual(await upload({ [variable]: proxy.address, ...direct }), []);
    if (scheme === 'http') return;
    proxy.refusal = '407 Proxy Authentication Required';
    for (const address of [proxy.address, 'not an address']) {
      const { message } = await t.throwsAsync(upload({ [variable]: `http://user:hunter2@${address}` }));
      t.regex(message, /(407|Invalid proxy URL).*Check HTTPS_PROXY/);
      t.notRegex(message, /hunter2/);
    }
    t.is(proxy.authorization, 'user:hunter2');
  });
}

test('a domain in NO_PROXY includes its subdomains', (t) => {
  const { httpsAgent } = connectionsFor({
    HTTPS_PROXY: '127.0.0.1:1',
    NO_PROXY: 'example.com, .example.net,*',
  });
  t.is(httpsAgent?.options.proxyEnv?.NO_PROXY, 'example.com,.example.com, .example.net,*');
});

s3Test("a role's credentials are fetched through the proxy, and only once", async (t) => {
  const bucket = await StrictBucket.start(t, store, { tls: await identity() });
  const proxy = await proxyTo(t, bucket);
  const fields = `<AccessKeyId>${ROTATED.accessKeyId}</AccessKeyId><SecretAccessKey>${ROTATED.secretAccessKey}</SecretAccessKey>`;
  const expiration = `<Expiration>${new Date(Date.now() + 3_600_000).toISOString()}</Expiration>`;
  const body = `<R><AssumeRoleWithWebIdentityResult><Credentials>${fields}${expiration}</Credentials></AssumeRoleWithWebIdentityResult></R>`;
  bucket.intercept = ({ method }) => (method === 'POST' ? { status: 200, body } : undefined);
  useEnvironment({
    // This is the endpoint of AWS STS too.
    AWS_ENDPOINT_URL: `https://127.0.0.1:${(await freePorts(1))[0]}`,
    AWS_CA_BUNDLE: await fileWith(t, authority.certificate),
    HTTPS_PROXY: proxy.address,
    AWS_ACCESS_KEY_ID: '',
    AWS_ROLE_ARN: 'arn:aws:iam::111122223333:role/example',
    AWS_WEB_IDENTITY_TOKEN_FILE: await fileWith(t, 'example-token'),
  });
  const archive = await closing(t, openArchive(bucket.location));
  for (const _ of [1, 2]) await archive.prepare();
  t.deepEqual(
    bucket.calls.map(({ accessKeyId }) => accessKeyId),
    ['', ROTATED.accessKeyId, ROTATED.accessKeyId],
  );
});

s3Test(
  'a rotated credentials file is used within seconds, and at once if the old key is revoked',
  async (t) => {
    const bucket = await StrictBucket.start(t, store);
    const profileOf = ({ accessKeyId, secretAccessKey }: typeof CREDENTIALS) =>
      `[default]\naws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`;
    const file = await fileWith(t, profileOf(CREDENTIALS));
    useEnvironment({
      AWS_ENDPOINT_URL: bucket.endpoint,
      AWS_ACCESS_KEY_ID: '',
      AWS_SHARED_CREDENTIALS_FILE: file,
    });
    const clock = new FakeClock();
    const archive = await closing(
      t,
      openArchive(bucket.location, () => {}, clock),
    );
    const keyAfter = async (text: string, elapsedMs: number) => {
      await writeFile(file, text);
      clock.advance(elapsedMs);
      await put(archive, 'a');
      return bucket.calls.at(-1)?.accessKeyId;
    };
    t.is(await keyAfter(profileOf(CREDENTIALS), 0), CREDENTIALS.accessKeyId);
    t.is(await keyAfter('[defau', 11_000), CREDENTIALS.accessKeyId);
    t.is(await keyAfter(profileOf(ROTATED), 11_000), ROTATED.accessKeyId);
    bucket.intercept = ({ accessKeyId }) =>
      accessKeyId === ROTATED.accessKeyId ? failure(403, 'InvalidAccessKeyId', accessKeyId) : undefined;
    await t.throwsAsync(keyAfter(profileOf(ROTATED), 0), {
      message: /InvalidAccessKeyId \(status 403\): \[redacted\]/,
    });
    t.is(await keyAfter(profileOf(CREDENTIALS), 0), CREDENTIALS.accessKeyId);
  },
);

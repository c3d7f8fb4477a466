import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { KeyPair } from '../../../src/app/cli/certificates.ts';
import { CredentialReloader } from '../../../src/base/security/credential-reload.ts';
import { FakeClock } from '../../fake-clock.ts';
import {
  authority,
  CLIENT_AUTH,
  foreignAuthority,
  ISSUED_AT,
  identity,
  type Logged,
  newCa,
  reissued,
  SERVER_AUTH,
} from './credentials.ts';

const ca = authority.certificate;
const [first, second, third] = [await identity(), await identity(), await identity()];
const foreign = await identity(foreignAuthority);
const elsewhere = await identity(authority, ['other']);
const old = await reissued(second, authority, { validFrom: -9, validUntil: 1 });
const root = await newCa(null, { validUntil: 30 });
const expiredCa = await newCa(root, { validUntil: -1 });
const belowExpired = await identity(expiredCa);

const filesOf = ({ certificate, key }: KeyPair, trusted = ca) => ({ cert: certificate, key, ca: trusted });
const changed = async (changes: Parameters<typeof reissued>[2]) =>
  filesOf(await reissued(second, authority, changes));

/** Well-formed files that a peer would reject. */
const rejected = [
  ['an expired certificate', await changed({ validUntil: -1 }), /CERT_HAS_EXPIRED/],
  ['a certificate that is not valid yet', await changed({ validFrom: 1 }), /CERT_NOT_YET_VALID\); .* clock/],
  ['a server-only certificate', await changed({ purposes: [SERVER_AUTH] }), /client .*INVALID_PURPOSE/],
  ['a client-only certificate', await changed({ purposes: [CLIENT_AUTH] }), /server .*INVALID_PURPOSE/],
  [
    'an expired root CA',
    filesOf(second, (await reissued(authority, authority, { validUntil: -1 })).certificate),
    /CERT_HAS_EXPIRED/,
  ],
  [
    'an expired intermediate CA in --tls-ca',
    filesOf(belowExpired, expiredCa.certificate),
    /CERT_HAS_EXPIRED/,
  ],
  [
    'an expired intermediate CA in the chain',
    { ...filesOf(belowExpired, root.certificate), cert: belowExpired.certificate + expiredCa.certificate },
    /CERT_HAS_EXPIRED/,
  ],
  [
    'a foreign certificate followed by a trusted one',
    { ...filesOf(foreign), cert: foreign.certificate + first.certificate },
    /UNABLE_TO_/,
  ],
] as const;

/**
 * Mounts files the way Kubernetes does: as symlinks into a directory that is itself a symlink to the latest version.
 */
async function mounted(t: ExecutionContext, initial: Readonly<Record<string, string>>) {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-spec-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const at = (name: string) => join(directory, name);
  let version = 0;
  async function mount(contents: Readonly<Record<string, string>>): Promise<void> {
    version += 1;
    const name = `..version-${version}`;
    await mkdir(at(name));
    for (const [file, text] of Object.entries(contents)) await writeFile(join(directory, name, file), text);
    await symlink(name, at('..new'));
    await rename(at('..new'), at('..data'));
  }
  await mount(initial);
  for (const file of ['cert', 'key', 'ca']) await symlink(join('..data', file), at(file));
  const logged: Logged[] = [];
  const clock = new FakeClock({ now: ISSUED_AT });
  const reloader = await CredentialReloader.start({
    files: { tlsCert: at('cert'), tlsKey: at('key'), tlsCa: initial.ca && at('ca') },
    acceptsUnsecured: false,
    clock,
    log: (level, event, fields = {}) => logged.push({ level, event, fields }),
  });
  return {
    mount,
    reloader,
    logged,
    inUse: () => reloader.security.credentials.tls?.pem.cert,
    takeLog: () =>
      logged.splice(0).map(({ event, fields }) => [event, fields.reason].join(' ').replaceAll(directory, '')),
  };
}

test('each renewed certificate is loaded once', async (t) => {
  const { mount, reloader, inUse, takeLog } = await mounted(t, filesOf(first));
  for (const { certificate, key } of [second, third]) {
    await mount({ cert: certificate, key, ca });
    await reloader.reload();
    t.is(inUse(), certificate);
    t.deepEqual(takeLog(), ['credentials reloaded ']);
    await reloader.reload();
    t.deepEqual(takeLog(), []);
  }
});

const invalid: readonly (readonly [string, Readonly<Record<string, string>>, RegExp])[] = [
  [
    'a mismatched key',
    { cert: second.certificate, key: first.key, ca },
    /key in \/key does not match .* \/cert$/,
  ],
  [
    'a truncated certificate',
    { cert: second.certificate.slice(0, 300), key: second.key, ca },
    /\/cert contains no complete/,
  ],
  [
    'a truncated CA bundle',
    { cert: first.certificate, key: first.key, ca: ca + ca.slice(0, 300) },
    /\/ca contains a truncated/,
  ],
  [
    'a corrupted key',
    { cert: first.certificate, key: first.key.replace(/M/, '!'), ca },
    /\/key is not valid PEM: /,
  ],
  [
    'a foreign certificate',
    { cert: foreign.certificate, key: foreign.key, ca },
    /not issued by a CA in \/ca$/,
  ],
  ['no key', { cert: second.certificate, ca }, /ENOENT.*\/key/],
  ['a certificate for another host', filesOf(elsewhere), /ALTNAME_INVALID/],
  ...rejected,
];

for (const [what, contents, reason] of invalid) {
  test(`${what} is not loaded, and the reason is logged if it persists`, async (t) => {
    const { mount, reloader, inUse, takeLog } = await mounted(t, filesOf(first));
    reloader.peers = { host: () => '127.0.0.1', accepting: async () => [] };
    await mount(contents);
    await reloader.reload();
    t.deepEqual(takeLog(), []);
    await reloader.reload();
    await reloader.reload();
    const [warning = '', ...more] = takeLog();
    t.regex(warning, /^credentials reload failed /);
    t.regex(warning, reason);
    t.deepEqual(more, []);
    t.is(inUse(), first.certificate);
    t.true(reloader.isRejected);
    await mount(filesOf(first));
    await reloader.reload();
    t.deepEqual([reloader.isRejected, ...takeLog()], [false, 'credentials reloaded ']);
    await mount({ cert: second.certificate, key: second.key, ca });
    await reloader.reload();
    t.is(inUse(), second.certificate);
  });
}

test('a certificate that expires soon is logged once', async (t) => {
  const { reloader, logged } = await mounted(t, filesOf(old));
  await reloader.reload();
  t.deepEqual(
    logged.map(({ level, event }) => [level, event]),
    [['warn', 'certificate expires']],
  );
});

test('a node does not start with invalid credential files', async (t) => {
  const start = (files: object) =>
    CredentialReloader.start({ files, acceptsUnsecured: false, clock: new FakeClock(), log: () => {} });
  await t.throwsAsync(mounted(t, { ...filesOf(first), key: second.key }), {
    message: /does not match/,
  });
  await t.throwsAsync(start({ tlsCert: import.meta.filename }), { message: /must be used together/ });
  await t.throwsAsync(start({ tlsCa: import.meta.filename }), { message: /--tls-ca requires --tls-cert/ });
  await t.throwsAsync(start({ secret: '/dev/null' }), {
    message: '/dev/null has 0 bytes; a secret needs at least 32',
  });
});

for (const [what, contents, message] of rejected) {
  test(`a node does not start with ${what}`, async (t) => {
    await t.throwsAsync(mounted(t, contents), { message });
  });
}

test('without --tls-ca, a server-only certificate from any CA is accepted, but not an expired one', async (t) => {
  const { cert, key } = await changed({ purposes: [SERVER_AUTH] });
  const { mount, reloader, inUse } = await mounted(t, { cert, key });
  await mount(await changed({ validUntil: -1 }));
  await reloader.reload();
  t.is(inUse(), cert);
  await mount(filesOf(foreign));
  await reloader.reload();
  t.is(inUse(), foreign.certificate);
});

test('files that would break a peer connection are retried until the peer accepts them', async (t) => {
  const { mount, reloader, inUse, takeLog } = await mounted(t, filesOf(first));
  const accepted = new Set([first.certificate]);
  reloader.peers = {
    host: () => null,
    accepting: async ({ credentials }) =>
      accepted.has(credentials.tls?.pem.cert ?? '') ? ['a', 'b'] : ['a'],
  };
  await mount(filesOf(foreign, ca + foreignAuthority.certificate));
  await reloader.reload();
  await reloader.reload();
  t.regex(takeLog().join(), /^credentials reload failed .* break connections to b: /);
  t.is(inUse(), first.certificate);
  accepted.add(foreign.certificate);
  await reloader.reload();
  t.is(inUse(), foreign.certificate);
});

test('the expiry is the earliest in the chain, and ignores other CAs in the bundle', async (t) => {
  const intermediate = await newCa(root, { validUntil: 5 });
  const own = await identity(intermediate);
  const superseded = await reissued(root, root, { validUntil: 3 });
  const trusted = expiredCa.certificate + superseded.certificate + root.certificate;
  const { mount, reloader } = await mounted(t, {
    ...filesOf(own, trusted),
    cert: own.certificate + intermediate.certificate,
  });
  const days = () =>
    Math.round((Number(reloader.security.credentials.tls?.expiresAt) - ISSUED_AT) / 86_400_000);
  t.is(days(), 5);
  await mount(filesOf(await identity(root, ['a'], 20), trusted));
  await reloader.reload();
  t.is(days(), 20);
});

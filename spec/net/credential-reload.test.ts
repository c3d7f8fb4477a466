import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Identity } from '../../src/cli/certificates.ts';
import { CredentialReloader } from '../../src/net/credential-reload.ts';
import {
  authority,
  CLIENT_AUTH,
  foreignAuthority,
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

const filesOf = ({ certificate, key }: Identity, trusted = ca) => ({ cert: certificate, key, ca: trusted });
const changed = async (changes: Parameters<typeof reissued>[2]) =>
  filesOf(await reissued(second, authority, changes));

/** Well-formed files that a peer would reject. */
const rejected = [
  ['an expired certificate', await changed({ validUntil: -1 }), /CERT_HAS_EXPIRED/],
  ['a certificate that is not valid yet', await changed({ validFrom: 1 }), /CERT_NOT_YET_VALID/],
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

/** The files as Kubernetes mounts them: links into a directory, which is a link to the latest version. */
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
  const renewal = await CredentialReloader.start({
    files: { tlsCert: at('cert'), tlsKey: at('key'), tlsCa: initial.ca && at('ca') },
    acceptsUnsecured: false,
    log: (level, event, fields = {}) => logged.push({ level, event, fields }),
  });
  return {
    mount,
    renewal,
    logged,
    present: () => renewal.security.credentials.tls?.pem.cert,
    said: () =>
      logged.splice(0).map(({ event, fields }) => [event, fields.reason].join(' ').replaceAll(directory, '')),
  };
}

test('a node takes each renewal, and looks at nothing twice', async (t) => {
  const { mount, renewal, present, said } = await mounted(t, filesOf(first));
  for (const { certificate, key } of [second, third]) {
    await mount({ cert: certificate, key, ca });
    await renewal.reload();
    t.is(present(), certificate);
    t.deepEqual(said(), ['credentials exchanged ']);
    await renewal.reload();
    t.deepEqual(said(), []);
  }
});

const wrong: readonly (readonly [string, Readonly<Record<string, string>>, RegExp])[] = [
  ['another key', { cert: second.certificate, key: first.key, ca }, /key in \/key is not that of .* \/cert$/],
  [
    'half a certificate',
    { cert: second.certificate.slice(0, 300), key: second.key, ca },
    /\/cert has no whole/,
  ],
  [
    'half an authority',
    { cert: first.certificate, key: first.key, ca: ca + ca.slice(0, 300) },
    /\/ca has half/,
  ],
  [
    'a spoilt key',
    { cert: first.certificate, key: first.key.replace(/M/, '!'), ca },
    /\/key is not valid PEM: /,
  ],
  [
    'a foreign certificate',
    { cert: foreign.certificate, key: foreign.key, ca },
    /not by an authority in \/ca$/,
  ],
  ['no key', { cert: second.certificate, ca }, /ENOENT.*\/key/],
  ['a certificate for another host', filesOf(elsewhere), /ALTNAME_INVALID/],
  ...rejected,
];

for (const [what, contents, reason] of wrong) {
  test(`${what} is not taken, and the log says why if it stays so`, async (t) => {
    const { mount, renewal, present, said } = await mounted(t, filesOf(first));
    renewal.peers = { host: () => '127.0.0.1', accepting: async () => [] };
    await mount(contents);
    await renewal.reload();
    t.deepEqual(said(), []);
    await renewal.reload();
    await renewal.reload();
    const [warning = '', ...more] = said();
    t.regex(warning, /^credentials not exchanged /);
    t.regex(warning, reason);
    t.deepEqual(more, []);
    t.is(present(), first.certificate);
    await mount({ cert: second.certificate, key: second.key, ca });
    await renewal.reload();
    t.is(present(), second.certificate);
  });
}

test('a certificate that expires soon is told of once', async (t) => {
  const { renewal, logged } = await mounted(t, filesOf(old));
  await renewal.reload();
  t.deepEqual(
    logged.map(({ level, event }) => [level, event]),
    [['warn', 'certificate expires']],
  );
});

test('a node does not start with files that are wrong', async (t) => {
  const begin = (files: object) =>
    CredentialReloader.start({ files, acceptsUnsecured: false, log: () => {} });
  await t.throwsAsync(mounted(t, { ...filesOf(first), key: second.key }), {
    message: /is not that of/,
  });
  await t.throwsAsync(begin({ tlsCert: import.meta.filename }), { message: /need each other/ });
  await t.throwsAsync(begin({ tlsCa: import.meta.filename }), { message: /--tls-ca needs --tls-cert/ });
  await t.throwsAsync(begin({ secret: '/dev/null' }), {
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
  const { mount, renewal, present } = await mounted(t, { cert, key });
  await mount(await changed({ validUntil: -1 }));
  await renewal.reload();
  t.is(present(), cert);
  await mount(filesOf(foreign));
  await renewal.reload();
  t.is(present(), foreign.certificate);
});

test('files that would lose a peer are retried until the peer accepts them', async (t) => {
  const { mount, renewal, present, said } = await mounted(t, filesOf(first));
  const accepted = new Set([first.certificate]);
  renewal.peers = {
    host: () => null,
    accepting: async ({ credentials }) =>
      accepted.has(credentials.tls?.pem.cert ?? '') ? ['a', 'b'] : ['a'],
  };
  await mount(filesOf(foreign, ca + foreignAuthority.certificate));
  await renewal.reload();
  await renewal.reload();
  t.regex(said().join(), /^credentials not exchanged .* break connections to b: /);
  t.is(present(), first.certificate);
  accepted.add(foreign.certificate);
  await renewal.reload();
  t.is(present(), foreign.certificate);
});

test('the expiry is the earliest in the chain, and ignores other CAs in the bundle', async (t) => {
  const intermediate = await newCa(root, { validUntil: 5 });
  const own = await identity(intermediate);
  const superseded = await reissued(root, root, { validUntil: 3 });
  const trusted = expiredCa.certificate + superseded.certificate + root.certificate;
  const { mount, renewal } = await mounted(t, {
    ...filesOf(own, trusted),
    cert: own.certificate + intermediate.certificate,
  });
  const days = () =>
    Math.round((Number(renewal.security.credentials.tls?.expiresAt) - Date.now()) / 86_400_000);
  t.is(days(), 5);
  await mount(filesOf(await identity(root, ['a'], 20), trusted));
  await renewal.reload();
  t.is(days(), 20);
});

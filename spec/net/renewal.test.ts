import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Identity } from '../../src/commands/certificates.ts';
import { Renewal } from '../../src/net/renewal.ts';
import { authority, foreignAuthority, identity, type Logged } from './credentials.ts';

const ca = authority.certificate;
const [first, second, third] = [await identity(), await identity(), await identity()];
const [old, foreign] = [await identity(authority, ['a'], -1), await identity(foreignAuthority)];

/** The files as Kubernetes mounts them: links into a directory, which is a link to the latest version. */
async function mounted(t: ExecutionContext, { certificate, key }: Identity) {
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
  await mount({ cert: certificate, key, ca });
  for (const file of ['cert', 'key', 'ca']) await symlink(join('..data', file), at(file));
  const logged: Logged[] = [];
  const renewal = await Renewal.begin({
    files: { tlsCert: at('cert'), tlsKey: at('key'), tlsCa: at('ca') },
    acceptsUnsecured: false,
    log: (level, event, fields) => logged.push({ level, event, fields }),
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
  const { mount, renewal, present, said } = await mounted(t, first);
  for (const { certificate, key } of [second, third]) {
    await mount({ cert: certificate, key, ca });
    await renewal.look();
    t.is(present(), certificate);
    t.deepEqual(said(), ['credentials exchanged ']);
    await renewal.look();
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
];

for (const [what, contents, reason] of wrong) {
  test(`${what} is not taken, and the log says why if it stays so`, async (t) => {
    const { mount, renewal, present, said } = await mounted(t, first);
    await mount(contents);
    await renewal.look();
    t.deepEqual(said(), []);
    await renewal.look();
    await renewal.look();
    const [warning = '', ...more] = said();
    t.regex(warning, /^credentials not exchanged /);
    t.regex(warning, reason);
    t.deepEqual(more, []);
    t.is(present(), first.certificate);
    await mount({ cert: second.certificate, key: second.key, ca });
    await renewal.look();
    t.is(present(), second.certificate);
  });
}

test('a certificate that expires soon, or has expired, is told of once', async (t) => {
  const { renewal, logged } = await mounted(t, old);
  await renewal.look();
  t.deepEqual(
    logged.map(({ level, event }) => [level, event]),
    [['warn', 'certificate expires']],
  );
});

test('a node does not start with files that are wrong', async (t) => {
  const begin = (files: object) => Renewal.begin({ files, acceptsUnsecured: false, log: () => {} });
  await t.throwsAsync(mounted(t, { certificate: first.certificate, key: second.key }), {
    message: /is not that of/,
  });
  await t.throwsAsync(begin({ tlsCert: import.meta.filename }), { message: /need each other/ });
  await t.throwsAsync(begin({ tlsCa: import.meta.filename }), { message: /--tls-ca needs --tls-cert/ });
  await t.throwsAsync(begin({ secret: '/dev/null' }), {
    message: '/dev/null has 0 bytes; a secret needs at least 32',
  });
});

import { mkdtemp, readdir, readFile, readlink, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { INVITATION_PATH } from '../../../src/consensus/transport/peer-routes.ts';
import { hashOf, parseTokens } from '../../../src/service/auth/tokens.ts';
import { freePorts, NodeProcess } from '../../../testbed/cluster/processes.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { connectRaw } from '../../base/net/raw-client.ts';

async function fileOf(t: ExecutionContext) {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-tokens-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const file = join(directory, 'tokens.json');
  return { directory, file, tokens: (...args: string[]) => quorate('tokens', ...args, '--file', file) };
}

test('tokens can be created, listed and revoked', async (t) => {
  const { directory, file, tokens } = await fileOf(t);
  const quotas = ['--new-counters', '10', '--new-keys', '500', '--assign', 'api:'];
  const made = await tokens('add', 'shop', '--read', 'shop/', '--read', 'stock', '--add', 'shop/', ...quotas);
  t.is(made.code, 0, made.errors);
  // Scripts can use stdout as is.
  t.regex(made.output, /^quorate_[\w-]{43}\n$/);
  t.deepEqual(parseTokens(await readFile(file, 'utf8')), [
    {
      name: 'shop',
      sha256: hashOf(made.output.trim()),
      read: ['shop/', 'stock'],
      add: ['shop/'],
      assign: ['api:'],
      admin: false,
      newCounters: 10,
      newKeys: 500,
    },
  ]);
  const again = await tokens('add', 'shop');
  t.is(again.code, 1);
  t.regex(again.errors, /^quorate: two tokens have the same name "shop"\n/);
  t.regex((await tokens('add', 'ops', '--admin', '--json')).output, /^\{"name":"ops","token":"quorate_/);
  const { output } = await tokens('list');
  t.regex(
    output,
    /^NAME +READ +WRITE +ASSIGN +ADMIN\nshop +shop\/ stock +shop\/ +api: +no\nops +everything +everything +everything +yes\n$/,
  );
  t.regex(
    (await tokens('remove', 'shop ')).errors,
    /has no token named shop . Existing tokens: shop, ops\.\n/,
  );
  t.is((await tokens('remove', 'shop')).code, 0);
  t.is(parseTokens(await readFile(file, 'utf8')).length, 1);
  t.deepEqual(await readdir(directory), ['tokens.json']);
});

test('a failed command leaves the token file unchanged', async (t) => {
  const { directory, file, tokens } = await fileOf(t);
  // An unset shell variable produces an empty prefix.
  const { errors, code } = await tokens('add', 'shop', '--add', '');
  t.is(code, 1);
  t.regex(errors, /token 1 \("shop"\): add\[0\]: expected a name prefix like "shop\/"/);
  t.deepEqual(await readdir(directory), []);
  await writeFile(file, '[');
  t.regex((await tokens('add', 'shop')).errors, /cannot load the tokens from .*: expected a JSON array/);
  t.is(await readFile(file, 'utf8'), '[');
  await writeFile(`${file}.new`, '');
  t.regex((await tokens('add', 'shop')).errors, /cannot create .*\.new: EEXIST.* remove that file/);
});

test('a symlink to the token file is preserved', async (t) => {
  const { directory, file, tokens } = await fileOf(t);
  await writeFile(join(directory, 'real.json'), '[]');
  await symlink('real.json', file);
  t.is((await tokens('add', 'ops', '--admin')).code, 0);
  t.is(await readlink(file), 'real.json');
  t.is(parseTokens(await readFile(join(directory, 'real.json'), 'utf8')).length, 1);
});

test('a node with --tokens requires a token on every port, and a node without it logs a warning', async (t) => {
  const { directory, file, tokens } = await fileOf(t);
  const token = (await tokens('add', 'ops', '--admin')).output.trim();
  const monitor = (await tokens('add', 'monitor')).output.trim();
  const [port = 0, redis = 0, other = 0] = await freePorts(3);
  const start = async (...[id, at, ...flags]: readonly [string, number, ...string[]]) => {
    const node = new NodeProcess(id, at, directory, ['--listen', `0.0.0.0:${at}`, ...flags]);
    t.teardown(() => node.stop('SIGKILL').then(() => {}));
    await node.start();
    return node;
  };
  const secret = join(directory, 'secret');
  await writeFile(secret, 's'.repeat(32));
  const [node, open] = await Promise.all([
    start('1', port, '--tokens', file, '--secret', secret, '--redis', `127.0.0.1:${redis}`),
    start('2', other, '--open'),
  ]);

  t.is((await node.request('GET', '/counter/a')).status, 401);
  t.is((await node.request('POST', INVITATION_PATH, '{}')).status, 403);
  const client = await connectRaw(t, redis);
  client.write('GET a\r\n');
  await client.received('-NOAUTH');
  client.write(`AUTH ${token}\r\n`);
  await client.received('+OK');
  const members = () => quorate('members', '--node', `127.0.0.1:${port}`);
  t.regex((await members()).errors, /requires a valid token: set QUORATE_TOKEN/);
  t.regex((await quorate('welcome', '--node', `127.0.0.1:${port}`)).output, /QUORATE_TOKEN/);
  process.env.QUORATE_TOKEN = token;
  t.teardown(() => delete process.env.QUORATE_TOKEN);
  t.regex((await members()).output, /does not belong to a cluster yet/);
  process.env.QUORATE_TOKEN = monitor;
  t.regex((await quorate('top', '--node', node.node)).output, /This token may not read any counters\./);

  await Promise.all([node.stop('SIGTERM'), open.stop('SIGTERM')]);
  t.notRegex(node.log, /authentication disabled/);
  t.is(open.log.match(/authentication disabled.*quorate tokens add/g)?.length, 1);
});

test('a node with tokens does not start while its peer routes would be open', async (t) => {
  const { directory, file } = await fileOf(t);
  const tls = ['--tls-cert', 'cert.pem', '--tls-key', 'key.pem'];
  const combinations = [
    [[], /--tokens requires --secret or --tls-ca/],
    [tls, /--tokens requires --secret or --tls-ca/],
    [[...tls, '--tls-ca', 'ca.pem', '--unsecured', 'accept'], /add --tokens afterward/],
  ] as const;
  for (const [flags, reason] of combinations) {
    const options = ['--data', directory, '--listen', '127.0.0.1:0', '--tokens', file, ...flags];
    const { code, errors } = await quorate('start', '1', ...options);
    t.is(code, 1);
    t.regex(errors, reason);
  }
});

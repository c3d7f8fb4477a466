import test from 'ava';
import {
  createSecret,
  formatTokens,
  hashOf,
  parseTokens,
  type Token,
  Tokens,
} from '../../../src/service/auth/tokens.ts';
import { FakeClock } from '../../fake-clock.ts';

const NOTHING = { read: [], add: [], admin: false };

function token(name: string, permissions: Partial<Token> = {}) {
  return { name, sha256: hashOf(name), ...NOTHING, ...permissions };
}

test('permissions that a token file omits get their defaults', (t) => {
  const sha256 = hashOf('x');
  const text = `[{"name": "shop", "sha256": "${sha256}", "read": ["shop/"]}, {"name": "ops", "sha256": "${hashOf('y')}", "admin": true}]`;
  const tokens = parseTokens(text);
  t.deepEqual(tokens, [
    { name: 'shop', sha256, ...NOTHING, read: ['shop/'] },
    { name: 'ops', sha256: hashOf('y'), ...NOTHING, admin: true },
  ]);
  t.deepEqual(parseTokens(formatTokens(tokens)), tokens);
  t.deepEqual(parseTokens('[]'), []);
});

test('errors in a token file name the token and the field', (t) => {
  const errorFor = (json: unknown) => t.throws(() => parseTokens(JSON.stringify(json)))?.message ?? '';
  const text = JSON.stringify([token('a'), token('b')], null, 2);
  t.regex(
    t.throws(() => parseTokens(text.replace('"b"', 'b')))?.message ?? '',
    /^expected a JSON array of tokens: .* "name": b, .* is not valid JSON$/,
  );
  t.regex(errorFor({}), /^Invalid input: expected array/);
  t.regex(errorFor([token('a'), { ...token('shop'), reads: ['shop/'] }]), /^token 2 \("shop"\): .*"reads"/);
  t.regex(errorFor([{ ...token('shop'), read: 'shop/' }]), /^token 1 \("shop"\): read: .*expected array/);
  t.regex(
    errorFor([token('shop', { add: ['a/', ''] })]),
    /^token 1 \("shop"\): add\[1\]: expected a name prefix/,
  );
  t.regex(
    errorFor([{ ...token('shop'), sha256: 'secret' }]),
    /^token 1 \("shop"\): sha256: expected 64 hexa/,
  );
  t.regex(
    errorFor([{ ...token('shop'), sha256: hashOf('') }]),
    /sha256: this is the hash of an empty string$/,
  );
  t.regex(errorFor([{ ...token('shop'), admin: 'yes' }]), /^token 1 \("shop"\): admin: .*expected boolean/);
  t.regex(errorFor([{ sha256: hashOf('') }]), /^token 1: name: /);
  t.regex(errorFor([token('a b')]), /^token 1 \("a b"\): name: expected 1 to 64 letters/);
  t.is(
    errorFor([token('a'), token('b'), token('a', { sha256: hashOf('c') })]),
    'two tokens have the same name "a"',
  );
  t.regex(
    errorFor([token('a'), { ...token('b'), sha256: hashOf('a') }]),
    /^two tokens have the same sha256 /,
  );
});

test('a secret has 256 random bits and identifies one client', (t) => {
  const secret = createSecret();
  t.regex(secret, /^quorate_[\w-]{43}$/);
  t.not(secret, createSecret());
  const tokens = new Tokens();
  tokens.replace([token('shop', { sha256: hashOf(secret), read: ['shop/'] }), token('other')]);
  const client = tokens.authenticate(secret, null);
  t.is(client?.name, 'shop');
  t.is(tokens.authenticate(secret, 'shop'), client);
  t.is(tokens.authenticate(secret, 'other'), null);
  t.is(tokens.authenticate(hashOf(secret), null), null);
  t.is(tokens.authenticate('', null), null);
});

test('permissions are name prefixes, and read and write permissions are independent', (t) => {
  const tokens = new Tokens();
  tokens.replace([
    token('shop', { read: ['shop/', 'stock'], add: ['shop/orders/'] }),
    token('backup', { read: ['*'] }),
    token('ops', { admin: true }),
  ]);
  const may = (name: string, right: 'read' | 'add', names: string) =>
    tokens.authenticate(name, null)?.may(right, names);
  t.true(may('shop', 'read', 'shop/a'));
  t.true(may('shop', 'read', 'shop/'));
  t.true(may('shop', 'read', 'stock'));
  t.false(may('shop', 'read', 'shop'));
  t.false(may('shop', 'read', ''));
  t.false(may('shop', 'read', 'pears'));
  t.true(may('shop', 'add', 'shop/orders/1'));
  t.false(may('shop', 'add', 'shop/a'));
  t.true(may('backup', 'read', ''));
  t.false(may('backup', 'add', 'a'));
  t.true(may('ops', 'add', ''));
});

test('a connected client gets new permissions immediately, and loses them when its token is revoked', (t) => {
  const tokens = new Tokens();
  tokens.replace([token('shop', { read: ['a'] }), token('other', { read: ['a'] })]);
  const [shop, other] = ['shop', 'other'].map((name) => tokens.authenticate(name, null));
  tokens.replace([token('shop', { read: ['b'] })]);
  t.is(tokens.authenticate('shop', null), shop ?? null);
  t.false(shop?.may('read', 'a'));
  t.true(shop?.may('read', 'b'));
  t.is(other?.permissions, null);
  t.false(other?.may('read', 'a'));
  t.is(tokens.authenticate('other', null), null);
});

test('failed authentication is throttled, and names the token without revealing a secret', (t) => {
  const lines: string[] = [];
  const tokens = new Tokens(
    (_level, _event, fields) => lines.push(`${fields?.token}: ${fields?.reason}`),
    new FakeClock(),
  );
  for (const name of ['old', 'new'])
    tokens.replace(parseTokens(JSON.stringify([{ name, sha256: hashOf(`${name} secret`) }])));
  const attempts = [
    ['old secret', null],
    ['guess', 'new'],
    ['another guess', 'new'],
    ['new', 'new secret'],
    ['', null],
  ] as const;
  for (const [secret, name] of attempts)
    tokens.reportFailure({ protocol: 'http', from: '::1', secret, name });
  t.deepEqual(lines, ['old: revoked token', 'new: unknown token', 'null: unknown token', 'null: no token']);
});

import test from 'ava';
import {
  createSecret,
  formatTokens,
  hashOf,
  parseTokens,
  type Token,
  Tokens,
} from '../../src/auth/tokens.ts';

const NOTHING = { read: [], add: [], admin: false };

function token(name: string, rights: Partial<Token> = {}) {
  return { name, sha256: hashOf(name), ...NOTHING, ...rights };
}

test('a file that a person may write: each right has a default', (t) => {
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

test('what is wrong with a file is told with its place', (t) => {
  const wrong = (json: unknown) => t.throws(() => parseTokens(JSON.stringify(json)))?.message ?? '';
  const text = JSON.stringify([token('a'), token('b')], null, 2);
  t.regex(
    t.throws(() => parseTokens(text.replace('"b"', 'b')))?.message ?? '',
    /^expected JSON, a list of tokens: .* "name": b, .* is not valid JSON$/,
  );
  t.regex(wrong({}), /^Invalid input: expected array/);
  t.regex(wrong([token('a'), { ...token('shop'), reads: ['shop/'] }]), /^token 2 \("shop"\): .*"reads"/);
  t.regex(wrong([{ ...token('shop'), read: 'shop/' }]), /^token 1 \("shop"\): read: .*expected array/);
  t.regex(
    wrong([token('shop', { add: ['a/', ''] })]),
    /^token 1 \("shop"\): add\[1\]: expected the beginning/,
  );
  t.regex(wrong([{ ...token('shop'), sha256: 'secret' }]), /^token 1 \("shop"\): sha256: expected 64 hexa/);
  t.regex(wrong([{ ...token('shop'), sha256: hashOf('') }]), /sha256: this is the hash of an empty text$/);
  t.regex(wrong([{ ...token('shop'), admin: 'yes' }]), /^token 1 \("shop"\): admin: .*expected boolean/);
  t.regex(wrong([{ sha256: hashOf('') }]), /^token 1: name: /);
  t.regex(wrong([token('a b')]), /^token 1 \("a b"\): name: expected 1 to 64 letters/);
  t.is(wrong([token('a'), token('b'), token('a', { sha256: hashOf('c') })]), 'two tokens have the name "a"');
  t.regex(wrong([token('a'), { ...token('b'), sha256: hashOf('a') }]), /^two tokens have the sha256 /);
});

test('a secret has 256 random bits, and belongs to one client', (t) => {
  const secret = createSecret();
  t.regex(secret, /^quorate_[\w-]{43}$/);
  t.not(secret, createSecret());
  const tokens = new Tokens();
  tokens.replace([token('shop', { sha256: hashOf(secret), read: ['shop/'] }), token('other')]);
  const client = tokens.clientWith(secret, null);
  t.is(client?.name, 'shop');
  t.is(tokens.clientWith(secret, 'shop'), client);
  t.is(tokens.clientWith(secret, 'other'), null);
  t.is(tokens.clientWith(hashOf(secret), null), null);
  t.is(tokens.clientWith('', null), null);
});

test('rights are beginnings of names, and each is for itself', (t) => {
  const tokens = new Tokens();
  tokens.replace([
    token('shop', { read: ['shop/', 'stock'], add: ['shop/orders/'] }),
    token('backup', { read: ['*'] }),
    token('ops', { admin: true }),
  ]);
  const may = (name: string, right: 'read' | 'add', names: string) =>
    tokens.clientWith(name, null)?.may(right, names);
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

test('a client that is connected has its new rights at once, and none when its token is gone', (t) => {
  const tokens = new Tokens();
  tokens.replace([token('shop', { read: ['a'] }), token('other', { read: ['a'] })]);
  const [shop, other] = ['shop', 'other'].map((name) => tokens.clientWith(name, null));
  tokens.replace([token('shop', { read: ['b'] })]);
  t.is(tokens.clientWith('shop', null), shop ?? null);
  t.false(shop?.may('read', 'a'));
  t.true(shop?.may('read', 'b'));
  t.is(other?.rights, null);
  t.false(other?.may('read', 'a'));
  t.is(tokens.clientWith('other', null), null);
});

import test from 'ava';
import { NotCounted, Quorate, QuorateError, type QuorateOptions } from '../../client/src/quorate.ts';
import { FakeCluster } from './fake-cluster.ts';

const nodes = ['http://127.0.0.1:1'];

for (const [what, options, message] of [
  ['no nodes', { nodes: [] }, /^nodes must be a list of the nodes' URLs, like /],
  ['an address', { nodes: ['10.0.0.1:7777'] }, /^a node must be a URL like http:.*; got "10.0.0.1:7777"$/],
  ['another protocol', { nodes: ['ftp://a'] }, /^a node must be a URL/],
  ['a password', { nodes: ['http://me:secret@a'] }, /^a node must be a URL/],
  ['a token of two lines', { nodes, token: 'quorate_a\n' }, /^token must be one that/],
  ['no time', { nodes, timeout: 0 }, /^timeout must be 100 to 600000 milliseconds; got 0$/],
  ['a text for a time', { nodes, timeout: '5s' as never }, /^timeout must be .*; got "5s"$/],
  ['long attempts', { nodes, attemptTimeout: 9_000 }, /^attemptTimeout must be 1 to 5000 .*; got 9000$/],
] satisfies [string, QuorateOptions, RegExp][]) {
  test(`a client with ${what} is refused`, (t) => {
    t.throws(() => new Quorate(options), { instanceOf: QuorateError, message: message });
  });
}

for (const [what, call, message] of [
  ['an empty name', (q) => q.add(''), /^a counter's name must have 1 to 512 bytes; this one has 0$/],
  ['a long name', (q) => q.add('ä'.repeat(257)), /; this one has 514$/],
  ['a name that URLs do not have', (q) => q.add('..'), /^a counter's name cannot be "\.\." in a URL$/],
  ['half a character', (q) => q.add('\ud83d'), /^a counter's name must be well-formed Unicode/],
  ['a fraction', (q) => q.add('a', 1.5), /^the amount must be a bigint, .*; got 1.5$/],
  ['a rounded number', (q) => q.add('a', 2 ** 53), /^the amount must be .*; got 9007199254740992$/],
  ['a text', (q) => q.add('a', '5' as never), /^the amount must be .*; got "5"$/],
  ['a bound that is none', (q) => q.add('a', 1, { max: Number.NaN }), /^max must be .*; got NaN$/],
  [
    'an unknown option',
    (q) => q.add('a', 1, { maximum: 5 } as never),
    /^there is no option "maximum", only min, max/,
  ],
] satisfies [string, (quorate: Quorate) => Promise<unknown>, RegExp][]) {
  test(`a change with ${what} is refused, and says what is expected`, async (t) => {
    await t.throwsAsync(call(new Quorate({ nodes })), { instanceOf: NotCounted, message: message });
  });
}

for (const [what, call, message] of [
  ['a negative amount without min', (q) => q.add('a', -1), /a negative amount requires a lower bound/],
  ['a window that is none', (q) => q.add('a', 1, { max: 5, window: '1 hour' }), /window must be a duration/],
] satisfies [string, (quorate: Quorate) => Promise<unknown>, RegExp][]) {
  test(`${what} is refused by the node, whose reason the error has`, async (t) => {
    const { urls, asked } = await FakeCluster.start(t, 1);
    await t.throwsAsync(call(new Quorate({ nodes: urls })), { instanceOf: NotCounted, message: message });
    t.deepEqual(asked, []);
  });
}

test('names with any other characters reach the node as they are', async (t) => {
  const { urls, asked } = await FakeCluster.start(t, 1);
  const quorate = new Quorate({ nodes: [`${urls[0]}/`] });
  const names = ['a/b', 'a b', '%2e%2e', '?x=1#y', 'größe', '"', '...'];
  for (const name of names) await quorate.add(name);
  t.deepEqual(
    asked.map(({ name }) => name),
    names,
  );
});

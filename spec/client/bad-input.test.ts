import test from 'ava';
import { NotCounted, Quorate, QuorateError, type QuorateOptions } from '../../clients/js/src/quorate.ts';
import { FakeClock } from '../fake-clock.ts';
import { FakeCluster } from './fake-cluster.ts';
import { clientOf } from './idle-clock.ts';

const nodes = ['http://127.0.0.1:1'];

for (const [what, options, message] of [
  ['no nodes', { nodes: [] }, /^nodes must be a non-empty array of URLs, such as /],
  [
    'an address without a scheme',
    { nodes: ['10.0.0.1:7777'] },
    /^a node must be a URL such as http:.*; got "10.0.0.1:7777"$/,
  ],
  ['an unsupported protocol', { nodes: ['ftp://a'] }, /^a node must be a URL/],
  ['a password in a URL', { nodes: ['http://me:secret@a'] }, /^a node must be a URL/],
  ['a newline within the token', { nodes, token: 'quorate_a\nb' }, /^token must be the output of/],
  ['a zero timeout', { nodes, timeout: 0 }, /^timeout must be 100 to 600000 milliseconds; got 0$/],
  ['a string as the timeout', { nodes, timeout: '2000' as never }, /^timeout must be .*; got "2000"$/],
  [
    'an excessive attemptTimeout',
    { nodes, attemptTimeout: 900_000 },
    /^attemptTimeout must be 1 to 600000 .*; got 900000$/,
  ],
  ['an unknown name', { nodes, retention: '3d' } as QuorateOptions, /^unknown option "retention"/],
] satisfies [string, QuorateOptions, RegExp][]) {
  test(`the constructor rejects options with ${what}`, (t) => {
    t.throws(() => new Quorate(options, new FakeClock()), {
      instanceOf: QuorateError,
      code: 'invalid-argument',
      message,
    });
  });
}

for (const [what, call, message] of [
  ['an empty name', (q) => q.add(''), /^a counter's name must be 1 to 512 bytes long; got 0$/],
  ['a long name', (q) => q.add('ä'.repeat(257)), /; got 514$/],
  ['a dot segment as the name', (q) => q.add('..'), /^a counter's name cannot be "\.\." in a URL$/],
  ['a lone surrogate in the name', (q) => q.add('\ud83d'), /^a counter's name must be well-formed Unicode/],
  ['a fractional amount', (q) => q.add('a', 1.5), /^the amount must be a bigint .*; got 1.5$/],
  ['an unsafe integer', (q) => q.add('a', 2 ** 53), /^the amount must be .*; got 9007199254740992$/],
  ['a string as the amount', (q) => q.add('a', '5' as never), /^the amount must be .*; got "5"$/],
  ['NaN as a bound', (q) => q.add('a', 1, { max: Number.NaN }), /^max must be .*; got NaN$/],
  [
    'an unknown option',
    (q) => q.add('a', 1, { maximum: 5 } as never),
    /^unknown option "maximum"; valid options are min, max/,
  ],
  ['a string as saturate', (q) => q.add('a', 1, { saturate: 'false' as never }), /^saturate must be true or/],
  [
    'the option replace',
    (q) => q.setPlan('a', { plan: 'pro' }, { replace: true } as never),
    /^unknown option "replace"/,
  ],
  [
    'a string as force',
    (q) => q.commit({ name: 'a', id: 'h' }, 1, { force: 'false' as never }),
    /^force must be true or/,
  ],
  [
    'force for a job',
    (q) => q.withHold('a', 1, { force: true } as never, () => {}),
    /^unknown option "force"/,
  ],
  ['an empty key', (q) => q.add('a', 1, { key: '' }), /^a key must be 1 to 255 bytes long; got 0$/],
  ['a long key', (q) => q.set('a', 1, { key: 'ä'.repeat(128) }), /^a key must be .*; got 256$/],
  ['a number as the key', (q) => q.delete('a', { key: 7 as never }), /^a key must be a string; got 7$/],
  ['a newline in the key', (q) => q.add('a', 1, { key: 'a\nb' }), /^a key cannot contain control characters/],
  ['a lone surrogate in the key', (q) => q.add('a', 1, { key: '\ud83d' }), /^a key must be well-formed/],
  ['a key that HTTP would trim', (q) => q.add('a', 1, { key: 'ä ' }), /cannot start or end with a space$/],
  ['a retention but no key', (q) => q.add('a', 1, { retention: '10m' }), /^retention requires a key$/],
  [
    'an invalid retention',
    (q) => q.add('a', 1, { key: 'k', retention: '1\n' as string }),
    /^retention must be a duration/,
  ],
  [
    'a zone inside a limit',
    (q) => q.add('a', 1, { limits: [{ max: 1, window: 'day', zone: 'UTC' } as never] }),
    /^unknown option "zone"; valid options are max, window$/,
  ],
  ['a string as the rate', (q) => q.add('a', 1, { rate: '10/1s' as never }), /^rate must be an object/],
  [
    'a dot segment as the ID of a hold',
    (q) => q.hold('a', 1, { id: '.' }),
    /^a hold's ID cannot be "\." in a URL$/,
  ],
  ['a key on a hold', (q) => q.hold('a', 1, { key: 'k' } as never), /^unknown option "key"/],
  [
    'an ID instead of a hold',
    (q) => q.commit('job-7' as never),
    /^a hold must be an object with a name and an id/,
  ],
  [
    'no function to run',
    (q) => q.withHold('a', 1, {}, undefined as never),
    /^the last argument must be a function/,
  ],
  ['an empty list of counters', (q) => q.addAll([]), /^the counters must be a non-empty array/],
  [
    'a misspelled bound on one of its counters',
    (q) => q.addAll([{ name: 'a', amount: 1, maximum: 5 } as never]),
    /^unknown option "maximum"/,
  ],
] satisfies [string, (quorate: Quorate) => Promise<unknown>, RegExp][]) {
  test(`a write with ${what} is rejected with an explanation`, async (t) => {
    await t.throwsAsync(call(new Quorate({ nodes }, new FakeClock())), { instanceOf: NotCounted, message });
  });
}

for (const [what, call, message] of [
  ['a negative amount without min', (q) => q.add('a', -1), /a negative amount requires a lower bound/],
  [
    'an invalid window',
    (q) => q.add('a', 1, { max: 5, window: '1 month' as string }),
    /window must be a duration/,
  ],
] satisfies [string, (quorate: Quorate) => Promise<unknown>, RegExp][]) {
  test(`${what} is rejected by the node, and the error includes its message`, async (t) => {
    const { urls, received } = await FakeCluster.start(t, 1);
    await t.throwsAsync(call(clientOf(t, urls)), { instanceOf: NotCounted, message });
    t.deepEqual(received, []);
  });
}

test('names with special characters reach the node unchanged', async (t) => {
  const { urls, received } = await FakeCluster.start(t, 1);
  const quorate = clientOf(t, [`${urls[0]}/`]);
  const names = ['a/b', 'a b', '%2e%2e', '?x=1#y', 'größe', '"', '...'];
  for (const name of names) await quorate.add(name);
  t.deepEqual(
    received.map(({ name }) => name),
    names,
  );
});

test('a list rejects options that it would ignore, instead of listing every counter', async (t) => {
  const quorate = new Quorate({ nodes }, new FakeClock());
  for (const method of ['list', 'listAvailable'] as const)
    for (const options of ['tmp/', { prefx: 'tmp/' }, null, { prefix: null }, { after: null }])
      await t.throwsAsync(quorate[method](options as never).next(), { code: 'invalid-argument' });
});

test('a watch rejects an unknown option, instead of never ending', (t) => {
  for (const method of ['watch', 'watchAvailable'] as const)
    for (const options of [{ abortSignal: AbortSignal.abort() }, AbortSignal.abort()])
      t.throws(() => new Quorate({ nodes }, new FakeClock())[method]('a', options as never), {
        code: 'invalid-argument',
      });
});

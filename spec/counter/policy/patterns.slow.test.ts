/** Policies that select their counters by `name`. */
import test from 'ava';
import * as fc from 'fast-check';
import { MAX_NAME_BYTES, MAX_POLICIES } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { namePart, parsePattern, ruleFor } from '../../../src/counter/policy/patterns.ts';
import { type Policies, ruleOf } from '../../../src/counter/policy/policies.ts';
import { nameMistake, prefixMistake } from '../../../src/counter/policy/prefixes.ts';
import { counterName } from '../../../src/protocols/grpc/descriptors.ts';
import { rateLimitClient } from '../../protocols/grpc/rate-limit-client.ts';
import { serveGrpc } from '../../protocols/grpc/serve.ts';
import { ask, serve } from '../../protocols/http/harness.ts';

/** A string is a `name`. Each policy is on a line of its own, from line 2 on. */
function fileOf(rules: Readonly<Record<string, string | object>>): Policies {
  const lines = Object.entries(rules).map(([policy, rule]) => {
    const fields = { expire: '1h', ...(typeof rule === 'string' ? { name: rule } : rule) };
    return `  ${policy}: ${JSON.stringify(fields)}`;
  });
  return parsePolicies(['policies:', ...lines].join('\n'));
}

type Entries = Readonly<Record<string, string>>;

const entriesOf = (entries: Entries) =>
  Object.entries(entries).map(([key, value]) => ({ key: Buffer.from(key), value: Buffer.from(value) }));

/** The policy that a descriptor in the domain `edge` gets. */
function policyFor(policies: Policies, entries: Entries): string | undefined {
  return policies.match(counterName('edge', entriesOf(entries), policies))?.name;
}

test('a limit per address on one path applies through gRPC, and to no other path', async (t) => {
  const { service, port } = await serveGrpc(t);
  service.policies = fileOf({ login: { name: 'edge/remote_address=*/path=/login', limit: '1/1m' } });
  const call = rateLimitClient(t, `127.0.0.1:${port}`);
  const twice = async (entries: Entries) => {
    const descriptors = [{ entries: entriesOf(entries) }];
    return [(await call(descriptors)).code, (await call(descriptors)).code];
  };
  for (const address of ['192.0.2.1', '2001:db8::/64'])
    t.deepEqual(await twice({ remote_address: address, path: '/login' }), ['OK', 'OVER_LIMIT']);
  t.deepEqual(await twice({ remote_address: '192.0.2.1', path: '/login2' }), ['OK', 'OK']);
  service.policies = fileOf({ long: { name: 'edge/a=*/b=*/c=x', limit: '1/1m' } });
  t.deepEqual(await twice({ a: '/'.repeat(128), b: '/'.repeat(128), c: 'x' }), ['OK', 'OVER_LIMIT']);
});

// The kinds of rules in Istio's task "Enabling Rate Limits using Envoy" (1.23), and in the README and the example
// configuration of envoyproxy/ratelimit.
test("the rules of Envoy's reference service can be expressed", (t) => {
  const policies = fileOf({
    page: 'edge/PATH=/productpage',
    pages: 'edge/PATH=*',
    // Its wildcard at the end of a value.
    images: { prefix: 'edge/PATH=%2Fimages%2F' },
    link: 'edge/from=web/to=search',
    team: 'edge/team=*',
    teamTool: 'edge/team=*/tool=*',
    bannedTool: { name: 'edge/team=*/tool=scraper', limit: '0/1m' },
    trialTool: { name: 'edge/team=*/tool=beta', mode: 'shadow' },
    teamRegion: { name: 'edge/team=*/region=*', limit: 'unlimited/1m' },
    newsletter: 'edge/kind=newsletter/recipient=*',
    recipient: 'edge/recipient=*',
  });
  for (const [entries, expected] of [
    [{ PATH: '/productpage' }, 'page'],
    [{ PATH: '/productpage2' }, 'pages'],
    [{ PATH: '/images/a.png' }, 'images'],
    [{ from: 'web', to: 'search' }, 'link'],
    [{ from: 'web', to: 'searches' }, undefined],
    [{ from: 'web' }, undefined],
    [{ team: 'red' }, 'team'],
    [{ team: 'red', tool: 'editor' }, 'teamTool'],
    [{ team: 'red', tool: 'scraper' }, 'bannedTool'],
    [{ team: 'red', tool: 'beta' }, 'teamTool'],
    [{ team: 'red', region: 'eu' }, 'teamRegion'],
    [{ team: 'red', tool: 'editor', region: 'eu' }, undefined],
    [{ kind: 'newsletter', recipient: 'a@example.com' }, 'newsletter'],
    [{ kind: 'receipt', recipient: 'a@example.com' }, undefined],
    [{ recipient: 'a@example.com' }, 'recipient'],
  ] as const)
    t.is(policyFor(policies, entries), expected, JSON.stringify(entries));
  t.is(policies.matchShadow('edge/team=red/tool=beta')?.name, 'trialTool');
});

test('no value selects the policy of another value, or escapes its own', async (t) => {
  const long = 'x'.repeat(200);
  const fixed = { slash: '/a/b', percent: '%2F', query: '/a?q=1', star: '*', space: '/a%20b', long };
  const policies = fileOf({
    any: 'edge/user=*/agent=*/path=*',
    deeper: 'edge/user=*/agent=*/path=*/role=admin',
    slash: 'edge/user=*/agent=*/path=/a%2Fb',
    percent: 'edge/user=*/agent=*/path=%252F',
    query: 'edge/user=*/agent=*/path=/a?q%3D1',
    star: 'edge/user=*/agent=*/path=%2A',
    space: 'edge/user=*/agent=*/path=/a%20b',
    long: `edge/user=*/agent=*/path=${long}`,
  });
  const digest = counterName('', entriesOf({ k: long })).slice('/k='.length);
  const text = fc.oneof(
    fc.constantFrom(
      ...Object.values(fixed),
      digest,
      '',
      '/',
      '%2A',
      '%2Fa%2Fb',
      'x/role=admin',
      'x/path=/a/b',
    ),
    fc.nat(130).map((length) => '='.repeat(length)),
  );
  const seen = new Map<string, string>();
  await fc.assert(
    fc.property(text, text, text, (user, agent, path) => {
      const name = counterName('edge', entriesOf({ user, agent, path }), policies);
      const expected = Object.entries(fixed).find(([, value]) => value === path)?.[0] ?? 'any';
      const values = JSON.stringify([user, agent, path]);
      const isDistinct = (seen.get(name) ?? values) === values;
      seen.set(name, values);
      return (
        isDistinct && Buffer.byteLength(name) <= MAX_NAME_BYTES && policies.match(name)?.name === expected
      );
    }),
    { numRuns: 1_000 },
  );
  t.pass();
});

test('%2A stands for an asterisk in a domain or a key, and a long key is written as its digest', (t) => {
  const long = 'k'.repeat(129);
  const policies = fileOf({
    star: 'edge/host%2F%2A=*',
    percent: 'edge/host%2F%252A=*',
    long: `${counterName('edge', entriesOf({ [long]: '' }))}*`,
    domain: '%2A/k=*',
  });
  t.deepEqual(
    ['host/*', 'host/%2A', 'host/a', long, `${long}k`].map((key) => policyFor(policies, { [key]: 'a' })),
    ['star', 'percent', undefined, 'long', undefined],
  );
  t.is(policies.match('*/k=a')?.name, 'domain');
  t.deepEqual(policies.all.slice(0, 1).map(ruleOf), [['name', 'edge/host%2F%2A=*']]);
});

test('the suggested rule matches its descriptor, whatever the domain and the entries are', async (t) => {
  const digest = `sha256=${'0'.repeat(32)}`;
  const piece = fc.constantFrom(...'/=%*"\'\\ #:,{a\n\0\x1b\u2028é😀', '%2A', '%2F', 'sha256', digest);
  const bytes = fc
    .oneof(
      fc.string({ unit: piece, maxLength: 4 }),
      fc.tuple(piece, fc.nat(130)).map(([one, count]) => one.repeat(count)),
      fc.constant([0xff]),
    )
    .map((one) => Buffer.from(one));
  const entry = fc.record({ key: bytes, value: bytes });
  const entries = fc.oneof(
    fc.array(entry, { maxLength: 3 }),
    fc.array(entry, { maxLength: 15, size: 'max' }),
  );
  const fields = new Set<string>();
  await fc.assert(
    fc.property(bytes.map(namePart), entries, (domain, entries) => {
      const keys = entries.map(({ key }) => namePart(key));
      const rule = ruleFor(domain, keys);
      // The file rejects a rule that looks like a mistake of copying.
      const text = Object.values(rule).join().replaceAll('%2A', '_');
      const start = 'name' in rule ? (parsePattern(rule.name).keys[0] ?? '').replaceAll('*', '_') : text;
      fc.pre(nameMistake(text) === null && prefixMistake(start) === null);
      fields.add(Object.keys(rule).join());
      const policies = fileOf({ rule });
      return policies.match(counterName(domain, entries, policies))?.name === 'rule';
    }),
    { numRuns: 500 },
  );
  t.deepEqual([...fields].sort(), ['name', 'prefix']);
});

test("/gateway's ID can stand for a value, but can't select another policy", async (t) => {
  const { service, port } = await serve(t);
  service.policies = fileOf({
    user: { name: 'edge/user=*', limit: '1/1m' },
    admin: 'edge/user=*/role=admin',
  });
  const statuses = [];
  for (const id of ['a', 'a', 'a/role=admin', 'a/other=1']) {
    const headers = { 'Quorate-Limit': 'id=X-User', 'X-User': id };
    statuses.push((await ask(port, 'GET', '/gateway/edge%2Fuser=', { headers })).status);
  }
  t.deepEqual(statuses, [200, 429, 429, 429]);
});

test('a name without * matches exactly, and need not be a descriptor', (t) => {
  const policies = fileOf({ all: { prefix: 'api:acme' }, one: 'api:acme', path: 'a/b', raw: 'e/p=/50%' });
  t.deepEqual(
    ['api:acme', 'api:acme2', 'a/b', 'a/b/', 'a%2Fb', 'e/p=/50%'].map((name) => policies.match(name)?.name),
    ['one', 'all', 'path', undefined, undefined, 'raw'],
  );
});

test('a name beats a prefix, unless the prefix goes beyond its first *', (t) => {
  const [short, long] = [{ prefix: 'edge/ip=' }, { prefix: 'edge/ip=10.' }];
  const name = { name: 'edge/ip=*' };
  const policies = fileOf({ short, long, name, exact: 'edge/ip=10.1' });
  t.deepEqual(
    ['9.1', '10.2', '10.1', '9.1/path=a'].map((rest) => policies.match(`edge/ip=${rest}`)?.name),
    ['name', 'long', 'exact', 'short'],
  );
  const ranked = [{ prefix: 'edge/' }, short, name, long, { name: 'edge/ip=10.1' }];
  for (const [i, enforced] of ranked.entries())
    for (const [j, rule] of ranked.entries()) {
      const both = fileOf({ enforced, shadow: { ...rule, mode: 'shadow' } });
      t.is(both.match('edge/ip=10.1')?.name, 'enforced');
      t.is(both.matchShadow('edge/ip=10.1') !== null, j >= i, `${i} ${j}`);
    }
});

test('a file is valid exactly if every counter has a most specific name, which it then gets', async (t) => {
  const textOf = (values: readonly string[]) => `e${values.map((value, at) => `/k${at}=${value}`).join('')}`;
  const covers = (wide: readonly string[], narrow: readonly string[]) =>
    wide.every((value, at) => value === '*' || value === narrow[at]);
  const counters = [...'abc'].flatMap((x) => [...'abc'].flatMap((y) => [...'abc'].map((z) => [x, y, z])));
  const rule = fc.array(fc.constantFrom('a', 'b', '*'), { minLength: 3, maxLength: 3 });
  await fc.assert(
    fc.property(fc.uniqueArray(rule, { selector: textOf, minLength: 1, maxLength: 6 }), (rules) => {
      const expected = counters.map((counter) => {
        const matching = rules.filter((one) => covers(one, counter));
        const best = matching.find((one) => matching.every((other) => covers(other, one)));
        return matching.length === 0 ? undefined : best ? `p${rules.indexOf(best)}` : 'ambiguous';
      });
      const parse = () => fileOf(Object.fromEntries(rules.map((one, at) => [`p${at}`, textOf(one)])));
      if (expected.includes('ambiguous')) return void t.throws(parse, { message: /are ambiguous/ });
      const policies = parse();
      t.deepEqual(
        counters.map((counter) => policies.match(textOf(counter))?.name),
        expected,
      );
    }),
    { numRuns: 200 },
  );
});

test('a full file of names with the same keys gives each counter its own', (t) => {
  const ids = Array.from({ length: MAX_POLICIES - 1 }, (_, at) => `p${at}`);
  const policies = fileOf({
    any: 'e/a=*/b=*',
    ...Object.fromEntries(ids.map((id) => [id, `e/a=*/b=${id}`])),
  });
  t.deepEqual(
    [...ids, 'other'].map((id) => policies.match(`e/a=1/b=${id}`)?.name),
    [...ids, 'any'],
  );
});

test('each mistake in a name is reported with its line', (t) => {
  const crossing = { vip: 'e/user=vip/path=*', login: 'e/user=*/path=/login' };
  const both = 'e/user=vip/path=/login';
  const ambiguous = '3: the policies vip and login are ambiguous: both match "e/user=vip/path=%2Flogin"';
  for (const [rules, expected] of [
    [crossing, ambiguous],
    [{ ...crossing, login: { name: crossing.login, mode: 'shadow' } }, ambiguous],
    [{ ...crossing, both: { name: both, mode: 'shadow' } }, ambiguous],
    [{ a: 'e/p=/x', b: 'e/p=%2Fx' }, '3: the policy a already has the name "e/p=%2Fx", so b'],
    [{ a: {} }, '2: a policy must have either prefix'],
    [{ a: { name: 'a', prefix: 'a' } }, '2: a policy must have either prefix'],
    [{ a: { name: ['a'] } }, '2: name must be a string'],
    [{ a: `e${'/k=*'.repeat(13)}` }, '2: name must be at most 512 bytes once'],
    ...['*', 'api:*', '*/k=v', 'e/*=v', 'e/k=a*', 'e/k=/api/*', 'e/k=*/x', 'e/k=**'].map(
      (a) => [{ a }, '2: * must be a whole value'] as const,
    ),
  ] as const)
    t.throws(() => fileOf(rules), { message: (text) => text.startsWith(`line ${expected}`) }, expected);
  t.notThrows(() => fileOf({ ...crossing, both }));
});

test('a shadow policy needs the plans of exactly those policies that it can run beside', (t) => {
  const [name, prefix] = [(name: string) => ({ name }), (prefix: string) => ({ prefix })];
  for (const [enforced, shadow, isBeside] of [
    [name('e/a=*/b=*'), name('e/a=*/b=*'), true],
    [name('e/a=*/b=*'), name('e/a=*/b=1'), true],
    [name('e/a=*/b=1'), name('e/a=*/b=*'), false],
    [prefix('e/a='), name('e/a=*/b=1'), true],
    [prefix('e/a=1'), name('e/a=*'), false],
    [name('e/a=*/b=1'), prefix('e/a=x'), true],
    [name('e/a=*/b=1'), prefix('e/a=x/b='), true],
    [name('e/a=*/b=1'), prefix('e/a=x/c='), false],
    [name('e/a=*'), prefix('e/a='), false],
  ] as const) {
    const parse = () => fileOf({ a: { ...enforced, plans: { pro: {} } }, b: { ...shadow, mode: 'shadow' } });
    const title = JSON.stringify([enforced, shadow]);
    if (isBeside) t.throws(parse, { message: /needs the plan pro too/ }, title);
    else t.notThrows(parse, title);
  }
});

test('the digest distinguishes a name from a prefix', (t) => {
  const digestOf = (rule: object) =>
    fileOf({ a: { ...rule, expire: 'never', limit: '5/month', history: 2 } }).digest;
  t.is(digestOf({ name: 'edge/user=/a' }), digestOf({ name: 'edge/user=%2Fa' }));
  const rules = [
    { prefix: 'edge/user=' },
    ...['', '*', '%2A'].map((value) => ({ name: `edge/user=${value}` })),
  ];
  t.is(new Set(rules.map(digestOf)).size, rules.length);
});

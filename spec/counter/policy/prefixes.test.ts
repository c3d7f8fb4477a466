import test from 'ava';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { prefixMistake } from '../../../src/counter/policy/prefixes.ts';
import { hashOf, parseTokens, Tokens } from '../../../src/service/auth/tokens.ts';
import { ask, serve } from '../../protocols/http/harness.ts';

const MISTAKES = {
  wildcard: ['api:*', 'api:**', '*:acme', 'api:*:calls', 'api:%', 'api:?', 'api:...', 'api:…', 'api:.*'],
  'regular expression': ['^api:', 'api:$', 'api:.+', 'api\\:', 'api:[0-9]', 'api:\\d+', '(api|web):'],
  space: [' api:', 'api: ', ' ', 'api: acme'],
  invisible: [
    'api:\r',
    'api:\t',
    '\x1b[32mapi:',
    '\ufeffapi:',
    'api\u200b:',
    'api:\u00a0',
    'api\u200d:',
    'api\u00ad:',
    'caf\ufffd',
  ],
  quotation: ['"api:"', "'api:'", '`api:`', '“api:”', '‘api:’', '["api:"]'],
  'percent-encoded': ['api%3A', 'api%3a', 'shop%2F', 'edge/path=%2fapi', 'my%20shop/'],
  URL: ['/counter/api:', 'http://db:7777/counter/api:', 'db:7777/counters?prefix=api:', '/gateway/api/'],
  placeholder: [
    'api:{id}',
    'api:<customer>',
    `\${PREFIX}`,
    '$PREFIX',
    'api:$CUSTOMER',
    'api-$customer/',
    '{{ .Values.prefix }}',
    'api:{customer_id}',
  ],
  list: ['api:,web:', 'api:, web:', 'api: web:', 'api:;web:', 'api:|web:', 'api,web', 'api:a,api:b', 'api:,'],
  fullwidth: ['api：'],
  option: ['--admin', 'prefix=api:'],
  'missing value': ['null', 'undefined', '~'],
};

const MEANT = [
  'api:',
  'shop/',
  'api::id',
  'Outer$Inner:',
  'shop\x1f',
  'a',
  '/api/users/',
  'counter/',
  'https://example.com/',
  'api:ann+test@example.com',
  'api:Acme, Inc',
  "api:o'brien",
  'api:auth0|42',
  'rl:{acme}:',
  '{acme}',
  'ip:[::1]',
  'CORP\\dave',
  '50%off:',
  'café/',
  '顧客：',
  '👩\u200d💻:',
  'default%2Ftoystore/',
  'edge/path=%2Fapi%2F',
  'edge/path=%2Fa%2520b',
  'llm/team=',
];

const fileWith = (rule: string) => `policies:\n  a:\n    ${rule}\n    expire: never\n    limit: 100/month\n`;
const policyWith = (prefix: string) => parsePolicies(fileWith(`prefix: ${JSON.stringify(prefix)}`));
const tokenWith = (rights: object) =>
  parseTokens(JSON.stringify([{ name: 'a', sha256: hashOf('a'), ...rights }]));

for (const [cause, prefixes] of Object.entries(MISTAKES))
  test(`policies and tokens reject a prefix, and name the cause: ${cause}`, (t) => {
    for (const prefix of prefixes) {
      t.throws(() => policyWith(prefix), { message: new RegExp(`^line 3: the prefix .*${cause}`) }, prefix);
      for (const right of ['read', 'add', 'assign'])
        t.throws(
          () => tokenWith({ [right]: [prefix] }),
          { message: new RegExp(`${right}.*${cause}`) },
          prefix,
        );
    }
  });

test('an unusual prefix that can be meant is accepted', (t) => {
  for (const prefix of MEANT) {
    t.is(prefixMistake(prefix), null);
    t.is(policyWith(prefix).match(`${prefix}x`)?.name, 'a');
  }
});

test('the message suggests the prefix that was meant', (t) => {
  for (const prefix of ['api:*', '^api:.*$', ' "api:" ', 'api%3A', '/counter/api:', '\ufeffapi:', 'api:%'])
    t.regex(prefixMistake(prefix) ?? '', /Did you mean "api:"\?$/);
  t.throws(() => policyWith('*'), { message: /every counter, write prefix: ""/ });
});

test("a policy's prefix with decomposed accents matches composed ones too", (t) => {
  t.is(policyWith('cafe\u0301/').match('caf\u00e9/a')?.name, 'a');
});

test("%2A in a policy's prefix is a literal asterisk", (t) => {
  t.is(policyWith('edge/host=%2A.example').match('edge/host=*.example.com')?.name, 'a');
});

test("a slash in a policy's prefix matches its escape in a descriptor too", (t) => {
  const matches = (prefix: string, name: string) => policyWith(prefix).match(name) !== null;
  t.true(matches('edge/path=/api/', 'edge/path=%2Fapi%2Fusers/method=GET'));
  t.true(matches('edge/path=/api/', 'edge/path=/api/users'));
  t.false(matches('edge/path=/api/', 'edge/path=%2Fapi/method=GET'));
  t.true(matches('edge/path=/login/user=', 'edge/path=%2Flogin/user=ann'));
  t.true(matches('llm/model=openai/gpt', 'llm/model=openai%2Fgpt-4'));
  t.true(matches('llm/model=openai/gpt/', 'llm/model=openai%2Fgpt/team=a'));
  t.false(matches('edge/user=bob/', 'edge/user=bob%2Fby'));
  t.true(matches('default/toystore', 'default%2Ftoystore/user=ann'));
  t.true(matches('default/eg/route/default/0=', 'default%2Feg/route%2Fdefault%2F0=a'));
  t.false(matches('default/', 'default%2Ftoystore/user=ann'));
  t.true(matches('default/toystore/', 'default%2Ftoystore/user=ann'));
  t.true(matches('default/toystore/user=', 'default%2Ftoystore/user=ann'));
});

test("a slash in a value of a token's prefix matches its escape too, but one in a domain doesn't", (t) => {
  const tokens = new Tokens();
  tokens.replace(tokenWith({ add: ['edge/path=/api/', 'shop/eu/'] }));
  const may = (name: string) => tokens.authenticate('a', null)?.may('add', name);
  t.deepEqual(['edge/path=%2Fapi%2Fa', 'edge/path=/api/a', 'shop%2Feu/a'].map(may), [true, true, false]);
});

test("a policy's name is rejected if it can hardly be meant", (t) => {
  for (const [name, message] of [
    ['default/toystore/user=*', /written as %2F, as in "default%2Ftoystore\/user="/],
    ['a%2Fb/route/0=*', /as in "a%2Fb\/route%2F0="/],
    ['edge/path=/login ', /space/],
    ['"edge/path=/login"', /quotation/],
    ['api%3Aacme', /percent-encoded/],
    ['/counter/api:acme', /URL/],
  ] as const)
    t.throws(() => parsePolicies(fileWith(`name: ${JSON.stringify(name)}`)), { message });
});

test('a list or a sum rejects a pasted prefix, unless a counter starts with it', async (t) => {
  const { port } = await serve(t);
  for (const name of ['api:acme', 'odd*one', 'edge/path=%2Fapi'])
    await ask(port, 'POST', `/counter/${encodeURIComponent(name)}`, { body: '5' });
  for (const path of ['/counters', '/counters/sum', '/plans']) {
    const get = (prefix: string) => ask(port, 'GET', `${path}?${new URLSearchParams({ prefix })}`);
    const [wildcard, slash] = [await get('api:*'), await get('edge/path=/api')];
    t.deepEqual([wildcard.status, slash.status], [400, 400]);
    t.regex(JSON.parse(wildcard.text).detail, /wildcard.*Did you mean "api:"\?$/);
    t.regex(slash.text, /%2Fapi/);
    t.is((await get('odd*')).status, 200);
    t.is((await get('nobody/at/all/')).status, 200);
  }
});

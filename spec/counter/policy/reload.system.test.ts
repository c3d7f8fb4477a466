import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { storedNames } from '../../../src/app/node/policy-file.ts';
import { LISTED_PER_TURN } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { billingLoss, loadPolicies, PolicyReloader } from '../../../src/counter/policy/reload.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { quorate } from '../../../testbed/cluster/quorate.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { pausingWith } from '../../pausing.ts';
import { ask, serve } from '../../protocols/http/harness.ts';
import { tokensOf } from '../../service/auth/access.ts';

const yaml = (max: string) => `policies:\n  a:\n    prefix: a\n    expire: 1h\n    max: ${max}`;

const EMPTY_DISK = { namesUnder: () => [], save: async () => {} };

async function fileWith(t: ExecutionContext, max: string): Promise<string> {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  await writeFile(file, yaml(max));
  return file;
}

test('only a valid file that has stopped changing takes effect', async (t) => {
  const file = await fileWith(t, '5');
  const loaded = await loadPolicies(file);
  const target = { policies: loaded.policies, isPolicyFileRejected: false };
  const max = () => target.policies.match('a')?.resolve('', 0).bounds.max;
  const events: string[] = [];
  const laterWrites = ['10', '100'];
  const clock = pausingWith(async () => {
    const next = laterWrites.shift();
    if (next !== undefined) await writeFile(file, yaml(next));
  });
  const reloader = new PolicyReloader(
    loaded,
    target,
    EMPTY_DISK,
    (_, message, fields) => void events.push(`${message}: ${fields?.reason ?? max()}`),
    clock,
  );
  const after = async (change: Promise<void>) => {
    await change;
    await reloader.reload();
    await reloader.reload();
    return events.splice(0).join('\n');
  };
  t.is(await after(writeFile(file, yaml('1'))), 'policies read: 5\npolicies read: 100');
  t.regex(await after(writeFile(file, yaml('x'))), /^policies not read: .*yaml: line 5: max must be .*$/);
  t.true(target.isPolicyFileRejected);
  t.regex(await after(rm(file)), /^policies not read: .*ENOENT.*$/);
  t.is(max(), 100n);
  t.is(await after(writeFile(file, yaml('100'))), 'policies read: 100');
  t.false(target.isPolicyFileRejected);
  reloader.close();
  t.is(await after(writeFile(file, yaml('7'))), '');
});

test('a node says what to do when a reload turns on history, or changes the billing unit', async (t) => {
  const file = await fileWith(t, '5');
  const loaded = await loadPolicies(file);
  const warnings: string[] = [];
  const target = { policies: loaded.policies, isPolicyFileRejected: false };
  const reloader = new PolicyReloader(
    loaded,
    target,
    EMPTY_DISK,
    (level, message, fields) => {
      if (level === 'warn') warnings.push(`${message}: ${fields?.advice}`);
    },
    pausingWith(),
  );
  const after = async (limit: string, history = 'history: 2,') => {
    await writeFile(file, `policies: { a: { prefix: a, expire: never, ${history} limit: ${limit} } }`);
    await reloader.reload();
    return warnings.splice(0).join('\n');
  };
  t.regex(await after('5/month'), /^history turned on: .*is on no line[^\n]*$/);
  t.is(await after('6/month', 'history: 12,'), '');
  t.regex(await after('6/month'), /^history lowered: .*from 12 to 2.*bill them first/);
  t.regex(await after('6/week'), /^billing unit changed: .*from month to week/);
  t.regex(await after('6/week', ''), /^history turned off: .*credits/);
  t.is(await after('7/week', ''), '');
  reloader.close();
});

const billed = (rule: string) => `api: { ${rule}, expire: never, history: 2, limit: 5/month }`;
const BILLED = billed('prefix: "api/"');
const BROAD = 'all: { prefix: a, expire: never, limit: 5/month }';
const UNBILLED = 'api: { prefix: "api/", expire: never, limit: 5/month }';
const TRIAL = 'trial: { prefix: "api/", mode: shadow, expire: never, limit: 3/month }';
const LEFT = /The policy api is no longer enforced for some or all of its counters/;
const CUSTOMER = 'api/key=1/path=2';
const PATH = `/counter/${encodeURIComponent(CUSTOMER)}`;

/** A node that has started with the policies `before`. */
async function nodeWith(t: ExecutionContext, before: string) {
  const file = await fileWith(t, '5');
  await writeFile(file, `policies: { ${before} }`);
  const { port, service } = await serve(t);
  const events: string[] = [];
  const { store } = service.cluster.testNode(service.node.id);
  const searches: string[] = [];
  const namesUnder = (prefix: string) => {
    searches.push(prefix);
    return storedNames(store, prefix);
  };
  const disk = { ...EMPTY_DISK, namesUnder };
  const reloader = new PolicyReloader(
    await loadPolicies(file),
    service,
    disk,
    (level, message, fields) => {
      if (level !== 'info') events.push(`${message}: ${fields?.reason ?? fields?.advice}`);
    },
    pausingWith(),
  );
  t.teardown(() => reloader.close());
  const write = (policies: string) => writeFile(file, `policies: { ${policies} }`);
  return {
    port,
    service,
    searches,
    write,
    add: (path = PATH) => ask(port, 'POST', path, { body: '1' }),
    check: () => quorate('policies', 'check', file, '--node', `127.0.0.1:${port}`),
    /** Returns the warnings and errors that the node logs. */
    async edit(after: string) {
      await write(after);
      await reloader.reload();
      await reloader.reload();
      return events.splice(0).join('\n');
    },
  };
}

/** Edits that would unintentionally stop billing CUSTOMER. `before` is the original file. */
const MISTAKES = [
  { edit: 'removes its policy', after: 'other: { prefix: b, expire: 1h }', code: 1 },
  { edit: 'mistypes its prefix', after: billed('prefix: "apii/"'), code: 1 },
  { edit: 'narrows its rule', after: billed('name: "api/key=*"'), code: 1 },
  {
    edit: 'mistypes its name',
    before: billed('name: "api/key=*/path=*"'),
    after: billed('name: "api/key=*/pth=*"'),
    code: 1,
  },
  {
    edit: 'mistypes its prefix beside a shadow policy',
    before: `${BILLED}, ${TRIAL}`,
    after: `${billed('prefix: "apii/"')}, ${TRIAL}`,
    code: 1,
  },
  {
    edit: 'replaces its prefix with a name that matches fewer counters',
    before: billed('prefix: "api/key="'),
    after: billed('name: "api/key=*"'),
    code: 1,
  },
  { edit: 'leaves it to a broader policy', before: `${BILLED}, ${BROAD}`, after: BROAD, code: 0 },
];

for (const { edit, before = BILLED, after, code } of MISTAKES)
  test(`a node rejects a file that ${edit}, and keeps billing a counter`, async (t) => {
    const node = await nodeWith(t, before);
    await node.add();
    t.regex(await node.edit(after), /^policies not read: .*the policy api .* without history.*$/);
    t.true(node.service.isPolicyFileRejected);
    await node.add();
    t.like(JSON.parse((await ask(node.port, 'GET', `${PATH}/usage`)).text).periods, [{ used: '2' }]);
    const checked = await node.check();
    t.is(checked.code, code);
    t.regex(checked.output, code === 0 ? /all turns off history/ : /path=2: no-policy, because/);
    t.is(await node.edit(before), '');
    t.false(node.service.isPolicyFileRejected);
  });

/** Edits that keep the rule, and so turn off billing on purpose. */
const RETIREMENTS = [
  { edit: 'drops its history', after: UNBILLED, warning: /api turns off/ },
  { edit: 'puts its policy in shadow mode', after: billed('prefix: "api/", mode: shadow'), warning: LEFT },
  {
    edit: 'renames a policy with a name and drops its history',
    before: billed('name: "api/key=*/path=*"'),
    after: 'renamed: { name: "api/key=*/path=*", expire: never, limit: 5/month }',
    warning: /renamed turns off/,
  },
];

for (const { edit, before = BILLED, after, warning } of RETIREMENTS)
  test(`a reload and quorate policies check warn if a counter loses its lines because the file ${edit}`, async (t) => {
    const node = await nodeWith(t, before);
    await node.add();
    await node.write(after);
    const { code, output } = await node.check();
    t.is(code, 0);
    t.regex(output, warning);
    t.regex(await node.edit(after), new RegExp(`^history turned off: .*${warning.source}`));
    t.is(await node.edit('other: { prefix: b, expire: 1h }'), '');
  });

test('a node accepts a new rule if all counters stay billed, as when a typo is fixed', async (t) => {
  const node = await nodeWith(t, billed('prefix: "apii/"'));
  await node.add();
  for (const prefix of ['api/', 'api', 'api/key=1']) {
    await node.edit(billed(`prefix: "${prefix}"`));
    t.is(node.service.policyOf(CUSTOMER)?.billingUnit, 'month');
    t.false(node.service.isPolicyFileRejected, prefix);
  }
});

test('a node accepts the removal of a billed rule if only the counters of a narrower, unbilled one exist', async (t) => {
  const narrower = 'free: { prefix: "api/key=", expire: never, limit: 5/month }';
  const node = await nodeWith(t, `${BILLED}, ${narrower}`);
  await node.add();
  await node.edit(narrower);
  t.false(node.service.isPolicyFileRejected);
});

test('a node accepts a rejected file once the counters that it would leave unbilled are erased', async (t) => {
  const node = await nodeWith(t, BILLED);
  const erase = (name: string) => ask(node.port, 'DELETE', `/counter/api%2F${name}?erase`);
  for (const name of ['a', 'b', 'bb', 'key=1']) await node.add(`/counter/api%2F${name}`);
  const narrowed = billed('prefix: "api/key="');
  t.regex(await node.edit(narrowed), /^policies not read: .*such as "api\/a".*$/);
  node.searches.length = 0;
  t.is(await node.edit(narrowed), '');
  t.deepEqual(node.searches, ['api/a', 'api/a']);

  await erase('a');
  await erase('b');
  t.regex(await node.edit(narrowed), /^policies not read: .*such as "api\/bb".*$/);
  await erase('bb');
  await node.edit(narrowed);
  t.false(node.service.isPolicyFileRejected);
  t.is(node.service.policyOf('api/a'), null);
});

test('a node finds a customer that would go unbilled on a later page, even if it has only credits', async (t) => {
  const node = await nodeWith(t, BILLED);
  for (let at = 0; at <= LISTED_PER_TURN; at += 1) await node.add(`/counter/api%2Fa${at}`);
  await ask(node.port, 'PUT', `${PATH}/credits/a`, { body: '{"amount": 5}' });
  t.regex(await node.edit(billed('prefix: "api/a"')), /^policies not read: /);
});

test('the search for unbilled counters reads each one at most once, and none if a prefix grows', async (t) => {
  const searched = async (before: string, after: string) => {
    const prefixes: string[] = [];
    const namesUnder = (prefix: string) => {
      prefixes.push(prefix);
      return [];
    };
    const parse = (policies: string) => parsePolicies(`policies: { ${policies} }`);
    await billingLoss(parse(before), parse(after), { ...EMPTY_DISK, namesUnder });
    return prefixes;
  };
  const paths = ['a', 'b'].map((path) => path + billed(`name: "api/key=*/path=${path}"`)).join();
  t.deepEqual(await searched(paths, BROAD), ['api/key=']);
  t.deepEqual(await searched(`${paths}, ${BILLED}`, BROAD), ['api/']);
  t.deepEqual(await searched(`${paths}, ${BILLED}`, billed('prefix: api')), []);
});

test('the search for unbilled counters reads one page per turn, and ends when the node stops', async (t) => {
  let read = 0;
  function* namesUnder() {
    while (read < 3 * LISTED_PER_TURN) {
      read += 1;
      yield null;
    }
  }
  const stopping = new AbortController();
  const before = parsePolicies(`policies: { ${BILLED} }`);
  const loss = billingLoss(before, null, { ...EMPTY_DISK, namesUnder }, stopping.signal);
  stopping.abort();
  await t.throwsAsync(loss, { name: 'AbortError' });
  t.is(read, LISTED_PER_TURN);
});

test('quorate policies check says what it skips if its token can read only some prefixes', async (t) => {
  const authenticator = new Authenticator(tokensOf({ billing: { read: ['a'], add: ['a'] } }));
  const { port, service } = await serve(t, { authenticator });
  service.policies = parsePolicies(yaml('5'));
  await ask(port, 'POST', '/counter/a', { body: '1', headers: { Authorization: 'Bearer billing' } });
  process.env.QUORATE_TOKEN = 'billing';
  t.teardown(() => delete process.env.QUORATE_TOKEN);
  const { output } = await quorate(
    'policies',
    'check',
    await fileWith(t, '6'),
    '--node',
    `127.0.0.1:${port}`,
  );
  t.regex(output, /Warning: The token can't read all counters.*\n\nIt would break none of 1 counter/);
});

test('quorate policies check shows the name of a policy as counters spell it', async (t) => {
  const file = await fileWith(t, '5\n  login: { name: "e/ip=*/path=/login", expire: 1h }');
  const { output } = await quorate('policies', 'check', file, 'e/ip=1/path=%2Flogin');
  t.true(output.includes('has the policy login (name "e/ip=*/path=%2Flogin", mode enforce)'), output);
});

test('quorate policies check shows what each name gets, or the line of a mistake', async (t) => {
  const valid = await quorate('policies', 'check', await fileWith(t, '5'), 'ab', 'b');
  t.is(valid.code, 0);
  t.regex(
    valid.output,
    /1 policy, 1 plan, digest \w{16}\n\nab has the policy a .*\n.* max=5 expire=1h\n\nb has no policy\n$/,
  );
  const invalid = await quorate('policies', 'check', await fileWith(t, 'x'));
  t.is(invalid.code, 1);
  t.regex(invalid.errors, /line 5: max must be/);
});

/** `GET /counters?order` and `GET /usage?order`. */
import test, { type ExecutionContext } from 'ava';
import { LISTED_PER_TURN, RECORDS_PER_PAGED_SCAN } from '../../../src/base/limits.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { Leaders } from '../../../src/service/statistics/leaders.ts';
import { SeededRandom } from '../../../testbed/random.ts';
import { plain, type TestService } from '../../app/node/test-service.ts';
import { START_TIME } from '../../fake-clock.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { ask, connectRaw, get, serve } from './harness.ts';

async function start(t: ExecutionContext, options: Parameters<typeof serve>[1] = {}) {
  const { port, service } = await serve(t, options);
  const send = (request: string, body = '', headers = {}) => {
    const [method = '', path = ''] = request.split(' ');
    return ask(port, method, path, { body, headers });
  };
  const ranked = async (query: string) =>
    (await send(`GET /counters?${query}`, '', { Accept: 'text/plain' })).text;
  return { port, service, send, ranked };
}

test('the leaders are the start of a stable sort, whatever order the items come in', (t) => {
  const random = new SeededRandom(1);
  const compare = (a: { key: number }, b: { key: number }) => a.key - b.key;
  for (const count of [1, 2, 7, 50])
    for (const length of [0, 1, count, 2 * count - 1, 2 * count, 2 * count + 1, 500])
      for (const keyAt of [
        () => random.pick([1, 2, 3, 4, 5]),
        (at: number) => at,
        (at: number) => -at,
        () => 0,
      ]) {
        const items = Array.from({ length }, (_, at) => ({ at, key: keyAt(at) }));
        const leaders = new Leaders(count, compare);
        for (const item of items) leaders.add(item);
        t.deepEqual(leaders.sorted(), items.toSorted(compare).slice(0, count));
      }
});

test('a ranking compares exact integers, breaks ties by name, and has only live counters under the prefix', async (t) => {
  const clock = { now: START_TIME };
  const { send, ranked } = await start(t, { clock });
  const values = {
    nine: '9',
    ten: '10',
    b: '7',
    a: '7',
    debt: '-3',
    zero: '0',
    odd: '9007199254740993',
    even: '9007199254740992',
  };
  for (const [name, value] of Object.entries(values)) await send(`PUT /counter/v:${name}`, value);
  for (const path of ['w', 'v:deleted', 'v:expired?ttl=1s'])
    await send(`PUT /counter/${path}`, '9'.repeat(20));
  await send('DELETE /counter/v:deleted');
  clock.now += 1_000;
  t.is(
    await ranked('prefix=v:&order=desc&limit=5'),
    'v%3Aodd 9007199254740993\nv%3Aeven 9007199254740992\nv%3Aten 10\nv%3Anine 9\nv%3Aa 7\n',
  );
  t.is(await ranked('prefix=v:&order=asc&limit=3'), 'v%3Adebt -3\nv%3Azero 0\nv%3Aa 7\n');
  t.deepEqual(JSON.parse((await send('GET /counters?prefix=v:&order=asc&limit=1')).text), {
    counters: [{ name: 'v:debt', value: '-3', held: '0', available: '-3' }],
    scanned: 8,
    next: null,
  });
  t.is(await ranked('prefix=none&order=desc'), '');
});

test('with available, stock that is held counts as gone', async (t) => {
  const { send, ranked } = await start(t);
  await send('POST /counters', 'mug 10\ncap 5');
  await send('PUT /counter/mug/holds/cart?min=0', '-8');
  t.is(await ranked('order=asc'), 'cap 5\nmug 10\n');
  t.is(await ranked('order=asc&available'), 'mug 2\ncap 5\n');
});

/** A store of `size` counters, each with its number as the value. */
function numbered(size: number, onPage = (_limit: number) => {}): TestService['list'] {
  return (after, limit) => {
    onPage(limit);
    const first = after === null ? 0 : Number(after) + 1;
    const numbers = Array.from({ length: Math.min(limit, size - first) }, (_, at) => first + at);
    const values = numbers.map((one) => [`${one}`.padStart(9, '0'), plain(BigInt(one))] as const);
    const records = values.map(([name]) => name);
    return { type: 'page', values, records, next: records[limit - 1] ?? null };
  };
}

test('one request ranks the whole prefix, and paged ones cover it between them', async (t) => {
  const size = RECORDS_PER_PAGED_SCAN + 500;
  const { send, ranked } = await start(t, { list: numbered(size, (limit) => t.is(limit, LISTED_PER_TURN)) });
  t.is(await ranked('order=desc&limit=1'), `0000${size - 1} ${size - 1}\n`);
  let [scanned, pages] = [0, 0];
  for (let path: string | undefined = '/counters?order=desc&limit=1&paged'; path !== undefined; pages += 1) {
    const { text, headers } = await send(`GET ${path}`);
    const page = JSON.parse(text);
    scanned += page.scanned;
    t.is(page.counters[0].value, `${scanned - 1}`);
    t.is(page.next === null, scanned === size);
    path = /<(.*)>/.exec(`${headers.link}`)?.[1];
  }
  t.is(scanned, size);
  t.true(pages > 1);
});

test('paged sums add up to the whole one', async (t) => {
  const size = RECORDS_PER_PAGED_SCAN + 500;
  const { send } = await start(t, { list: numbered(size) });
  const sums: number[] = [];
  for (let after = ''; after !== null;) {
    const page = JSON.parse(
      (await send(`GET /counters/sum?paged&after=${after}`, '', { Accept: 'text/plain' })).text,
    );
    sums.push(Number(page.sum));
    after = page.next;
  }
  t.deepEqual([sums.reduce((a, b) => a + b), sums.length > 1], [(size * (size - 1)) / 2, true]);
});

test('an endless ranking lets writes through, and ends when its client leaves', async (t) => {
  const started = Promise.withResolvers<void>();
  let pages = 0;
  const { port, send } = await start(t, { list: numbered(Infinity, () => started.resolve(void pages++)) });
  const client = await connectRaw(t, port);
  client.write(get('/counters?order=desc'));
  await started.promise;
  t.like(await send('POST /counter/a', '1'), { status: 200 });
  client.reset();
  for (let before = -1; before !== pages; await send('GET /livez')) before = pages;
  t.pass();
});

test('a ranking keeps to the prefixes of its token, and rejects what it could only misread', async (t) => {
  const { send } = await start(t, { authenticator: new Authenticator(tokensOf(ALL)) });
  const as = (token: string, path: string) => send(`GET ${path}`, '', { Authorization: `Bearer ${token}` });
  for (const path of ['/counters', '/usage']) {
    t.like(await as('shop', `${path}?order=desc&prefix=shop/`), { status: 200 });
    t.like(await as('shop', `${path}?order=desc&prefix=shop`), { status: 403 });
    t.like(await as('shop', `${path}?order=desc`), { status: 403 });
  }
  for (const [path, says] of [
    ['/counters?order=top', /order must be asc or desc/],
    ['/counters?order=desc&limit=1001', /limit must be a number from 1 to 1000/],
    ['/counters?order=desc&after=a', /after requires paged/],
    ['/counters?order=desc&sum', /cannot be combined/],
    ['/counters?order=desc&prefix=views:*', /has a wildcard/],
    ['/counters?paged', /paged requires order/],
    ['/usage?limit=10', /limit requires order/],
  ] as const) {
    const { status, text } = await as('ops', path);
    t.is(status, 400, path);
    t.regex(text, says);
  }
});

test("a ranking of usage has one row per customer, with all their plans, and doesn't count a day twice", async (t) => {
  const clock = { now: Date.parse('2030-01-15T12:00:00Z') };
  const { send, service } = await start(t, { clock });
  service.policies = parsePolicies(`policies:
    api:
      prefix: "api:"
      expire: never
      history: 3
      default: free
      plans: { free: { limit: [100/day, 1000/month] }, pro: { limit: [100/day, 2000/month] } }`);
  const top = async (query: string) => {
    const lines = (await send(`GET /usage?prefix=api:&${query}`)).text.trim().split('\n');
    return lines
      .map((line) => JSON.parse(line))
      .map(({ name, used, unit, plan }) => `${name} ${used} ${unit} ${plan}`);
  };
  await send('POST /counters', 'api:a 30\napi:b 50\napi:c 5');
  await send('PUT /counter/api:a/plan', '{"plan": "pro"}');
  clock.now += 86_400_000;
  await send('POST /counters', 'api:a 30\napi:c 40');
  // Its value is gone, but not its usage.
  await send('DELETE /counter/api:b');
  t.deepEqual(await top('order=desc&limit=2'), ['api:a 60 month null', 'api:b 50 month free']);
  t.deepEqual(await top('order=asc&limit=1&unit=month'), ['api:c 45 month free']);
  t.deepEqual(await top('order=desc&unit=day'), ['api:c 40 day null', 'api:a 30 day null']);

  clock.now = Date.parse('2030-02-02');
  await send('POST /counter/api:c', '99');
  t.deepEqual(await top('order=desc'), ['api:c 99 month free']);
  t.deepEqual(await top('order=desc&limit=1&at=2030-01-20'), ['api:a 60 month null']);
  t.deepEqual(await top('order=desc&limit=1&unit=day&ended=2030-01-01..2030-02-01'), ['api:a 60 day null']);
  const csv = (await send('GET /usage?prefix=api:&order=desc&format=csv&trailer')).text.split('\n');
  t.regex(`${csv[1]}`, /^api:c,free,month,UTC,2030-02-01T.*,99,/);
  t.like(JSON.parse(`${csv[2]}`), { rows: 1 });
});

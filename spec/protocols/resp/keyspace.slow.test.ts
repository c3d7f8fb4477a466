/** SCAN, KEYS and DBSIZE: permissions, order and cursors. */
import test, { type ExecutionContext } from 'ava';
import * as fc from 'fast-check';
import { COUNTERS_PER_LIST, MAX_KEYS_LISTED } from '../../../src/base/limits.ts';
import { UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../src/base/security/security.ts';
import { CACHED_CURSORS } from '../../../src/protocols/resp/keyspace.ts';
import { plain, TestService } from '../../app/node/test-service.ts';
import { trackedPages } from '../../app/node/tracked-pages.ts';
import type { RawClient } from '../../base/net/raw-client.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { command, replies, serveResp } from './harness.ts';

/** Returns a function that sends a pipeline and resolves with its replies. */
function pipelines(client: RawClient): (...lines: string[]) => Promise<string> {
  const end = '+PONG\r\n';
  let seen = 0;
  return async (...lines) => {
    client.write([...lines, 'PING'].map(command).join(''));
    const text = await client.received((all) => all.length > seen && all.endsWith(end));
    const reply = text.slice(seen, -end.length);
    seen = text.length;
    return replies(reply).replaceAll('  ', ' ');
  };
}

function pageIn(reply: string): { readonly cursor: string; readonly names: string[] } {
  const [, , cursor = '', , ...rest] = reply.split(' ');
  return { cursor, names: rest.filter((_, index) => index % 2 === 1) };
}

const TOKENS = {
  ops: { admin: true },
  shop: { read: ['shop/eu/', 'cart', 'shop/'] },
  writer: { add: ['*'] },
};

/** `read` collects the names of all records that the node has read. */
async function serveCounters(t: ExecutionContext, names: readonly string[]) {
  const served = await serveResp(t, {}, UNLIMITED, OPEN, tokensOf(TOKENS));
  const { service } = served;
  for (const counter of names) service.run({ type: 'sum', counter, amount: 1n });
  const read: string[] = [];
  const list = service.list.bind(service);
  service.list = (...range) => {
    const page = list(...range);
    if (page.type === 'page') read.push(...page.records);
    return page;
  };
  const as = async (token: string) => {
    const send = pipelines(await served.connect());
    await send(`AUTH ${token}`);
    return send;
  };
  return { as, read };
}

const OWN = ['cart', 'cart2', 'shop/a', 'shop/eu/b', 'shop/z'];
const FOREIGN = ['a', 'bank/1', 'bank/2', 'd1', 'd2', 'd3', 'shop', 'shop0', 'z1', 'z2'];

test("SCAN, KEYS, DBSIZE and INFO read no record outside the token's prefixes", async (t) => {
  const { as, read } = await serveCounters(t, [...OWN, ...FOREIGN]);
  const send = await as('shop');
  const pages: string[][] = [];
  let cursor = '0';
  do {
    const page = pageIn(await send(`SCAN ${cursor} COUNT 2`));
    pages.push(page.names);
    cursor = page.cursor;
  } while (cursor !== '0');
  t.deepEqual(pages, [OWN.slice(0, 2), OWN.slice(2, 4), OWN.slice(4)]);
  t.is(await send('DBSIZE'), ':5');
  t.is(await send('KEYS *[2z]'), '*2 $5 cart2 $6 shop/z');
  t.notRegex(await send('INFO'), /keys=/);
  t.deepEqual([...new Set(read)], OWN);
  read.length = 0;
  t.is(await (await as('writer'))('SCAN 0 COUNT 1', 'DBSIZE'), '*2 $1 0 *0 :0');
  t.deepEqual(read, []);
  t.regex(await (await as('ops'))('INFO keyspace'), /keys=15,/);
});

test("a cursor at another tenant's name starts the scan over, like any unknown cursor", async (t) => {
  const { as } = await serveCounters(t, [...OWN, ...FOREIGN]);
  const { cursor } = pageIn(await (await as('ops'))('SCAN 0 COUNT 2'));
  const send = await as('shop');
  for (const one of [cursor, '12']) t.deepEqual(pageIn(await send(`SCAN ${one}`)).names, OWN);
});

test('SCAN, KEYS and DBSIZE in a transaction or pipeline see all earlier commands and no later one', async (t) => {
  const { as } = await serveCounters(t, []);
  const send = await as('ops');
  const lines = ['a', 'b', 'c'].flatMap((name) => [`INCR ${name}`, `DEL ${name}`, `GET ${name}`]);
  const reads = ['SCAN 0', 'SCAN 0 MATCH [ab]', 'KEYS *', 'DBSIZE', 'INFO keyspace'];
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...lines, ...reads), { minLength: 1 }), async (commands) => {
      const reset = () => send('DEL b c', 'SET a 1');
      await reset();
      const expected: string[] = [];
      for (const line of commands) expected.push(await send(line));
      await reset();
      t.is(await send(...commands), expected.join(' '));
      await reset();
      const queued = `+OK${' +QUEUED'.repeat(commands.length)}`;
      t.is(await send('MULTI', ...commands, 'EXEC'), `${queued} *${commands.length} ${expected.join(' ')}`);
    }),
    { numRuns: 60 },
  );
});

test('KEYS in a transaction sees neither a later expiry nor a later script', async (t) => {
  const { as } = await serveCounters(t, ['a', 'b']);
  const send = await as('ops');
  const script = (name: string, key: string) => `EVAL return(redis.call('${name}',KEYS[1])) 1 ${key}`;
  const later = ['EXPIRE a 0', script('DEL', 'b'), script('INCR', 'c')];
  t.regex(
    await send('MULTI', 'KEYS *', ...later, 'KEYS c', 'EXEC'),
    /\*5 \*2 \$1 a \$1 b :1 :1 :1 \*1 \$1 c$/,
  );
});

test('commands after a transaction wait for the AUTH inside it', async (t) => {
  const { client } = await serveResp(t, {}, UNLIMITED, OPEN, tokensOf(TOKENS));
  const text = await pipelines(client)('AUTH ops', 'MULTI', 'DEL a b', 'AUTH shop', 'EXEC', 'SET a 1');
  t.regex(text, /\*2 :0 \+OK -NOPERM/);
});

test('a cursor survives any number of other scans, and works on any connection', async (t) => {
  const all = Array.from({ length: CACHED_CURSORS + 10 }, (_, index) => `${10_000 + index}`);
  let recordsRead = 0;
  const { client, connect } = await serveResp(t, {
    list(after, limit) {
      const start = after === null ? 0 : Number(after) - 9_999;
      const records = all.slice(start, start + limit);
      recordsRead += records.length;
      // The counter at the cursor has been deleted.
      const values = records.filter((name) => name !== all[1]).map((name) => [name, plain(1n)] as const);
      return { type: 'page', values, records, next: records[limit - 1] ?? null };
    },
  });
  const [send, other] = [pipelines(client), pipelines(await connect())];
  const { cursor } = pageIn(await send('SCAN 0 COUNT 2'));
  const cursors = [pageIn(await other('SCAN 0 COUNT 3')).cursor];
  while (cursors.length < CACHED_CURSORS + 5)
    cursors.push(pageIn(await other(`SCAN ${cursors.at(-1)} COUNT 1`)).cursor);

  recordsRead = 0;
  t.deepEqual(pageIn(await other(`SCAN ${cursor} COUNT 2`)).names, all.slice(2, 4));
  t.is(recordsRead, 2, 'a full scan leaves a paused cursor in the cache');

  await other(...cursors.slice(5).map((one) => `SCAN ${one} COUNT 1`));
  recordsRead = 0;
  t.deepEqual(pageIn(await send(`SCAN ${cursor} COUNT 2`)).names, all.slice(2, 4));
  t.true(recordsRead > 2, 'the cursor was evicted, and found again');
});

/** A node whose records are `records`, in order. Those in `dead` are deleted but not purged yet. */
async function serveRecords(
  t: ExecutionContext,
  records: ReadonlySet<string>,
  dead: ReadonlySet<string> = new Set(),
) {
  const { client } = await serveResp(t, {
    stats: () => ({ ...new TestService().stats(), records: records.size }),
    list(after, limit) {
      const page = [...records].filter((name) => name > (after ?? '')).slice(0, limit);
      const values = page.filter((name) => !dead.has(name)).map((name) => [name, plain(1n)] as const);
      return { type: 'page', values, records: page, next: page[limit - 1] ?? null };
    },
  });
  return pipelines(client);
}

test('a scan misses no key on any node, even if the record at its cursor is purged', async (t) => {
  const records = new Set('abcdef');
  const [first, second] = [await serveRecords(t, records), await serveRecords(t, records)];
  const { cursor } = pageIn(await first('SCAN 0 COUNT 2'));
  const rest = async (send: typeof first) => pageIn(await send(`SCAN ${cursor}`)).names.join('');
  t.is(await rest(second), 'cdef');
  records.delete('b');
  t.is(await rest(first), 'cdef', 'the node that issued the cursor has cached its position');
  t.is(await rest(second), 'acdef', 'any other node starts over');
});

test('DBSIZE and INFO keyspace count only live keys on a large node, and a plain INFO does not scan', async (t) => {
  const names = Array.from({ length: 2 * COUNTERS_PER_LIST }, (_, index) => `${10_000 + index}`);
  const send = await serveRecords(t, new Set(names), new Set(names.slice(3)));
  t.is(await send('DBSIZE'), ':3');
  t.regex(await send('INFO keyspace'), /keys=3,/);
  t.regex(await send('INFO all'), /keys=3,/);
  t.notRegex(await send('INFO'), /db0/);
});

test('KEYS fails if too many keys match, but can search any number of them', async (t) => {
  const names = Array.from({ length: MAX_KEYS_LISTED + 1 }, (_, index) => `${100_000 + index}`);
  const send = await serveRecords(t, new Set(names));
  t.regex(await send('KEYS *'), /^-ERR more than 10000 keys match this pattern; use SCAN instead$/);
  t.regex(await send('KEYS 10*'), /^\*10000 /);
});

test('KEYS, SCAN and DBSIZE keep no values in memory between their turns', async (t) => {
  const { list, retained } = trackedPages();
  const { client } = await serveResp(t, { list });
  // The unknown cursor is searched for first.
  await pipelines(client)('KEYS *', 'DBSIZE', 'SCAN 0', 'SCAN 1');
  t.deepEqual(retained, [0, 0, 0, 0, 0]);
});

/** Every route that shows old periods, at a node that has the history entry and at one that doesn't. */

import test, { type ExecutionContext } from 'ava';
import { ticks } from '../../../src/base/limits.ts';
import type { EntryRow } from '../../../src/consensus/register/recent-entries.ts';
import { entryKey } from '../../../src/consensus/store/store.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { HISTORY_ID } from '../../../src/counter/state/history-entry.ts';
import { recordOf } from '../../../src/service/backup/records.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { DAY, withClosedDays } from '../../counter/old-customer.ts';
import { ask, serve } from './harness.ts';

const NOW = Date.UTC(2030, 0, 20, 12);
/** By `history: 1`. */
const DAYS_KEPT = 62;
const RECORD = recordOf('api:acme', withClosedDays(10, NOW, DAYS_KEPT), '');
const KEY = entryKey({ counter: RECORD.name, id: HISTORY_ID });
const READS = ['/counter/api:acme/usage', '/counter/api:acme/details', '/dashboard/customers/api:acme'];

/** A customer with ten closed days and an open one, whose history entry is no longer recent. */
async function start(t: ExecutionContext, expire = 'never') {
  const clock = { now: NOW };
  const cluster = TestCluster.led(['a', 'b', 'c'], { clock });
  const { port, service } = await serve(t, { cluster, node: 'a' });
  service.policies = parsePolicies(
    `policies: { api: { prefix: "api:", expire: ${expire}, history: 1, limit: 100/day } }`,
  );
  const send = (method: string, path: string, body = '') =>
    ask(port, method, path, { body, headers: { Accept: 'application/json' } });
  const importing = (record: object) => send('POST', '/import', JSON.stringify({ counters: [record] }));
  const value = { ...withClosedDays(10, NOW, DAYS_KEPT), ttl: { from: NOW, ends: NOW + DAY } };
  t.like(await importing(expire === 'never' ? RECORD : recordOf(RECORD.name, value, '')), { status: 200 });
  for (let write = 0; write < 2; write += 1) {
    cluster.tick(30);
    t.like(await send('POST', '/counter/api:acme', '1'), { status: 200 });
  }
  cluster.tick(30);
  t.deepEqual(cluster.testNode('a').core.peek(RECORD.name)?.entries.runs, []);
  const passTimeAt = (now: number) => {
    clock.now = now;
    cluster.tick(ticks(3_000));
  };
  return { service, send, importing, passTimeAt, rows: cluster.testNode('a').disk.entries };
}

test('reads, reports, exports and imports see all periods, and the entry is not a key', async (t) => {
  const { service, send, importing, rows } = await start(t);
  for (const path of READS) {
    const json = JSON.parse((await send('GET', path)).text);
    t.is((json.customer ?? json).periods.length, 11, path);
  }
  t.regex((await send('GET', '/usage?prefix=api:&at=2030-01-12')).text, /"used":"3"/);
  const [, record = '', , trailer = ''] = (await send('GET', '/export')).text.split('\n');
  t.is(JSON.parse(record).limits.length, 11);
  t.like(JSON.parse(trailer), { counters: 2, entries: 0 });
  t.notRegex((await importing(JSON.parse(record))).text, /existing/, 'it is the same counter');
  t.regex((await importing(RECORD)).text, /existing/);
  t.deepEqual([rows.size, service.stats().keys.stored], [1, 0]);
});

test('a node without the entry shows no periods at all, but still admits writes and lists the customer', async (t) => {
  const { send, importing, rows } = await start(t);
  const row = rows.get(KEY) as EntryRow;
  rows.delete(KEY);
  for (const path of READS) {
    const { status, text } = await send('GET', path);
    t.is(status, 503, path);
    t.regex(text, /still catching up on the counter's usage history/);
  }
  t.regex((await importing(RECORD)).text, /unavailable/);
  t.like(await send('GET', '/usage?prefix=api:'), { status: 503 });
  await t.throwsAsync(send('GET', '/export'));
  t.regex((await send('GET', '/export?consistency=local')).text, /"incomplete":1/);
  t.like(await send('POST', '/counter/api:acme', '1'), { status: 200 });
  t.regex((await send('GET', '/dashboard/customers')).text, /api:acme/);
  rows.set(KEY, row);
  t.like(await send('GET', '/counter/api:acme/usage'), { status: 200 });
});

for (const expire of ['never', '366d'])
  test(`an idle customer loses no periods to clocks that were a year ahead, with expire: ${expire}`, async (t) => {
    const { send, passTimeAt } = await start(t, expire);
    for (const now of [NOW + 365 * DAY, NOW]) passTimeAt(now);
    t.is(JSON.parse((await send('GET', '/counter/api:acme/usage')).text).periods.length, 11);
  });

test('a churned customer who never expires leaves nothing due for purging', async (t) => {
  const { passTimeAt, rows } = await start(t);
  const now = NOW + 3_650 * DAY;
  passTimeAt(now);
  t.deepEqual(
    [...rows.values()].map(({ expiresAt }) => expiresAt > now),
    [true],
  );
});

test('the entry of a customer who has expired is purged without another write', async (t) => {
  const { passTimeAt, rows } = await start(t, '1h');
  passTimeAt(NOW + 365 * DAY);
  t.is(rows.size, 0);
});

import test from 'ava';
import { COUNTERS_PER_LIST, LISTED_PER_TURN, MAX_NAME_BYTES } from '../../../src/base/limits.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { plain } from '../../app/node/test-service.ts';
import { trackedPages } from '../../app/node/tracked-pages.ts';
import { tokensOf } from '../../service/auth/access.ts';
import { ask, serve } from './harness.ts';

test('lists and sums keep no values in memory between their turns', async (t) => {
  const { list, retained } = trackedPages();
  const { port } = await serve(t, { list });
  for (const path of ['/counters', '/counters/sum', '/plans']) await ask(port, 'GET', path);
  t.deepEqual(retained, [0, 0, 0]);
});

for (const [path, tokens] of [
  ['/counters', 1],
  ['/plans', 48],
] as const)
  test(`concurrent lists of ${path} do not all fill their pages at the same time`, async (t) => {
    const lists = 48;
    /** The counters that each list has found. None finds any until all have started. */
    const found = new Map<string, number>();
    let most = 0;
    const readers = Array.from({ length: tokens }, (_, at) => [`reader${at}`, { read: ['*'] }]);
    const { port } = await serve(t, {
      authenticator: new Authenticator(tokensOf(Object.fromEntries(readers))),
      list(_after, _limit, prefix = '') {
        const count = found.size < lists ? 0 : LISTED_PER_TURN;
        found.set(prefix, (found.get(prefix) ?? 0) + count);
        const unfinished = found.values().filter((total) => total < COUNTERS_PER_LIST);
        most = Math.max(
          most,
          unfinished.reduce((sum, total) => sum + total, 0),
        );
        const records = Array<string>(count).fill(prefix.padEnd(MAX_NAME_BYTES, 'x'));
        return { type: 'page', values: records.map((name) => [name, plain(1n)]), records, next: prefix };
      },
    });
    const answers = await Promise.all(
      Array.from({ length: lists }, (_, at) =>
        ask(port, 'GET', `${path}?prefix=${at}`, {
          headers: { Authorization: `Bearer reader${at % tokens}` },
        }),
      ),
    );
    t.true(answers.every(({ text }) => JSON.parse(text).counters.length >= COUNTERS_PER_LIST));
    t.true(most < (lists * COUNTERS_PER_LIST) / 2, `${most} counters at once`);
  });

test('finished lists leave room for later ones to run at the same time', async (t) => {
  const deletedPages = 2_000;
  let searched = 0;
  let isSearching = true;
  const hasStarted = Promise.withResolvers<void>();
  const { port } = await serve(t, {
    list(after, _limit, prefix = '') {
      const isDeleted = prefix === 'sparse' && after !== null;
      if (isDeleted) hasStarted.resolve();
      if (isDeleted && ++searched === deletedPages) isSearching = false;
      const records = Array<string>(isDeleted ? 0 : LISTED_PER_TURN).fill('x'.repeat(MAX_NAME_BYTES));
      const next = isDeleted && !isSearching ? null : prefix;
      return { type: 'page', values: records.map((name) => [name, plain(1n)]), records, next };
    },
  });
  for (let at = 0; at < 12; at += 1) await ask(port, 'HEAD', '/counters');
  const sparse = ask(port, 'HEAD', '/counters?prefix=sparse');
  await hasStarted.promise;
  t.like(await ask(port, 'HEAD', '/counters'), { status: 200 });
  t.true(isSearching);
  isSearching = false;
  await sparse;
});

test("a list does not wait for another token's search through deleted counters", async (t) => {
  const [lists, deletedPages] = [48, 2_000];
  const started = new Set<string>();
  let searched = 0;
  const { port } = await serve(t, {
    authenticator: new Authenticator(tokensOf({ busy: { read: ['*'] }, other: { read: ['*'] } })),
    list(after, _limit, prefix = '') {
      started.add(prefix);
      const isReady = started.size === lists + 2;
      // The oldest list finds counters at once, and then only deleted ones. That of the other token comes last.
      const isOldest = prefix === '0';
      if (isOldest && isReady) searched += 1;
      const finds = isOldest ? after === null : prefix === 'other' ? searched > 20 : isReady;
      const records = Array<string>(finds ? LISTED_PER_TURN : 0).fill(prefix.padEnd(MAX_NAME_BYTES, 'x'));
      const next = isOldest && searched === deletedPages ? null : prefix;
      return { type: 'page', values: records.map((name) => [name, plain(1n)]), records, next };
    },
  });
  const list = (token: string, prefix: number | string) =>
    ask(port, 'GET', `/counters?prefix=${prefix}`, { headers: { Authorization: `Bearer ${token}` } });
  const busy = Array.from({ length: lists + 1 }, (_, at) => list('busy', at));
  t.like(await list('other', 'other'), { status: 200 });
  t.true(searched < deletedPages, `it waited for ${searched} pages`);
  await Promise.all(busy);
});

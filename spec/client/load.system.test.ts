/** `Quorate.load`, on three nodes of which one dies. */
import test from 'ava';
import { NotCounted, Quorate, Unknown } from '../../clients/js/src/quorate.ts';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';

let cluster: ProcessCluster;
let nodes: string[];
test.before(async () => {
  cluster = await ProcessCluster.start(3);
  nodes = cluster.nodes.map(({ url }) => url);
});
test.after.always(() => cluster.dispose());

const rowsOf = (prefix: string, length: number) =>
  Array.from({ length }, (_, at) => ({ name: `${prefix}${at}`, amount: 2 }));

test('two loads at once count each row once, although a node is killed in the middle of a page', async (t) => {
  let victim: string | undefined;
  const killing: typeof fetch = (url, init) => {
    const body = `${init?.body}`;
    if (victim === undefined && body.includes('"views:1"') && body.includes('"dryRun":false')) {
      const node = cluster.nodes.find((one) => `${url}`.startsWith(`${one.url}/`));
      victim = node?.url;
      void (async () => {
        while ((await quorate.consistentValue('views:1')) === 0n);
        await node?.stop('SIGKILL');
      })();
    }
    return fetch(url, init);
  };
  const quorate = new Quorate({ nodes, timeout: 60_000 });
  const rows = rowsOf('views:', 2_500);
  const progress: number[] = [];
  const results = await Promise.all([
    new Quorate({ nodes, timeout: 60_000, fetch: killing }).load(rows, {
      mode: 'add',
      id: 'views',
      onProgress: (done) => progress.push(done),
    }),
    quorate.load(rows.toReversed(), { mode: 'add', id: 'views' }),
  ]);
  t.deepEqual(progress, [1_000, 2_000, 2_500]);
  for (const { loaded, skipped } of results) t.is(loaded + skipped, rows.length);
  t.deepEqual(await quorate.load(rows, { mode: 'add', id: 'views' }), {
    loaded: 0,
    skipped: 2_500,
    rejected: [],
  });
  const values = await Array.fromAsync(quorate.list({ prefix: 'views:' }), ({ value }) => value);
  t.deepEqual(values, Array(rows.length).fill(2n));
});

test('a bad row on the last page stops the load before it changes anything', async (t) => {
  const quorate = new Quorate({ nodes, timeout: 60_000 });
  for (const length of [1, 1_500]) {
    const rows = [...rowsOf('bad:', length), { name: 'bad:last', amount: 1, ttl: 'soon' as string }];
    const message = /the row of "bad:last": the TTL must be a duration/;
    await t.throwsAsync(quorate.load(rows, { mode: 'set' }), { instanceOf: NotCounted, message });
  }
  for (const [rows, options] of [
    [rowsOf('bad:', 1), { mode: 'add' }],
    [rowsOf('bad:', 1), { mode: 'sum', id: 'a' }],
    [[{ name: 'bad:0', amount: 0.5 }], { mode: 'set' }],
    [[...rowsOf('bad:', 1), ...rowsOf('bad:', 1)], { mode: 'set' }],
    ['bad:0,1', { mode: 'set' }],
  ] as Parameters<Quorate['load']>[])
    await t.throwsAsync(quorate.load(rows, options), { code: 'invalid-argument' });
  t.is(await quorate.consistentValue('bad:0'), 0n);
});

test('repeated names are summed, and a set without an ID sets again', async (t) => {
  const quorate = new Quorate({ nodes, timeout: 60_000 });
  async function* twice() {
    yield* [...rowsOf('stock:', 1), ...rowsOf('stock:', 1)];
  }
  for (const id of ['a', 'b']) {
    await quorate.load(rowsOf('stock:', 1), { mode: 'set' });
    await quorate.load(twice(), { mode: 'add', id });
    t.is(await quorate.consistentValue('stock:0'), 6n);
  }
});

test('a load that is cut off throws Unknown with its ID, and continues', async (t) => {
  const revoked: typeof fetch = async (url, init) =>
    /"cut:1000".*"dryRun":false/.test(`${init?.body}`) ? new Response('', { status: 401 }) : fetch(url, init);
  const [rows, options] = [rowsOf('cut:', 1_001), { mode: 'add', id: 'cut' } as const];
  t.like(
    await t.throwsAsync(new Quorate({ nodes, timeout: 60_000, fetch: revoked }).load(rows, options), {
      instanceOf: Unknown,
    }),
    { key: 'cut' },
  );
  t.like(await new Quorate({ nodes, timeout: 60_000 }).load(rows, options), { loaded: 1, skipped: 1_000 });
});

import test from 'ava';
import { Mismatch, NotCounted, OutOfBounds, Quorate, Unknown } from '../../clients/js/src/quorate.ts';
import { ProcessCluster } from '../../testbed/cluster/processes.ts';

const cluster = await ProcessCluster.start(3);
test.after.always(() => cluster.dispose());
const nodes = cluster.nodes.map(({ url }) => url);
const quorate = new Quorate({ nodes, timeout: 60_000 });

test("a delayed resize cannot undo another client's later one, even a rejected one", async (t) => {
  const delayed: (() => Promise<Response>)[] = [];
  const delaying: typeof fetch = async (url, options) => {
    if (options?.method !== 'POST') return fetch(url, options);
    delayed.push(() => fetch(url, { ...options, signal: null }));
    return new Response('', { status: 409 });
  };
  const slow = new Quorate({ nodes, timeout: 60_000, fetch: delaying });
  const hold = await quorate.hold('seats', 2, { max: 5, ttl: '1h' });
  for (const amount of [1, 3]) await t.throwsAsync(slow.resize(hold, amount), { instanceOf: Unknown });
  await t.throwsAsync(quorate.resize(hold, 6), { instanceOf: OutOfBounds });
  t.deepEqual(await Promise.all(delayed.map(async (send) => (await send()).status)), [422, 422]);
  t.like(await quorate.getHold(hold), { amount: 2n, revision: 1 });

  await quorate.resize(hold, 4, { revision: 9 });
  await t.throwsAsync(quorate.resize(hold, 1, { revision: 8 }), {
    instanceOf: Mismatch,
    code: 'resize-superseded',
  });
  await t.throwsAsync(quorate.resize({ name: 'seats', id: 'none' }, 1), {
    instanceOf: NotCounted,
    code: 'hold-not-found',
  });
});

test('carts keep their last admitted size while each node in turn hangs', async (t) => {
  await quorate.set('stock', 12);
  const carts = await Promise.all([1, 2, 3, 4].map(() => quorate.hold('stock', -2, { min: 0, ttl: '1h' })));
  const sizes = carts.map(({ amount }) => amount);
  for (const node of cluster.nodes) {
    node.signal('SIGSTOP');
    const calls = carts.flatMap((cart, at) =>
      [-1n, -3n, -5n].map(async (amount) => {
        try {
          t.true((await quorate.resize(cart, amount)).held >= -12n);
          sizes[at] = amount;
        } catch (error) {
          if (!(error instanceof OutOfBounds)) throw error;
        }
      }),
    );
    await Promise.all(calls).finally(() => node.signal('SIGCONT'));
  }
  await cluster.nodes[0]?.stop('SIGKILL');
  for (const [at, cart] of carts.entries())
    t.like(await quorate.commit(cart), { amount: sizes[at], revision: 9 });
  t.is(
    await quorate.consistentValue('stock'),
    sizes.reduce((sum, size) => sum + size, 12n),
  );
});

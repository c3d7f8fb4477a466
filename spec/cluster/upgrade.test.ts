/** The rolling upgrade that docs/compatibility.md promises. `QUORATE_UPGRADE_FROM=COMMIT` starts from any commit. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { checkOut, previousRelease } from '../check-out.ts';
import { quorate } from '../cli/quorate.ts';
import { eventually, type NodeProcess, ProcessCluster } from './processes.ts';

const from = process.env.QUORATE_UPGRADE_FROM ?? previousRelease(join(import.meta.dirname, '../..'));
const withRelease = from === null ? test.skip : test;

const ORDERS = '/counter/orders?limit=1000/1d';

/** Sends an idempotent request until it has an outcome, and returns the status and the body. */
function retry(
  { url }: NodeProcess,
  method: string,
  path: string,
  body: string,
  key: string,
): Promise<string> {
  return eventually(`${method} ${path} has an outcome`, async () => {
    const response = await fetch(url + path, { method, body, headers: { 'Idempotency-Key': key } });
    const text = await response.text();
    return [503, 520].includes(response.status) ? null : `${response.status} ${text}`;
  });
}

/** Places an order at each of `nodes`, and retries all earlier ones there, which must get their original responses. */
async function order(t: ExecutionContext, nodes: readonly NodeProcess[], placed: number): Promise<number> {
  for (const [index, node] of nodes.entries()) {
    for (let number = 1; number <= placed + index + 1; number += 1)
      t.is(await retry(node, 'POST', ORDERS, '1', `order ${number}`), `200 ${number}`, `node ${node.id}`);
  }
  return placed + nodes.length;
}

withRelease(
  'a rolling upgrade keeps serving, and keeps all data (needs an earlier release of this major version)',
  async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'quorate-upgrade-'));
    t.teardown(() => rm(directory, { recursive: true }));
    const cluster = await ProcessCluster.start(
      3,
      [],
      false,
      join(checkOut(from ?? '', directory), 'src/quorate.mjs'),
    );
    t.teardown(() => cluster.dispose());
    const { nodes } = cluster;
    const first = () => nodes[0] as NodeProcess;

    let placed = await order(t, nodes, 0);
    t.is(await retry(first(), 'PUT', '/counter/stock/holds/cart?max=10&ttl=1h', '4', 'hold'), '200 0');
    t.is(await retry(first(), 'PUT', '/counter/session?ttl=1h', '7', 'set'), '200 7');
    const backup = join(directory, 'backup.ndjson');
    await writeFile(backup, (await first().request('GET', '/export')).body);

    for (const [index, old] of [...nodes].entries()) {
      t.is(await old.stop('SIGTERM'), 0);
      // With the second node down, the only majority has one node of each version.
      placed = await order(t, nodes.toSpliced(index, 1), placed);
      const upgraded = cluster.another(old.id, Number(new URL(old.url).port));
      nodes[index] = upgraded;
      await upgraded.start();
      await upgraded.ready();
      t.regex(`${(await upgraded.request('POST', '/counter/plain', '1')).status}`, /^20[02]$/);
      placed = await order(t, nodes, placed);
    }

    const read = (path: string) =>
      eventually(`${path} is available`, async () => {
        const response = await first().request('GET', path);
        return response.status === 503 ? null : response;
      });
    t.is((await read('/counter/plain/consistent_value?nodes=all')).body, '3');
    t.is((await read('/counter/orders/quota?limit=1000/1d')).body, `${1_000 - placed}`);
    const session = await read('/counter/session/consistent_value');
    t.deepEqual([session.body, session.headers.has('counter-ttl-ms')], ['7', true]);
    t.regex(await retry(first(), 'POST', '/counter/stock?max=10', '7', 'too many'), /^409 /);
    t.is(await retry(first(), 'POST', '/counter/stock/holds/cart/commit', '', 'commit'), '200 4');
    t.like(await quorate('import', '--overwrite', backup, '--node', first().node), { code: 0 });
    t.is((await read('/counter/orders/consistent_value')).body, '3');
  },
);

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { leaderAmong } from '../../testbed/cluster/metrics.ts';

/** Serves each page once, and the last one from then on. */
async function serve(t: ExecutionContext, ...pages: string[]): Promise<string> {
  const server = createServer((_, response) => response.end(pages.length > 1 ? pages.shift() : pages[0]));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const page = (isLeader: 0 | 1) => `# TYPE quorate_is_leader gauge\nquorate_is_leader ${isLeader}\n`;

test('the leader is known once exactly one node claims to lead', async (t) => {
  const urls = [await serve(t, page(0), page(1), page(0)), await serve(t, page(0), page(1))];
  t.is(await leaderAmong(urls), 1);
});

test('a version without the metric has no leader', async (t) => {
  t.is(await leaderAmong([await serve(t, 'quorate_ready 1\n')]), null);
});

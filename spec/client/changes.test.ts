/** How `changes` and `follow` deal with errors. */
import test from 'ava';
import type { QuorateError } from '../../clients/js/src/quorate.ts';
import { serve } from '../protocols/http/harness.ts';
import { until } from '../until.ts';
import { clientOf } from './idle-clock.ts';
import { failed, scripted } from './scripted.ts';

test('a node that has lost track of deletions is not the last word', async (t) => {
  const { port, service } = await serve(t);
  let requests = 0;
  const expiring: typeof fetch = async (url, init) => {
    if (String(url).includes('/changes')) requests += 1;
    if (!String(url).includes('/changes') || requests > 1)
      return fetch(String(url).replace('localhost', '127.0.0.1'), init);
    return new Response('{}', { status: 410, headers: { 'Quorate-Error': 'cursor-expired' } });
  };
  const nodes = [`http://127.0.0.1:${port}`, `http://localhost:${port}`];
  const quorate = clientOf(t, nodes, { fetch: expiring });
  const page = quorate.changes({ after: 'now', atMost: 5n, wait: 20 });
  await until(() => service.clock.pending.some((ms) => ms <= 20));
  await service.clock.elapse(20);
  t.like(await page, { changes: [], reset: false });
  t.is(requests, 2);
});

test('follow reports an outage and keeps trying, but throws an error that is final', async (t) => {
  const controller = new AbortController();
  const errors: string[] = [];
  const onRetry = ({ code }: QuorateError) => errors.push(code) === 2 && controller.abort();
  const offline = scripted(failed('ECONNREFUSED'), { timeout: 100 }).quorate;
  t.true((await offline.follow({ signal: controller.signal, onRetry }).next()).done);
  t.deepEqual(errors, ['no-response', 'no-response']);
  const { port } = await serve(t);
  const quorate = clientOf(t, [`http://127.0.0.1:${port}`]);
  await t.throwsAsync(quorate.follow({ after: 'nonsense' }).next(), { code: 'bad-request' });
  await t.throwsAsync(quorate.changes({ wait: 60_001 }), { code: 'invalid-argument' });
});

/** The cases of policies and reports that need an exact sequence of responses. */
import test from 'ava';
import { NotCounted, Unknown } from '../../clients/js/src/quorate.ts';
import { counted, failed, problem, type Responder, respondingWith, scripted } from './scripted.ts';

test('adds are combined only while their counter is known to have no policy', async (t) => {
  let plan: string | undefined = 'free';
  const { quorate, sent } = scripted(() =>
    Response.json({ value: '7', plan }, { headers: { 'Counter-Outcome': 'counted' } }),
  );
  const twice = () => Promise.all([quorate.add('a'), quorate.add('a')]);
  await twice();
  plan = undefined;
  await twice();
  await twice();
  t.deepEqual(
    sent.map(({ body }) => body),
    ['1', '1', '1', '1', '2'],
  );
});

test("one node's policy says nothing about an unanswered attempt at another", async (t) => {
  const { quorate } = respondingWith(failed('ECONNRESET'), problem(400, 'policy-conflict', 'unknown'));
  await t.throwsAsync(quorate.add('a', 1, { window: '1s' }), { instanceOf: Unknown });
});

test('a dead node does not hide that the others lack the plan', async (t) => {
  const client = () => {
    const responses = [problem(503, 'plan-unknown', 'unknown')];
    return scripted((sent) => (responses.shift() ?? failed('ECONNREFUSED'))(sent)).quorate;
  };
  const [keyed] = await Promise.all([
    t.throwsAsync(client().add('a', 1, { key: 'order' }), { instanceOf: Unknown }),
    t.throwsAsync(client().add('a'), { instanceOf: NotCounted, code: 'plan-unknown' }),
    t.throwsAsync(client().quota('a'), { code: 'plan-unknown' }),
  ]);
  t.like(keyed.cause, { code: 'plan-unknown' });
});

test('a report fails over before its first row, but never after it', async (t) => {
  const row = '{"name":"a","used":"5","held":"0","included":"5","credited":"0","over":"0"}\n';
  const report =
    (text: string): Responder =>
    () =>
      new Response(text, { headers: { 'Content-Type': 'application/x-ndjson' } });
  const responses = [problem(503, 'unavailable', ''), report('{"na'), report(`${row}{"na`), report(row)];
  const { quorate, sent } = scripted((one) =>
    (one.url.endsWith('/livez') ? counted : (responses.shift() as Responder))(one),
  );
  const rows = quorate.usageReport({ ended: [new Date(0), '1970-02-01T00:00:00+01:00'] });
  t.like((await rows.next()).value, { name: 'a', used: 5n });
  await t.throwsAsync(rows.next(), { code: 'report-incomplete' });
  t.is(
    new URL(`${sent.at(-1)?.url}`).searchParams.get('ended'),
    '1970-01-01T00:00:00.000Z..1970-02-01T00:00:00+01:00',
  );
});

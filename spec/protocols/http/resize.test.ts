import { parsePolicies } from '../../../src/counter/policy/file.ts';
import { type Session, testBothPaths } from './both-paths.ts';

const POLICIES = parsePolicies(`policies:
  api: { prefix: "api:", expire: never, plans: { free: { limit: 10/month }, pro: { limit: 100/month } } }
  soft: { prefix: "soft:", expire: never, mode: soft, limit: 2/1m }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, limit: 2/1m }
`);
const HOLD = '/counter/c/holds/a';

/** Summarizes each response as its error code or status, its outcome, and what the counter holds. */
function resizer({ json }: Session, hold = HOLD) {
  return async (revision: number, amount: number) => {
    const { json: body, headers } = await json(`POST ${hold}/resize`, JSON.stringify({ amount, revision }));
    const replay = headers['idempotent-replayed'] ? ' again' : '';
    return `${body.code ?? body.status} ${headers['counter-outcome']} ${body.held}${replay}`;
  };
}

testBothPaths('each revision has one outcome, and never undoes a later one', async (t, session) => {
  const [{ send, json }, resize] = [session, resizer(session)];
  await send('PUT /counter/c', '3');
  const { expiresAt } = (await json(`PUT ${HOLD}?min=0`, '-2')).json;
  t.is(await resize(1, -3), 'held counted -3');
  t.is(await resize(1, -3), 'held counted -3 again');
  t.is(await resize(1, -1), 'hold-mismatch unknown -3');
  t.is(await resize(3, -4), 'out-of-bounds refused -3');
  await send('POST /counter/c', '7');
  t.is(await resize(3, -4), 'out-of-bounds refused -3 again');
  t.is(await resize(2, -1), 'resize-superseded unknown -3');
  t.is(await resize(4, 1), 'hold-mismatch unknown -3');
  t.is(await resize(4, -1), 'held counted -1');
  t.like((await json(`PUT ${HOLD}?min=0`, '-2')).json, { amount: '-1', revision: 4, expiresAt });
  t.is((await send(`POST ${HOLD}/commit`)).text, '9');
  t.is(await resize(4, -1), 'committed counted 0 again');
  t.is(await resize(5, -2), 'hold-ended refused 0');
});

testBothPaths('a resize needs a revision and an amount', async (t, { send, json }) => {
  await send(`PUT ${HOLD}`, '2');
  for (const query of ['', 'revision=0', 'revision=1.5', `revision=${2 ** 53}`, 'revision=1&max=9'])
    t.is((await send(`POST ${HOLD}/resize?${query}`, '3')).status, 400, query);
  for (const body of ['', '0']) t.is((await send(`POST ${HOLD}/resize?revision=1`, body)).status, 400);
  t.like((await json(`GET ${HOLD}`)).json, { amount: '2', revision: 0 });
});

testBothPaths(
  'a growing hold must fit in the current period, and leaves the closed one',
  async (t, session) => {
    const [{ send, json, clock }, resize] = [session, resizer(session)];
    session.service.policies = parsePolicies(
      'policies: { c: { name: c, expire: never, limit: 10/hour, history: 2 } }',
    );
    await send(`PUT ${HOLD}?ttl=3h`, '5');
    clock.now += 5_400_000;
    await send('POST /counter/c', '6');
    t.like(await send(`POST ${HOLD}/resize?revision=1`, '6'), {
      status: 409,
      headers: { 'retry-after': '1800' },
    });
    t.like(await send(`POST ${HOLD}/resize?revision=2`, '11'), {
      status: 409,
      headers: { 'retry-after': undefined },
    });
    const periods = async () =>
      (await json('GET /counter/c/usage')).json.periods
        .map((one: Record<string, unknown>) => `${one.used}+${one.held} ${one.final}`)
        .sort();
    t.is(await resize(3, 3), 'held counted 3');
    t.deepEqual(await periods(), ['0+3 false', '6+0 false']);
    t.is(await resize(4, 4), 'held counted 4');
    t.deepEqual(await periods(), ['0+0 true', '6+4 false']);
    await send(`POST ${HOLD}/commit`);
    t.deepEqual(await periods(), ['0+0 true', '10+0 false']);
  },
);

testBothPaths('a rejected resize starts the window that its Retry-After refers to', async (t, session) => {
  const { send, clock } = session;
  await send(`PUT ${HOLD}?max=10&window=1m&ttl=1h`, '2');
  await send('PUT /counter/c', '8');
  t.like(await send(`POST ${HOLD}/resize?revision=1`, '3'), {
    status: 409,
    headers: { 'retry-after': '60' },
  });
  clock.now += 60_000;
  t.is(await resizer(session)(2, 3), 'held counted 3');
});

testBothPaths('growing takes the current plan, and shrinking takes none', async (t, session) => {
  const [{ send, service }, resize] = [session, resizer(session, '/counter/api:a/holds/a')];
  service.policies = POLICIES;
  const assign = (plan: string) => send('PUT /counter/api:a/plan', JSON.stringify({ plan }));
  await assign('free');
  await send('PUT /counter/api:a/holds/a?max=50', '5');
  await assign('pro');
  t.is(await resize(1, 20), 'held counted 20');
  t.is(await resize(2, 51), 'out-of-bounds refused 20');
  await assign('free');
  t.is(await resize(3, 21), 'out-of-bounds refused 20');
  await send('DELETE /counter/api:a/plan');
  t.is(await resize(4, 2), 'held counted 2');
  t.is(await resize(5, 3), 'no-plan refused 2');
  await assign('pro');
  t.is(await resize(5, 3), 'no-plan refused 2 again');
});

testBothPaths(
  "soft and shadow policies let a hold grow, but shadow keeps the hold's own limits",
  async (t, { send, json, service }) => {
    service.policies = POLICIES;
    for (const [name, query, expected] of [
      ['soft:a', '', { held: '4', overLimit: true }],
      ['shadow:a', '', { held: '4', overLimit: true }],
      ['shadow:b', '?limit=3/1h', { held: '1', code: 'out-of-bounds' }],
    ] as const) {
      await send(`PUT /counter/${name}/holds/a${query}`, '1');
      t.like((await json(`POST /counter/${name}/holds/a/resize?revision=1`, '4')).json, expected);
    }
  },
);

testBothPaths('a retry of all-or-nothing holds keeps the resize of one of them', async (t, session) => {
  const body = JSON.stringify({ counters: ['c', 'd'].map((name) => ({ name, amount: 2, max: 3 })) });
  const place = async () => (await session.json('POST /counters?all&hold=a', body)).json.counters;
  await place();
  t.is(await resizer(session)(1, 3), 'held counted 3');
  t.like(await place(), [{ held: '3' }, { held: '2' }]);
});

/** The cases of settlements.test.ts that take many jobs. */

import {
  MAX_HOLDS_IN_FLIGHT,
  MAX_PER_COUNTER,
  MAX_SETTLEMENTS,
  MAX_SETTLEMENTS_IN_FLIGHT,
} from '../../clients/js/src/limits.ts';
import { NotCounted } from '../../clients/js/src/quorate.ts';
import { forgetful, orphan } from './forgetful.ts';
import { charges, counted, problem, rejected, type Sent, silent } from './scripted.ts';
import { fullTest, later, now, sleep, test } from './timeline.ts';

test("one counter's failing voids do not block those of others", async (t) => {
  const { quorate, world, live, fail, recover, voids } = forgetful();
  fail();
  const names = [...Array(2 * MAX_PER_COUNTER).fill('stuck'), 'other'];
  for (const some of [names.slice(0, MAX_PER_COUNTER), names.slice(MAX_PER_COUNTER)])
    await later(Promise.allSettled(some.map((name) => quorate.withHold(name, 1, {}, () => {}))));
  world.fault = (one) => (one.url.includes('/stuck/') ? rejected : counted)(one);
  await later(sleep((names.length / MAX_SETTLEMENTS_IN_FLIGHT + 1) * 2_000));
  t.true(voids().some(({ url }) => url.includes('/other/')));
  await recover();
  t.false([...live].some((path) => path.includes('/stuck/')));
});

test('a limited number of jobs wait for a void that hangs, and share it', async (t) => {
  const client = forgetful();
  const { quorate, world, voids } = client;
  await orphan(client);
  await later(sleep(2_000));
  world.fault = (one) => (one.method === 'DELETE' ? silent : problem(409, 'out-of-bounds', 'refused'))(one);
  const [from, before, delays] = [now(), voids().length, new Set<number>()];
  world.onPlace = () => void delays.add(now() - from);
  await later(
    Promise.allSettled(
      Array.from({ length: MAX_HOLDS_IN_FLIGHT + 1 }, () => quorate.withHold('a', 1, {}, () => {})),
    ),
  );
  t.deepEqual([...delays].slice(0, 2), [0, 250]);
  t.is(voids().length, before + 1);
});

fullTest(
  'if commits fail while holds succeed, new jobs are turned away, and no commit is dropped',
  async (t) => {
    const { quorate, world, live } = forgetful();
    world.commitFault = problem(401, 'token-needed', 'unknown');
    const job = (at: number) => quorate.withHold(`${at}`, 1, {}, () => {});
    for (let from = 0; from < MAX_SETTLEMENTS; from += 500)
      await later(Promise.all(Array.from({ length: 500 }, (_, at) => job(from + at))));
    await t.throwsAsync(later(job(-1)), { instanceOf: NotCounted, code: 'too-many-calls' });
    t.is(live.size, MAX_SETTLEMENTS);
    world.commitFault = null;
    await later(quorate.flush());
    t.is(live.size, 0);
  },
);

test('a call has read all of its arguments when it returns, so the caller can reuse them', async (t) => {
  const client = forgetful();
  const { quorate, world } = client;
  const late: string[] = [];
  let hasReturned = false;
  const lent = <T>(value: T): T => {
    if (typeof value !== 'object' || value === null) return value;
    const get = (target: object, field: string | symbol) => {
      if (hasReturned) late.push(String(field));
      return lent(Reflect.get(target, field));
    };
    return new Proxy<T & object>(value, { get });
  };
  const bounds = lent({ max: 5, limits: [{ max: 5, window: 1_000 }] });
  const [hold, both, key] = [
    lent({ name: 'a', id: 'h' }),
    lent(charges('a', 'b')),
    lent({ retention: 120_000 }),
  ];
  const faults = [
    null,
    problem(409, 'request-aborted', 'refused'),
    problem(409, 'hold-ended', 'refused'),
    (one: Sent) =>
      one.method === 'GET'
        ? Response.json({ policy: 'p', assignment: null })
        : problem(405, 'method-not-allowed', 'not-counted')(one),
  ];
  for (const call of [
    () => quorate.withHold('a', 1, bounds, () => {}),
    () => quorate.withHolds(both, lent({ reportTo: ['a'] }), ({ report }) => report(1)),
    () => quorate.add('a', 1, bounds),
    () => quorate.addAll(both, key),
    () => quorate.hold('a', 1, bounds),
    () => quorate.holdAll(both, key),
    () => quorate.setPlan('a', lent({ plan: 'pro', warn: ['80%'] }), key),
    () => quorate.commit(hold),
    () => quorate.void(hold),
    () => quorate.extend(hold),
    () => quorate.getHold(hold),
    () => quorate.resize(hold, 1),
  ])
    for (const fault of faults) {
      await orphan(client);
      [world.fault, world.latencyMs, hasReturned] = [fault, 50, false];
      const result = call();
      hasReturned = true;
      await later(Promise.allSettled([result]));
      t.deepEqual(late.splice(0), [], String(call));
    }
  await client.recover();
});

import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import test from 'ava';
import { EXPORTED_PER_TURN, MAX_WINDOW_MS } from '../../../src/base/limits.ts';
import { Client } from '../../../src/service/auth/access.ts';
import { Authenticator } from '../../../src/service/auth/authenticator.ts';
import { HOLD, RESPONSE, recordsIn } from '../../app/cli/backups.ts';
import { ask, exported, serve } from './harness.ts';

const APPLES = { name: 'apples', value: '5' };

test('an export streams a backup file, and then releases its snapshot', async (t) => {
  const records = [{ name: 'a "b"', value: '7' }, { name: 'ü', value: `${10n ** 30n}` }, HOLD];
  const closed = Promise.withResolvers<void>();
  const { port, service } = await serve(t, {
    intercept: ({ respond }) =>
      respond(
        exported([null, ...records], { horizon: 9, unresponsive: ['10.0.0.3'], close: closed.resolve }),
      ),
  });
  const { status, text, headers } = await ask(port, 'GET', '/export');
  t.is(status, 200);
  t.deepEqual(await recordsIn(text), records);
  t.regex(text, /^\{"format":"quorate-backup","version":6,.*"source":"10.0.0.1",.*"horizon":9,/);
  t.like(headers, { 'counter-consistency': 'linearizable', 'counter-unreachable': '10.0.0.3' });
  await closed.promise;
  const local = await ask(port, 'GET', '/export?consistency=local');
  t.is(local.headers['counter-consistency'], 'local');
  t.deepEqual(service.calls, ['export', 'export local']);
});

test('an export stops and releases its snapshot when the client disconnects, or asks only for headers', async (t) => {
  function* endless() {
    for (;;) yield APPLES;
  }
  let closed = Promise.withResolvers<void>();
  const { port, errors } = await serve(t, {
    intercept: ({ respond }) => respond(exported(endless(), { close: closed.resolve })),
  });
  const [response] = (await once(get(`http://127.0.0.1:${port}/export`), 'response')) as [IncomingMessage];
  response.destroy();
  await closed.promise;
  closed = Promise.withResolvers<void>();
  t.is((await ask(port, 'HEAD', '/export')).status, 200);
  await closed.promise;
  t.deepEqual(errors, []);
});

test('an export stops when its token is revoked', async (t) => {
  const client = new Client('backup', { read: [''], add: [], admin: false });
  const authenticator = new Authenticator({
    anonymous: client,
    reportFailure() {},
    authenticate: () => null,
  });
  function* records() {
    client.permissions = null;
    for (let at = 0; at < 3 * EXPORTED_PER_TURN; at += 1) yield APPLES;
  }
  const { port } = await serve(t, {
    authenticator,
    intercept: ({ respond }) => respond(exported(records())),
  });
  await t.throwsAsync(ask(port, 'GET', '/export'));
});

test('an export with an invalid parameter returns 400 and says what is expected', async (t) => {
  const { port, service } = await serve(t);
  const rejections: readonly (readonly [string, RegExp])[] = [
    ['after=a', /unknown query parameter "after"; expected consistency/],
    ['consistency=none', /consistency must be linearizable or local; got "none"/],
  ];
  for (const [query, reason] of rejections) {
    const { status, text } = await ask(port, 'GET', `/export?${query}`);
    t.is(status, 400, query);
    t.regex(text, reason);
  }
  t.deepEqual(service.calls, []);
});

test('a horizon in the future is rejected if the cluster has keys that it would expire', async (t) => {
  const now = 1_000_000;
  const statusOf = async (stored: number, body: object) => {
    const { port, service } = await serve(t, { clock: { now } });
    for (let key = 0; key < stored; key += 1)
      await ask(port, 'POST', '/counter/c', { body: '1', headers: { 'Idempotency-Key': `${key}` } });
    service.cluster.settle();
    return (await ask(port, 'POST', '/import', { body: JSON.stringify(body) })).status;
  };
  const horizon = now + 3_600_000;
  t.is(await statusOf(0, { horizon }), 200);
  t.is(await statusOf(1, { horizon }), 400);
  t.is(await statusOf(1, { horizon, overwrite: true }), 200);
  t.is(await statusOf(1, { horizon: now }), 200);
  t.is(await statusOf(0, { horizon: now + MAX_WINDOW_MS + 1, overwrite: true }), 400);
});

test('an import rejects an invalid record by its path, and restores none of the others', async (t) => {
  const { port, service } = await serve(t);
  const limit = { window: 1_000, used: '1', resetsAt: 2_000 };
  const record = (fields: object) => ({ counters: [APPLES, { name: 'b', value: '5', ...fields }] });
  const group = { tag: 1, expiresAt: 5, count: 1, up: '1', down: '0' };
  const groups = (...list: object[]) => record({ holds: { generation: 0, groups: list } });
  const hold = (fields: object) => ({ entries: [{ ...HOLD, hold: { ...HOLD.hold, ...fields } }] });
  const window = { type: 'window', max: '1', length: 1 };
  const invalid: readonly (readonly [unknown, RegExp])[] = [
    [null, /expected a JSON object like/],
    [{ import: 'x', from: 0, counters: [APPLES] }, /^unknown field "import"/],
    [{ counters: [APPLES], overwrite: 'false' }, /^overwrite: /],
    [{ counters: new Array(1_001).fill(APPLES) }, /^counters: expected an array of up to 1000/],
    [record(APPLES), /^counters\.1\.name: "apples" is a duplicate/],
    [record({ name: '' }), /^counters\.1\.name: /],
    [record({ name: '\ud800' }), /^counters\.1\.name: /],
    [record({ name: 'ü'.repeat(257) }), /^counters\.1\.name: /],
    [record({ value: '5x' }), /^counters\.1\.value: /],
    [record({ value: '1'.repeat(1_021) }), /^counters\.1\.value: expected up to 1020 decimal digits/],
    [record({ expiresAt: 2 ** 52 }), /^counters\.1\.expiresAt: /],
    [record({ expiresAt: 1.5 }), /^counters\.1\.expiresAt: /],
    [record({ ttl: 5 }), /^counters\.1: unknown field "ttl"/],
    [record({ limits: [limit, limit] }), /^counters\.1\.limits: expected no duplicate windows/],
    [
      record({ limits: [1, 2, 3, 4, 5, 6, 7, 8, 9].map((window) => ({ ...limit, window })) }),
      /limits: .* up to 8/,
    ],
    [record({ limits: [{ ...limit, window: 0 }] }), /limits\.0\.window: /],
    [record({ limits: [{ ...limit, used: '-1' }] }), /limits\.0\.used: /],
    [record({ limits: [{ ...limit, used: '1'.repeat(53) }] }), /limits\.0\.used: /],
    [record({ limits: [{ ...limit, resetsAt: 999 }] }), /limits\.0: /],
    [{}, /counters, entries or horizon is required/],
    [record({ value: null }), /expected a value or holds/],
    [record({ expiry: 'idle' }), /^counters\.1\.expiry: expected expiresAt/],
    [record({ limits: [{ bucket: 1, rate: '0', debt: '1', updatedAt: 1 }] }), /limits\.0\.rate: /],
    [
      record({ limits: [{ calendar: 'day/1/UTC', used: '1', startedAt: 2, resetsAt: 1 }] }),
      /does not end before it starts/,
    ],
    [record({ limits: [1, 2].map((window) => ({ ...limit, window, tag: 7 })) }), /no duplicate tags/],
    [groups(), /at least one group/],
    [groups(group, { ...group, tag: 2 }), /ascending order of expiry/],
    [groups(group, { ...group, expiresAt: 6 }), /no duplicate tags/],
    [groups({ ...group, tag: 0 }), /positive tags/],
    [groups({ ...group, count: 0 }), /groups\.0\.count: /],
    [groups({ ...group, limits: [{ tag: 7, amount: '1' }] }), /only tags of the counter's limits/],
    [groups(...new Array(129).fill(group)), /up to 128/],
    [{ entries: [HOLD, HOLD] }, /^entries\.1\.id: .* is a duplicate/],
    [{ entries: [{ ...HOLD, id: `${HOLD.id.slice(1)}ü` }] }, /^entries\.0\.id: /],
    [{ entries: [{ ...HOLD, ...RESPONSE }] }, /exactly one of response, hold/],
    [hold({ digest: 'short' }), /hold\.digest: /],
    [hold({ tags: [1, 1] }), /no duplicate tags/],
    [hold({ limits: [window, window] }), /no duplicate limits/],
    [
      hold({ amount: '-1', tags: [1], prepaid: [{ tag: 1, overflow: '0' }] }),
      /no prepaid tokens with a negative amount/,
    ],
  ];
  for (const [body, reason] of invalid) {
    const { status, text } = await ask(port, 'POST', '/import', { body: JSON.stringify(body) });
    t.is(status, 400);
    t.regex(text, reason);
  }
  t.deepEqual(service.calls, []);
});

test('a restored limit window ends within its length, even if the backup says later', async (t) => {
  const now = 1_000_000;
  const { port, service } = await serve(t, { clock: { now } });
  const counters = [{ ...APPLES, limits: [{ window: 1_000, used: '5', resetsAt: 2 ** 51 }] }];
  t.is((await ask(port, 'POST', '/import', { body: JSON.stringify({ counters }) })).status, 200);
  t.regex(service.calls.join(), /"ends":1001000,"from":1000000/);
});

test('an import takes a value as a JSON number, and keeps it exact', async (t) => {
  const { port } = await serve(t);
  const post = (name: string, value: string) =>
    ask(port, 'POST', '/import', {
      body: `{"counters": [{"name": ${JSON.stringify(name)}, "value" : ${value} }]}`,
    });
  for (const [name, value] of [
    ['a', '0'],
    ['b', '-9007199254740993'],
    ['{"value": 5}', '7'],
  ] as const) {
    t.is((await post(name, value)).status, 200);
    const { text, headers } = await ask(port, 'GET', `/counter/${encodeURIComponent(name)}`);
    t.deepEqual([text, headers['counter-exists']], [value, undefined]);
  }
  for (const value of ['1.5', '1e3', '05']) t.is((await post('c', value)).status, 400, value);
});

import test, { type ExecutionContext } from 'ava';
import { UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../src/base/security/security.ts';
import { Tokens } from '../../../src/service/auth/tokens.ts';
import { FakeClock } from '../../fake-clock.ts';
import { ALL, listOf, tokensOf } from '../../service/auth/access.ts';
import { command, incrCall, replies, serveResp } from './harness.ts';

async function guarded(t: ExecutionContext, tokens = tokensOf(ALL)) {
  const served = await serveResp(t, {}, UNLIMITED, OPEN, tokens);
  let seen = 0;
  /** Sends each line after the reply to the previous one. */
  const expect = async (lines: readonly (readonly [sent: string, reply: string | RegExp])[]) => {
    for (const [sent, expected] of lines) {
      served.client.write(command(sent));
      const text = await served.client.received((all) => all.length > seen && all.endsWith('\r\n'));
      const reply = replies(text.slice(seen));
      if (typeof expected === 'string') t.is(reply, expected, sent);
      else t.regex(reply, expected, sent);
      seen = text.length;
    }
  };
  return { ...served, tokens, expect };
}

const NOAUTH = '-NOAUTH Authentication required.';
const WRONGPASS = '-WRONGPASS invalid username-password pair or user is disabled.';
const NOPERM = /^-NOPERM No permissions to access a key: the token "\w+" needs the (read|add) permission to /;

test('a client must authenticate before it sends other commands, as in Redis', async (t) => {
  const { expect, service } = await guarded(t);
  await expect([
    ['PING', NOAUTH],
    ['INCR shop/a', NOAUTH],
    ['MULTI', NOAUTH],
    ['INFO', NOAUTH],
    ['FLY', /^-ERR unknown command/],
    ['AUTH wrong', WRONGPASS],
    ['AUTH ops shop', WRONGPASS],
    ['INCR shop/a', NOAUTH],
    ['HELLO 3', /^-NOAUTH HELLO must be called with the client already authenticated/],
    ['HELLO 3 AUTH default wrong', WRONGPASS],
    ['INCR shop/a', NOAUTH],
    ['HELLO 2 AUTH default shop', /^\*14 /],
    ['INCR shop/a', ':1'],
    ['RESET', '+RESET'],
    ['INCR shop/a', NOAUTH],
    ['AUTH shop', '+OK'],
    ['INCR shop/a', ':2'],
    // A wrong password doesn't log the client out.
    ['AUTH wrong', WRONGPASS],
    ['INCR shop/a', ':3'],
    ['AUTH prometheus prometheus', '+OK'],
    ['INCR shop/a', NOPERM],
  ]);
  t.deepEqual(service.calls, [incrCall('shop/a'), incrCall('shop/a'), incrCall('shop/a')]);
});

test('a command needs permission for each of its keys', async (t) => {
  const { expect, service } = await guarded(t);
  await expect([['AUTH reader', '+OK']]);
  const reads = [
    'GET a',
    'MGET a b',
    'EXISTS a',
    'TYPE a',
    'STRLEN a',
    'TTL a',
    'PTTL a',
    'EXPIRETIME a',
    'PEXPIRETIME a',
  ];
  const changes = [
    ...[
      'INCR a',
      'INCRBY a 1',
      'DECR a',
      'DECRBY a 1',
      'INCREX a',
      'SET a 1',
      'GETSET a 1',
      'GETDEL a',
      'DEL a',
      'UNLINK a',
    ],
    ...['EXPIRE a 1', 'PEXPIRE a 1', 'EXPIREAT a 1', 'PEXPIREAT a 1', 'PERSIST a'],
  ];
  await expect(reads.map((line) => [line, /^[^-]/]));
  service.calls.length = 0;
  await expect(changes.map((line) => [line, /^-NOPERM .* needs the add permission/]));
  await expect([['AUTH adder', '+OK']]);
  await expect(reads.map((line) => [line, /^-NOPERM .* needs the read permission/]));
  t.deepEqual(service.calls, []);
  await expect(changes.map((line) => [line, /^[^-]/]));
  await expect([
    ['AUTH shop', '+OK'],
    ['MGET shop/a a', NOPERM],
    ['DEL shop/a a', NOPERM],
  ]);
});

test('SCAN returns only keys that the token may read', async (t) => {
  const { expect } = await guarded(t);
  await expect([
    ['AUTH ops', '+OK'],
    ['INCR a', ':1'],
    ['INCR shop/a', ':1'],
    ['INCR z', ':1'],
    ['SCAN 0', '*2 $1 0 *3 $1 a $6 shop/a $1 z'],
    ['AUTH shop', '+OK'],
    ['SCAN 0', '*2 $1 0 *1 $6 shop/a'],
    ['AUTH adder', '+OK'],
    ['SCAN 0', '*2 $1 0 *0'],
  ]);
});

test("a transaction's permissions are checked both when commands are queued and at EXEC", async (t) => {
  const { expect, tokens, service } = await guarded(t);
  await expect([
    ['AUTH shop', '+OK'],
    ['MULTI', '+OK'],
    ['INCR shop/a', '+QUEUED'],
    ['INCR a', NOPERM],
    ['EXEC', /^-EXECABORT/],
    ['MULTI', '+OK'],
    ['INCR shop/a', '+QUEUED'],
    ['GET shop/a', '+QUEUED'],
  ]);
  tokens.replace(listOf({ shop: { read: ['shop/'] } }));
  await expect([
    ['EXEC', NOPERM],
    ['MULTI', '+OK'],
    ['GET shop/a', '+QUEUED'],
  ]);
  t.deepEqual(service.calls, []);
  await expect([['EXEC', '*1 $-1']]);
});

test('revoking a token also affects connections that are already authenticated', async (t) => {
  const { expect, tokens } = await guarded(t);
  await expect([
    ['AUTH shop', '+OK'],
    ['INCR shop/a', ':1'],
  ]);
  tokens.replace([]);
  await expect([
    ['INCR shop/a', NOAUTH],
    ['AUTH shop', WRONGPASS],
  ]);
});

test('the audit trail names a revoked token that is still in use on an open connection', async (t) => {
  const lines: string[] = [];
  const tokens = new Tokens(
    (_level, _event, fields) => lines.push(`${fields?.token}: ${fields?.reason}`),
    new FakeClock(),
  );
  tokens.replace(listOf(ALL));
  const { expect } = await guarded(t, tokens);
  await expect([['AUTH shop', '+OK']]);
  // The secret is rotated, so the name still exists.
  tokens.replace(listOf({ shop: { sha256: '0'.repeat(64) } }));
  await expect([['INCR shop/a', NOAUTH]]);
  t.deepEqual(lines, ['shop: revoked token']);
  await expect([
    ['RESET', '+RESET'],
    ['INCR shop/a', NOAUTH],
  ]);
  t.deepEqual(lines, ['shop: revoked token', 'null: no token']);
});

test('token allowances apply to Redis commands', async (t) => {
  const { expect, tokens } = await guarded(t);
  tokens.replace(listOf({ shop: { add: ['*'], newCounters: 1 } }));
  await expect([
    ['AUTH shop', '+OK'],
    ['INCR a', ':1'],
    ['INCR b', /^-NOREPLICAS token "shop" reached its limit of 1 new counters per minute/],
    ['SET b 1', /^-NOREPLICAS/],
    ['INCR a', ':2'],
  ]);
});

// A token with an allowance of new counters first has to look up whether the counter exists.
test("commands do not overtake the delayed ones of the connection's previous token", async (t) => {
  const { client } = await serveResp(
    t,
    {
      intercept({ request, proceed }) {
        const isFirst = request.type === 'operations' && request.operations[0]?.type === 'set';
        if (isFirst) setImmediate(() => setImmediate(proceed));
        else proceed();
      },
    },
    UNLIMITED,
    OPEN,
    tokensOf(ALL),
  );
  const lines = ['AUTH shop', 'SET shop/a 5', 'AUTH ops', 'INCR shop/a', 'GET shop/a', 'PING'];
  client.write(lines.map(command).join(''));
  t.is(replies(await client.received('+PONG')), '+OK +OK +OK :6 $1 6 +PONG');
});

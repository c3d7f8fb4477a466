import test from 'ava';
import { UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { OPEN } from '../../../src/base/security/security.ts';
import { responding } from '../../app/node/test-service.ts';
import { ALL, tokensOf } from '../../service/auth/access.ts';
import { command, serveResp } from './harness.ts';

const LOGGED = {
  'an unsupported command': [['HSET a secret1 1'], /^ERR unknown command 'HSET'$/],
  'a secret in place of a command': [['s3cret-t0ken'], /^ERR unknown command …$/],
  'a secret in place of an option': [['HELLO 3 secret'], /^ERR Syntax error in HELLO option$/],
  'another database': [['SELECT 1', 'INCR a'], /DB index is out of range\nNODB /],
  'a value that is not an integer': [['SET a s:5:hello'], /stores only counters/],
  'a long key': [[`INCR ${'k'.repeat(513)}`], /512/],
  'a huge value': [[`SET a ${'1'.repeat(70_000)}`], /an argument may have at most/],
  'client-side caching': [['CLIENT TRACKING ON'], /caching is not supported/],
  'an error inside EXEC': [['MULTI', 'INCR a', 'CLIENT TRACKING ON', 'EXEC'], /caching is not supported/],
  'a bad option of SCAN': [['SCAN 0 FAST'], /syntax error/],
  'a script with another data type': [["EVAL redis.call('ZADD',KEYS[1],1,1) 1 a"], /"ZADD" is not supported/],
  'a script with two keys': [["EVAL redis.call('MGET','a:1','a:2') 0"], /only one key/],
  'a script with a bug': [['EVAL return(cmsgpack.pack(1)) 1 a'], /cmsgpack/],
} as const;

for (const [what, [lines, expected]] of Object.entries(LOGGED)) {
  test(`${what} is logged once, however often it is sent`, async (t) => {
    const { client, clientErrors } = await serveResp(t);
    client.write([...lines, ...lines, ...lines, 'PING'].map(command).join(''));
    await client.received('+PONG');
    const errors = clientErrors.map(({ error }) => error);
    t.regex(errors.join('\n'), expected);
    t.deepEqual(errors, [...new Set(errors)]);
  });
}

test('a missing permission is logged with the command, the token and the address', async (t) => {
  const { client, clientErrors } = await serveResp(t, {}, UNLIMITED, OPEN, tokensOf(ALL));
  client.write(['AUTH reader', 'incr a', 'PING'].map(command).join(''));
  await client.received('+PONG');
  const error =
    'NOPERM No permissions to access a key: the token "reader" needs the add permission to change "a"';
  t.like(clientErrors, [{ command: 'INCR', error, token: 'reader', from: '127.0.0.1' }]);
});

test('an HTTP request to the Redis port is logged', async (t) => {
  const { client, clientErrors } = await serveResp(t);
  client.write('GET / HTTP/1.1\r\n');
  await client.closed();
  t.like(clientErrors, [{ error: 'ERR Protocol error: this port does not serve HTTP' }]);
});

test('the errors that a correct client gets are not logged', async (t) => {
  const { client, clientErrors } = await serveResp(t, {
    intercept: responding(({ counter }) =>
      counter === 'down'
        ? { type: 'unavailable', reason: 'no majority' }
        : counter === 'lost'
          ? { type: 'unknown' }
          : null,
    ),
  });
  const lines = [
    ...[
      'CLIENT MAINT_NOTIFICATIONS ON',
      `EVALSHA ${'0'.repeat(40)} 0`,
      'INCR down',
      'INCR lost',
      'DEL a down',
    ],
    ...["EVAL return(redis.error_reply('limited')) 1 a", 'MULTI', 'DECR a', 'GET a', 'EXEC', 'PING'],
  ];
  client.write(lines.map(command).join(''));
  t.is((await client.received('+PONG')).match(/^-[A-Z]/gm)?.length, 6);
  t.deepEqual(clientErrors, []);
});

/** Commands that are meant for another database never reach database 0. */
import test, { type ExecutionContext } from 'ava';
import { command, replies, serveResp } from './harness.ts';

const INCR_SCRIPT = "EVAL return(redis.call('INCR','a'))";

/** Sends all commands in one packet, after setting `a` to 1. Only the first word of each error is compared. */
async function pipeline(t: ExecutionContext, commands: string, expected: string) {
  const { client } = await serveResp(t);
  client.write(['SET a 1', ...commands.split('; '), 'QUIT'].map(command).join(''));
  t.is(replies((await client.closed()).replace(/^(-[A-Z]+) .*/gm, '$1')), `+OK ${expected} +OK`);
}

test(
  'after a rejected SELECT, reads and writes fail until SELECT 0',
  pipeline,
  'INCR a; SELECT 1; INCR a; INCR a; SET a 9; PEXPIREAT a 1; DEL a; GET a; PING; SELECT 0; GET a',
  ':2 -ERR -NODB -NODB -NODB -NODB -NODB -NODB +PONG +OK $1 2',
);
test(
  'after a rejected SELECT, scans and scripts fail until RESET',
  pipeline,
  `SELECT 1; SCAN 0; KEYS *; DBSIZE; ${INCR_SCRIPT} 0; ${INCR_SCRIPT} 1 a; RESET; GET a`,
  '-ERR -NODB -NODB -NODB -NODB -NODB +RESET $1 1',
);
test(
  'an invalid index deselects the database too',
  pipeline,
  'SELECT 2147483648; GET a; SELECT 0; SELECT x; GET a',
  '-ERR -NODB +OK -ERR -NODB',
);
test(
  'a rejected SELECT aborts its transaction, and outlasts it',
  pipeline,
  'MULTI; INCR a; SELECT 1; SET a 9; EXEC; SET a 9; MULTI; SET a 9; EXEC; SELECT 0; GET a',
  '+OK +QUEUED -ERR -NODB -EXECABORT -NODB +OK -NODB -EXECABORT +OK $1 1',
);
test(
  'a queued SELECT 0 takes effect only if its transaction runs',
  pipeline,
  'SELECT 1; MULTI; SELECT 0; DISCARD; INCR a; MULTI; SELECT 0; INCR a; EXEC; INCR a',
  '-ERR +OK +QUEUED +OK -NODB +OK +QUEUED +QUEUED *2 +OK :2 :3',
);
test(
  'a queued SELECT 0 does not undo a later SELECT',
  pipeline,
  'MULTI; SELECT 0; INCR a; EXEC; SELECT 1; WAIT 0 0; INCR a',
  '+OK +QUEUED +QUEUED *2 +OK :2 -ERR :0 -NODB',
);
test(
  'a script cannot catch a rejected SELECT, which leaves its connection alone',
  pipeline,
  "EVAL redis.pcall('SELECT',1);redis.call('INCR','a') 1 a; GET a",
  '-ERR $1 1',
);

test('only a failed write says that nothing was changed', async (t) => {
  const { client } = await serveResp(t);
  const script = 'repeat\tuntil(false)';
  const commands = [
    `EVAL_RO ${script} 0`,
    `EVAL_RO ${script} 1 a`,
    'SELECT 1',
    'GET a',
    'SCAN 0',
    'INCR a',
    'QUIT',
  ];
  client.write(commands.map(command).join(''));
  const lines = (await client.closed()).split('\r\n').filter((line) => line.startsWith('-'));
  t.deepEqual(
    lines.map((line) => line.endsWith('; nothing was changed')),
    [false, false, false, false, false, true],
  );
});

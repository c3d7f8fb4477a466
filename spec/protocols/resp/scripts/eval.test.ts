/** EVAL and SCRIPT from the socket to consensus. */
import test, { type ExecutionContext } from 'ava';
import { MAX_WAITING } from '../../../../src/base/limits.ts';
import { scriptOf } from '../../../../src/protocols/resp/scripts/cache.ts';
import type { Client } from '../../../../src/service/auth/access.ts';
import { ALL, listOf, tokensOf } from '../../../service/auth/access.ts';
import { until } from '../../../until.ts';
import { replies } from '../harness.ts';
import { writesOf } from '../in-process.ts';
import { bytesOf, type Command, evalOn, serveCluster } from './cluster.ts';

const TOKENS = { ...ALL, allowance: { add: ['*'], read: ['*'], newCounters: 1 } };

async function setUp(t: ExecutionContext) {
  const tokens = tokensOf(TOKENS);
  return { tokens, ...(await serveCluster(t, tokens, 4_000_000)) };
}

/** Not atomic by itself, so a lost update shows in the total. */
const ADD = "local n = (redis.call('GET', KEYS[1]) or 0) + 1 redis.call('SET', KEYS[1], n) return n";
const READ = "return tonumber(redis.call('GET', KEYS[1]))";
const CALL = 'return redis.call(unpack(ARGV))';
const SLOW_ADD = `for i = 1, 1e6 do end ${ADD}`;
const NO_SCRIPT = '-NOSCRIPT No matching script. Please use EVAL.';

const numbersIn = (text: string) => text.split(' ').map((reply) => Number(reply.slice(1)));
const upTo = (count: number) => Array.from({ length: count }, (_, at) => at + 1);

test('scripts on all nodes and plain increments of one key are atomic, and none starves', async (t) => {
  const { a, b, c } = await setUp(t);
  const totals: number[] = [];
  let scriptsLeft = 6;
  const run = async (node: typeof a, command: Command, goesOn: (sent: number) => boolean) => {
    const { send } = await node.connect();
    for (let sent = 0; goesOn(sent); sent += 2) totals.push(...numbersIn(await send(command, command)));
  };
  await Promise.all([
    ...[a, b, c, a, b, c].map(async (node) => {
      await run(node, evalOn('hot', ADD), (sent) => sent < 30);
      scriptsLeft -= 1;
    }),
    ...[a, b, c].map((node) => run(node, 'INCR hot', () => scriptsLeft > 0)),
  ]);
  t.deepEqual(
    totals.toSorted((x, y) => x - y),
    upTo(totals.length),
  );
  const sum = (count: (metrics: typeof a.metrics) => number) =>
    count(a.metrics) + count(b.metrics) + count(c.metrics);
  t.is(
    sum(({ scripts }) => scripts.outcomes.ok),
    180,
  );
  t.is(
    sum(({ redis }) => redis.changes.counted),
    totals.length,
  );
  const [rounds, conflicts] = [
    sum(({ scripts }) => scripts.rounds.fast),
    sum(({ scripts }) => scripts.conflicts),
  ];
  // The retry of a conflict always succeeds.
  t.true(conflicts > 0 && conflicts <= rounds / 2, `${conflicts} conflicts in ${rounds} rounds`);
});

test('a read-only script sees a write that its node has missed, and writes nothing', async (t) => {
  const { cluster, a, c } = await setUp(t);
  const [writer, reader] = [await a.connect(), await c.connect()];
  cluster.isLost = (_from, to) => to === 'c';
  await writer.send('SET fresh 7');
  cluster.isLost = () => false;
  t.is(cluster.testNode('c').core.peek('fresh')?.exists, false);
  t.is(await reader.send(evalOn('fresh', READ)), ':7');
  cluster.settle();
  writesOf(cluster);
  const { answered } = c.metrics.redis.reads.linearizable;
  t.is(await reader.send(evalOn('fresh', READ), evalOn('missing', READ)), ':7 $-1');
  t.is(await reader.send(evalOn('missing', CALL, 'DEL', 'missing')), ':0');
  cluster.settle();
  t.deepEqual(writesOf(cluster), []);
  t.true(c.metrics.redis.reads.linearizable.answered >= answered + 2);
});

test('a pipeline of commands and of new, cached, slow and undeclared scripts runs in order', async (t) => {
  const { b } = await setUp(t);
  const { send } = await b.connect();
  const undeclared = ['EVAL', CALL, '0', 'INCR', 'order'];
  const kinds = [evalOn('order', ADD), evalOn('order', SLOW_ADD), 'INCR order', undeclared];
  const pairs = kinds.flatMap((first) => kinds.flatMap((second) => [first, second]));
  const commands = [...pairs, evalOn('order', `${ADD} -- new`), evalOn('order', ADD)];
  const total = commands.length;
  t.deepEqual(numbersIn(await send(...commands)), upTo(total));
  t.true(b.metrics.scripts.rounds.slow > 0);
  // The first connection's scripts may still go to the slow thread.
  const other = await b.connect();
  t.is(
    await other.send(evalOn('order', ADD), 'GET order', 'DEL order', evalOn('order', READ)),
    `:${total + 1} $2 ${total + 1} :1 $-1`,
  );
});

test("a transaction's scripts and commands on one key are atomic", async (t) => {
  const { a, b, c } = await setUp(t);
  const transaction = [
    'MULTI',
    'INCR t',
    evalOn('t', ADD),
    'INCR other',
    evalOn('t', ADD),
    'DECRBY t 3',
    'EXEC',
  ];
  const all = await Promise.all(
    [a, b, c].map(async (node) => (await node.connect()).send(...upTo(5).flatMap(() => transaction))),
  );
  for (const text of all) t.regex(text, /^(\+OK (\+QUEUED ){5}\*5 :1 :2 :\d+ :3 :0 ?){5}$/);
});

test('a script that fails in a transaction changes nothing, and the other commands run', async (t) => {
  const { b } = await setUp(t);
  const { send } = await b.connect();
  const failing = evalOn('f', "redis.call('INCRBY', KEYS[1], 100) error('no')");
  t.regex(
    await send(
      'MULTI',
      'INCR f',
      failing,
      `EVALSHA ${'0'.repeat(40)} 1 f`,
      evalOn('f', '('),
      'GET f',
      'EXEC',
    ),
    /\*5 :1 -ERR .*no script: .* -NOSCRIPT .* -ERR Error compiling .* \$1 1$/,
  );
  t.regex(await send('MULTI', evalOn('f', ADD), 'DISCARD', 'GET f'), /\+OK \$1 1$/);
  for (const quantity of [1, 0])
    t.regex(
      await send('MULTI', evalOn('f', ADD), `CL.THROTTLE f 1 1 1 ${quantity}`, 'EXEC', 'GET f'),
      /-EXECABORT .* \$1 1$/,
    );
});

test('overload while a script is queued aborts its transaction instead of splitting it', async (t) => {
  const { tokens, b } = await setUp(t);
  const { raw, send } = await b.connect('shop');
  const client = tokens.authenticate('shop', null) as Client;
  t.is(client.acquire(MAX_WAITING / 2), null);
  raw.write(bytesOf('MULTI', 'INCR shop/split', ['EVAL', CALL, '0', 'EXPIRE', 'shop/split', '60']));
  await raw.received((text) => /QUEUED\r\n.+\r\n$/.test(text));
  client.release(MAX_WAITING / 2);
  t.regex(await send('EXEC', 'GET shop/split'), /\+QUEUED -NOREPLICAS .* -EXECABORT .* \$-1$/);
});

test('a script that declares no key or several can use any one key', async (t) => {
  const { c } = await setUp(t);
  const { send } = await c.connect();
  t.is(await send(['EVAL', 'return #KEYS', '2', 'u', 'v']), ':2');
  t.is(await send(['EVAL', "return redis.call('INCR', KEYS[2])", '2', 'u', 'v']), ':1');
  t.regex(await send('MULTI', 'INCR v', ['EVAL', CALL, '0', 'INCR', 'v'], 'INCR v', 'EXEC'), /\*3 :2 :3 :4$/);
  const both = ['EVAL', "redis.call('INCR', KEYS[1]) redis.call('INCR', KEYS[2])", '2', 'u', 'v'];
  t.regex(await send(both, 'MGET u v'), /^-ERR a script may access only one key; .* \*2 \$-1 \$1 4$/);
});

test('EVAL_RO and EVALSHA_RO cannot write', async (t) => {
  const { a } = await setUp(t);
  const { send } = await a.connect();
  t.is(await send('SET ro 1', ['EVAL_RO', READ, '1', 'ro']), '+OK :1');
  for (const command of [['EVAL_RO', ADD, '1', 'ro'], `EVALSHA_RO ${scriptOf(ADD).sha} 1 ro`])
    t.regex(await send(command, 'GET ro'), /^-ERR Write commands are not allowed .* \$1 1$/);
});

test('a script sees a key expire, even if its own clock is behind', async (t) => {
  const { cluster, b } = await setUp(t);
  const { send } = await b.connect();
  const window =
    "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], 500) end";
  const hit = evalOn('window', `${window} return {n, redis.call('PTTL', KEYS[1])}`);
  t.is(await send(hit), '*2 :1 :500');
  cluster.setTime(1_000_499);
  t.is(await send(hit), '*2 :2 :1');
  cluster.setTime(1_000_500);
  t.is(await send(evalOn('window', READ), hit), '$-1 *2 :1 :500');
  cluster.setTime(1_001_000);
  cluster.testNode('b').time = 1_000_900;
  t.is(await send(hit), '*2 :1 :500');
});

test('a script does not see a key expire before the leader does', async (t) => {
  const { cluster, b } = await setUp(t);
  const { send } = await b.connect();
  await send('SET early 5 PX 100');
  cluster.testNode('b').time += 100;
  const { conflicts } = b.metrics.scripts;
  t.is(await send(evalOn('early', ADD), evalOn('early', READ)), ':6 :6');
  t.is(b.metrics.scripts.conflicts, conflicts + 1);
});

test('scripts that were sent before a half-close still run and reply', async (t) => {
  const { a } = await setUp(t);
  const { raw } = await a.connect();
  raw.write(bytesOf(evalOn('half', `${ADD} -- half`), evalOn('half', ADD), ['EVAL', 'return 3', '0']));
  raw.endWriting();
  t.regex(replies(await raw.closed()), / end :1 :2 :3$/);
});

test('an endless script fails at its time limit, and changes nothing', async (t) => {
  const { b } = await setUp(t);
  const { send } = await b.connect();
  const endless = evalOn('limit', "redis.call('INCR', KEYS[1]) while true do end");
  t.regex(await send(endless, 'GET limit'), /^-ERR .* time limit .* \$-1$/);
  t.is(b.metrics.scripts.outcomes['time-limit'], 1);
});

test('SCRIPT replies like Redis', async (t) => {
  const { a } = await setUp(t);
  const { send } = await a.connect();
  const sha = 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db';
  const exchanges: readonly (readonly [Command, string])[] = [
    ['SCRIPT FLUSH', '+OK'],
    [`EVALSHA ${sha} 0`, NO_SCRIPT],
    [['SCRIPT', 'LOAD', 'return 1'], `$40 ${sha}`],
    [`script exists ${sha.toUpperCase()} x`, '*2 :1 :0'],
    [`EVALSHA ${sha.toUpperCase()} 0`, ':1'],
    [`EVALSHA ${sha} 5`, "-ERR Number of keys can't be greater than number of args"],
    ['EVALSHA x 5', NO_SCRIPT],
    [
      ['SCRIPT', 'LOAD', 'return +'],
      "-ERR Error compiling script (new function): user_script:1: unexpected symbol near '+'",
    ],
    [`SCRIPT EXISTS ${scriptOf('return +').sha}`, '*1 :0'],
    ['SCRIPT LOAD a b', "-ERR wrong number of arguments for 'script|load' command"],
    ['SCRIPT FLUSH SYNC x', '-ERR SCRIPT FLUSH only support SYNC|ASYNC option'],
    ['SCRIPT KILL', '-NOTBUSY No scripts in execution right now.'],
    ['SCRIPT DEBUG no', '+OK'],
    ['SCRIPT DEBUG x', '-ERR Use SCRIPT DEBUG YES/SYNC/NO'],
    ['SCRIPT foo', "-ERR unknown subcommand 'foo'. Try SCRIPT HELP."],
  ];
  for (const [command, reply] of exchanges) t.is(await send(command), reply, String(command));
  t.regex(await send('INFO memory'), / number_of_cached_scripts:1 used_memory_scripts:8$/);
  t.is(await send('SCRIPT FLUSH async', `EVALSHA ${sha} 0`), `+OK ${NO_SCRIPT}`);
});

test('in a transaction, a loaded script can be called at once, and a flush waits for EXEC', async (t) => {
  const { a } = await setUp(t);
  const { send } = await a.connect();
  const { sha } = scriptOf('return 2');
  const [load, exists] = [['SCRIPT', 'LOAD', 'return 2'], `SCRIPT EXISTS ${sha}`];
  t.is(await send('MULTI', load, `EVALSHA ${sha} 0`, 'EXEC'), `+OK +QUEUED +QUEUED *2 $40 ${sha} :2`);
  t.is(await send('MULTI', 'SCRIPT FLUSH', 'DISCARD', exists), '+OK +QUEUED +OK *1 :1');
  t.regex(
    await send('MULTI', exists, 'SCRIPT FLUSH', exists, load, exists, 'EXEC'),
    /\*5 \*1 :1 \+OK \*1 :0 \$40 \w+ \*1 :1$/,
  );
});

test("a token's permissions apply to each call of a script", async (t) => {
  const { b } = await setUp(t);
  const [shop, reader, adder] = [
    await b.connect('shop'),
    await b.connect('reader'),
    await b.connect('adder'),
  ];
  const denied = /^-ERR ACL failure in script: /;
  t.is(await shop.send(evalOn('shop/a', ADD)), ':1');
  for (const command of [evalOn('hot', READ), ['EVAL', CALL, '0', 'GET', 'hot']])
    t.regex(await shop.send(command), /^-NOPERM No permissions to access a key: .* needs the add permission/);
  t.is(await reader.send(evalOn('shop/a', READ)), ':1');
  t.regex(await reader.send(evalOn('shop/a', ADD)), denied);
  t.regex(await adder.send(evalOn('shop/a', READ)), denied);
  t.is(await adder.send(evalOn('shop/a', CALL, 'INCR', 'shop/a')), ':2');
});

test('SCRIPT FLUSH needs an admin, and a token without counters cannot use scripts', async (t) => {
  const { b } = await setUp(t);
  const [shop, ops, monitor] = [
    await b.connect('shop'),
    await b.connect('ops'),
    await b.connect('prometheus'),
  ];
  t.is(
    await shop.send('SCRIPT FLUSH'),
    "-NOPERM User shop has no permissions to run the 'script|flush' command: it needs the admin permission",
  );
  t.is(await ops.send('SCRIPT FLUSH'), '+OK');
  for (const command of ['EVAL return 0', 'EVALSHA x 0', 'SCRIPT LOAD return', 'SCRIPT EXISTS x'])
    t.regex(await monitor.send(command), /^-NOPERM User prometheus /, command);
});

test('a token that loses a permission cannot use it for what it has queued', async (t) => {
  const { tokens, b } = await setUp(t);
  const [shop, ops, adder] = [await b.connect('shop'), await b.connect('ops'), await b.connect('adder')];
  shop.raw.write(bytesOf('MULTI', evalOn('shop/b', ADD)));
  ops.raw.write(bytesOf('MULTI', 'SCRIPT FLUSH'));
  await Promise.all([shop, ops].map(({ raw }) => raw.received('+QUEUED')));
  tokens.replace(listOf({ shop: { read: ['shop/'] }, ops: { read: ['*'] } }));
  t.regex(await shop.send('EXEC', 'GET shop/b'), /\*1 -ERR ACL failure in script: .* \$-1$/);
  t.regex(await ops.send('EXEC'), /\*1 -NOPERM /);
  adder.raw.write(bytesOf(evalOn('shop/b', ADD)));
  await adder.raw.received('-NOAUTH');
});

test("scripts count toward a token's allowance of new counters only if they create one", async (t) => {
  const { b } = await setUp(t);
  const { send } = await b.connect('allowance');
  t.is(await send(evalOn('allowance/unused', READ), evalOn('allowance/1', ADD)), '$-1 :1');
  t.regex(
    await send(evalOn('allowance/2', ADD), 'GET allowance/2'),
    /^-NOREPLICAS .* 1 new counters per minute .* \$-1$/,
  );
  t.is(await send(evalOn('allowance/1', ADD), evalOn('allowance/2', READ)), ':2 $-1');
});

const BIG = "return string.rep('x', 500000)";

test('the replies of scripts in an open transaction count toward the memory limit', async (t) => {
  const { b } = await setUp(t);
  const { send } = await b.connect('shop');
  const replies = await send('MULTI', ...upTo(10).map(() => ['EVAL', BIG, '0']), 'EXEC');
  t.regex(replies, /-EXECABORT Transaction discarded because of a lack of memory\.$/);
  t.deepEqual(b.evictions, []);
});

for (const [where, source] of [
  ['their commit', `redis.call('GET', KEYS[1]) ${BIG}`],
  ['an earlier reply', BIG],
] as const) {
  test(`big replies that wait for ${where} count toward the memory limit`, async (t) => {
    const { cluster, b } = await setUp(t);
    const { raw, send } = await b.connect('shop');
    await send(['SCRIPT', 'LOAD', source], ['SCRIPT', 'LOAD', READ]);
    const deliver = cluster.delay(() => true);
    raw.write(bytesOf(evalOn('shop/stuck', READ), ...upTo(10).map((at) => evalOn(`shop/big${at}`, source))));
    await raw.closed();
    deliver();
    t.like(b.evictions, [{ token: 'shop' }]);
  });
}

test('a script whose commit times out has an unknown outcome, and is not run again', async (t) => {
  const { cluster, c } = await setUp(t);
  const { send } = await c.connect();
  cluster.isLost = (_from, to, message) => to === 'c' && message.type !== 'heartbeat';
  const reply = send(evalOn('lost', ADD));
  await until(() => cluster.testNode('a').core.peek('lost')?.exists);
  cluster.tick(101);
  t.regex(await reply, /^-ERR .* may be applied once or not at all$/);
  cluster.isLost = () => false;
  cluster.settle();
  t.is(await send(evalOn('lost', ADD)), ':2');
});

test('without a majority, only scripts that use no key succeed', async (t) => {
  const { cluster, c } = await setUp(t);
  const { send } = await c.connect();
  cluster.isolate('c');
  for (const source of [ADD, READ]) t.regex(await send(evalOn('hot', source)), /^-CLUSTERDOWN /);
  t.regex(await send('MULTI', evalOn('hot', ADD), 'GET hot', 'EXEC'), /QUEUED -CLUSTERDOWN /);
  t.is(await send(evalOn('hot', 'return 1')), ':1');
});

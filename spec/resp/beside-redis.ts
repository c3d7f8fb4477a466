/**
 * `node spec/resp/beside-redis.ts PORT` sends the same random commands to a node and to Redis 8.8 or newer on that
 * port, and compares the replies. It deletes the keys `a`, `b` and `c` in that Redis.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import fc from 'fast-check';
import { RedisCluster } from './nodes.ts';

/**
 * Command templates. `$key` and `$number` are placeholders, brackets mark optional words, and bars separate
 * alternatives.
 */
const COMMANDS = [
  ...['INCR $key', 'INCR $key', 'DECR $key', 'INCRBY $key $number', 'DECRBY $key $number'],
  'INCREX $key [BYINT $number] [LBOUND -3|UBOUND 5|LBOUND -3 UBOUND 5] [SATURATE] [EX 100|PX 500000 ENX|PERSIST]',
  ...['GET $key', 'MGET $key $key', 'EXISTS $key $key', 'TYPE $key', 'STRLEN $key', 'TTL $key'],
  'SET $key $number [NX|XX] [GET] [EX 100|KEEPTTL]',
  ...['GETSET $key $number', 'GETDEL $key', 'DEL $key $key', 'UNLINK $key', 'PERSIST $key'],
  ...['SETNX $key $number', 'SETEX $key 100 $number', 'GETEX $key [EX 100|PERSIST]'],
  'EXPIRE $key 50|200|0|-5 [NX|XX|GT|LT]',
  ...['ECHO a', 'INCR', 'DISCARD', 'EXEC', 'EXEC'],
];

const NUMBERS = ['0', '1', '2', '7', '-1', '-4', '-9000000000000000000'];

const END = 'ECHO end\r\n';
const CLEAN = `DISCARD\r\nDEL a b c\r\n${END}`;

const part = /\[([^\]]*)\]|(\S+)/g;

/** Generates a command from `pattern`. `choose(n)` returns an integer below n. */
function filled(pattern: string, choose: (count: number) => number): string {
  const one = (choices: readonly string[]) => choices[choose(choices.length)] ?? '';
  return pattern
    .replace(part, (_, optional?: string, word = '') =>
      one(optional === undefined ? word.split('|') : ['', ...optional.split('|')]),
    )
    .replaceAll('$key', () => one(['a', 'b', 'c']))
    .replaceAll('$number', () => one(NUMBERS));
}

const command = fc
  .tuple(fc.constantFrom(...COMMANDS), fc.infiniteStream(fc.nat(1_000)))
  .map(([pattern, numbers]) => filled(pattern, (count) => numbers.next().value % count));
/** A command may be repeated, which exercises the merging of increments. */
const repeated = fc.tuple(command, fc.constantFrom(1, 1, 3)).map(([line, count]) => Array(count).fill(line));
const commands = fc.array(repeated, { maxLength: 15 }).map((lines) => lines.flat());
/** A transaction followed by more commands. */
const pipeline = fc
  .tuple(commands, commands, commands)
  .map(([before, within, after]) => [...before, 'MULTI', ...within, 'EXEC', ...after]);

/** Pipelines the commands. Errors are compared by their code only. */
async function client(port: number): Promise<(text: string) => Promise<string>> {
  const socket = connect(port, '127.0.0.1').setEncoding('latin1');
  await once(socket, 'connect');
  return async (text) => {
    socket.write(text);
    let replies = '';
    while (!replies.endsWith('$3\r\nend\r\n')) replies += (await once(socket, 'data'))[0];
    return replies.replace(/^-([A-Z]+) .*$/gm, '-$1');
  };
}

const port = Number(process.argv[2]);
const cluster = await RedisCluster.start();
try {
  const [redis, quorate] = await Promise.all([client(port), client(cluster.port)]);
  const property = fc.asyncProperty(pipeline, async (lines) => {
    const text = `${lines.join('\r\n')}\r\n${CLEAN}`;
    const [expected, found] = await Promise.all([redis(text), quorate(text)]);
    if (found !== expected) throw new Error(`Redis:\n${expected}\nQuorate:\n${found}`);
  });
  await Promise.all([redis(CLEAN), quorate(CLEAN)]);
  await fc.assert(property, { numRuns: 300 });
  console.log('300 pipelines have the same replies');
} finally {
  await cluster.dispose();
}
process.exit();

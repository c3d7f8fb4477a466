import test from 'ava';
import * as fc from 'fast-check';
import {
  MAX_ARGUMENT_BYTES,
  MAX_ARGUMENTS,
  MAX_COMMAND_BYTES,
  MAX_INLINE_BYTES,
} from '../../../src/base/limits.ts';
import { CommandReader, SkippedCommand } from '../../../src/protocols/resp/parser.ts';
import { endless } from '../../endless.ts';
import { runs } from '../../extent.ts';

/** Parses all commands in `packets`. */
function parse(packets: readonly string[], isAuthenticated = true) {
  const reader = new CommandReader();
  const commands = [];
  for (const packet of packets) {
    reader.push(packet);
    for (let args = reader.next(isAuthenticated); args !== null; args = reader.next(isAuthenticated))
      commands.push(args);
  }
  return commands;
}

function encoded(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`;
}

const BYTES = fc.array(fc.integer({ min: 0, max: 255 })).map((codes) => String.fromCharCode(...codes));

test('commands are parsed as they were sent, however packets and parsing interleave', async (t) => {
  const array = fc.array(BYTES, { maxLength: 5 }).map((args) => ({ args, text: encoded(args) }));
  const inline = fc
    .array(fc.stringMatching(/^[a-z]{1,20}$/), { maxLength: 4 })
    .map((args) => ({ args, text: `${args.join(' ')}\r\n` }));
  const packets = endless(fc.record({ size: fc.integer({ min: 1, max: 40 }), reads: fc.nat(2) }));
  await fc.assert(
    fc.property(fc.array(fc.oneof(array, inline)), packets, (commands, stream) => {
      const text = commands.map((one) => one.text).join('');
      const reader = new CommandReader();
      const found = [];
      for (let at = 0; at < text.length;) {
        const { size, reads } = stream.next().value;
        reader.push(text.slice(at, at + size));
        at += size;
        for (let left = reads; left > 0; left -= 1) found.push(reader.next(true));
      }
      while (reader.hasInput) found.push(reader.next(true));
      t.deepEqual(
        found.filter((args) => args !== null),
        commands.map(({ args }) => args),
      );
      t.like(reader, { consumed: text.length, bytes: 0 });
    }),
    { numRuns: runs(300) },
  );
});

for (const [kind, text] of Object.entries({
  bulk: encoded(['ECHO', '\n'.repeat(60_000)]),
  inline: `ECHO ${'a'.repeat(60_000)}\n`,
})) {
  test(`a long ${kind} argument that arrives byte by byte is parsed once`, (t) => {
    const reader = new CommandReader();
    let attempts = 0;
    let args: unknown = null;
    for (const byte of text) {
      reader.push(byte);
      if (!reader.hasInput) continue;
      attempts += 1;
      args = reader.next(true);
    }
    t.is((args as string[])[1]?.length, 60_000);
    t.true(attempts < 30, `${attempts} attempts`);
  });
}

const packetsOf = (text: string, size: number) =>
  Array.from({ length: Math.ceil(text.length / size) }, (_, at) => text.slice(at * size, (at + 1) * size));

for (const [what, text] of Object.entries({
  'many arguments': encoded(Array(11).fill('a')),
  'a long argument': encoded(['*\r\n'.repeat(6_000)]),
  'a long line': `${'*'.repeat(16_385).replace('*', 'a')}\n`,
  'many words': `${'a '.repeat(11)}\n`,
})) {
  test(`a command with ${what} is skipped before AUTH, however it is split`, (t) => {
    const skipped = new SkippedCommand('NOAUTH Authentication required.');
    for (const size of [1, 2, 3, 7, 1_000, 100_000])
      t.deepEqual(parse(packetsOf(`${text}PING\r\n`, size), false), [skipped, ['PING']]);
    t.true(Array.isArray(parse([text])[0]));
  });
}

/** More than the reader may hold. */
const HUGE = 'a'.repeat(MAX_COMMAND_BYTES + 1_000_000);

for (const [limit, text] of [
  [`a command may have at most ${MAX_ARGUMENTS} arguments`, encoded(Array(3 * MAX_ARGUMENTS).fill('a'))],
  [`a command may have at most ${MAX_ARGUMENTS} arguments`, `${'b '.repeat(MAX_ARGUMENTS + 1)}\n`],
  [`an argument may have at most ${MAX_ARGUMENT_BYTES} bytes`, encoded(['SET', HUGE, 'NX'])],
  [
    `an argument may have at most ${MAX_ARGUMENT_BYTES} bytes`,
    `ECHO "${'a'.repeat(MAX_INLINE_BYTES - 9)}"\n`,
  ],
  [`a command may have at most ${MAX_COMMAND_BYTES} bytes`, encoded(Array(160).fill('a'.repeat(60_000)))],
  [`an inline command may have at most ${MAX_INLINE_BYTES} bytes`, `${HUGE}\n`],
] as const) {
  test(`${JSON.stringify(text.slice(0, 10))} is skipped with bounded memory: ${limit}`, (t) => {
    const reader = new CommandReader();
    const found = [];
    let peak = 0;
    for (const packet of packetsOf(`${text}PING\r\n`, 65_536)) {
      reader.push(packet);
      peak = Math.max(peak, reader.bytes);
      while (reader.hasInput) found.push(reader.next(true));
    }
    t.deepEqual(found.filter(Boolean), [new SkippedCommand(`ERR ${limit}; nothing was changed`), ['PING']]);
    t.true(peak < MAX_COMMAND_BYTES + 300_000, `${peak}`);
    t.like(reader, { consumed: 'PING\r\n'.length, bytes: 0 });
  });
}

for (const text of [encoded(['MSET', 'a\r\n', '*1']), 'MSET a *1\r\n']) {
  test(`${JSON.stringify(text)} can be shed after any byte`, (t) => {
    for (let at = '*3\r\n'.length; at < text.length; at += 1) {
      const reader = new CommandReader();
      reader.push(text.slice(0, at));
      t.is(reader.next(true), null);
      reader.shed('OOM');
      t.true(reader.bytes <= at);
      reader.push(`${text.slice(at)}PING\n`);
      t.deepEqual([reader.next(true), reader.next(true)], [new SkippedCommand('OOM'), ['PING']]);
    }
  });
}

const LINES: Readonly<Record<string, readonly string[]>> = {
  'INCR a\r\n': ['INCR', 'a'],
  '  get \t a  \n': ['get', 'a'],
  '\r\n': [],
  'ECHO "a b" \'c d\'\r\n': ['ECHO', 'a b', 'c d'],
  'ECHO "\\x41\\n\\"\\\\" \'it\\\'s\'\r\n': ['ECHO', 'A\n"\\', "it's"],
  'ECHO ""\r\n': ['ECHO', ''],
};

for (const [line, args] of Object.entries(LINES)) {
  test(`parses the inline command ${JSON.stringify(line)}`, (t) => {
    t.deepEqual(parse([line]), [args]);
    t.deepEqual(parse([line.slice(0, line.indexOf('\n'))]), []);
  });
}

const MALFORMED: Readonly<Record<string, string>> = {
  '*x\r\n': 'invalid multibulk length',
  '*3000000000\r\n': 'invalid multibulk length',
  '*3\r\n$3\r\nSET\r\n$1\r\nx\r\nfooz\r\n': "expected '$', got 'f'",
  '*1\r\n$-10\r\n': 'invalid bulk length',
  '*1\r\n$blabla\r\n': 'invalid bulk length',
  'POST / HTTP/1.1\r\nHost: localhost\r\n\r\nINCR a\r\n': 'this port does not serve HTTP',
  'Host: localhost\r\n': 'this port does not serve HTTP',
  '*1\r\n$2000000000\r\n': 'invalid bulk length',
  [`*${'0'.repeat(13)}`]: 'invalid multibulk length',
  [`*1\r\n$${'0'.repeat(13)}`]: 'invalid bulk length',
  'ECHO "a\r\n': 'unbalanced quotes in request',
  'ECHO "a"b\r\n': 'unbalanced quotes in request',
  [`*1\r\n$70000\r\n${'a'.repeat(70_002)}`]: 'invalid CRLF in request',
};

for (const [text, reason] of Object.entries(MALFORMED)) {
  test(`rejects ${JSON.stringify(text.slice(0, 40))}: ${reason}`, (t) => {
    t.throws(() => parse([text]), { message: `Protocol error: ${reason}` });
    t.throws(() => parse([...text]), { message: `Protocol error: ${reason}` });
  });
}

test('an empty array is skipped, as in Redis', (t) => {
  t.deepEqual(parse(['*0\r\n*-10\r\nPING\r\n']), [[], [], ['PING']]);
});

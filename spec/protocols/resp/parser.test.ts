import test from 'ava';
import fc from 'fast-check';
import { MAX_ARGUMENTS, MAX_COMMAND_BYTES } from '../../../src/base/limits.ts';
import { CommandReader } from '../../../src/protocols/resp/parser.ts';
import { runs } from '../../extent.ts';

/** Parses all commands in `packets`. */
function parse(packets: readonly string[], isAuthenticated = true): string[][] {
  const reader = new CommandReader();
  const commands: string[][] = [];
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

test('commands are parsed as they were sent, however packets and parsing interleave', (t) => {
  const array = fc.array(BYTES, { maxLength: 5 }).map((args) => ({ args, text: encoded(args) }));
  const inline = fc
    .array(fc.stringMatching(/^[a-z]{1,20}$/), { maxLength: 4 })
    .map((args) => ({ args, text: `${args.join(' ')}\r\n` }));
  const packets = fc.infiniteStream(fc.record({ size: fc.integer({ min: 1, max: 40 }), reads: fc.nat(2) }));
  fc.assert(
    fc.property(fc.array(fc.oneof(array, inline)), packets, (commands, stream) => {
      const text = commands.map((one) => one.text).join('');
      const reader = new CommandReader();
      const found: (string[] | null)[] = [];
      for (let at = 0; at < text.length; ) {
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
    let args: string[] | null = null;
    for (const byte of text) {
      reader.push(byte);
      if (!reader.hasInput) continue;
      attempts += 1;
      args = reader.next(true);
    }
    t.is(args?.[1]?.length, 60_000);
    t.true(attempts < 30, `${attempts} attempts`);
  });
}

for (const [text, reason] of Object.entries({
  '*11\r\n': 'unauthenticated multibulk length',
  '*1\r\n$16385\r\n': 'unauthenticated bulk length',
  ['a'.repeat(16_385)]: 'unauthenticated inline length',
  [`${'a '.repeat(11)}\n`]: 'too many arguments in inline request',
})) {
  test(`before AUTH, limits are lower: ${reason}`, (t) => {
    t.throws(() => parse([text], false), { message: `Protocol error: ${reason}` });
    t.notThrows(() => parse([text]));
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
  [`*${MAX_ARGUMENTS + 1}\r\n`]: 'invalid multibulk length',
  '*3\r\n$3\r\nSET\r\n$1\r\nx\r\nfooz\r\n': "expected '$', got 'f'",
  '*1\r\n$-10\r\n': 'invalid bulk length',
  '*1\r\n$blabla\r\n': 'invalid bulk length',
  'POST / HTTP/1.1\r\nHost: localhost\r\n\r\nINCR a\r\n': 'this port does not serve HTTP',
  'Host: localhost\r\n': 'this port does not serve HTTP',
  [`*1\r\n$${MAX_COMMAND_BYTES + 1}\r\n`]: 'invalid bulk length',
  [`*${'0'.repeat(13)}`]: 'invalid multibulk length',
  [`*1\r\n$${'0'.repeat(13)}`]: 'invalid bulk length',
  [`${'b '.repeat(MAX_ARGUMENTS + 1)}\n`]: 'too many arguments in inline request',
  'ECHO "a\r\n': 'unbalanced quotes in request',
  'ECHO "a"b\r\n': 'unbalanced quotes in request',
  ['a'.repeat(MAX_COMMAND_BYTES + 1)]: `a command may have at most ${MAX_COMMAND_BYTES} bytes`,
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

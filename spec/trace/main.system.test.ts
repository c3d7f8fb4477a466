import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';

/** Runs `npm run trace` in a directory with these files. By default, they are also its arguments. */
function trace(t: ExecutionContext, files: Readonly<Record<string, string>>, args = Object.keys(files)) {
  const cwd = mkdtempSync(join(tmpdir(), 'quorate-trace-'));
  t.teardown(() => rmSync(cwd, { recursive: true }));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(cwd, name), content);
  const command = [join(import.meta.dirname, 'main.ts'), ...args];
  const { status, stdout, stderr } = spawnSync(process.execPath, command, { cwd, encoding: 'utf8' });
  return { status, output: stdout + stderr };
}

/** The trace of node a, which starts with a peer that it doesn't know yet, and then has these events. */
function traceOf(...events: readonly object[]): string {
  const started = { event: 'started', address: 'a:1', nodes: ['a', 'b:1'], store: 'a', after: null };
  const lines = [started, ...events].map((event, at) =>
    JSON.stringify({ node: 'a', incarnation: 1, number: at + 1, clock: at + 1, ...event }),
  );
  return `${lines.join('\n')}\n`;
}

const VALID = traceOf({ event: 'ended' });

const BAD_INPUT: Record<string, [files: Record<string, string>, expected: RegExp, args?: string[]]> = {
  'a missing file': [{ a: VALID }, /cannot read b: no such file/, ['a', 'b']],
  'a directory': [{}, /cannot read \.: it is a directory/, ['.']],
  'an unreadable path': [{ a: VALID }, /cannot read a\/b: not a directory/, ['a/b']],
  'an empty file': [{ a: VALID, b: '' }, /b has no events/],
  'a file without a complete line': [{ a: VALID, b: '\0\x01' }, /b has no events/],
  'a file of other text': [{ a: VALID, b: 'not a trace\n' }, /b:1: the line is not a trace event/],
  'other text after a trace': [{ a: `${VALID}more\n` }, /a:3: the line is not a trace event/],
  'an event with an invalid field': [{ a: traceOf({ event: 'failed' }) }, /a:2: invalid reason/],
  'an event with damaged operations': [
    { a: traceOf({ event: 'operation read', counter: 'c', status: 200, operation: '{', at: 0, value: '0' }) },
    /a:2: the event can't be replayed/,
  ],
  'a file that is named twice': [{ a: VALID }, /\.\/a is listed twice/, ['a', './a']],
  "the lack of a peer's trace": [
    { a: traceOf({ event: 'link up', peer: 'b' }) },
    /no file has the events of b: pass the traces of all nodes/,
  ],
  'the trace of a killed node': [{ a: traceOf() }, /If it was killed, add --killed/],
  'a missing history': [{ a: VALID }, /cannot read h: no such file/, ['a', '--history', 'h']],
  'a malformed history': [{ a: VALID, h: '{}\n' }, /h is not a client history/, ['a', '--history', 'h']],
  'an option without files': [{}, /require trace files/, ['--killed']],
};

for (const [what, [files, expected, args]] of Object.entries(BAD_INPUT))
  test(`${what} is reported in one line`, (t) => {
    const { status, output } = trace(t, files, args);
    t.is(status, 1);
    t.regex(output, /^error: .*\n$/);
    t.regex(output, expected);
  });

test('the verdict says whether the traces follow the rules', (t) => {
  const passed = trace(t, { a: VALID });
  t.is(passed.status, 0);
  t.regex(passed.output, /^Passed: .*\n.* 2 events/);
  const failed = trace(t, { a: traceOf({ event: 'ended' }, { event: 'ended' }) });
  t.is(failed.status, 1);
  t.regex(failed.output, /^Failed: .*violated rule: nothing happens after an incarnation ends/s);
});

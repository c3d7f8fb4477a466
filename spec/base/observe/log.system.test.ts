import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { MAX_STDIO_BYTES } from '../../../src/base/observe/stdio.ts';
import { LINUX, needing, programs } from '../../needs.ts';

const LOG = fileURLToPath(new URL('../../../src/base/observe/log.ts', import.meta.url));
/** Logs one line for each input on stdin, then confirms on stdout that it is still running. */
const PROGRAM = `
  const { createLog } = await import(process.argv[1]);
  const log = createLog('info', { id: '1' });
  process.stdin.on('data', () => {
    log('info', 'event', { percent: '%s' });
    setImmediate(() => process.stdout.write('alive\\n'));
  });
`;

test('each event is logged as one line of JSON', async (t) => {
  const child = spawn(process.execPath, ['--eval', PROGRAM, LOG]);
  t.teardown(() => child.kill());
  child.stdin.end('\n');
  const [line] = await once(child.stderr, 'data');
  t.like(JSON.parse(String(line)), { level: 'info', message: 'event', id: '1', percent: '%s' });
});

const HOSTILE = 'a "b"\nforged\x1b[2J\x7f\u009b\u2028\u202e\u{e0041}é';
const ESCAPED = String.raw`"a \"b\"\nforged\u001b[2J\u007f\u009b\u2028\u202e\udb40\udc41é"`;

/** Runs `shell`, in which `$LOG` is a command that logs a counter with a hostile name. */
async function logHostile(shell: string): Promise<string> {
  const fields = { counter: HOSTILE, name: 'a%2Fb/k=*', advice: 'Read "this".' };
  const program = `(await import(process.argv[1])).createLog('info', {})('info', 'event', ${JSON.stringify(fields)})`;
  const env = { ...process.env, PROGRAM: program, LOG: `"${process.execPath}" --eval "$PROGRAM" "${LOG}"` };
  return (await promisify(execFile)('/bin/sh', ['-c', shell], { env })).stdout;
}

const terminalTest = needing({ ...LINUX, ...programs('script') }, test);

test('JSON has no raw control characters, not even those that it allows', async (t) => {
  const line = await logHostile('eval "$LOG" 2>&1');
  t.true(line.includes(`"counter":${ESCAPED},`), line);
  t.is(JSON.parse(line).counter, HOSTILE);
});

terminalTest('on a terminal, a value cannot forge a line or send an escape sequence', async (t) => {
  const line = await logHostile('script -qec "$LOG" /dev/null');
  t.true(line.includes(`event counter=${ESCAPED} name=a%2Fb/k=* advice=Read "this".`), line);
});

test('the process keeps running when the reader of its log goes away', async (t) => {
  const child = spawn(process.execPath, ['--eval', PROGRAM, LOG]);
  t.teardown(() => child.kill());
  child.stderr.destroy();
  await once(child.stderr, 'close');
  for (const time of [1, 2, 3]) {
    child.stdin.write('\n');
    const [output] = await once(child.stdout, 'data');
    t.is(String(output), 'alive\n', `${time}`);
  }
});

needing({ '/dev/full': existsSync('/dev/full') }, test)(
  'the process keeps running when its log is on a full disk',
  async (t) => {
    const command = `"${process.execPath}" --eval "$PROGRAM" "${LOG}" 2>/dev/full`;
    const running = promisify(execFile)('/bin/sh', ['-c', `echo | ${command}`], {
      env: { ...process.env, PROGRAM },
    });
    t.is((await running).stdout, 'alive\n');
  },
);

const LINES = 3_000;
/** Logs 3 MB and confirms it on descriptor 3. Then fails as soon as it receives a line there. */
const FLOOD = `
  const { createLog } = await import(process.argv[1]);
  const log = createLog('info', {});
  // A child that inherits a pipe makes it blocking.
  child_process.spawnSync('true', { stdio: 'inherit' });
  fs.readSync(0, Buffer.alloc(1));
  for (let line = 0; line < ${LINES}; line += 1) log('info', 'event', { line, padding: 'é'.repeat(500) });
  console.error('{"message": "console"}');
  new net.Socket({ fd: 3 }).on('data', () => {
    log('error', 'fatal');
    process.exit(70);
  }).write('alive');
`;

/** Resolves once the program has logged everything to a pipe that isn't read, or to a terminal after Ctrl-S. */
async function flood(t: ExecutionContext, output: 'pipe' | 'terminal') {
  t.timeout(30_000);
  const command = `exec "${process.execPath}" --eval "$FLOOD" "${LOG}"`;
  const [program, ...args] =
    output === 'pipe'
      ? (['sh', '-c', command] as const)
      : (['script', '-qec', command, '/dev/null'] as const);
  const child = spawn(program, args, {
    env: { ...process.env, FLOOD },
    stdio: ['pipe', 'pipe', 'pipe', 'pipe'],
  });
  t.teardown(() => child.kill('SIGKILL'));
  const control = child.stdio[3] as Duplex;
  child.stdin.write('\x13\n');
  await once(control, 'data');
  const fail = async () => {
    control.write('\n');
    return (await once(child, 'exit'))[0];
  };
  return { child, fail };
}

test('a full pipe keeps the latest lines up to a fatal error, and the log says how many were dropped', async (t) => {
  const { child, fail } = await flood(t, 'pipe');
  const [, output] = await Promise.all([fail(), text(child.stderr)]);
  const lines = output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  const of = (event: string) => lines.filter(({ message }) => message === event);
  t.is(of('event').at(-1).line, LINES - 1);
  t.is(of('event').length + of('log lines dropped')[0].lines, LINES);
  t.is(of('fatal').length, 1);
  t.true(Buffer.byteLength(output) < 2 * MAX_STDIO_BYTES);
});

test('the process exits even if its log is never read', async (t) => {
  t.is(await (await flood(t, 'pipe')).fail(), 70);
});

terminalTest('the process keeps running after Ctrl-S, and its log continues after Ctrl-Q', async (t) => {
  const { child, fail } = await flood(t, 'terminal');
  child.stdin.write('\x11');
  for await (const line of createInterface(child.stdout)) if (line.includes('log lines dropped')) break;
  t.is(await fail(), 70);
});

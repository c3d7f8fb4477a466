import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

const LOG = fileURLToPath(new URL('../../src/observe/log.ts', import.meta.url));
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

(existsSync('/dev/full') ? test : test.skip)(
  'the process keeps running when its log is on a full disk',
  async (t) => {
    const command = `"${process.execPath}" --eval "$PROGRAM" "${LOG}" 2>/dev/full`;
    const running = promisify(execFile)('/bin/sh', ['-c', `echo | ${command}`], {
      env: { ...process.env, PROGRAM },
    });
    t.is((await running).stdout, 'alive\n');
  },
);

/** The life of the real workers. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Worker } from 'node:worker_threads';
import test from 'ava';
import { int64Add } from '../../../../src/counter/ops/add.ts';
import { scriptOf } from '../../../../src/protocols/resp/scripts/cache.ts';
import type {
  Interpreter,
  RoundOutcome,
  ScriptRound,
  ThreadName,
} from '../../../../src/protocols/resp/scripts/round.ts';
import { createInterpreter } from '../../../../src/protocols/resp/scripts/threads.ts';
import { FakeClock } from '../../../fake-clock.ts';
import { jobOf, roundOf } from './rounds.ts';
import { STOPPED_THREAD_CLOCKS } from './stopped-clocks.ts';

process.env.NODE_OPTIONS = STOPPED_THREAD_CLOCKS;

function run(
  interpreter: Interpreter,
  round: ScriptRound,
  thread: ThreadName = 'fast',
): Promise<RoundOutcome> {
  return new Promise((resolve) => interpreter.run(round, thread, resolve));
}

test('the fast thread serves scripts while the slow one is busy, and closing ends both', async (t) => {
  const interpreter = createInterpreter(new FakeClock(), (error) => t.fail(`${error}`));
  const endless = roundOf([jobOf(1, 'while true do end')]);
  t.deepEqual(await run(interpreter, endless), { jobs: [{ type: 'slow' }], writes: [] });
  t.is(await interpreter.compile(scriptOf(`local x ${'x = 1 '.repeat(10_000)}`)), null);
  const busy = Array.from({ length: 4 }, () => run(interpreter, endless, 'slow'));
  t.like(await run(interpreter, roundOf([jobOf(2, "return redis.call('incrby', 'k', 2)")])), {
    jobs: [{ results: [':2\r\n'], usedKey: true }],
    writes: [{ type: 'add', amount: 2n }],
  });
  await interpreter.close();
  for (const outcome of [await busy[3], await run(interpreter, endless)])
    t.regex(JSON.stringify(outcome), /the thread that runs scripts has stopped/);
});

test('if a thread crashes, its scripts fail and the next script starts a new thread', async (t) => {
  const errors: unknown[] = [];
  const interpreter = createInterpreter(
    new FakeClock(),
    (error) => errors.push(`${error}`),
    () => new Worker('throw new Error("crash")', { eval: true }),
  );
  const stopped = '-ERR the thread that runs scripts has stopped; nothing was changed\r\n';
  t.deepEqual(await run(interpreter, roundOf([jobOf(1, 'return 1', int64Add(1n))])), {
    jobs: [{ type: 'done', results: [stopped, stopped], usedKey: false }],
    writes: [],
  });
  t.is(await interpreter.compile(scriptOf('return 1')), stopped);
  t.deepEqual(errors, ['Error: crash', 'Error: crash']);
});

test('a thread keeps the process alive only while it has work', async (t) => {
  const program = `
    import { SYSTEM_CLOCK } from '${import.meta.resolve('../../../../src/base/clock.ts')}';
    import { createInterpreter } from '${import.meta.resolve('../../../../src/protocols/resp/scripts/threads.ts')}';
    console.log(await createInterpreter(SYSTEM_CLOCK, console.error).compile({ sha: '', source: '' }));`;
  t.is((await promisify(execFile)(process.execPath, ['--eval', program])).stdout, 'null\n');
});

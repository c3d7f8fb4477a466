/** The messages between threads, the order in which a thread serves them, and their timeouts. */
import test from 'ava';
import { SCRIPT_QUEUE_TIMEOUT_MS } from '../../../../src/base/limits.ts';
import { MAX_THREAD_SCRIPT_BYTES } from '../../../../src/base/runtime/memory.ts';
import { int64Add } from '../../../../src/counter/ops/add.ts';
import { NOTHING, type Value } from '../../../../src/counter/value.ts';
import { type Action, type ActionTarget, runActions } from '../../../../src/protocols/resp/actions.ts';
import { FastBudget } from '../../../../src/protocols/resp/scripts/budget.ts';
import { scriptOf } from '../../../../src/protocols/resp/scripts/cache.ts';
import { Executor } from '../../../../src/protocols/resp/scripts/executor.ts';
import {
  MessageReader,
  RequestReader,
  RequestWriter,
  readOutcome,
  type ThreadMessage,
  type ThreadRequest,
} from '../../../../src/protocols/resp/scripts/messages.ts';
import { SCRIPT_SLICE_MS, ScriptScheduler } from '../../../../src/protocols/resp/scripts/scheduler.ts';
import { STOPPED } from '../../../../src/protocols/resp/scripts/thread-failures.ts';
import {
  createInterpreter,
  SCRIPT_THREAD_BYTES,
  SCRIPT_THREAD_TIMEOUT_MS,
} from '../../../../src/protocols/resp/scripts/threads.ts';
import { FakeClock } from '../../../fake-clock.ts';
import { ENGINE } from '../../lua/engine.ts';
import { FakeWorker } from './fake-worker.ts';
import { callOf, jobOf, roundOf } from './rounds.ts';

function channel() {
  const [writer, reader] = [new RequestWriter(), new RequestReader()];
  return (request: ThreadRequest) => {
    const message: ThreadMessage = [];
    writer.write(message, request);
    return { message, received: reader.read(new MessageReader(structuredClone(message))) };
  };
}

test('rounds arrive unchanged', (t) => {
  const send = channel();
  const call = callOf('return 1', { keys: ['a', '\xff'], args: ['', '\0'], version: 3, isReadOnly: true });
  const values: Value[] = [
    NOTHING,
    { ...NOTHING, exists: true, total: 2n ** 70n, ttl: { from: 0, ends: 2 } },
    { ...NOTHING, exists: true, ttl: { from: 1, ends: 2, kind: 'idle' } },
  ];
  for (const value of values) {
    const round = roundOf([jobOf(1, call, int64Add(1n)), jobOf(2, 'return 2')], { value, mayRead: false });
    t.deepEqual(send(round).received, round);
  }
});

test('a source is sent only once, until the thread has too many', (t) => {
  const send = channel();
  const first = scriptOf('return 1');
  t.true(send(first).message.includes(first.source));
  t.false(send(first).message.includes(first.source));
  for (let index = 0; index < 6; index += 1) {
    const script = scriptOf(`${index}`.repeat(MAX_THREAD_SCRIPT_BYTES / 4));
    t.deepEqual([send(script).received, send(script).received], [script, script]);
  }
  t.like(send(first), { message: { 2: first.source }, received: first });
});

function schedulerWith(callers: readonly number[], now: () => number): ScriptScheduler {
  const scheduler = new ScriptScheduler(new Executor(ENGINE, 'fast', new FastBudget(() => 0)), now);
  const [writer, message]: [RequestWriter, ThreadMessage] = [new RequestWriter(), []];
  for (const [id, caller] of callers.entries()) {
    message.push(id);
    writer.write(message, roundOf([jobOf(caller, 'return 1')]));
  }
  scheduler.receive(message);
  return scheduler;
}

/** The IDs of the requests that were served. Those that timed out are strings. */
function idsIn(message: ThreadMessage): (number | string)[] {
  const ids = [];
  for (const from = new MessageReader(message); !from.isDone;) {
    const id = from.next<number>();
    ids.push(from.next() && readOutcome(from) ? id : `${id}`);
  }
  return ids;
}

test('callers take turns, and results are sent after each slice', (t) => {
  let reads = 0;
  const scheduler = schedulerWith([7, 7, 7, 7, 8, 9], () => (reads++ * SCRIPT_SLICE_MS) / 4);
  t.deepEqual(idsIn(scheduler.runSlice()), [0, 4, 5, 1]);
  t.deepEqual(idsIn(scheduler.runSlice()), [2, 3]);
  t.true(scheduler.isIdle);
});

test('a request that has waited too long is not run', (t) => {
  let now = 0;
  const scheduler = schedulerWith([1, 1], () => now);
  now = SCRIPT_QUEUE_TIMEOUT_MS;
  t.deepEqual(idsIn(scheduler.runSlice()), ['0', '1']);
});

test("a thread's failure means that the script didn't run, which fails its transaction as a whole", (t) => {
  const outcomes = [
    '-ERR the thread that runs scripts has stopped; nothing was changed\r\n',
    '-ERR its own\r\n',
  ].map((reply) => {
    const runScripts: ActionTarget['runScripts'] = (_counter, _steps, done) =>
      done({ type: 'done', results: [reply], time: 0 });
    let outcome = '';
    runActions(
      { runScripts } as ActionTarget,
      [{ type: 'script', counter: 'k' } as Action],
      false,
      ([result]) => {
        outcome = `${result?.outcome}`;
      },
    );
    return outcome;
  });
  t.deepEqual(outcomes, ['not-counted', 'answered']);
});

function interpreterWith(start: (worker: FakeWorker) => void) {
  const [clock, errors] = [new FakeClock(), [] as string[]];
  const interpreter = createInterpreter(
    clock,
    (error) => errors.push(`${error}`),
    (thread) => {
      const worker = new FakeWorker(thread, clock);
      start(worker);
      return worker;
    },
  );
  return { clock, errors, interpreter };
}

test('a thread that stops responding is replaced, and its scripts fail', async (t) => {
  let started = 0;
  const { clock, errors, interpreter } = interpreterWith((worker) => {
    if (started++ === 0) worker.postMessage = () => {};
  });
  const compiled = interpreter.compile(scriptOf('return 1'));
  await clock.elapse(SCRIPT_THREAD_TIMEOUT_MS - 1);
  t.deepEqual(errors, []);
  clock.advance(1);
  t.is(await compiled, STOPPED);
  t.deepEqual(errors, ['Error: the fast script thread is not responding']);
  t.is(await interpreter.compile(scriptOf('return 1')), null);
});

test('an idle slow thread exits, and the fast one stays', async (t) => {
  const { clock, errors, interpreter } = interpreterWith(() => {});
  for (const thread of ['fast', 'slow'] as const)
    await new Promise((done) => interpreter.run(roundOf([jobOf(1, 'return 1')]), thread, done));
  t.is(interpreter.bytes, 2 * SCRIPT_THREAD_BYTES);
  clock.advance(SCRIPT_THREAD_TIMEOUT_MS);
  t.is(interpreter.bytes, SCRIPT_THREAD_BYTES);
  t.deepEqual(errors, []);
});

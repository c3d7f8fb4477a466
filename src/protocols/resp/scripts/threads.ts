/** The main thread's side of the threads that run Lua. It loads no Lua code itself. */
import type { EventEmitter } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { Clock, Timer } from '../../../base/clock.ts';
import { freeAddressSpace } from '../../../base/runtime/ulimit.ts';
import {
  MessageReader,
  RequestWriter,
  readOutcome,
  type ThreadMessage,
  type ThreadRequest,
} from './messages.ts';
import type { Interpreter, Job, JobOutcome, RoundOutcome, Script, ScriptRound, ThreadName } from './round.ts';
import { BUSY, NO_ADDRESS_SPACE, STOPPED } from './thread-failures.ts';

/** A script thread that has work but sends nothing for this long is replaced. An idle slow thread exits. */
export const SCRIPT_THREAD_TIMEOUT_MS = 15_000;
/** The measured memory of a script thread, including FAST_SCRIPT_HEAP_BYTES of Lua values. */
export const SCRIPT_THREAD_BYTES = 16_777_216;
/** Under `ulimit -v`, a script thread starts only if this much address space is left. */
const SCRIPT_THREAD_ADDRESS_BYTES = 805_306_368;

const WORKER = new URL('./script.worker.ts', import.meta.url);

/** The part of a `Worker` that we use. */
export type ScriptWorker = EventEmitter & Pick<Worker, 'postMessage' | 'ref' | 'unref' | 'terminate'>;
export type StartWorker = (thread: ThreadName) => ScriptWorker;

function startThread(thread: ThreadName): ScriptWorker {
  // By default, V8 reserves hundreds of megabytes for code, which count toward `ulimit -v`.
  const resourceLimits = { codeRangeSizeMb: 16 };
  // An embedding application's Node.js flags, such as --input-type or --import, could break the worker.
  return new Worker(WORKER, { workerData: thread, name: `${thread} scripts`, execArgv: [], resourceLimits });
}

/** Receives the outcome of a request, which it must read, or the error reply if there is none. */
type Callback = (outcome: MessageReader | string) => void;

/** One worker, from its start until it stops. Scripts have no side effects, so it can be terminated at any time. */
class ScriptThread {
  isStopped = false;
  readonly #worker: ScriptWorker;
  readonly #clock: Clock;
  readonly #onError: (error: unknown) => void;
  readonly #writer = new RequestWriter();
  readonly #callbacks = new Map<number, Callback>();
  /** The limits are enforced inside the thread. This guards against a bug in them. */
  readonly #watchdog: Timer;
  #outbox: ThreadMessage = [];
  #nextId = 0;

  constructor(worker: ScriptWorker, thread: ThreadName, clock: Clock, onError: (error: unknown) => void) {
    this.#onError = onError;
    this.#clock = clock;
    this.#worker = worker;
    worker
      .on('message', (message) => this.#receive(message))
      .on('error', (cause) => this.#fail(cause))
      .on('exit', (code) => this.#fail(new Error(`the ${thread} script thread exited with code ${code}`)));
    this.#watchdog = clock
      .setTimeout(() => {
        if (this.#callbacks.size > 0) this.#fail(new Error(`the ${thread} script thread is not responding`));
        // WebAssembly memory never shrinks, so only this gives back what a memory-hungry script took.
        else if (thread === 'slow') void this.stop();
      }, SCRIPT_THREAD_TIMEOUT_MS)
      .unref();
  }

  send(request: ThreadRequest, callback: Callback): void {
    if (this.#callbacks.size === 0) {
      this.#worker.ref();
      this.#watchdog.refresh();
    }
    if (this.#outbox.length === 0) queueMicrotask(() => this.#flush());
    this.#nextId = (this.#nextId + 1) % 2 ** 30;
    this.#callbacks.set(this.#nextId, callback);
    this.#outbox.push(this.#nextId);
    this.#writer.write(this.#outbox, request);
  }

  #flush(): void {
    this.#worker.postMessage(this.#outbox);
    this.#outbox = [];
  }

  #receive(message: ThreadMessage): void {
    for (const from = new MessageReader(message); !from.isDone && !this.isStopped;) {
      const id = from.next<number>();
      const callback = this.#callbacks.get(id) as Callback;
      this.#callbacks.delete(id);
      callback(from.next<boolean>() ? from : BUSY);
    }
    if (this.isStopped) return;
    if (this.#callbacks.size === 0) this.#worker.unref();
    else this.#watchdog.refresh();
  }

  #fail(cause: unknown): void {
    if (this.isStopped) return;
    this.#onError(cause);
    void this.stop();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    this.#clock.clear(this.#watchdog);
    const callbacks = [...this.#callbacks.values()];
    this.#callbacks.clear();
    for (const callback of callbacks) callback(STOPPED);
    await this.#worker.terminate();
  }
}

interface ThreadedInterpreter extends Interpreter {
  /** Estimated memory of the threads that are running. */
  readonly bytes: number;
}

/** `onError` is called when a thread fails. The next script starts a new one. */
export function createInterpreter(
  clock: Clock,
  onError: (error: unknown) => void,
  start: StartWorker = startThread,
): ThreadedInterpreter {
  const threads = new Map<ThreadName, ScriptThread>();
  let isClosed = false;

  function send(request: ThreadRequest, name: ThreadName, callback: Callback): void {
    let thread = threads.get(name);
    try {
      if (!isClosed && thread?.isStopped !== false) {
        // V8 aborts the process if it has no address space for a thread.
        if (freeAddressSpace() < SCRIPT_THREAD_ADDRESS_BYTES) {
          setImmediate(callback, NO_ADDRESS_SPACE);
          return;
        }
        thread = new ScriptThread(start(name), name, clock, onError);
        threads.set(name, thread);
      }
    } catch (cause) {
      onError(cause);
    }
    if (thread?.isStopped === false) thread.send(request, callback);
    else setImmediate(callback, STOPPED);
  }

  function compile(script: Script, thread: ThreadName): Promise<string | null> {
    return new Promise((resolve) =>
      send(script, thread, (from) => {
        const outcome = typeof from === 'string' ? from : from.next<string | null | { type: 'slow' }>();
        resolve(outcome === null || typeof outcome === 'string' ? outcome : compile(script, 'slow'));
      }),
    );
  }

  return {
    get bytes() {
      let bytes = 0;
      for (const { isStopped } of threads.values()) if (!isStopped) bytes += SCRIPT_THREAD_BYTES;
      return bytes;
    },
    run: (round, thread, done) =>
      send(round, thread, (from) => done(typeof from === 'string' ? failed(round, from) : readOutcome(from))),
    compile: (script) => compile(script, 'fast'),
    async close() {
      isClosed = true;
      await Promise.all(threads.values().map((thread) => thread.stop()));
    },
  };
}

function failed({ jobs }: ScriptRound, reply: string): RoundOutcome {
  const outcomeOf = ({ steps }: Job): JobOutcome => ({
    type: 'done',
    results: steps.map(() => reply),
    usedKey: false,
    ...(reply === BUSY && { failures: steps.map(() => 'queue-timeout' as const) }),
  });
  return { jobs: jobs.map(outcomeOf), writes: [] };
}

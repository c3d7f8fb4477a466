/** Runs scripts in the test's own thread. A real one measures its limits in real time, which a busy machine can use up. */
import { EventEmitter } from 'node:events';
import type { Clock } from '../../../../src/base/clock.ts';
import { type Budget, FastBudget, SlowBudget } from '../../../../src/protocols/resp/scripts/budget.ts';
import { Executor } from '../../../../src/protocols/resp/scripts/executor.ts';
import type { ThreadMessage } from '../../../../src/protocols/resp/scripts/messages.ts';
import type { ThreadName } from '../../../../src/protocols/resp/scripts/round.ts';
import { ScriptScheduler } from '../../../../src/protocols/resp/scripts/scheduler.ts';
import type { ScriptWorker } from '../../../../src/protocols/resp/scripts/threads.ts';
import { ENGINE } from '../../lua/engine.ts';

/** The CPU time that passes between two checks of the slow thread's budget. It allows a script 5 million steps. */
const CPU_MS_PER_CHECK = 20;

/** The budget of the worker that is running. */
let budget: Budget;
const CURRENT_BUDGET: Budget = {
  begin: (caller, scripts) => budget.begin(caller, scripts),
  spend: (steps) => budget.spend(steps),
  end: (exceededLimit) => budget.end(exceededLimit),
};
/** All workers share these, because starting Lua takes longer than most tests. A script leaves nothing behind in them. */
const executors = new Map<ThreadName, Executor>();

export class FakeWorker extends EventEmitter implements ScriptWorker {
  readonly #budget: Budget;
  readonly #scheduler: ScriptScheduler;
  #isTerminated = false;

  constructor(thread: ThreadName, { monotonic }: Clock) {
    super();
    let checks = 0;
    const cpuTime = () => CPU_MS_PER_CHECK * checks++;
    this.#budget = thread === 'fast' ? new FastBudget(monotonic) : new SlowBudget(monotonic, cpuTime);
    const executor = executors.getOrInsertComputed(
      thread,
      () => new Executor(ENGINE, thread, CURRENT_BUDGET),
    );
    this.#scheduler = new ScriptScheduler(executor, monotonic);
  }

  postMessage(message: ThreadMessage): void {
    this.#scheduler.receive(structuredClone(message));
    setImmediate(() => {
      budget = this.#budget;
      while (!this.#isTerminated && !this.#scheduler.isIdle)
        this.emit('message', structuredClone(this.#scheduler.runSlice()));
    });
  }

  ref(): void {}

  unref(): void {}

  async terminate(): Promise<number> {
    this.#isTerminated = true;
    return 0;
  }
}

/** Runs scripts in the test's own thread. A real one measures its limits in real time, which a busy machine can use up. */
import { EventEmitter } from 'node:events';
import type { Clock } from '../../../../src/base/clock.ts';
import { FastBudget, SlowBudget } from '../../../../src/protocols/resp/scripts/budget.ts';
import { Executor } from '../../../../src/protocols/resp/scripts/executor.ts';
import type { ThreadMessage } from '../../../../src/protocols/resp/scripts/messages.ts';
import type { ThreadName } from '../../../../src/protocols/resp/scripts/round.ts';
import { ScriptScheduler } from '../../../../src/protocols/resp/scripts/scheduler.ts';
import type { ScriptWorker } from '../../../../src/protocols/resp/scripts/threads.ts';
import { ENGINE } from '../../lua/engine.ts';

/** The CPU time that passes between two checks of the slow thread's budget. It allows a script 20 million steps. */
const CPU_MS_PER_CHECK = 5;

export class FakeWorker extends EventEmitter implements ScriptWorker {
  readonly #scheduler: ScriptScheduler;
  #isTerminated = false;

  constructor(thread: ThreadName, { monotonic }: Clock) {
    super();
    let checks = 0;
    const cpuTime = () => CPU_MS_PER_CHECK * checks++;
    const budget = thread === 'fast' ? new FastBudget(monotonic) : new SlowBudget(monotonic, cpuTime);
    this.#scheduler = new ScriptScheduler(new Executor(ENGINE, thread, budget), monotonic);
  }

  postMessage(message: ThreadMessage): void {
    this.#scheduler.receive(structuredClone(message));
    setImmediate(() => {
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

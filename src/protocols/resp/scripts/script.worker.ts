/** The entry point of a script thread. It is bundled separately, so that it starts without loading the whole program. */
import { readFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { type MessagePort, parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { SYSTEM_CLOCK } from '../../../base/clock.ts';
import { compileEngine } from '../../lua/machine.ts';
import { FastBudget, SlowBudget } from './budget.ts';
import { Executor } from './executor.ts';
import type { ThreadMessage } from './messages.ts';
import type { ThreadName } from './round.ts';
import { ScriptScheduler } from './scheduler.ts';

const thread = workerData as ThreadName;
const port = parentPort as MessagePort;
const now = SYSTEM_CLOCK.monotonic;

function cpuTime(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

const engine = compileEngine(
  readFileSync(new URL(import.meta.resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'))),
);
const budget = thread === 'fast' ? new FastBudget(now) : new SlowBudget(now, cpuTime);
const scheduler = new ScriptScheduler(new Executor(engine, thread, budget), now);

// Only on Linux does each thread have its own priority.
if (thread === 'slow' && process.platform === 'linux') {
  try {
    setPriority(constants.priority.PRIORITY_BELOW_NORMAL);
  } catch {
    // The process already has a lower priority.
  }
}

port.on('message', (message: ThreadMessage) => {
  scheduler.receive(message);
  while (!scheduler.isIdle) {
    for (let next = receiveMessageOnPort(port); next !== undefined; next = receiveMessageOnPort(port))
      scheduler.receive(next.message);
    port.postMessage(scheduler.runSlice());
  }
});

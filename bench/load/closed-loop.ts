import { setTimeout as pause } from 'node:timers/promises';
import { type LoadTime, type Measured, Meter, type Worker } from './measured.ts';

/**
 * Runs each worker back to back for `seconds`, and records throughput and latency. The measurement and any warm-up last
 * for at least one operation per worker, or short rounds would undercount slow operations.
 */
export function closedLoop(
  workers: readonly Worker[],
  { seconds, warmUp, cpu }: LoadTime,
): Promise<Measured> {
  return metered(workers, cpu, async (meter, signal, completed) => {
    const wait = async (duration: number) => {
      const enough = completed() + workers.length;
      await pause(duration * 1_000, undefined, { signal });
      while (completed() < enough) await pause(1, undefined, { signal });
    };
    if (warmUp > 0) await wait(warmUp);
    meter.start();
    await wait(seconds);
  });
}

/** A closed loop that lasts until `event` resolves, and for at least a second so that its rate is meaningful. */
export function closedLoopDuring(
  workers: readonly Worker[],
  cpu: LoadTime['cpu'],
  event: () => Promise<unknown>,
): Promise<Measured> {
  return metered(workers, cpu, async (meter, signal) => {
    meter.start();
    await Promise.all([event(), pause(1_000, undefined, { signal })]);
  });
}

/** `control` starts the meter, and resolves when the measurement is over. */
function metered(
  workers: readonly Worker[],
  cpu: LoadTime['cpu'],
  control: (meter: Meter, signal: AbortSignal, completed: () => number) => Promise<void>,
): Promise<Measured> {
  const meter = new Meter(cpu, () => performance.now());
  let completed = 0;
  const timed = workers.map((operate) => async () => {
    const start = performance.now();
    await operate();
    meter.record(performance.now() - start);
    completed += 1;
  });
  return meanwhile(timed, async (signal) => {
    await control(meter, signal, () => completed);
    return meter.stop();
  });
}

/** Runs each worker back to back until `use` settles. If a worker fails, `use` is aborted. */
export async function meanwhile<T>(
  workers: readonly Worker[],
  use: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const over = new AbortController();
  const work = async (operate: Worker) => {
    while (!over.signal.aborted) await operate();
  };
  const working = Promise.all(workers.map(work));
  const failed = working.then(() => new Promise<never>(() => {}));
  try {
    return await Promise.race([use(over.signal), failed]);
  } finally {
    over.abort();
    await working.catch(() => {});
  }
}

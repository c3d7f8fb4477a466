import { Durations } from './histogram.ts';
import { type LoadTime, type Measured, Meter, type Worker } from './measured.ts';
import { type Metronome, preciseMetronome } from './metronome.ts';

export interface OpenLoopTime extends LoadTime {
  /** Operations per second. */
  readonly rate: number;
  readonly metronome?: Metronome;
}

export interface OpenMeasured extends Measured {
  /** How late the generator noticed that an operation was due. This lag is included in the latencies. */
  readonly lateness: Durations;
}

/**
 * Schedules operations at a constant rate, whether or not earlier ones have finished, and times each from its scheduled
 * start. A server stall therefore shows up in every operation that it delays (no coordinated omission).
 */
export async function openLoop(
  workers: readonly Worker[],
  { seconds, warmUp, cpu, rate, metronome = preciseMetronome }: OpenLoopTime,
): Promise<OpenMeasured> {
  const { now } = metronome;
  const meter = new Meter(cpu, now);
  const lateness = new Durations();
  const free = [...workers];
  const due: number[] = [];
  const inFlight = new Set<Promise<void>>();
  let failure: unknown = null;
  let since = Number.POSITIVE_INFINITY;

  const work = async (operate: Worker, first: number) => {
    for (let intended: number | undefined = first; intended !== undefined; intended = due.shift()) {
      await operate();
      if (intended >= since) meter.record(now() - intended);
    }
    free.push(operate);
  };
  const fallDue = (intended: number) => {
    lateness.record(now() - intended);
    const worker = free.pop();
    if (worker === undefined) {
      due.push(intended);
      return;
    }
    const working = work(worker, intended)
      .catch((error: unknown) => {
        failure ??= error;
      })
      .finally(() => inFlight.delete(working));
    inFlight.add(working);
  };

  await metronome.beat(rate, warmUp, fallDue);
  await metronome.beat(rate, seconds, (intended) => {
    if (since > intended) {
      since = intended;
      meter.start();
      lateness.reset();
    }
    fallDue(intended);
  });
  // Wait for all scheduled operations, because dropping them would omit exactly the slowest ones.
  while (inFlight.size > 0) await Promise.all(inFlight);
  if (failure !== null) throw failure;
  return { ...meter.stop(), lateness };
}

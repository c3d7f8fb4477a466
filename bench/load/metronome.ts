import { Worker } from 'node:worker_threads';

export interface Metronome {
  /** Milliseconds. */
  now(): number;
  /** Calls `due` `rate` times per second for `seconds`, passing the time at which each call was scheduled. `stop` ends it early. */
  beat(rate: number, seconds: number, due: (intended: number) => void, stop?: AbortSignal): Promise<void>;
}

/**
 * Node.js timers can be a millisecond late, which is longer than an increment takes. A worker thread sleeps precisely.
 */
const SLEEPER = `
const { parentPort, workerData: { start, interval, count } } = require('node:worker_threads');
const cell = new Int32Array(new SharedArrayBuffer(4));
const now = () => performance.timeOrigin + performance.now();
for (let tick = 0; tick < count; tick += 1) {
  const wait = start + tick * interval - now();
  if (wait > 0) Atomics.wait(cell, 0, 0, wait);
  parentPort.postMessage(tick);
}`;
/** Milliseconds allowed for the thread to start. */
const LEAD = 50;
/** The maximum wakeups per second. More would take CPU away from the servers under test. */
const MAX_TICKS_PER_SECOND = 1_000;

/** Above 1,000 calls per second, all calls within one millisecond are issued together. */
export const preciseMetronome: Metronome = {
  now: () => performance.now(),
  beat(rate, seconds, due, stop) {
    const beats = Math.round(rate * seconds);
    if (beats === 0 || stop?.aborted) return Promise.resolve();
    const ticksPerSecond = Math.min(rate, MAX_TICKS_PER_SECOND);
    const beatsPerTick = rate / ticksPerSecond;
    const count = Math.ceil(beats / beatsPerTick);
    const interval = 1_000 / ticksPerSecond;
    const start = performance.now() + LEAD;
    const workerData = { start: performance.timeOrigin + start, interval, count };
    const sleeper = new Worker(SLEEPER, { eval: true, workerData });
    stop?.addEventListener('abort', () => void sleeper.terminate());
    let done = 0;
    return new Promise((resolve, reject) => {
      sleeper.on('message', (tick: number) => {
        const upTo = Math.min(beats, Math.round((tick + 1) * beatsPerTick));
        for (; done < upTo; done += 1) due(start + tick * interval);
      });
      sleeper.on('error', reject);
      sleeper.on('exit', () => resolve());
    });
  },
};

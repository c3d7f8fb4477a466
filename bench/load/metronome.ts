import { Worker } from 'node:worker_threads';

export interface Metronome {
  /** Milliseconds. */
  now(): number;
  /** Calls `due` `rate` times per second for `seconds`, passing the time at which each call was scheduled. */
  beat(rate: number, seconds: number, due: (intended: number) => void): Promise<void>;
}

/**
 * Node.js timers can be a millisecond late, which is longer than an increment takes. A worker thread sleeps precisely.
 */
const SLEEPER = `
const { parentPort, workerData: { start, interval, count } } = require('node:worker_threads');
const cell = new Int32Array(new SharedArrayBuffer(4));
const now = () => performance.timeOrigin + performance.now();
for (let strike = 0; strike < count; strike += 1) {
  const wait = start + strike * interval - now();
  if (wait > 0) Atomics.wait(cell, 0, 0, wait);
  parentPort.postMessage(strike);
}`;
/** Milliseconds allowed for the thread to start. */
const LEAD = 50;
/** The maximum wakeups per second. More would take CPU away from the servers under test. */
const STRIKES = 1_000;

/** Above 1,000 calls per second, all calls within one millisecond are issued together. */
export const preciseMetronome: Metronome = {
  now: () => performance.now(),
  beat(rate, seconds, due) {
    const beats = Math.round(rate * seconds);
    if (beats === 0) return Promise.resolve();
    const strikesASecond = Math.min(rate, STRIKES);
    const beatsAStrike = rate / strikesASecond;
    const count = Math.ceil(beats / beatsAStrike);
    const interval = 1_000 / strikesASecond;
    const start = performance.now() + LEAD;
    const workerData = { start: performance.timeOrigin + start, interval, count };
    const sleeper = new Worker(SLEEPER, { eval: true, workerData });
    let done = 0;
    return new Promise((resolve, reject) => {
      sleeper.on('message', (strike: number) => {
        const upTo = Math.min(beats, Math.round((strike + 1) * beatsAStrike));
        for (; done < upTo; done += 1) due(start + strike * interval);
      });
      sleeper.on('error', reject);
      sleeper.on('exit', () => resolve());
    });
  },
};

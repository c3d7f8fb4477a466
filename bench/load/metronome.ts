import { Worker } from 'node:worker_threads';

export interface Metronome {
  /** Milliseconds. */
  now(): number;
  /** Calls `due` `rate` times a second for `seconds`, each time with the intended time of the call. */
  beat(rate: number, seconds: number, due: (intended: number) => void): Promise<void>;
}

/** Timers of Node.js come up to a millisecond late, which is more than an increment takes: a thread sleeps exactly. */
const SLEEPER = `
const { parentPort, workerData: { start, interval, count } } = require('node:worker_threads');
const cell = new Int32Array(new SharedArrayBuffer(4));
const now = () => performance.timeOrigin + performance.now();
for (let strike = 0; strike < count; strike += 1) {
  const wait = start + strike * interval - now();
  if (wait > 0) Atomics.wait(cell, 0, 0, wait);
  parentPort.postMessage(strike);
}`;
/** Milliseconds in which the thread starts. */
const LEAD = 50;
/** The most wake-ups a second: more would take CPU from the servers that are measured. */
const STRIKES = 1_000;

/** Above 1,000 beats a second, the beats of each millisecond fall due together. */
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

/** Tests of scripted clients in which time passes only when nothing else can run. Each test starts with a new clock. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import ava, { type ExecutionContext } from 'ava';
import type { QuorateOptions } from '../../clients/js/src/quorate.ts';
import { inFull } from '../extent.ts';
import { FakeClock } from '../fake-clock.ts';
import { type Responder, scripted as scriptedOn } from './scripted.ts';

/** That of the running test. The retries that an earlier test has left in the background stand still with its own clock. */
export let clock = new FakeClock();

export function test(title: string, implementation: (t: ExecutionContext) => Promise<void>): void {
  ava(title, (t) => {
    clock = new FakeClock();
    return implementation(t);
  });
}

export const fullTest = inFull(test);

export function scripted(respond: Responder, options: QuorateOptions = {}) {
  return scriptedOn(respond, options, clock);
}

export function now(): number {
  return clock.monotonic();
}

export function sleep(milliseconds: number): Promise<void> {
  return clock.pause(milliseconds);
}

/** Blocks the event loop for this long, and then fires the timers that are due. */
export function pass(milliseconds: number): void {
  clock.freeze(milliseconds);
  clock.advance(0);
}

/** Skips from timer to timer until the promise settles. A script does no I/O, so one turn of the event loop finishes all that can run. */
export async function later<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const settled = () => {
    isSettled = true;
  };
  promise.then(settled, settled);
  for (await nextTurn(); !isSettled; await nextTurn()) {
    if (clock.untilNext === Infinity) throw new Error('the promise is still pending, but no timer is');
    clock.advance(Math.max(0, clock.untilNext));
  }
  return promise;
}

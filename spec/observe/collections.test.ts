import { type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { fullCollectionAt } from '../../src/observe/collections.ts';

setFlagsFromString('--expose-gc');
const gc: NodeJS.GCFunction = runInNewContext('gc');

/** Runs the collections back to back, so that they are reported together, and returns when each started. */
async function collect(...types: ('major' | 'minor')[]): Promise<number[]> {
  const entries: PerformanceEntry[] = [];
  const observer = new PerformanceObserver((list) => entries.push(...list.getEntries()));
  observer.observe({ entryTypes: ['gc'] });
  const starts = types.map((type) => {
    const start = performance.now();
    gc({ type });
    return start;
  });
  // Node.js reports a collection in a later turn, and to all observers in the same one.
  while (!entries.some(({ startTime }) => startTime >= (starts.at(-1) as number))) await setImmediate();
  observer.disconnect();
  return starts;
}

test('the latest full collection is reported, and scavenges are not', async (t) => {
  t.is(fullCollectionAt(), -Infinity);
  const [, full, scavenge] = (await collect('major', 'major', 'minor')) as [number, number, number];
  const at = fullCollectionAt();
  t.true(at >= full && at < scavenge, `${at} is not between ${full} and ${scavenge}`);
  await collect('minor');
  t.is(fullCollectionAt(), at);
});

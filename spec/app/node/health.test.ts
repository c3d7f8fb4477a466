import test from 'ava';
import { diskMonitor, HealthLog } from '../../../src/app/node/health.ts';
import { ticks } from '../../../src/base/limits.ts';

test('a node logs each lasting reason for not being ready once, and logs when it is ready again', (t) => {
  const lines: string[] = [];
  let readiness = { ready: false, reason: 'no config' };
  const log = new HealthLog(
    (level, event, fields) => lines.push(`${level} ${event}: ${fields?.reason}`),
    () => readiness,
  );
  const last = (seconds: number, ready: boolean, reason: string) => {
    readiness = { ready, reason };
    for (let tick = 0; tick < ticks(1_000 * seconds); tick += 1) log.tick();
    return lines.splice(0);
  };
  t.deepEqual(last(2, false, 'no config'), [], 'too early to warn');
  t.deepEqual(last(9, false, 'no config'), ['warn not ready: no config']);
  t.deepEqual(last(9, false, 'no majority'), ['warn not ready: no majority']);
  t.deepEqual(last(9, true, '3 of 3'), ['info ready: 3 of 3']);
  t.deepEqual(last(9, true, '2 of 3'), []);
  t.deepEqual(last(2, false, 'no majority'), [], 'a brief partition');
  t.deepEqual(last(9, true, '3 of 3'), []);
  t.deepEqual(last(3, false, 'no majority'), ['warn not ready: no majority']);
});

test('low disk space is logged once, and again only after space has been freed in between', async (t) => {
  const lines: unknown[] = [];
  const freeGigabytes = [10, 0.2, 0.1, null, 0.1, 10, 0.2];
  const check = diskMonitor(
    (level, event, fields) => lines.push([level, event, fields?.free]),
    '/data',
    async () => {
      const gigabytes = freeGigabytes.shift() ?? null;
      return gigabytes === null ? null : gigabytes * 1e9;
    },
  );
  while (freeGigabytes.length > 0) await check();
  t.deepEqual(lines, [
    ['warn', 'disk is nearly full', '200 MB'],
    ['warn', 'disk is nearly full', '200 MB'],
  ]);
});

import test from 'ava';
import { ticks } from '../../src/limits.ts';
import { diskMonitor } from '../../src/node/disk-monitor.ts';
import { HealthLog } from '../../src/node/health.ts';
import { throttled } from '../../src/observe/throttle.ts';

test('a node says that it does not serve when that lasts, each reason once, and that it serves again', (t) => {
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
  t.deepEqual(last(2, false, 'no config'), [], 'it is being set up');
  t.deepEqual(last(9, false, 'no config'), ['warn not ready: no config']);
  t.deepEqual(last(9, false, 'no majority'), ['warn not ready: no majority']);
  t.deepEqual(last(9, true, '3 of 3'), ['info ready: 3 of 3']);
  t.deepEqual(last(9, true, '2 of 3'), []);
  t.deepEqual(last(2, false, 'no majority'), [], 'a short cut');
  t.deepEqual(last(9, true, '3 of 3'), []);
  t.deepEqual(last(3, false, 'no majority'), ['warn not ready: no majority']);
});

test('a disk is called nearly full once, until it has had room again', async (t) => {
  const lines: unknown[] = [];
  const rooms = [10, 0.2, 0.1, null, 0.1, 10, 0.2];
  const look = diskMonitor(
    (level, event, fields) => lines.push([level, event, fields?.free]),
    '/data',
    async () => {
      const room = rooms.shift() ?? null;
      return room === null ? null : room * 1e9;
    },
  );
  while (rooms.length > 0) await look();
  t.deepEqual(lines, [
    ['warn', 'disk is nearly full', '200 MB'],
    ['warn', 'disk is nearly full', '200 MB'],
  ]);
});

test('an event of every request is logged once a minute, with how often it was left out', (t) => {
  const lines: unknown[] = [];
  let now = 0;
  const log = throttled(
    (...line) => lines.push(line),
    () => now,
  );
  for (; now < 120_000; now += 1_000) log('error', 'a', { reason: now });
  log('warn', 'b');
  t.deepEqual(lines, [
    ['error', 'a', { reason: 0 }],
    ['error', 'a', { reason: 60_000, omitted: 59 }],
    ['warn', 'b', {}],
  ]);
});

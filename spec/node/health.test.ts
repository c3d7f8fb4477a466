import test from 'ava';
import { ticks } from '../../src/limits.ts';
import { diskMonitor, HealthLog } from '../../src/node/health.ts';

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

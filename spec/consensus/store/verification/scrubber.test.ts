import test from 'ava';
import type { Table } from '../../../../src/consensus/store/tables/table.ts';
import { SCRUB_INTERVAL_MS, Scrubber } from '../../../../src/consensus/store/verification/scrubber.ts';
import { FakeClock } from '../../../fake-clock.ts';

const HOUR = 3_600_000;

/** A scrubber of two tables with `size` records each, which take `costMs` to read. */
function scrubbing(size: number, costMs = 0) {
  const [clock, world] = [new FakeClock({ now: 0 }), { verified: 0 }];
  const stored = {
    *after(after: string | null) {
      for (let at = Number(after ?? -1) + 1; at < size; at += 1) yield { key: `${at}` };
    },
    get() {
      world.verified += 1;
      clock.advance(costMs);
    },
  };
  const table = { stored } as Partial<Record<keyof Table, unknown>> as Table;
  const scrubber = new Scrubber([table, table], () => 2 * size, clock);
  const runUntil = (time: number) => {
    for (; clock.wall() < time; clock.advance(SCRUB_INTERVAL_MS)) scrubber.step();
  };
  return { world, scrubber, runUntil };
}

test('a scrub reads every record twice a day, and reports when its last complete pass began', (t) => {
  const { world, scrubber, runUntil } = scrubbing(1_000);
  runUntil(11 * HOUR);
  t.deepEqual([world.verified, scrubber.age], [2_000, 11 * HOUR]);
  runUntil(13 * HOUR);
  t.deepEqual([world.verified, scrubber.age], [4_000, HOUR]);
});

test('the pace of a large store lets a pass finish within six hours', (t) => {
  const { world, runUntil } = scrubbing(50_000_000);
  runUntil(HOUR / 100);
  t.is(Math.round(world.verified / 1_000), Math.round(100_000_000 / 600 / 1_000));
});

test('a step ends early on a slow disk', (t) => {
  const { world, scrubber } = scrubbing(1_000, 2);
  scrubber.step();
  t.is(world.verified, 3);
});

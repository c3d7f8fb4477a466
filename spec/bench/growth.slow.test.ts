import test from 'ava';
import { growthOf } from '../../testbed/growth.ts';
import { SeededRandom } from '../../testbed/random.ts';

const HOUR = 3_600;

/** One hour of data, with a point every ten seconds. */
function series(value: (seconds: number, random: SeededRandom) => number, seed = 1) {
  const random = new SeededRandom(seed);
  return Array.from({ length: 360 }, (_, at) => [at * 10, value(at * 10, random)] as const);
}

test('noise, a sawtooth, a spike and growth during startup all count as flat', (t) => {
  const flat = {
    noise: series((_, random) => random.between(50, 150)),
    saw: series((seconds) => 100 + ((seconds / 10) % 17)),
    spike: series((seconds) => (seconds > 3_000 && seconds < 3_200 ? 10_000 : 100)),
    start: series((seconds) => 100 + Math.min(100, seconds / 10)),
    falling: series((seconds) => 1_000 - seconds / 10),
    constant: series(() => 0),
  };
  for (const [name, points] of Object.entries(flat)) t.false(growthOf(points, 0)?.grows, name);
});

test('a leak is detected despite noise', (t) => {
  const leak = series((seconds, random) => 100 + (20 * seconds) / HOUR + random.between(-2, 2));
  t.true(growthOf(leak, 0)?.grows);
  t.false(growthOf(leak, 0, 0.25)?.grows, 'it is within this tolerance');
  t.deepEqual(
    growthOf(
      series((seconds) => (seconds < 2_000 ? 100 : 110)),
      0,
    ),
    { before: 100, after: 110, grows: true },
  );
});

test('a run that is too short or has too few samples gets no verdict', (t) => {
  const points = series((seconds) => seconds);
  t.is(growthOf(points, 2 * HOUR), null);
  t.is(growthOf(points.slice(0, 10), 0), null);
  t.is(growthOf([], 0), null);
});

import test from 'ava';
import { trendOf } from '../../bench/soak/trend.ts';
import { SeededRandom } from '../../spec/history/random.ts';

const HOUR = 3_600;

/** One hour of data, with a point every ten seconds. */
function series(value: (seconds: number, random: SeededRandom) => number, seed = 1) {
  const random = new SeededRandom(seed);
  return Array.from({ length: 360 }, (_, at) => [at * 10, value(at * 10, random)] as const);
}

test('noise, a sawtooth, a spike and growth during startup all count as flat', (t) => {
  const flat = {
    noise: series((_, random) => random.between(90, 110)),
    saw: series((seconds) => 100 + ((seconds / 10) % 17)),
    spike: series((seconds) => (seconds > 3_000 && seconds < 3_200 ? 10_000 : 100)),
    start: series((seconds) => 100 + Math.min(100, seconds / 10)),
    falling: series((seconds) => 1_000 - seconds / 10),
    constant: series(() => 0),
  };
  for (const [name, points] of Object.entries(flat)) t.false(trendOf(points)?.grows, name);
});

test('a leak is detected despite noise, and its daily growth is estimated', (t) => {
  const leak = series((seconds, random) => 100 + (10 * seconds) / HOUR + random.between(-5, 5));
  const { grows = false, perDay: [low, high] = [0, 0] } = trendOf(leak) ?? {};
  t.true(grows);
  t.true(low > 100 && low < 240 && high > 240 && high < 400, `${low} to ${high}`);
});

test('noise is rarely mistaken for growth', (t) => {
  const seeds = Array.from({ length: 200 }, (_, seed) => seed);
  const wrong = seeds.filter((seed) => trendOf(series((_, random) => random.between(50, 150), seed))?.grows);
  t.true(wrong.length <= 2, `${wrong.length} of ${seeds.length}`);
});

test('no trend is reported for a series that is too short', (t) => {
  t.is(trendOf(series(() => 1).slice(0, 30)), null);
  t.is(trendOf([]), null);
});

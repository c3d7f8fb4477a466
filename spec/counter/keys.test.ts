import test from 'ava';
import { encodeState } from '../../src/codec/protocol.ts';
import { birthOf, NO_KEYS } from '../../src/counter/keys.ts';
import { counterMachine } from '../../src/counter/machine.ts';
import { digestOf, NOTHING, type Operation, RESET } from '../../src/counter/operation.ts';
import { apply, type Command, type CounterState, zero } from '../../src/counter/state.ts';
import { KEY_RETENTION_MS, MAX_IMPORT_DIGITS, MAX_KEYS_BYTES, MAX_WINDOW_MS } from '../../src/limits.ts';
import { numbered } from '../codec/numbered.ts';
import { written } from '../codec/written.ts';
import { SeededRandom } from '../history/random.ts';
import { keyBorn, uuidBorn } from './born.ts';
import { add, repeated, type State, says, taken, window } from './operations.ts';

test('a key remembers its time of birth, to the millisecond', (t) => {
  for (const birth of [1, 255, 1_798_000_000_123, 2 ** 48 - 1]) t.is(birthOf(keyBorn(birth, 7)), birth);
});

test('a step that is repeated with its key counts once, and gets its first answer, also if that was a refusal', (t) => {
  const key = keyBorn(1_000, 1);
  const once = taken({ keys: NO_KEYS, value: NOTHING }, key, 1, add(8n, 10n), 1_000);
  if (once === null) return t.fail();
  t.is(once.value.total, 8n);
  t.like(says(once, key, 1, add(8n, 10n)), { type: 'answered', answer: { type: 'counted', total: 8n } });
  const twice = taken(once, key, 2, add(8n, 10n), 1_001);
  if (twice === null) return t.fail();
  t.is(twice.value.total, 8n);
  t.like(says(twice, key, 2, add(8n, 10n)), {
    type: 'answered',
    answer: { type: 'out of bounds', total: 8n },
  });
  t.deepEqual(says(twice, key, 1, add(8n, 10n)), { type: 'superseded' });
  t.deepEqual(says(twice, key, 2, add(9n, 10n)), { type: 'other content' });
  t.is(says(twice, key, 3, add(9n, 10n)), null);
  t.is(says(twice, keyBorn(1_000, 2), 1, add(1n)), null);
});

test('without room, the oldest key that was not used for a while makes room; older ones are refused from then on', (t) => {
  const room = 3 * 26;
  let state: State = { keys: NO_KEYS, value: NOTHING };
  const keys = [0, 1, 2, 3, 4].map((at) => keyBorn(1_000 + at, at));
  for (const key of keys) {
    const next = taken(state, key, 1, add(1n), 1_100, room);
    if (next === null) break;
    state = next;
  }
  const { length } = state.keys.lengths;
  t.true(length >= 2 && length < 5, `${length}`);
  const [first = '', second = ''] = keys;
  const late = keyBorn(1_100 + KEY_RETENTION_MS, 9);
  t.is(
    taken(state, late, 1, add(1n), 1_100 + KEY_RETENTION_MS, room),
    null,
    'all are too young to be forgotten',
  );
  const next = taken(state, late, 1, add(1n), 1_101 + KEY_RETENTION_MS, room);
  if (next === null) return t.fail();
  t.is(next.value.total, BigInt(length + 1));
  t.is(next.keys.horizon, 1_000);
  t.deepEqual(says(next, first, 1, add(1n)), { type: 'too old' });
  t.deepEqual(says(next, keyBorn(1_000, 77), 1, add(1n)), { type: 'too old' }, 'whoever was born as early');
  t.is(says(next, second, 1, add(1n))?.type, 'answered');
});

test('a counter has room for more than 400 keys, and none is lost while it is young', (t) => {
  let state: CounterState = zero;
  const take = (at: number, time: number) => {
    const step = add(1n);
    const command = { origin: 'a', id: keyBorn(1_000_000 + at, at), number: 1, digest: digestOf(step), step };
    state = apply(state, command, time);
  };
  for (let at = 0; at < 1_000; at += 1) take(at, 1_001_000);
  const kept = Number(state.total);
  t.true(kept > 400 && kept < 480, `${kept}`);
  t.is(state.steps?.keys.lengths.length, kept);
  take(5_000, 1_001_000 + 2 * KEY_RETENTION_MS);
  t.is(Number(state.total), kept + 1);
});

test('keys whose answers are long take the room that they need', (t) => {
  const now = 1_000_000;
  let state: CounterState = zero;
  let refused = 0;
  for (let at = 0; at < 200; at += 1) {
    const number = { incarnation: 1, sequence: at + 1 };
    const command = { origin: 'a', id: keyBorn(now, at), number: 1, digest: digestOf(RESET), step: RESET };
    const huge = apply(state, { origin: 'a', number, amount: 10n ** 999n }, now);
    state = apply(huge, command, now);
    if (state === huge) refused += 1;
  }
  t.true(refused > 100, `${refused}`);
  t.true((state.steps?.keys.packed.length ?? Infinity) <= MAX_KEYS_BYTES);
  t.true(written((to) => encodeState(to, state, numbered(['a']))).length < MAX_KEYS_BYTES + 1_000);
});

test('keys that a clock far ahead has noted make room by the clock of the next leader', (t) => {
  const now = 1_000_000;
  const room = 2 * 29;
  let state: State | null = { keys: NO_KEYS, value: NOTHING };
  const use = (at: number, time: number) => {
    state = state && taken(state, keyBorn(now + at, at), 1, add(1n), time, room);
  };
  use(1, now + 3_600_000);
  use(2, now + 3_600_000);
  use(20_000, now + 20_000);
  t.is(state?.value.total, 3n);
});

test('whatever is repeated, late or with other content: a key and its number count once', (t) => {
  for (let seed = 0; seed < 1_000; seed += 1) t.notThrows(() => repeated(seed), `seed ${seed}`);
});

test('a state stays below 16 kB when 25 nodes are sent the longest numbers, windows and keys', (t) => {
  const random = new SeededRandom(1);
  const limits = [1, 2, 3, 4].map((window) => ({ max: 10n ** 29n, window: MAX_WINDOW_MS - window }));
  const nodes = numbered(Array.from({ length: 25 }, (_, node) => uuidBorn(1_798_000_000_000, node)));
  let state: CounterState = zero;
  let largest = 0;
  const now = 1_798_000_000_000;
  for (let round = 0; round < 5_000; round += 1) {
    const number = { incarnation: 1, sequence: round + 1 };
    const origin = uuidBorn(now, round % 25);
    const step = { ...add(10n ** 28n + BigInt(round)), limits, expiry: window(MAX_WINDOW_MS) };
    const kind = random.below(12);
    if (kind < 1) state = apply(state, { origin, number, amount: 10n ** (round < 3_000 ? 28n : 999n) }, now);
    else if (kind < 4) state = apply(state, { origin, number, steps: [step] }, now);
    else if (kind < 5 && round % 100 === 0) state = apply(state, { origin, number, steps: [RESET] }, now);
    else {
      const id = keyBorn(now + round, round);
      state = apply(state, { origin, id, number: 1, digest: digestOf(step), step }, now);
    }
    const bytes = written((to) => encodeState(to, state, nodes));
    largest = Math.max(largest, bytes.length);
  }
  t.log(`${largest} bytes`);
  t.true(largest > 10_000 && largest < 16_000, `${largest}`);
});

/** The bytes of the largest state when each of 25 nodes adds the longest amount, and deletes or reads it. */
function largestState(sign: bigint, isRestored = false): number {
  const now = 1_798_000_000_000;
  const origins = Array.from({ length: 25 }, (_, node) => uuidBorn(now, node));
  const limits = [1, 2, 3, 4].map((window) => ({ max: 10n ** 29n, window: MAX_WINDOW_MS - window }));
  const limited = { ...add(10n ** 28n), limits, expiry: window(MAX_WINDOW_MS) };
  const read = { ...add(0n), only: ['existing'] } as const;
  let state: CounterState = zero;
  let sequence = 2 ** 32;
  let largest = 0;
  const take = (command: Command) => {
    state = apply(state, command, now);
    largest = Math.max(largest, written((to) => encodeState(to, state, numbered(origins))).length);
  };
  const next = (origin: string) => ({ origin, number: { incarnation: 1_000, sequence: ++sequence } });
  const total = sign * 9n * 10n ** BigInt(MAX_IMPORT_DIGITS - 1);
  const spent = limits.map(({ max, window }) => ({
    length: window,
    from: now,
    ends: now + window,
    amount: max,
  }));
  const restore: Operation = { type: 'set', total, spent, expiry: window(MAX_WINDOW_MS), only: [] };
  const addLongest = (origin: string) =>
    take(isRestored ? { ...next(origin), steps: [restore] } : { ...next(origin), amount: total });
  for (let at = 0; at < 500; at += 1) {
    const key = { id: keyBorn(now + at, at), number: 1, digest: digestOf(limited) };
    take({ origin: origins[0] ?? '', ...key, step: limited });
  }
  for (const last of [RESET, read]) {
    for (const origin of origins) {
      take({ ...next(origin), steps: [RESET, limited] });
      addLongest(origin);
      take({ ...next(origin), steps: [last] });
    }
  }
  for (const origin of [...origins, ...origins]) take({ ...next(origin), steps: [RESET, limited] });
  addLongest(origins[0] ?? '');
  take({ ...next(origins[0] ?? ''), steps: [read] });
  return largest;
}

test('a state stays below 16 kB when 25 nodes delete and read the longest totals', (t) => {
  for (const bytes of [largestState(1n), largestState(1n, true), largestState(-1n, true)])
    t.true(bytes < 16_000, `${bytes}`);
});

test('a batch whose long result was forgotten has no outcome, and does not count again', (t) => {
  const number = { incarnation: 1, sequence: 1 };
  const resets = Array.from({ length: 25 }, (_, node) => ({ origin: `${node}`, number, steps: [RESET] }));
  let state: CounterState = zero;
  for (const reset of resets) {
    const added = apply(state, { origin: reset.origin, number, amount: 10n ** 999n }, 0);
    state = apply(added, reset, 0);
    t.like(counterMachine.outcome(state, reset), { before: { total: 10n ** 999n } }, 'the last one is kept');
  }
  t.deepEqual(
    resets.slice(0, 2).map((reset) => counterMachine.outcome(state, reset)),
    [null, null],
  );
  for (const reset of resets) t.is(apply(state, reset, 0), state);
});

test('a key that gives way to long totals does not count again', (t) => {
  const now = 1_000_000;
  const step = add(1n);
  const commands = Array.from({ length: 400 }, (_, at) => ({
    origin: 'a',
    id: keyBorn(now + at, at),
    number: 1,
    digest: digestOf(step),
    step,
  }));
  const repeat = (from: CounterState) =>
    commands.reduce((state, command) => apply(state, command, now), from);
  const number = { incarnation: 1, sequence: 1 };
  let state = repeat(zero);
  t.is(state.total, 400n);
  for (const origin of 'abcdefgh') state = apply(state, { origin, number, amount: 10n ** 999n }, now);
  t.true((state.steps?.keys.lengths.length ?? Infinity) < 400);
  state = apply(state, { origin: 'a', number, steps: [RESET] }, now);
  for (const origin of 'abcdefgh')
    state = apply(state, { origin, number: { ...number, sequence: 2 }, amount: 0n }, now);
  t.is(repeat(state).total, 0n);
});

test('keys give way to a long total that is restored, as they do to one that is added', (t) => {
  const now = 1_000_000;
  const step = add(1n);
  let full = zero;
  for (let at = 0; at < 500; at += 1)
    full = apply(
      full,
      { origin: 'a', id: keyBorn(now + at, at), number: 1, digest: digestOf(step), step },
      now,
    );
  const restore: Operation = { type: 'set', total: 10n ** 999n, expiry: null, only: [] };
  const restored = apply(
    full,
    { origin: 'a', number: { incarnation: 1, sequence: 1 }, steps: [restore] },
    now,
  );
  const keysIn = (state: CounterState) => state.steps?.keys.lengths.length ?? 0;
  t.true(keysIn(restored) < keysIn(full));
});

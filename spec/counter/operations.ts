/** Random runs of steps and keys on one counter, under changing leaders, wrong clocks and an unreliable network. */
import { deepStrictEqual } from 'node:assert/strict';
import fc from 'fast-check';
import {
  type Keys,
  type KeyUse,
  type KeyVerdict,
  NO_KEYS,
  takeKeyed,
  verdictOn,
} from '../../src/counter/keys.ts';
import { counterMachine } from '../../src/counter/machine.ts';
import {
  applyAll,
  CONDITIONS,
  digestOf,
  type Expiry,
  NOTHING,
  type Operation,
  RESET,
  type Value,
} from '../../src/counter/operation.ts';
import {
  type CounterState,
  lastAppliedBatch,
  type OperationBatch,
  valueIn,
  zero,
} from '../../src/counter/state.ts';
import { SeededRandom } from '../history/random.ts';
import { must, Violation } from '../simulation/violation.ts';
import { keyBorn } from './born.ts';
import { answersIn } from './kept.ts';

export type Add = Operation & { readonly type: 'add' };

export const PLAIN: Add = {
  type: 'add',
  amount: 1n,
  min: null,
  max: null,
  saturates: false,
  limits: [],
  expiry: null,
  only: [],
};

export function window(time: number): Expiry {
  return { type: 'window', time };
}

export function add(amount: bigint, max: bigint | null = null): Add {
  return { ...PLAIN, amount, max };
}

const small = fc.bigInt(-6n, 12n);
const expiry: fc.Arbitrary<Expiry> = fc.oneof(
  fc.constant({ type: 'never' }),
  fc.record({ type: fc.constant('in'), time: fc.constantFrom(10, 40), keepsFirst: fc.boolean() }),
  fc.record({ type: fc.constant('at'), time: fc.nat(400), keepsFirst: fc.boolean() }),
  fc.constantFrom(10, 40).map(window),
);
const always = {
  expiry: fc.option(expiry, { nil: null }),
  only: fc.oneof(
    { weight: 3, arbitrary: fc.constant([]) },
    { weight: 1, arbitrary: fc.subarray([...CONDITIONS], { minLength: 1, maxLength: 2 }) },
  ),
};
const addition: fc.Arbitrary<Add> = fc.record({
  ...always,
  type: fc.constant('add'),
  amount: small,
  min: fc.option(small, { nil: null }),
  max: fc.option(small, { nil: null }),
  saturates: fc.boolean(),
  limits: fc.uniqueArray(fc.record({ max: fc.bigInt(0n, 9n), window: fc.constantFrom(5, 20, 60) }), {
    selector: ({ window }) => window,
  }),
});
export const step: fc.Arbitrary<Operation> = fc.oneof(
  { weight: 9, arbitrary: addition },
  { weight: 1, arbitrary: fc.record({ ...always, type: fc.constant('set'), total: small }) },
  { weight: 1, arbitrary: fc.constant(RESET) },
);

/** Milliseconds. */
const WINDOW = 200;

/** A leader that fails may leave its last vote behind. The next one finds it, or works the batches out anew. */
export function changingLeaders(seed: number): void {
  const random = new SeededRandom(seed);
  const clocks = [0, 1, 2].map(() => 10_000 + random.below(3 * WINDOW));
  const nodes = ['a', 'b', 'c'].map((origin) => ({
    origin,
    sequence: 0,
    waits: null as OperationBatch | null,
  }));
  const limited: Operation = random.chance(0.5)
    ? { ...PLAIN, max: 5n, expiry: window(WINDOW) }
    : { ...PLAIN, limits: [{ max: 5n, window: WINDOW }] };
  const isLimited = random.chance(0.5);
  const drawn = (): Operation[] =>
    isLimited ? [limited] : fc.sample(step, { numRuns: 1 + random.below(3), seed: random.below(2 ** 31) });
  const network: OperationBatch[] = [];
  const taken = new Map<string, string>();
  let state: CounterState = zero;
  let leader = 0;
  let changes = 0;
  let counted = 0n;
  let now = 0;
  for (let round = 0; round < 80; round += 1) {
    now += random.below(30);
    const node = random.pick(nodes);
    if (node.waits === null) {
      node.sequence += 1;
      const number = { incarnation: 1, sequence: node.sequence };
      node.waits = { origin: node.origin, number, steps: drawn() };
    }
    network.push(node.waits);
    if (random.chance(0.1)) {
      leader = random.below(3);
      changes += 1;
    }
    const time = (clocks[leader] ?? 0) + now;
    const batches = network.splice(0, random.below(4)).sort(() => random.below(3) - 1);
    const next = batches.reduce((before, batch) => counterMachine.apply(before, batch, time), state);
    // The vote is lost: no client got an answer from it.
    if (random.chance(0.3)) {
      network.push(...batches);
      continue;
    }
    state = next;
    for (const one of nodes) {
      const last = lastAppliedBatch(state, one.origin);
      if (one.waits === null || last?.number.sequence !== one.waits.number.sequence) continue;
      const { value, results } = applyAll(last.before, one.waits.steps, last.time);
      const name = `${one.origin} ${last.number.sequence}`;
      const told = results.map(({ type, value: { total } }) => `${type} ${total}`).join();
      if (taken.has(name)) throw new Violation('once', `${name} is taken twice`);
      taken.set(name, told);
      if (isLimited && results[0]?.type === 'counted') counted += 1n;
      // The origin that was counted last sees the value that all see.
      if (state.steps?.batches.at(-1)?.origin === one.origin)
        must('answers', () =>
          deepStrictEqual(value, valueIn(state), `${name}: its results lead to another value`),
        );
      one.waits = null;
    }
  }
  // Clocks are up to three windows apart. A change of the leader may end a window early, nothing else may.
  const most = 5n * BigInt(Math.floor(now / WINDOW) + 2 + changes);
  if (isLimited && counted > most)
    throw new Violation('limits', `${counted} were counted in place of ${most}`);
}

export interface State {
  readonly keys: Keys;
  readonly value: Value;
}

/** Null: there is no room. `room`: bytes for keys. */
export function taken(
  { keys, value }: State,
  id: string,
  number: number,
  step: Operation,
  time: number,
  room?: number,
) {
  const command = { origin: 'a', id, number, digest: digestOf(step), step };
  return takeKeyed(keys, value, command, time, room);
}

export function says({ keys }: State, id: string, number: number, step: Operation): KeyVerdict | null {
  return verdictOn(keys, { id, number, digest: digestOf(step) });
}

interface Sent {
  readonly id: string;
  readonly number: number;
  readonly step: Add;
}

/** Clients repeat requests late, doubled and with other content, while leaders with other clocks come and go. */
export function repeated(seed: number): void {
  const random = new SeededRandom(seed);
  const room = (2 + random.below(6)) * 28;
  const clocks = [0, 1, 2].map(() => 1_000_000 + random.below(4_000));
  const clients = Array.from({ length: 4 }, (_, at) => ({ at, last: null as Sent | null }));
  const network: Sent[] = [];
  const truth = new Map<string, string>();
  let state: State = { keys: NO_KEYS, value: NOTHING };
  let leader = 0;
  let now = 0;
  for (let round = 0; round < 150; round += 1) {
    now += random.below(600);
    const client = random.pick(clients);
    const { last } = client;
    if (last === null || random.chance(0.4)) {
      const isNew = last === null || random.chance(0.5);
      const id = isNew ? keyBorn(1_000_000 + now, 1_000 * client.at + round) : last.id;
      const step = add(BigInt(1 + random.below(5)), random.chance(0.5) ? BigInt(random.below(200)) : null);
      client.last = { id, number: isNew ? 1 : last.number + 1, step };
    } else if (random.chance(0.1)) network.push({ ...last, step: add(1_000n) });
    if (client.last !== null) network.push(client.last);
    if (random.chance(0.1)) leader = random.below(3);
    const before = state;
    const delivered: Sent[] = [];
    for (let count = random.below(4); count > 0 && network.length > 0; count -= 1) {
      const [one] = network.splice(random.below(network.length), 1);
      if (one === undefined) break;
      delivered.push(one);
      if (says(state, one.id, one.number, one.step) !== null) continue;
      state = taken(state, one.id, one.number, one.step, (clocks[leader] ?? 0) + now, room) ?? state;
    }
    if (random.chance(0.2)) {
      // The vote is lost, and its requests come again.
      state = before;
      network.push(...delivered);
      continue;
    }
    for (const { id, number, digest, type, total } of answersIn(state.keys))
      answeredAs({ id, number, digest }, `${type} ${total}`);
  }

  function answeredAs({ id, number, digest }: KeyUse, answer: string): void {
    const name = `${id}/${number}`;
    const known = truth.get(name);
    if (known !== undefined && known !== `${digest} ${answer}`)
      throw new Violation('keys', `${name} was ${known}, and is ${digest} ${answer}`);
    truth.set(name, `${digest} ${answer}`);
  }
}

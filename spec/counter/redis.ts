/** A model of Redis commands on an integer key, and the equivalent operations on a counter. */

import type { Operation } from '../../src/counter/operation.ts';
import { DELETE } from '../../src/counter/ops/delete.ts';
import { GET } from '../../src/counter/ops/get.ts';
import type { OperationResult } from '../../src/counter/result.ts';
import { apply, type CounterState, valueIn, zero } from '../../src/counter/state/state.ts';
import { type Condition, type Expiry, visibleValue } from '../../src/counter/value.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { Violation } from '../simulation/violation.ts';
import { at, keyed, run, sumBatch } from './batches.ts';
import { PLAIN } from './operations.ts';

/** `PX 100` or `PXAT 1798000000000`. */
type Ending = readonly ['PX' | 'PXAT', number];

export type Command =
  | { readonly name: 'INCRBY'; readonly by: bigint }
  | {
      /** NX and XX follow Valkey. */
      readonly name: 'INCREX';
      readonly by: bigint;
      readonly lower: bigint | null;
      readonly upper: bigint | null;
      readonly saturates: boolean;
      readonly ending: Ending | 'PERSIST' | null;
      readonly isEnx: boolean;
      readonly only: 'NX' | 'XX' | null;
    }
  | {
      /** Always sent with the GET option. */
      readonly name: 'SET';
      readonly to: bigint;
      readonly ending: Ending | 'KEEPTTL' | null;
      readonly only: 'NX' | 'XX' | null;
    }
  | { readonly name: 'DEL' | 'PERSIST' }
  | { readonly name: 'EXPIRE'; readonly ending: Ending; readonly only: keyof typeof EXPIRES_IF };

const NEVER: Expiry = { type: 'never' };
const EXISTS = { NX: ['new'], XX: ['existing'] } as const;
const EXPIRES_IF = {
  '': [],
  NX: ['endless'],
  XX: ['ending'],
  GT: ['sooner'],
  LT: ['later'],
  'XX LT': ['ending', 'later'],
} as const satisfies Record<string, readonly Condition[]>;

function expiryOf([word, time]: Ending, keepsFirst = false): Expiry {
  return { type: word === 'PX' ? 'in' : 'at', time, keepsFirst };
}

export function operationOf(command: Command): Operation {
  switch (command.name) {
    case 'INCRBY':
      return { ...PLAIN, amount: command.by };
    case 'INCREX': {
      const { by: amount, lower: min, upper: max, saturates, ending, isEnx } = command;
      const expiry = ending === 'PERSIST' ? NEVER : ending && expiryOf(ending, isEnx);
      const only = command.only === null ? [] : EXISTS[command.only];
      return { type: 'add', amount, min, max, saturates, limits: [], expiry, only };
    }
    case 'SET': {
      const { to: total, ending } = command;
      const expiry = ending === 'KEEPTTL' ? null : ending === null ? NEVER : expiryOf(ending);
      return { type: 'set', total, expiry, only: command.only === null ? [] : EXISTS[command.only] };
    }
    case 'DEL':
      return DELETE;
    case 'EXPIRE':
      return { type: 'expire', expiry: expiryOf(command.ending), only: EXPIRES_IF[command.only] };
    case 'PERSIST':
      return { type: 'expire', expiry: NEVER, only: ['ending'] };
  }
}

function answerOf({ name }: Command, result: OperationResult): string {
  const isCounted = result.type === 'counted';
  if (name === 'INCRBY') return `${result.value.total}`;
  if (name === 'INCREX') return `${result.value.total} ${isCounted ? result.applied : 0}`;
  if (name === 'SET') return `${result.before} ${isCounted ? 'OK' : null}`;
  return `${name === 'DEL' ? Number(result.before !== null) : Number(isCounted)}`;
}

interface Entry {
  readonly total: bigint;
  readonly ends: number;
}

/** Models Redis 8.8: returns the reply, and the key's state afterward. */
export function runOnModel(
  entry: Entry | null,
  command: Command,
  now: number,
): readonly [string, Entry | null] {
  const { total, ends } = entry ?? { total: 0n, ends: Infinity };
  const at = ([word, time]: Ending) => (word === 'PX' ? now + time : time);
  const isAmiss = 'only' in command && command.only === (entry === null ? 'XX' : 'NX');
  switch (command.name) {
    case 'INCRBY':
      return [`${total + command.by}`, { total: total + command.by, ends }];
    case 'INCREX': {
      const { by, lower, upper, saturates, ending, isEnx } = command;
      const bound = [lower, upper].find((one, side) => {
        return one !== null && (side === 0 ? total + by < one : total + by > one);
      });
      if (isAmiss || (bound != null && !saturates)) return [`${total} 0`, entry];
      const next = bound ?? total + by;
      const isKept = ending === null || (isEnx && ends < Infinity);
      const until = isKept ? ends : ending === 'PERSIST' ? Infinity : at(ending);
      return [`${next} ${next - total}`, { total: next, ends: until }];
    }
    case 'SET': {
      const old = entry === null ? null : total;
      if (isAmiss) return [`${old} null`, entry];
      const { to, ending } = command;
      const until = ending === 'KEEPTTL' ? ends : ending === null ? Infinity : at(ending);
      return [`${old} OK`, { total: to, ends: until }];
    }
    case 'DEL':
      return [entry === null ? '0' : '1', null];
    case 'PERSIST':
      return [ends < Infinity ? '1' : '0', entry && { total, ends: Infinity }];
    case 'EXPIRE': {
      const until = at(command.ending);
      const isTaken = {
        '': true,
        NX: ends === Infinity,
        XX: ends < Infinity,
        GT: until > ends,
        LT: until < ends,
        'XX LT': ends < Infinity && until < ends,
      }[command.only];
      return entry !== null && isTaken ? ['1', { total, ends: until }] : ['0', entry];
    }
  }
}

export function drawCommand(random: SeededRandom, now: number): Command {
  const number = () => BigInt(random.below(12) - 3);
  const ending = (): Ending =>
    random.chance(0.5)
      ? ['PX', random.pick([20, 60, 200])]
      : ['PXAT', now + random.pick([-1_000, 0, 30, 100])];
  const only = random.pick([null, null, 'NX', 'XX'] as const);
  switch (random.pick(['INCRBY', 'INCREX', 'INCREX', 'SET', 'EXPIRE', 'EXPIRE', 'DEL', 'PERSIST'] as const)) {
    case 'INCRBY':
      return { name: 'INCRBY', by: number() };
    case 'INCREX': {
      const lower = random.pick([null, number()]);
      const upper = random.pick([null, (lower ?? 0n) + BigInt(random.below(8))]);
      const ends = random.pick([null, 'PERSIST', ending(), ending()] as const);
      const isEnx = ends !== null && ends !== 'PERSIST' && random.chance(0.5);
      const saturates = random.chance(0.5);
      return { name: 'INCREX', by: number(), lower, upper, saturates, ending: ends, isEnx, only };
    }
    case 'SET':
      return { name: 'SET', to: number(), ending: random.pick([null, 'KEEPTTL', ending()] as const), only };
    case 'EXPIRE': {
      const conditions = ['', 'NX', 'XX', 'GT', 'LT', 'XX LT'] as const;
      return { name: 'EXPIRE', ending: ending(), only: random.pick(conditions) };
    }
    case 'DEL':
      return { name: 'DEL' };
    case 'PERSIST':
      return { name: 'PERSIST' };
  }
}

/** Sends the same random commands to a counter and to the model, and compares their replies and values. */
export function compareWithRedis(seed: number): void {
  const random = new SeededRandom(seed);
  let state: CounterState = zero;
  let entry: Entry | null = null;
  let now = 1_000_000;
  for (let round = 1; round <= 60; round += 1) {
    now += random.below(30);
    if (entry !== null && entry.ends <= now) entry = null;
    const command = drawCommand(random, now);
    const [expected, next]: readonly [string, Entry | null] = runOnModel(entry, command, now);
    const [answer, changed] = runOnCounter(state, command, now, round, random.chance(0.3));
    const { exists, total, ttl } = visibleValue(valueIn(changed), now);
    const left: Entry | null = next !== null && next.ends <= now ? null : next;
    const held = left === null ? 'nothing' : `${left.total} until ${left.ends}`;
    const found = exists ? `${total} until ${ttl?.ends ?? Infinity}` : 'nothing';
    if (answer !== expected || found !== held) {
      const asked = Object.values(command).join(' ');
      throw new Violation('redis', `${asked}: ${answer}, then ${found}; Redis: ${expected}, then ${held}`);
    }
    [state, entry] = [changed, left];
  }
}

function runOnCounter(
  state: CounterState,
  command: Command,
  now: number,
  sequence: number,
  hasKey: boolean,
): readonly [string, CounterState] {
  if (command.name === 'INCRBY' && hasKey) {
    const after = apply(state, sumBatch('a', sequence, command.by), at(now));
    return [`${after.total}`, after];
  }
  const operation = operationOf(command);
  const withKey = keyed(operation, `command ${sequence}`);
  const first = run(state, now, hasKey ? withKey : operation);
  // With a key, check the stored result that a retry gets in a batch with another operation.
  const [result] = (hasKey ? run(first.state, now, withKey, GET) : first).results;
  if (result === undefined || !('value' in result))
    throw new Violation('redis', 'an operation was not applied');
  return [answerOf(command, result), first.state];
}

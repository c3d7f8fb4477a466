/** Encodes steps, idempotency keys, and their records in a state. Decoders throw a MalformedError. */

import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import { HAS_BEFORE, HAS_END, HAS_TOTAL, HEADS, ID_BYTES, pack, unpack } from '../counter/answers.ts';
import type { KeyedOperation, Keys, KeyUse } from '../counter/keys.ts';
import type { KeyOutcome } from '../counter/machine.ts';
import {
  CONDITIONS,
  type Expiry,
  HIGHEST,
  LOWEST,
  type Operation,
  type Period,
  type Spent,
  type Value,
} from '../counter/operation.ts';
import type { AppliedBatch, OperationBatch, OperationRecords } from '../counter/state.ts';
import { MAX_KEYS_BYTES, MAX_TIME_MS, OPERATIONS_PER_BATCH } from '../limits.ts';
import type { NodeCodec } from './node-names.ts';
import { decodeNumber, encodeNumber } from './number.ts';

function encodePeriod(to: ByteWriter, { from, ends }: Period): void {
  to.natural(from);
  to.natural(ends - from);
}

function decodePeriod(from: ByteReader): Period {
  const begin = from.choice(MAX_TIME_MS, 'begin of a window');
  return { from: begin, ends: begin + from.choice(MAX_TIME_MS, 'length of a window') };
}

function encodeSpent(to: ByteWriter, spent: readonly Spent[]): void {
  to.list(spent, (one) => {
    encodePeriod(to, one);
    to.integer(one.amount);
  });
}

function decodeSpent(from: ByteReader): Spent[] {
  return from.list('windows of limits', () => {
    const period = decodePeriod(from);
    const length = period.ends - period.from;
    return { ...period, length, amount: from.integer('amount within a window') };
  });
}

function encodeWindows(to: ByteWriter, { exists, period, spent }: Omit<Value, 'total'>): void {
  to.natural(exists ? 1 : 0);
  to.optional(period, (one) => encodePeriod(to, one));
  encodeSpent(to, spent);
}

function decodeWindows(from: ByteReader): Omit<Value, 'total'> {
  return {
    exists: from.choice(2, 'whether a counter exists') === 1,
    period: from.optional('window of a value', () => decodePeriod(from)),
    spent: decodeSpent(from),
  };
}

export function encodeOperationRecords(to: ByteWriter, records: OperationRecords, nodes: NodeCodec): void {
  encodeWindows(to, records);
  encodeKeys(to, records.keys);
  to.list(records.batches, (batch) => {
    nodes.encode(to, batch.origin);
    encodeAppliedBatch(to, batch);
  });
}

export function decodeOperationRecords(from: ByteReader, nodes: NodeCodec): OperationRecords {
  const { exists, period, spent } = decodeWindows(from);
  return {
    exists,
    period,
    spent,
    keys: decodeKeys(from),
    batches: from.list('batches of steps', () => {
      const origin = nodes.decode(from, 'origin of steps');
      const { number, before, time } = decodeAppliedBatch(from);
      return { origin, number, before, time };
    }),
  };
}

function encodeKeys(to: ByteWriter, { packed, lengths, horizon }: Keys): void {
  to.natural(horizon);
  to.natural(lengths.length);
  to.characters(packed);
}

function decodeKeys(from: ByteReader): Keys {
  const horizon = from.natural('horizon of keys');
  const count = from.length('keys');
  const begin = from.position;
  const lengths: number[] = [];
  while (lengths.length < count) lengths.push(skipAnswer(from));
  return { packed: from.last(from.position - begin), lengths, horizon };
}

/** Checks a packed answer, and returns its bytes. */
function skipAnswer(from: ByteReader): number {
  const begin = from.skip(ID_BYTES, 'key');
  from.natural('number of a key');
  from.natural('digest of a step');
  const head = from.choice(HEADS, 'answer to a key');
  from.natural('age of a key');
  if (head & HAS_TOTAL) from.skipInteger('total of a key');
  if (head & HAS_BEFORE) from.skipInteger('amount of a key');
  if (head & HAS_END) from.natural('end of a window');
  const bytes = from.position - begin;
  if (bytes > MAX_KEYS_BYTES)
    throw new MalformedError('answer to a key', `at most ${MAX_KEYS_BYTES} bytes`, bytes);
  return bytes;
}

function encodeKey(to: ByteWriter, { id, number, digest }: KeyUse): void {
  to.characters(id);
  to.natural(number);
  to.natural(digest);
}

function decodeKey(from: ByteReader): KeyUse {
  return {
    id: from.characters(ID_BYTES, 'key'),
    number: from.natural('number of a key'),
    digest: from.natural('digest of a step'),
  };
}

export function encodeKeyedStep(to: ByteWriter, command: KeyedOperation, nodes: NodeCodec): void {
  nodes.encode(to, command.origin);
  encodeKey(to, command);
  encodeOperation(to, command.step);
}

export function decodeKeyedStep(from: ByteReader, nodes: NodeCodec): KeyedOperation {
  const origin = nodes.decode(from, 'origin of a keyed step');
  const { id, number, digest } = decodeKey(from);
  return { id, number, digest, origin, step: decodeOperation(from) };
}

const VERDICTS = ['answered', 'other content', 'superseded', 'too old', 'no room'] as const;

export function encodeKeyOutcome(to: ByteWriter, outcome: KeyOutcome): void {
  const { verdict } = outcome;
  encodeKey(to, outcome);
  to.natural(VERDICTS.indexOf(verdict.type));
  if (verdict.type === 'answered') to.characters(pack(verdict.answer));
}

export function decodeKeyOutcome(from: ByteReader): KeyOutcome {
  const { id, number, digest } = decodeKey(from);
  const type = VERDICTS[from.choice(VERDICTS.length, 'verdict on a key')] ?? 'answered';
  return {
    id,
    number,
    digest,
    verdict: type === 'answered' ? { type, answer: unpack(from.last(skipAnswer(from))) } : { type },
  };
}

export function encodeAppliedBatch(to: ByteWriter, { number, before, time }: AppliedBatch): void {
  encodeNumber(to, number);
  to.integer(before.total);
  encodeWindows(to, before);
  to.natural(time);
}

export function decodeAppliedBatch(from: ByteReader): AppliedBatch {
  const number = decodeNumber(from);
  const total = from.integer('total before steps');
  const { exists, period, spent } = decodeWindows(from);
  return { number, before: { total, exists, period, spent }, time: from.natural('time of steps') };
}

const EXPIRIES = ['never', 'in', 'at', 'window'] as const;

function encodeExpiry(to: ByteWriter, expiry: Expiry): void {
  to.natural(EXPIRIES.indexOf(expiry.type));
  if (expiry.type === 'never') return;
  to.natural(expiry.time);
  if (expiry.type !== 'window') to.natural(expiry.keepsFirst ? 1 : 0);
}

function decodeExpiry(from: ByteReader): Expiry {
  const type = EXPIRIES[from.choice(EXPIRIES.length, 'expiry of a step')] ?? 'never';
  if (type === 'never') return { type };
  const time = from.choice(MAX_TIME_MS, 'time of an expiry');
  if (type === 'window') return { type, time };
  return { type, time, keepsFirst: from.choice(2, 'whether the first expiry stays') === 1 };
}

/** INT64_ADD has the bounds of every Redis INCR. They are implied, because integers of that size are slow to encode. */
const [SET, ADD, SATURATING_ADD, INT64_ADD] = [0, 1, 2, 3];

function typeOf(step: Operation): number {
  if (step.type === 'set') return SET;
  if (step.saturates) return SATURATING_ADD;
  return step.min === LOWEST && step.max === HIGHEST ? INT64_ADD : ADD;
}

function encodeOperation(to: ByteWriter, step: Operation): void {
  const type = typeOf(step);
  to.natural(type);
  to.optional(step.expiry, (expiry) => encodeExpiry(to, expiry));
  to.list(step.only, (condition) => to.natural(CONDITIONS.indexOf(condition)));
  if (step.type === 'set') {
    to.optional(step.total, (total) => to.integer(total));
    encodeSpent(to, step.spent ?? []);
    return;
  }
  to.integer(step.amount);
  if (type !== INT64_ADD) {
    to.optional(step.min, (bound) => to.integer(bound));
    to.optional(step.max, (bound) => to.integer(bound));
  }
  to.list(step.limits, ({ max, window }) => {
    to.integer(max);
    to.natural(window);
  });
  to.natural(step.times ?? 1);
}

function decodeOperation(from: ByteReader): Operation {
  const type = from.choice(4, 'type of a step');
  const expiry = from.optional('expiry of a step', () => decodeExpiry(from));
  const only = from.list('conditions of a step', () => {
    return CONDITIONS[from.choice(CONDITIONS.length, 'condition of a step')] ?? 'new';
  });
  if (type === SET) {
    const total = from.optional('total of a step', () => from.integer('total of a step'));
    const spent = decodeSpent(from);
    return spent.length === 0
      ? { type: 'set', expiry, only, total }
      : { type: 'set', expiry, only, total, spent };
  }
  const add: Operation = {
    type: 'add',
    expiry,
    only,
    saturates: type === SATURATING_ADD,
    amount: from.integer('amount of a step'),
    min:
      type === INT64_ADD
        ? LOWEST
        : from.optional('lower bound of a step', () => from.integer('lower bound of a step')),
    max:
      type === INT64_ADD
        ? HIGHEST
        : from.optional('upper bound of a step', () => from.integer('upper bound of a step')),
    limits: from.list('limits of a step', () => ({
      max: from.integer('limit of a step'),
      window: from.choice(MAX_TIME_MS, 'window of a limit'),
    })),
  };
  const times = from.natural('repetitions of a step');
  return times > 1 ? { ...add, times } : add;
}

export function encodeOperationBatch(
  to: ByteWriter,
  { origin, number, steps }: OperationBatch,
  nodes: NodeCodec,
): void {
  nodes.encode(to, origin);
  encodeNumber(to, number);
  to.list(steps, (step) => encodeOperation(to, step));
}

export function decodeOperationBatch(from: ByteReader, nodes: NodeCodec): OperationBatch {
  const origin = nodes.decode(from, 'origin of steps');
  const number = decodeNumber(from);
  const steps = from.list('steps', () => decodeOperation(from));
  if (steps.length > OPERATIONS_PER_BATCH)
    throw new MalformedError('steps', `at most ${OPERATIONS_PER_BATCH}`, steps.length);
  return { origin, number, steps };
}

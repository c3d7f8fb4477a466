/** Encodes steps, idempotency keys, and what both leave in a state. Decoders throw a MalformedError. */
import type { KeptAnswer, KeyedStep, Keys, KeyUse } from '../counter/keys.ts';
import type { KeyOutcome } from '../counter/machine.ts';
import type { CountedSteps, StepBatch, StepRecords } from '../counter/state.ts';
import { CONDITIONS, type Expiry, type Period, type Step, type Value } from '../counter/steps.ts';
import { MAX_TIME_MS, STEPS_A_BATCH } from '../limits.ts';
import type { ByteReader, ByteWriter } from './bytes.ts';
import { MalformedError } from './malformed.ts';
import type { NodeNames } from './node-list.ts';
import { decodeNumber, encodeNumber } from './number.ts';

function encodePeriod(to: ByteWriter, { from, ends }: Period): void {
  to.natural(from);
  to.natural(ends - from);
}

function decodePeriod(from: ByteReader): Period {
  const begin = from.choice(MAX_TIME_MS, 'begin of a window');
  return { from: begin, ends: begin + from.choice(MAX_TIME_MS, 'length of a window') };
}

function encodeWindows(to: ByteWriter, { exists, period, spent }: Omit<Value, 'total'>): void {
  to.natural(exists ? 1 : 0);
  to.optional(period, (one) => encodePeriod(to, one));
  to.list(spent, (one) => {
    encodePeriod(to, one);
    to.integer(one.amount);
  });
}

function decodeWindows(from: ByteReader): Omit<Value, 'total'> {
  return {
    exists: from.choice(2, 'whether a counter exists') === 1,
    period: from.optional('window of a value', () => decodePeriod(from)),
    spent: from.list('windows of limits', () => {
      const period = decodePeriod(from);
      const length = period.ends - period.from;
      return { ...period, length, amount: from.integer('amount within a window') };
    }),
  };
}

export function encodeStepRecords(to: ByteWriter, records: StepRecords, nodes: NodeNames): void {
  encodeWindows(to, records);
  to.natural(records.keys.horizon);
  to.natural(records.keys.kept.length);
  for (const answer of records.keys.kept) encodeAnswer(to, answer);
  to.list(records.batches, (batch) => {
    nodes.encode(to, batch.origin);
    encodeCountedSteps(to, batch);
  });
}

export function decodeStepRecords(from: ByteReader, nodes: NodeNames): StepRecords {
  const { exists, period, spent } = decodeWindows(from);
  return {
    exists,
    period,
    spent,
    keys: decodeKeys(from),
    batches: from.list('batches of steps', () => ({
      origin: nodes.decode(from, 'origin of steps'),
      ...decodeCountedSteps(from),
    })),
  };
}

function decodeKeys(from: ByteReader): Keys {
  const horizon = from.natural('horizon of keys');
  const count = from.length('keys');
  const begin = from.position;
  const kept: KeptAnswer[] = [];
  while (kept.length < count) kept.push(decodeAnswer(from));
  return { kept, horizon, bytes: from.position - begin };
}

const ANSWERS = ['counted', 'out of bounds', 'not met', 'too many windows', 'too large'] as const;

/** A state has hundreds of them, so they are short: which parts follow is in the same byte as the type. */
function encodeAnswer(to: ByteWriter, answer: KeptAnswer): void {
  const { type, before, total, ends } = answer;
  const parts = (before === null ? 0 : 1) + (total === null ? 0 : 2) + (ends === null ? 0 : 4);
  encodeKey(to, answer);
  to.natural(8 * ANSWERS.indexOf(type) + parts);
  to.natural(answer.age);
  if (total !== null) to.integer(total);
  if (before !== null) to.integer((total ?? 0n) - before);
  if (ends !== null) to.natural(ends);
}

function decodeAnswer(from: ByteReader): KeptAnswer {
  const { id, number, digest } = decodeKey(from);
  const head = from.choice(8 * ANSWERS.length, 'answer to a key');
  const type = ANSWERS[Math.floor(head / 8)] ?? 'counted';
  const age = from.natural('age of a key');
  const total = (head & 2) === 0 ? null : from.integer('total of a key');
  const before = (head & 1) === 0 ? null : (total ?? 0n) - from.integer('amount of a key');
  const ends = (head & 4) === 0 ? null : from.natural('end of a window');
  return { id, number, digest, age, type, before, total, ends };
}

function encodeKey(to: ByteWriter, { id, number, digest }: KeyUse): void {
  to.characters(id);
  to.natural(number);
  to.natural(digest);
}

function decodeKey(from: ByteReader): KeyUse {
  return {
    id: from.characters(16, 'key'),
    number: from.natural('number of a key'),
    digest: from.natural('digest of a step'),
  };
}

export function encodeKeyedStep(to: ByteWriter, command: KeyedStep, nodes: NodeNames): void {
  nodes.encode(to, command.origin);
  encodeKey(to, command);
  encodeStep(to, command.step);
}

export function decodeKeyedStep(from: ByteReader, nodes: NodeNames): KeyedStep {
  const origin = nodes.decode(from, 'origin of a keyed step');
  const { id, number, digest } = decodeKey(from);
  return { id, number, digest, origin, step: decodeStep(from) };
}

const VERDICTS = ['answered', 'other content', 'superseded', 'too old', 'no room'] as const;

export function encodeKeyOutcome(to: ByteWriter, outcome: KeyOutcome): void {
  const { verdict } = outcome;
  encodeKey(to, outcome);
  to.natural(VERDICTS.indexOf(verdict.type));
  if (verdict.type === 'answered') encodeAnswer(to, verdict.answer);
}

export function decodeKeyOutcome(from: ByteReader): KeyOutcome {
  const { id, number, digest } = decodeKey(from);
  const type = VERDICTS[from.choice(VERDICTS.length, 'verdict on a key')] ?? 'answered';
  return {
    id,
    number,
    digest,
    verdict: type === 'answered' ? { type, answer: decodeAnswer(from) } : { type },
  };
}

export function encodeCountedSteps(to: ByteWriter, { number, before, time }: CountedSteps): void {
  encodeNumber(to, number);
  to.integer(before.total);
  encodeWindows(to, before);
  to.natural(time);
}

export function decodeCountedSteps(from: ByteReader): CountedSteps {
  const number = decodeNumber(from);
  const total = from.integer('total before steps');
  return { number, before: { total, ...decodeWindows(from) }, time: from.natural('time of steps') };
}

const EXPIRIES = ['never', 'in', 'at'] as const;

function encodeExpiry(to: ByteWriter, expiry: Expiry): void {
  to.natural(EXPIRIES.indexOf(expiry.type));
  if (expiry.type === 'never') return;
  to.natural(expiry.time);
  to.natural(expiry.keepsFirst ? 1 : 0);
}

function decodeExpiry(from: ByteReader): Expiry {
  const type = EXPIRIES[from.choice(EXPIRIES.length, 'expiry of a step')] ?? 'never';
  if (type === 'never') return { type };
  const time = from.choice(MAX_TIME_MS, 'time of an expiry');
  return { type, time, keepsFirst: from.choice(2, 'whether the first expiry stays') === 1 };
}

const [SET, ADD, SATURATING_ADD] = [0, 1, 2];

function encodeStep(to: ByteWriter, step: Step): void {
  to.natural(step.type === 'set' ? SET : step.saturates ? SATURATING_ADD : ADD);
  to.optional(step.expiry, (expiry) => encodeExpiry(to, expiry));
  to.list(step.only, (condition) => to.natural(CONDITIONS.indexOf(condition)));
  if (step.type === 'set') {
    to.optional(step.total, (total) => to.integer(total));
    return;
  }
  to.integer(step.amount);
  to.optional(step.min, (bound) => to.integer(bound));
  to.optional(step.max, (bound) => to.integer(bound));
  to.list(step.limits, ({ max, window }) => {
    to.integer(max);
    to.natural(window);
  });
}

function decodeStep(from: ByteReader): Step {
  const type = from.choice(3, 'type of a step');
  const expiry = from.optional('expiry of a step', () => decodeExpiry(from));
  const only = from.list('conditions of a step', () => {
    return CONDITIONS[from.choice(CONDITIONS.length, 'condition of a step')] ?? 'new';
  });
  if (type === SET) {
    const total = from.optional('total of a step', () => from.integer('total of a step'));
    return { type: 'set', expiry, only, total };
  }
  return {
    type: 'add',
    expiry,
    only,
    saturates: type === SATURATING_ADD,
    amount: from.integer('amount of a step'),
    min: from.optional('lower bound of a step', () => from.integer('lower bound of a step')),
    max: from.optional('upper bound of a step', () => from.integer('upper bound of a step')),
    limits: from.list('limits of a step', () => ({
      max: from.integer('limit of a step'),
      window: from.choice(MAX_TIME_MS, 'window of a limit'),
    })),
  };
}

export function encodeStepBatch(
  to: ByteWriter,
  { origin, number, steps }: StepBatch,
  nodes: NodeNames,
): void {
  nodes.encode(to, origin);
  encodeNumber(to, number);
  to.list(steps, (step) => encodeStep(to, step));
}

export function decodeStepBatch(from: ByteReader, nodes: NodeNames): StepBatch {
  const origin = nodes.decode(from, 'origin of steps');
  const number = decodeNumber(from);
  const steps = from.list('steps', () => decodeStep(from));
  if (steps.length > STEPS_A_BATCH)
    throw new MalformedError('steps', `at most ${STEPS_A_BATCH}`, steps.length);
  return { origin, number, steps };
}

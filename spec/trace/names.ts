/** Parses the string formats of `src/service/trace/events.ts`. */

import type { Ballot, VoteId } from '../../src/consensus/paxos/ballot.ts';
import type { Acks } from '../../src/consensus/register/acks.ts';
import { ID_LENGTH } from '../../src/consensus/register/recent-entries.ts';
import type { BatchNumber } from '../../src/consensus/register/state.ts';
import type { BatchedOperation } from '../../src/counter/operation.ts';
import { type AcksText, ballotText, idText } from '../../src/service/trace/events.ts';
import { RuleViolation } from './violation.ts';

/** A vote as it appears in an event. */
export interface Voted extends VoteId {
  /** Without the digest. */
  readonly name: string;
  readonly digest: string | null;
}

export interface Part {
  readonly number: BatchNumber;
  readonly amount: bigint;
}

/** `3.1.NODE`, or `2:3.1.NODE` in the second epoch. */
export function ballotOf(text: string): Ballot {
  const first = text.indexOf('.');
  const second = text.indexOf('.', first + 1);
  const colon = text.lastIndexOf(':', first);
  return {
    epoch: colon < 0 ? 1 : naturalOf(text.slice(0, colon)),
    term: naturalOf(text.slice(colon + 1, first)),
    round: naturalOf(text.slice(first + 1, second)),
    node: text.slice(second + 1),
  };
}

/** A ballot or a vote ID, for a report. */
export function nameOf(one: Ballot | VoteId | null): string {
  if (one === null) return 'none';
  return 'slot' in one ? idText(one) : ballotText(one);
}

export function acksOf({ acks, horizon, floor, closed: times }: AcksText): Acks {
  const origins = acks.map(sentOf).map(({ origin, number }) => ({ origin, number }));
  const closed = times.map((text) => {
    const [era = 0, time = 0] = text.split(' ').map(Number);
    return { era, time };
  });
  return { origins, horizon, floor: votedOrNone(floor), closed };
}

export function ballotOrNone(text: string | null): Ballot | null {
  return text === null ? null : ballotOf(text);
}

/** `3.0.NODE/5#DIGEST`, or an ID without the digest. */
export function votedOf(text: string): Voted {
  const hash = text.lastIndexOf('#');
  const name = hash < 0 ? text : text.slice(0, hash);
  const slash = name.lastIndexOf('/');
  return {
    name,
    digest: hash < 0 ? null : text.slice(hash + 1),
    ballot: ballotOf(name.slice(0, slash)),
    slot: naturalOf(name.slice(slash + 1)),
  };
}

export function votedOrNone(text: string | null): Voted | null {
  return text === null ? null : votedOf(text);
}

/** A row as it appears in an event. */
export interface Stamped {
  readonly text: string;
  readonly id: string;
  readonly stamp: Voted;
  readonly expiresAt: number;
}

/** The entry ID of `ID 3.0.NODE/5 1700000000000 DIGEST`, or of just `ID`. */
export function entryIdOf(text: string): string {
  return text.slice(0, ID_LENGTH);
}

/** `ID 3.0.NODE/5 1700000000000 DIGEST` */
export function stampedOf(text: string): Stamped {
  const [stamp = '', expiresAt = ''] = text.slice(ID_LENGTH + 1).split(' ');
  return { text, id: entryIdOf(text), stamp: votedOf(stamp), expiresAt: naturalOf(expiresAt) };
}

/** `1.7` */
export function numberOf(text: string): BatchNumber {
  const dot = text.indexOf('.');
  return { incarnation: naturalOf(text.slice(0, dot)), sequence: naturalOf(text.slice(dot + 1)) };
}

/** `1.7+100` */
export function partOf(text: string): Part {
  const plus = text.indexOf('+');
  return { number: numberOf(text.slice(0, plus)), amount: amountOf(text.slice(plus + 1)) };
}

/** Parses `10.0.0.1 1.7+100` (a sum) or `10.0.0.1 1.8` (a batch of operations, whose amount is null). */
export function sentOf(text: string): {
  readonly origin: string;
  readonly number: BatchNumber;
  readonly amount: bigint | null;
} {
  const space = text.indexOf(' ');
  const origin = text.slice(0, space);
  const name = text.slice(space + 1);
  return name.includes('+') ? { origin, ...partOf(name) } : { origin, number: numberOf(name), amount: null };
}

/** The inverse of `operationsText`. */
export function operationsOf(text: string): BatchedOperation[] {
  const revive = (key: string, value: unknown) => {
    if (key === 'expiry' && (value as { type: string } | null)?.type === 'window')
      return { ...(value as object), type: 'lifetime' };
    if (value instanceof Object && 'period' in value) {
      const { period, ...rest } = value;
      return { ...rest, ttl: period };
    }
    if (key === 'plan') return value;
    if (value === 'Infinity') return Infinity;
    return typeof value === 'string' && /^-?\d+n$/.test(value) ? BigInt(value.slice(0, -1)) : value;
  };
  return JSON.parse(text, revive) as BatchedOperation[];
}

export function amountOf(text: string): bigint {
  if (!/^-?(\d+|0x[\da-f]+)$/.test(text)) throw new RuleViolation('well-formed', `${text} is not an amount`);
  return text.startsWith('-') ? -BigInt(text.slice(1)) : BigInt(text);
}

function naturalOf(text: string): number {
  const value = Number(text);
  if (text === '' || !Number.isSafeInteger(value))
    throw new RuleViolation('well-formed', `${text} is not a number`);
  return value;
}

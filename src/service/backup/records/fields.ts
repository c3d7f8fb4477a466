/** The schemas and conversions of the fields that counters and entries share. */

import * as z from 'zod';
import {
  MAX_ASSIGNMENT_BYTES,
  MAX_CALENDAR_BYTES,
  MAX_DIGITS,
  MAX_KEPT_PERIODS,
  MAX_KEY_BYTES,
  MAX_NAME_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_PLAN_NAME_BYTES,
  MAX_TIME_MS,
  MAX_WINDOW_MS,
} from '../../../base/limits.ts';
import { NO_EXPIRY } from '../../../counter/accounts/credits.ts';
import { DIGEST_LENGTH } from '../../../counter/entries/digest.ts';
import { CALENDAR_UNITS } from '../../../counter/limits/calendar.ts';
import { YEAR_10000 } from '../../../counter/policy/syntax.ts';

/** Decimal digits in a restored value. A total can have a few more digits than the largest increment. */
export const MAX_IMPORT_DIGITS = MAX_DIGITS + 20;
/** Decimal digits in a restored sum of amounts, such as a group of holds. A bucket also multiplies it by its period. */
export const MAX_IMPORT_SUM_DIGITS = MAX_OPERATION_DIGITS + 22;

export const Name = z
  .string()
  .refine(
    (name) => name !== '' && Buffer.byteLength(name) <= MAX_NAME_BYTES && name.isWellFormed(),
    `expected a counter name of 1 to ${MAX_NAME_BYTES} bytes`,
  );

export const digits = (sign: string, max: number) =>
  z.string().regex(new RegExp(`^${sign}[0-9]{1,${max}}$`), `expected up to ${max} decimal digits`);
export const positive = (max: number) =>
  z
    .string()
    .regex(new RegExp(`^[1-9][0-9]{0,${max - 1}}$`), `expected a positive number of up to ${max} digits`);

export const Total = digits('-?', MAX_IMPORT_DIGITS);
export const Amount = digits('-?', MAX_OPERATION_DIGITS);
export const Sum = digits('', MAX_IMPORT_SUM_DIGITS);
export const SignedSum = digits('-?', MAX_IMPORT_SUM_DIGITS);
export const Rate = positive(MAX_OPERATION_DIGITS);
/** Milliseconds since 1970. Peers and the store reject later times. */
export const Time = z.int().min(0).lt(MAX_TIME_MS);
/** Milliseconds. */
export const Length = z.int().min(1).max(MAX_WINDOW_MS);
export const Tag = z.int().min(1);
/** It must remain a safe integer when it is incremented. */
export const Generation = Time;
/** The zone isn't looked up, because a node with older time zone data must still restore the counter. */
export const Calendar = z
  .string()
  .max(MAX_CALENDAR_BYTES)
  .regex(
    new RegExp(`^(${CALENDAR_UNITS.join('|')})/([0-9]{1,2}/[A-Za-z0-9_+/-]+|@[0-9]{1,15}/UTC)$`),
    'expected a calendar like month/1/Europe/Berlin',
  );
export const Periods = z.int().min(1).max(MAX_KEPT_PERIODS);
export const Percent = z.int().min(1);
export const textOfAtMost = (bytes: number, what: string) =>
  z
    .string()
    .refine(
      (text) => text !== '' && Buffer.byteLength(text) <= bytes && text.isWellFormed(),
      `expected ${what} of 1 to ${bytes} bytes`,
    );
/** It isn't checked against the policies, which may differ from those of the cluster that wrote the backup. */
export const Assignment = textOfAtMost(MAX_ASSIGNMENT_BYTES, 'an assignment');
export const HoldId = textOfAtMost(MAX_KEY_BYTES, 'a hold ID');
/** A listing shows these in RFC 3339. */
export const ShownTime = Time.lt(YEAR_10000);
export const PlanName = z
  .string()
  .regex(new RegExp(`^[\\w.-]{1,${MAX_PLAN_NAME_BYTES}}$`), 'expected the name of a plan');
export const Digest = z.string().regex(new RegExp(`^[\\w-]{${DIGEST_LENGTH}}$`), 'expected a digest');

/** Checks the length before the elements, so that hostile input cannot make a schema collect a million issues. */
export function arrayOfAtMost<T extends z.ZodType>(length: number, element: T) {
  return z
    .custom<unknown>(
      (array) => Array.isArray(array) && array.length <= length,
      `expected an array of up to ${length} elements`,
    )
    .pipe(z.array(element).max(length));
}

export function areDistinct(values: readonly unknown[]): boolean {
  return new Set(values).size === values.length;
}

/** A Redis TTL can end after the last time that a record can have. */
export function timeOf(time: number): number {
  return Math.min(time, MAX_TIME_MS - 1);
}

export function expiryRecordOf(expires: number): { expiresAt?: number } {
  return expires === NO_EXPIRY ? {} : { expiresAt: expires };
}

export const textOf = (integer: bigint | null) => (integer === null ? null : `${integer}`);
export const integerOf = (text: string | null) => (text === null ? null : BigInt(text));

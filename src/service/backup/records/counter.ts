/** The record of a counter: its schema, and how it converts to and from a value. */

import * as z from 'zod';
import {
  MAX_EXPIRING_GROUPS,
  MAX_LINES,
  MAX_METERS,
  MAX_STORED_GRANTS,
  MAX_STORED_METERS,
  MAX_TIME_MS,
  MAX_WINDOW_MS,
} from '../../../base/limits.ts';
import { type Account, MAX_STORED_RUNS, NO_EXPIRY } from '../../../counter/accounts/credits.ts';
import { type Ledger, PAYERS } from '../../../counter/accounts/ledger.ts';
import type { HoldGroup, Holds } from '../../../counter/holds/hold-groups.ts';
import { type Meter, PERIOD_STATUSES, restoredMeter } from '../../../counter/limits/meters.ts';
import { NO_ASSIGNMENT } from '../../../counter/limits/policy.ts';
import { type Value, valueWith } from '../../../counter/value.ts';
import {
  Assignment,
  areDistinct,
  arrayOfAtMost,
  Calendar,
  expiryRecordOf,
  Generation,
  integerOf,
  Length,
  MAX_IMPORT_SUM_DIGITS,
  Name,
  Periods,
  PlanName,
  positive,
  Rate,
  ShownTime,
  SignedSum,
  Sum,
  Tag,
  Time,
  Total,
  textOf,
  timeOf,
} from './fields.ts';

const LedgerRecord = z.strictObject({
  allowance: Sum,
  overage: Sum.optional(),
  waived: Sum,
  lines: arrayOfAtMost(
    MAX_LINES,
    z.strictObject({ plan: PlanName, included: SignedSum, credited: SignedSum, over: SignedSum }),
  ).refine((lines) => areDistinct(lines.map(({ plan }) => plan)), 'expected no duplicate plans'),
});

const AccountRecord = z
  .strictObject({
    grants: arrayOfAtMost(
      MAX_STORED_GRANTS,
      z.strictObject({
        /** 0 only in a response, which merges the grants. */
        tag: z.int().min(0),
        /** Omitted if it never expires. */
        expiresAt: ShownTime.optional(),
        amount: Sum,
        used: Sum,
        revoked: Sum,
        taken: Sum.nullable(),
      }),
    )
      .refine((grants) => areDistinct(grants.map(({ tag }) => tag)), 'expected no duplicate tags')
      .refine(
        (grants) =>
          grants.every(
            (one, at) => at === 0 || (one.expiresAt ?? NO_EXPIRY) >= (grants[at - 1]?.expiresAt ?? NO_EXPIRY),
          ),
        'expected grants in order of expiry',
      ),
    runs: arrayOfAtMost(
      MAX_STORED_RUNS,
      z.strictObject({
        plan: PlanName,
        payer: z.enum(PAYERS),
        grant: Tag.optional(),
        amount: positive(MAX_IMPORT_SUM_DIGITS),
      }),
    ),
    forgottenUntil: Time.optional(),
  })
  .refine(
    ({ grants, runs }) => {
      const unpaid = new Map(grants.map(({ tag, used }) => [tag, BigInt(used)]));
      for (const { payer, grant = -1, amount } of runs)
        if (payer === 'credited' || grant > 0)
          unpaid.set(grant, payer === 'credited' ? (unpaid.get(grant) ?? 0n) - BigInt(amount) : -1n);
      return unpaid.values().every((left) => left >= 0n) && grants.length + runs.length > 0;
    },
    {
      error: 'expected grants or runs, and no more credited runs than their grants have used',
      when: ({ issues }) => issues.length === 0,
    },
  );

const MeterRecord = z.union([
  z
    .strictObject({ window: Length, used: Sum, resetsAt: Time, tag: Tag.optional() })
    .refine(({ window, resetsAt }) => resetsAt >= window, 'expected a window that starts after 1970'),
  z
    .strictObject({
      calendar: Calendar,
      used: SignedSum,
      startedAt: Time,
      resetsAt: Time,
      tag: Tag.optional(),
      history: z.strictObject({ periods: Periods, status: z.enum(PERIOD_STATUSES) }).optional(),
      ledger: LedgerRecord.optional(),
      planned: z.literal(true).optional(),
      /** See `labeled` in convert.ts. */
      unlabeled: z.literal(true).optional(),
    })
    .refine(
      ({ history, ledger, planned, used }) => (history === undefined ? !ledger && used[0] !== '-' : !planned),
      'expected a ledger or a negative usage only with history, and planned only without it',
    )
    .refine(
      ({ startedAt, resetsAt }) => startedAt <= resetsAt,
      'expected a window that does not end before it starts',
    )
    .refine(
      ({ startedAt, resetsAt, history }) =>
        history === undefined || (startedAt < resetsAt && resetsAt < MAX_TIME_MS / 2),
      'expected a period that ends after it starts, and in time to be dropped',
    ),
  z.strictObject({
    bucket: Length,
    rate: Rate,
    debt: Sum,
    overflow: Sum.optional(),
    updatedAt: Time.lt(MAX_TIME_MS - MAX_WINDOW_MS),
    tag: Tag.optional(),
  }),
]);
type MeterRecord = z.infer<typeof MeterRecord>;
export type PeriodRecord = Extract<MeterRecord, { calendar: string }>;

/** Whether the meter is kept even if its counter doesn't exist: it has history, or marks the end of a period. */
function outlivesValue(one: MeterRecord): boolean {
  return 'calendar' in one && (one.startedAt === one.resetsAt || one.history !== undefined);
}

export function withoutClosedPeriods(limits: readonly MeterRecord[]): MeterRecord[] {
  return limits.filter((one) => !('calendar' in one) || (one.history?.status ?? 'open') === 'open');
}

export function hasHistory(one: MeterRecord): boolean {
  return 'history' in one;
}

function identityOf(one: MeterRecord): string {
  return 'window' in one ? `window ${one.window}` : 'bucket' in one ? `bucket ${one.bucket}` : one.calendar;
}

/** An amount that holds reserve in one of the counter's limits or, if `prepaid`, have taken from a token bucket. */
const ShareRecord = z.strictObject({
  tag: Tag,
  amount: positive(MAX_IMPORT_SUM_DIGITS),
  prepaid: z.literal(true).optional(),
});

const GroupRecord = z.strictObject({
  /** 0 only in a response, which merges the groups. */
  tag: z.int().min(0),
  expiresAt: Time.min(1),
  count: z
    .int()
    .min(1)
    .lt(MAX_TIME_MS / MAX_EXPIRING_GROUPS),
  /** The totals of the positive and of the negative holds, without a sign. */
  up: Sum,
  down: Sum,
  limits: arrayOfAtMost(MAX_STORED_METERS + MAX_METERS, ShareRecord)
    .refine(
      (limits) => areDistinct(limits.map(({ tag, prepaid }) => (prepaid ? -tag : tag))),
      'expected no duplicate tags',
    )
    .optional(),
});

export const VALUE_FIELDS = {
  /** Null if the counter doesn't exist, but has holds, history, credits, a closed meter or an assignment. */
  value: Total.nullable(),
  expiresAt: Time.optional(),
  expiry: z.enum(['idle', 'bucket']).optional(),
  /** By how many milliseconds limits and holds have extended an `idle` TTL. */
  extension: Time.optional(),
  limits: arrayOfAtMost(MAX_STORED_METERS, MeterRecord)
    .refine(
      (limits) => limits.filter((one) => !hasHistory(one)).length <= MAX_METERS,
      `expected an array of up to ${MAX_METERS} elements, besides periods with history`,
    )
    .refine(
      (limits) => areDistinct(withoutClosedPeriods(limits).map(identityOf)),
      'expected no duplicate windows',
    )
    .refine((limits) => areDistinct(limits.flatMap(({ tag }) => tag ?? [])), 'expected no duplicate tags')
    .optional(),
  holds: z
    .strictObject({
      generation: Generation,
      groups: arrayOfAtMost(MAX_EXPIRING_GROUPS, GroupRecord)
        .refine((groups) => groups.length > 0, 'expected at least one group')
        .refine(
          (groups) => groups.every(({ expiresAt }, at) => expiresAt > (groups[at - 1]?.expiresAt ?? -1)),
          'expected groups in ascending order of expiry',
        )
        .refine((groups) => areDistinct(groups.map(({ tag }) => tag)), 'expected no duplicate tags'),
    })
    .optional(),
  account: AccountRecord.optional(),
};
type ValueRecord = z.infer<z.ZodObject<typeof VALUE_FIELDS>>;

export function checkValue(record: ValueRecord, context: z.RefinementCtx): void {
  const { expiresAt, expiry, extension = 0, limits = [], holds } = record;
  const fail = (field: string, message: string) =>
    context.addIssue({ code: 'custom', path: [field], message });
  if (expiry !== undefined && expiresAt === undefined) fail('expiry', 'expected expiresAt as well');
  if (extension > (expiry === 'idle' ? (expiresAt ?? 0) : 0))
    fail('extension', 'expected a part of an idle TTL');
  const isKnown = ({ tag }: { readonly tag: number }) => limits.some((meter) => meter.tag === tag);
  if (holds?.groups.some((group) => group.limits?.every(isKnown) === false))
    fail('holds', "expected only tags of the counter's limits");
}

/** Whether a counter with this record differs from one that was never written. */
export function hasState({
  value,
  holds,
  account,
  assignment,
  limits = [],
}: ValueRecord & { assignment?: string | undefined }): boolean {
  return value !== null || (holds ?? account ?? assignment) !== undefined || limits.some(outlivesValue);
}

/** Strict, because ignoring a field from a later version would silently lose state. */
export const CounterRecord = z
  .strictObject({ name: Name, ...VALUE_FIELDS, assignment: Assignment.optional() })
  .superRefine(checkValue)
  .refine(hasState, 'expected a value or holds')
  .refine(
    ({ holds, account }) =>
      [...(holds?.groups ?? []), ...(account?.grants ?? [])].every(({ tag }) => tag > 0),
    'expected positive tags',
  );
export type CounterRecord = z.infer<typeof CounterRecord>;

/** Equal values give equal records. */
export function recordOf(name: string, value: Value, assignment = NO_ASSIGNMENT): CounterRecord {
  const record: CounterRecord = { name, ...valueRecordOf(value) };
  if (assignment !== NO_ASSIGNMENT) record.assignment = assignment;
  return record;
}

export function valueRecordOf({ total, exists, ttl, meters, holds, account }: Value): ValueRecord {
  const record: ValueRecord = { value: exists ? `${total}` : null };
  if (ttl !== null) record.expiresAt = timeOf(ttl.ends);
  if (ttl?.kind !== undefined) record.expiry = ttl.kind;
  if (ttl?.extension !== undefined) record.extension = ttl.extension;
  if (meters.length > 0) record.limits = meters.toSorted(compareMeters).map(meterRecordOf);
  if (account !== undefined) record.account = accountRecordOf(account);
  if (holds === null) return record;
  record.holds = { generation: holds.generation, groups: holds.groups.map(groupRecordOf) };
  return record;
}

function accountRecordOf({ grants, runs, forgottenUntil }: Account): z.infer<typeof AccountRecord> {
  return {
    grants: grants.map(({ tag, expires, amount, used, revoked, taken }) => ({
      tag,
      ...expiryRecordOf(expires),
      amount: `${amount}`,
      used: `${used}`,
      revoked: `${revoked}`,
      taken: textOf(taken),
    })),
    runs: runs.map(({ plan, payer, grant, amount }) => ({
      plan,
      payer,
      ...(grant > 0 && { grant }),
      amount: `${amount}`,
    })),
    ...(forgottenUntil > 0 && { forgottenUntil }),
  };
}

function accountIn({ grants, runs, forgottenUntil = 0 }: z.infer<typeof AccountRecord>): Account {
  return {
    grants: grants.map(({ tag, expiresAt = NO_EXPIRY, amount, used, revoked, taken }) => ({
      tag,
      expires: expiresAt,
      amount: BigInt(amount),
      used: BigInt(used),
      revoked: BigInt(revoked),
      taken: integerOf(taken),
    })),
    runs: runs.map(({ plan, payer, grant = 0, amount }) => ({ plan, payer, grant, amount: BigInt(amount) })),
    forgottenUntil,
  };
}

function ledgerRecordOf({ allowance, overage, waived, lines }: Ledger): z.infer<typeof LedgerRecord> {
  return {
    allowance: `${allowance}`,
    ...(overage !== undefined && { overage: `${overage}` }),
    waived: `${waived}`,
    lines: lines.map((one) => ({
      plan: one.plan,
      included: `${one.included}`,
      credited: `${one.credited}`,
      over: `${one.over}`,
    })),
  };
}

function ledgerIn({ allowance, overage, waived, lines }: z.infer<typeof LedgerRecord>): Ledger {
  return {
    allowance: lines.length === 0 ? 0n : BigInt(allowance),
    overage: overage === undefined ? undefined : BigInt(overage),
    waived: BigInt(waived),
    lines: lines.map((one) => ({
      plan: one.plan,
      included: BigInt(one.included),
      credited: BigInt(one.credited),
      over: BigInt(one.over),
    })),
  };
}

function groupRecordOf({ tag, ends, count, up, down, metered }: HoldGroup): z.infer<typeof GroupRecord> {
  const limits = metered.map(({ tag, amount, isPrepaid }) => ({
    tag,
    amount: `${amount}`,
    ...(isPrepaid && { prepaid: isPrepaid }),
  }));
  return { tag, expiresAt: ends, count, up: `${up}`, down: `${-down}`, ...(limits.length > 0 && { limits }) };
}

/** Windows come first, shortest first. The periods of a calendar keep their order. */
function compareMeters(a: Meter, b: Meter): number {
  if (a.type !== b.type) return a.type > b.type ? -1 : 1;
  if (a.id === b.id) return 0;
  return a.id < b.id ? -1 : 1;
}

function meterRecordOf(one: Meter): MeterRecord {
  const { type, id, from, ends, used, count, overflow, tag, history, ledger, isPlanned } = one;
  const tagged = tag === 0 ? {} : { tag };
  if (typeof id === 'string')
    return {
      calendar: id,
      used: `${used}`,
      startedAt: from,
      resetsAt: ends,
      ...tagged,
      ...(history && { history }),
      ...(ledger && { ledger: ledgerRecordOf(ledger) }),
      ...(isPlanned && { planned: isPlanned }),
    };
  if (type === 'window') return { window: id, used: `${used}`, resetsAt: ends, ...tagged };
  const bucket = { bucket: id, rate: `${count}`, debt: `${used}`, updatedAt: from, ...tagged };
  return overflow === 0n ? bucket : { ...bucket, overflow: `${overflow}` };
}

/** The value as it was stored. Use `valueAt` to drop what has ended since. */
export function restoredValue(record: ValueRecord): Value {
  const { value, expiresAt: ends, expiry: kind, extension = 0, limits = [], holds } = record;
  const period = ends === undefined ? null : { from: 0, ends, ...(kind && { kind, extension }) };
  const account = record.account && accountIn(record.account);
  return valueWith(BigInt(value ?? 0), value !== null, period, limits.map(meterOf), holdsIn(holds), account);
}

function holdsIn(record: ValueRecord['holds']): Holds | null {
  if (record === undefined) return null;
  const groups = record.groups.map(({ tag, expiresAt, count, up, down, limits = [] }) => {
    const metered = limits.map((one) => ({
      tag: one.tag,
      isPrepaid: one.prepaid === true,
      amount: BigInt(one.amount),
    }));
    return { tag, ends: expiresAt, count, up: BigInt(up), down: -BigInt(down), metered };
  });
  return { generation: record.generation, groups };
}

function meterOf(record: MeterRecord): Meter {
  const { tag = 0 } = record;
  if ('bucket' in record) {
    const { bucket: id, updatedAt: from, debt, rate } = record;
    return restoredMeter({
      type: 'bucket',
      id,
      from,
      ends: from,
      used: BigInt(debt),
      count: BigInt(rate),
      overflow: BigInt(record.overflow ?? 0),
      tag,
    });
  }
  const window = { ends: record.resetsAt, used: BigInt(record.used), count: 0n, overflow: 0n, tag };
  return restoredMeter(
    'window' in record
      ? { type: 'window', id: record.window, from: record.resetsAt - record.window, ...window }
      : {
          type: 'calendar',
          id: record.calendar,
          from: record.startedAt,
          ...window,
          ...(record.history && { history: record.history }),
          ...(record.ledger && { ledger: ledgerIn(record.ledger) }),
          ...(record.planned && { isPlanned: record.planned }),
        },
  );
}

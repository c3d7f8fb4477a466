/**
 * The records of a backup, one for a counter and one for an entry (docs/backup.md, "File format"). A backup is untrusted,
 * so the schemas accept only what the decoders of states and entries accept, and what operations rely on.
 */

import * as z from 'zod';
import {
  MAX_ASSIGNMENT_BYTES,
  MAX_CALENDAR_BYTES,
  MAX_DIGITS,
  MAX_ENTRY_BYTES,
  MAX_EXPIRING_GROUPS,
  MAX_KEPT_PERIODS,
  MAX_KEY_BYTES,
  MAX_LIMITS,
  MAX_LINES,
  MAX_METERS,
  MAX_NAME_BYTES,
  MAX_NOTE_BYTES,
  MAX_OPERATION_DIGITS,
  MAX_PLAN_NAME_BYTES,
  MAX_STORED_GRANTS,
  MAX_STORED_METERS,
  MAX_THRESHOLDS,
  MAX_TIME_MS,
  MAX_WINDOW_MS,
} from '../../base/limits.ts';
import { quote } from '../../base/observe/quote.ts';
import type { EntryRow } from '../../consensus/register/recent-entries.ts';
import { ID_LENGTH } from '../../consensus/register/recent-entries.ts';
import { type Account, MAX_STORED_RUNS, NO_EXPIRY } from '../../counter/accounts/credits.ts';
import { type Ledger, PAYERS } from '../../counter/accounts/ledger.ts';
import type { Terms } from '../../counter/accounts/terms.ts';
import { isActivityId } from '../../counter/entries/activity.ts';
import { CHANGE_TYPES } from '../../counter/entries/change.ts';
import { DIGEST_LENGTH } from '../../counter/entries/digest.ts';
import {
  type Content,
  decodeContent,
  encodeContent,
  type Hold,
  MAX_UNDONE_SPANS,
  NAMESPACES,
  type Response,
  STORED_STATUSES,
} from '../../counter/entries/entry.ts';
import { endOfSpans, UNDONE_ID } from '../../counter/entries/undone.ts';
import type { HoldGroup, Holds } from '../../counter/holds/hold-groups.ts';
import { MODES, withTerms } from '../../counter/limits/bounds.ts';
import { CALENDAR_UNITS } from '../../counter/limits/calendar.ts';
import { type Limit, type Meter, PERIOD_STATUSES, restoredMeter } from '../../counter/limits/meters.ts';
import { NO_ASSIGNMENT } from '../../counter/limits/policy.ts';
import { YEAR_10000 } from '../../counter/policy/syntax.ts';
import { RESULT_TYPES } from '../../counter/result.ts';
import { type Value, valueWith } from '../../counter/value.ts';
import { grantKey, holdKey } from '../api/keys.ts';

/** Decimal digits in a restored value. A total can have a few more digits than the largest increment. */
export const MAX_IMPORT_DIGITS = MAX_DIGITS + 20;
/** Decimal digits in a restored sum of amounts, such as a group of holds. A bucket also multiplies it by its period. */
export const MAX_IMPORT_SUM_DIGITS = MAX_OPERATION_DIGITS + 22;

const Name = z
  .string()
  .refine(
    (name) => name !== '' && Buffer.byteLength(name) <= MAX_NAME_BYTES && name.isWellFormed(),
    `expected a counter name of 1 to ${MAX_NAME_BYTES} bytes`,
  );

const digits = (sign: string, max: number) =>
  z.string().regex(new RegExp(`^${sign}[0-9]{1,${max}}$`), `expected up to ${max} decimal digits`);
const positive = (max: number) =>
  z
    .string()
    .regex(new RegExp(`^[1-9][0-9]{0,${max - 1}}$`), `expected a positive number of up to ${max} digits`);

const Total = digits('-?', MAX_IMPORT_DIGITS);
const Amount = digits('-?', MAX_OPERATION_DIGITS);
const Sum = digits('', MAX_IMPORT_SUM_DIGITS);
const SignedSum = digits('-?', MAX_IMPORT_SUM_DIGITS);
const Rate = positive(MAX_OPERATION_DIGITS);
/** Milliseconds since 1970. Peers and the store reject later times. */
export const Time = z.int().min(0).lt(MAX_TIME_MS);
/** Milliseconds. */
const Length = z.int().min(1).max(MAX_WINDOW_MS);
const Tag = z.int().min(1);
/** It must remain a safe integer when it is incremented. */
const Generation = Time;
/** The zone isn't looked up, because a node with older time zone data must still restore the counter. */
const Calendar = z
  .string()
  .max(MAX_CALENDAR_BYTES)
  .regex(
    new RegExp(`^(${CALENDAR_UNITS.join('|')})/([0-9]{1,2}/[A-Za-z0-9_+/-]+|@[0-9]{1,15}/UTC)$`),
    'expected a calendar like month/1/Europe/Berlin',
  );
const Periods = z.int().min(1).max(MAX_KEPT_PERIODS);
const Percent = z.int().min(1);
const textOfAtMost = (bytes: number, what: string) =>
  z
    .string()
    .refine(
      (text) => text !== '' && Buffer.byteLength(text) <= bytes && text.isWellFormed(),
      `expected ${what} of 1 to ${bytes} bytes`,
    );
/** It isn't checked against the policies, which may differ from those of the cluster that wrote the backup. */
const Assignment = textOfAtMost(MAX_ASSIGNMENT_BYTES, 'an assignment');
const HoldId = textOfAtMost(MAX_KEY_BYTES, 'a hold ID');
/** A listing shows these in RFC 3339. */
const ShownTime = Time.lt(YEAR_10000);
const PlanName = z
  .string()
  .regex(new RegExp(`^[\\w.-]{1,${MAX_PLAN_NAME_BYTES}}$`), 'expected the name of a plan');
const Digest = z.string().regex(new RegExp(`^[\\w-]{${DIGEST_LENGTH}}$`), 'expected a digest');

/** Checks the length before the elements, so that hostile input cannot make a schema collect a million issues. */
export function arrayOfAtMost<T extends z.ZodType>(length: number, element: T) {
  return z
    .custom<unknown>(
      (array) => Array.isArray(array) && array.length <= length,
      `expected an array of up to ${length} elements`,
    )
    .pipe(z.array(element).max(length));
}

function areDistinct(values: readonly unknown[]): boolean {
  return new Set(values).size === values.length;
}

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

function withoutClosedPeriods(limits: readonly MeterRecord[]): MeterRecord[] {
  return limits.filter((one) => !('calendar' in one) || (one.history?.status ?? 'open') === 'open');
}

function hasHistory(one: MeterRecord): boolean {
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

const VALUE_FIELDS = {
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

function checkValue(record: ValueRecord, context: z.RefinementCtx): void {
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

const ResponseRecord = z.strictObject({
  digest: Digest,
  /** The sequence number, or 0. */
  number: z.int().min(0),
  time: Time,
  result: z.enum(RESULT_TYPES),
  before: Total.nullable(),
  after: z
    .strictObject(VALUE_FIELDS)
    .superRefine(checkValue)
    .refine(({ holds }) => (holds?.groups.length ?? 1) <= 2, 'expected at most two groups of holds')
    .refine(
      ({ limits = [] }) => limits.length <= withoutClosedPeriods(limits).length + 1,
      'expected at most one closed period',
    ),
  retryAt: Time.optional(),
  notices: z
    .strictObject({
      isOverLimit: z.boolean(),
      isLowBalance: z.literal(true).exactOptional(),
      thresholds: arrayOfAtMost(
        MAX_LIMITS * MAX_THRESHOLDS,
        z.strictObject({ window: z.union([Length, Calendar]), percent: Percent }),
      ),
    })
    .optional(),
});

const LimitRecord = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('window'), max: Sum, length: Length }),
  z.strictObject({
    type: z.literal('calendar'),
    max: Sum,
    calendar: Calendar,
    ends: z.tuple([Time, Time]),
    history: Periods.exactOptional(),
    start: Time.exactOptional(),
  }),
  z.strictObject({ type: z.literal('bucket'), max: Sum, length: Length, count: Rate }),
]);

const ExpiryRecord = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('never') }),
  z.strictObject({ type: z.literal('window'), time: Length }),
  z.strictObject({ type: z.literal('idle'), time: Length, isDefault: z.literal(true).optional() }),
  z.strictObject({ type: z.enum(['in', 'at']), time: Time, keepsFirst: z.boolean() }),
]);

const HoldRecord = z
  .strictObject({
    id: HoldId.optional(),
    digest: Digest.nullable(),
    status: z.enum(STORED_STATUSES),
    amount: Amount,
    committed: Amount,
    expiresAt: Time,
    generation: Generation,
    /** The tags of its group, or 0 if it has none, and of the counter's limits that it uses. */
    group: z.int().min(0),
    tags: arrayOfAtMost(MAX_LIMITS, Tag).refine(areDistinct, 'expected no duplicate tags'),
    prepaid: arrayOfAtMost(MAX_LIMITS, z.strictObject({ tag: Tag, overflow: SignedSum })).optional(),
    hasRejectedCommit: z.boolean(),
    resize: z
      .strictObject({
        revision: z.int().min(1),
        amount: Amount,
        result: z.enum(RESULT_TYPES),
        retryAt: Time.nullable(),
      })
      .optional(),
    /** For a committed part of an all-or-nothing request: when the request's last hold was placed. */
    placedAt: Time.optional(),
    min: Amount.nullable(),
    max: Amount.nullable(),
    limits: arrayOfAtMost(MAX_LIMITS, LimitRecord).refine(
      (limits) =>
        areDistinct(limits.map((one) => ('calendar' in one ? one.calendar : one.type + one.length))),
      'expected no duplicate limits',
    ),
    expiry: ExpiryRecord.nullable(),
    mode: z.enum(MODES).optional(),
    terms: z
      .strictObject({
        isBlocked: z.boolean(),
        hasMax: z.boolean(),
        billing: z
          .strictObject({
            plan: PlanName,
            unit: z.enum(CALENDAR_UNITS),
            history: Periods,
            overage: Sum,
            lowBalance: Sum,
          })
          .nullable(),
      })
      .optional(),
    admittedAt: Time.optional(),
    warn: arrayOfAtMost(MAX_THRESHOLDS, Percent).optional(),
  })
  .refine(
    // Under a policy, a negative hold has limits, whose windows its commit refunds.
    ({ amount, prepaid = [] }) => !amount.startsWith('-') || prepaid.length === 0,
    'expected no prepaid tokens with a negative amount',
  );

const GrantRecord = z.strictObject({
  /** Null if it was imported from version 1. */
  id: textOfAtMost(MAX_KEY_BYTES, "a grant's ID").nullable(),
  time: ShownTime,
  /** 0 if a revocation has arrived, but the grant has not. */
  amount: digits('', MAX_OPERATION_DIGITS),
  /** Omitted if its credits never expire. */
  expiresAt: ShownTime.optional(),
  /** That of its grant in the counter's account, or 0. */
  tag: z.int().min(0),
  revoked: Sum,
  taken: Sum.nullable(),
});

const ActivityRecord = z.strictObject({
  time: ShownTime,
  sequence: z.int().min(0),
  token: textOfAtMost(MAX_NOTE_BYTES, "a token's name").nullable(),
  note: textOfAtMost(MAX_NOTE_BYTES, 'a note').nullable(),
  change: z
    .looseObject({ type: z.enum(CHANGE_TYPES) })
    .refine(
      (change) => Buffer.byteLength(JSON.stringify(change)) <= MAX_ASSIGNMENT_BYTES,
      'expected a shorter change',
    ),
});

const ENTRY_ID = new RegExp(`^(?=[\\w-]{${ID_LENGTH}}$)(${Object.values(NAMESPACES).join('|')})`);

export const EntryRecord = z
  .strictObject({
    name: Name,
    id: z.string().regex(ENTRY_ID, "expected an entry's ID"),
    expiresAt: Time,
    response: ResponseRecord.optional(),
    hold: HoldRecord.optional(),
    grant: GrantRecord.optional(),
    activity: ActivityRecord.optional(),
    undone: arrayOfAtMost(
      MAX_UNDONE_SPANS,
      z.strictObject({ after: Time, before: ShownTime, backup: Time }),
    ).optional(),
  })
  .refine(
    ({ response, hold, grant, activity, undone }) =>
      [response, hold, grant, activity, undone].filter(Boolean).length === 1,
    'expected exactly one of response, hold, grant, activity and undone',
  )
  .refine(
    ({ id, undone }) => (id === UNDONE_ID) === (undone !== undefined),
    `expected undone exactly with the ID ${UNDONE_ID}`,
  )
  .refine(
    ({ id, hold }) => hold?.id === undefined || holdKey(hold.id, 0).id === id,
    "expected a hold ID whose hash is the entry's ID",
  )
  .refine(
    ({ id, grant }) => !grant?.id || grantKey(grant.id).id === id,
    "expected a grant's ID whose hash is the entry's ID",
  )
  .refine(
    ({ id, activity }) => !activity || isActivityId(id, activity),
    "expected an activity whose position is the entry's ID",
  )
  // Only its periods with history can make a response too long, because MAX_METERS doesn't apply to them.
  .refine(
    ({ response }) =>
      !response?.after.limits?.some(hasHistory) ||
      encodeContent(restoredResponse(response)).length <= MAX_ENTRY_BYTES,
    {
      error: `expected a response of up to ${MAX_ENTRY_BYTES} bytes`,
      when: ({ issues }) => issues.length === 0,
    },
  );
export type EntryRecord = z.infer<typeof EntryRecord>;

export type BackupRecord = CounterRecord | EntryRecord;

export function isEntry(record: object): record is EntryRecord {
  return 'id' in record;
}

/** Describes the first validation issue on one line. */
export function describeIssue({ issues: [first] }: z.ZodError): string {
  let issue = first;
  const path = [...(issue?.path ?? [])];
  if (issue?.code === 'invalid_union') {
    // The alternative with the fewest issues is most likely the one that was meant.
    issue = issue.errors.toSorted((a, b) => a.length - b.length)[0]?.[0] ?? issue;
    if (issue !== first) path.push(...issue.path);
  }
  const what =
    issue?.code === 'unrecognized_keys' ? `unknown field ${quote(issue.keys[0] ?? '')}` : `${issue?.message}`;
  return path.length > 0 ? `${path.join('.')}: ${what}` : what;
}

/** One line of JSON. It also escapes the characters that JSON allows but many line readers split at. */
export function jsonLine(value: object): string {
  const escaped = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return `${JSON.stringify(value).replace(/[\x7f-\x9f\u2028\u2029]/g, escaped)}\n`;
}

/** Equal values give equal records. */
export function recordOf(name: string, value: Value, assignment = NO_ASSIGNMENT): CounterRecord {
  const record: CounterRecord = { name, ...valueRecordOf(value) };
  if (assignment !== NO_ASSIGNMENT) record.assignment = assignment;
  return record;
}

/** A Redis TTL can end after the last time that a record can have. */
function timeOf(time: number): number {
  return Math.min(time, MAX_TIME_MS - 1);
}

function valueRecordOf({ total, exists, ttl, meters, holds, account }: Value): ValueRecord {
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

function expiryRecordOf(expires: number): { expiresAt?: number } {
  return expires === NO_EXPIRY ? {} : { expiresAt: expires };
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

const textOf = (integer: bigint | null) => (integer === null ? null : `${integer}`);
const integerOf = (text: string | null) => (text === null ? null : BigInt(text));

/** Throws a MalformedError if the row is damaged. */
export function entryRecordOf({
  counter: name,
  id,
  expiresAt,
  content,
}: Omit<EntryRow, 'stamp'>): EntryRecord {
  const decoded = decodeContent(content);
  if (decoded.type === 'grant') {
    const { type: _, amount, expires, revoked, taken, ...rest } = decoded;
    const amounts = { amount: `${amount}`, revoked: `${revoked}`, taken: textOf(taken) };
    return { name, id, expiresAt, grant: { ...rest, ...expiryRecordOf(expires), ...amounts } };
  }
  if (decoded.type === 'activity') {
    const { type: _, change, ...rest } = decoded;
    return { name, id, expiresAt, activity: { ...rest, change: JSON.parse(change) } };
  }
  if (decoded.type === 'undone') return { name, id, expiresAt, undone: [...decoded.spans] };
  return decoded.type === 'response'
    ? { name, id, expiresAt, response: responseRecordOf(decoded) }
    : { name, id, expiresAt, hold: holdRecordOf(decoded) };
}

function responseRecordOf({ digest, number, time, result }: Response): z.infer<typeof ResponseRecord> {
  const { type, before, value, notices } = result;
  const record = {
    digest,
    number,
    time,
    result: type,
    before: textOf(before),
    after: valueRecordOf(value),
    ...(notices && { notices: { ...notices, thresholds: [...notices.thresholds] } }),
  };
  return type === 'counted' || result.retryAt === null
    ? record
    : { ...record, retryAt: timeOf(result.retryAt) };
}

function holdRecordOf(hold: Hold): z.infer<typeof HoldRecord> {
  const { digest, status, amount, committed, ends, generation, group, meters, hasRejectedCommit } = hold;
  const { min, max, limits, expiry, mode, warn } = withTerms(hold.bounds, undefined);
  const { terms } = hold.bounds;
  return {
    ...(hold.id !== undefined && { id: hold.id }),
    digest,
    status,
    amount: `${amount}`,
    committed: `${committed}`,
    expiresAt: timeOf(ends),
    generation,
    group,
    tags: [...meters],
    ...(hold.prepaid && {
      prepaid: hold.prepaid.map(({ tag, overflow }) => ({ tag, overflow: `${overflow}` })),
    }),
    hasRejectedCommit,
    ...(hold.resize && { resize: { ...hold.resize, amount: `${hold.resize.amount}` } }),
    ...(hold.placedAt !== undefined && { placedAt: hold.placedAt }),
    min: textOf(min),
    max: textOf(max),
    limits: limits.map(limitRecordOf),
    expiry: expiry?.type === 'lifetime' ? { ...expiry, type: 'window' } : expiry,
    ...(mode && { mode }),
    ...(terms && {
      terms: {
        ...terms,
        billing: terms.billing && {
          ...terms.billing,
          overage: `${terms.billing.overage}`,
          lowBalance: `${terms.billing.lowBalance}`,
        },
      },
    }),
    ...(hold.admittedAt !== undefined && { admittedAt: hold.admittedAt }),
    ...(warn && { warn: [...warn] }),
  };
}

function limitRecordOf(limit: Limit): z.infer<typeof LimitRecord> {
  const max = `${limit.max}`;
  if (limit.type === 'calendar') return { ...limit, max, ends: [...limit.ends] };
  return limit.type === 'bucket' ? { ...limit, max, count: `${limit.count}` } : { ...limit, max };
}

/** When the latest request that the entry tells of was applied, as Unix time in milliseconds, or 0 if it doesn't say. */
export function timeOfEntry({ response, hold, grant, activity, undone = [] }: EntryRecord): number {
  return (
    (response ?? grant ?? activity)?.time ??
    hold?.placedAt ??
    hold?.admittedAt ??
    endOfSpans({ spans: undone })
  );
}

export function restoredContent({ response, hold, grant, activity, undone }: EntryRecord): Content {
  if (undone !== undefined) return { type: 'undone', spans: undone };
  if (activity !== undefined)
    return { type: 'activity', ...activity, change: JSON.stringify(activity.change) };
  if (grant !== undefined) {
    const { amount, expiresAt: expires = NO_EXPIRY, revoked, taken, ...rest } = grant;
    return {
      type: 'grant',
      ...rest,
      expires,
      amount: BigInt(amount),
      revoked: BigInt(revoked),
      taken: integerOf(taken),
    };
  }
  return hold === undefined
    ? restoredResponse(response as z.infer<typeof ResponseRecord>)
    : restoredHold(hold);
}

function restoredResponse(record: z.infer<typeof ResponseRecord>): Response {
  const { digest, number, time, result: type, retryAt = null, notices, ...totals } = record;
  const [before, value] = [integerOf(totals.before), restoredValue(totals.after)];
  const result =
    type === 'counted'
      ? { type, before, value, applied: value.total - (before ?? 0n) }
      : { type, before, value, retryAt };
  return { type: 'response', digest, number, time, result: { ...result, ...(notices && { notices }) } };
}

function restoredHold(record: z.infer<typeof HoldRecord>): Hold {
  const { digest, status, expiresAt: ends, generation, group, tags: meters, hasRejectedCommit } = record;
  const limits = record.limits.map((limit): Limit => {
    const max = BigInt(limit.max);
    return limit.type === 'bucket' ? { ...limit, max, count: BigInt(limit.count) } : { ...limit, max };
  });
  const [min, max] = [integerOf(record.min), integerOf(record.max)];
  const expiry =
    record.expiry?.type === 'window' ? { ...record.expiry, type: 'lifetime' as const } : record.expiry;
  const billing = record.terms?.billing ?? null;
  const terms: Terms | undefined = record.terms && {
    ...record.terms,
    billing: billing && {
      ...billing,
      overage: BigInt(billing.overage),
      lowBalance: BigInt(billing.lowBalance),
    },
  };
  const bounds = withTerms({ min, max, limits, expiry, mode: record.mode, warn: record.warn }, terms);
  const [amount, committed] = [BigInt(record.amount), BigInt(record.committed)];
  return {
    type: 'hold',
    ...(record.id !== undefined && { id: record.id }),
    digest,
    status,
    amount,
    committed,
    bounds,
    ...(record.admittedAt !== undefined && { admittedAt: record.admittedAt }),
    ...(record.placedAt !== undefined && { placedAt: record.placedAt }),
    ends,
    generation,
    group,
    meters,
    hasRejectedCommit,
    ...(record.resize && { resize: { ...record.resize, amount: BigInt(record.resize.amount) } }),
    ...(record.prepaid && {
      prepaid: record.prepaid.map(({ tag, overflow }) => ({ tag, overflow: BigInt(overflow) })),
    }),
  };
}

/** What `POST /import` did with one record. After `unavailable` or `unknown`, the client must retry the record. */
export const RESTORE_OUTCOMES = [
  'created',
  'overwritten',
  'merged',
  'skipped',
  'expired',
  'unavailable',
  'unknown',
] as const;

export const RestoreResult = z.object({
  name: z.string(),
  /** Set for an entry. */
  id: z.string().optional(),
  outcome: z.enum(RESTORE_OUTCOMES),
  /** Set if the counter was erased after the backup, and has been brought back: when that was. */
  erasedAt: Time.optional(),
  /** The current state of a skipped counter, if it differs from the record. */
  existing: z.looseObject({ name: z.string(), value: z.string().nullable() }).optional(),
});
export type RestoreResult = z.infer<typeof RestoreResult>;

import { MAX_HOLD_TTL_MS } from '../../limits.ts';
import { admit, type Bounds, decodeBounds, encodeBounds, ttlAfter } from '../bounds.ts';
import { isPair, isSameRequest } from '../digest.ts';
import type { Content, Hold } from '../entry.ts';
import { expiryOf, groupFor, moved } from '../hold-groups.ts';
import { groupOf, rejectedHold, reported, reservationOf } from '../holds.ts';
import type { EntryInput, EntryKind, EntryOutcome } from '../kind.ts';
import { charged, tagged } from '../meters.ts';
import { type OperationResult, type Rejected, rejected, succeeded } from '../result.ts';
import { type Value, valueWith } from '../value.ts';
import { V1_1 } from '../version.ts';

const SCOPES = [
  /** A hold on one counter. If it is rejected, nothing is stored, and the ID can be used again. */
  'single',
  /** One of several holds that are placed all or nothing. The decision is final, so a rejection is stored too. */
  'part',
  /** A `part` that its coordinator commits. It is forgotten when it expires, because its TTL is the key's retention. */
  'internal',
] as const;

/** Reserves `amount`, which must not be 0, for `ttl` milliseconds. It is admitted like an addition. */
export interface PlaceHold extends Bounds {
  readonly type: 'hold';
  readonly amount: bigint;
  readonly ttl: number;
  readonly scope: (typeof SCOPES)[number];
}

export const hold: EntryKind<PlaceHold> = {
  code: 7,
  right: 'add',
  apply,
  encode(to, operation) {
    to.integer(operation.amount);
    to.natural(operation.ttl);
    to.natural(SCOPES.indexOf(operation.scope));
    encodeBounds(to, operation);
  },
  decode(from) {
    const amount = from.integer('amount');
    const ttl = from.choice(MAX_HOLD_TTL_MS + 1, 'hold TTL');
    const scope = from.oneOf(SCOPES, 'hold scope');
    const { min, max, limits, expiry } = decodeBounds(from);
    return { type: 'hold', amount, ttl, scope, min, max, limits, expiry };
  },
};

function apply(
  value: Value,
  operation: PlaceHold,
  { now, version, key, content, tag }: EntryInput,
): EntryOutcome {
  const { amount, scope, min, max, limits, expiry } = operation;
  if (content !== null) {
    const result = isOwn(content, key.digest, scope)
      ? retried(value, content)
      : rejected('hold mismatch', value);
    const isReplay = result.type === 'counted' || result.type === 'out of bounds';
    // Renewing the entry keeps a decision from expiring while coordinators still act on it.
    return { result, isReplay, write: scope === 'single' ? undefined : content };
  }
  const ends = expiryOf(now, operation.ttl);
  const group = groupFor(value.holds, ends, tag);
  if (group === null) return decline(rejected('too many holds', value), operation, key.digest);
  const admitted = admit(value, amount, operation, now, version);
  if (admitted.type !== 'admitted') return decline(admitted, operation, key.digest);
  const own = admitted.meters.map((meter, at) => tagged(meter, tag + at));
  // A bucket doesn't refill what is only reserved. An internal hold is too brief for that to matter, and its abort must be free.
  const buckets = version >= V1_1 && scope !== 'internal' ? own.filter(({ type }) => type === 'bucket') : [];
  const meters = own.map((meter) => (buckets.includes(meter) ? charged(meter, amount) : meter));
  const placed: Hold = {
    type: 'hold',
    digest: key.digest,
    status: 'held',
    amount,
    committed: 0n,
    bounds: { min, max, limits, expiry },
    ends,
    generation: value.holds?.generation ?? 0,
    group: group.tag,
    meters: meters.map((meter) => meter.tag),
    hasRejectedCommit: false,
    ...(buckets.length > 0 && { prepaid: buckets.map(({ tag, overflow }) => ({ tag, overflow })) }),
  };
  // Admission may have released some of the group's amounts.
  const current = groupFor(admitted.holds, ends, tag) ?? group;
  const holds = moved(admitted.holds, current, reservationOf({ holds: value.holds, meters }, placed), 1);
  const exists = value.exists || expiry?.type === 'window';
  const all = meters.length === 0 ? admitted.others : [...admitted.others, ...meters];
  const after = valueWith(value.total, exists, ttlAfter(value, operation, now), all, holds);
  const keepUntil = scope === 'internal' ? ends : ends + key.retention;
  return { result: reported(succeeded(value, after), placed), write: placed, keepUntil };
}

function decline(result: Rejected, { amount, scope }: PlaceHold, digest: string): EntryOutcome {
  const decision = { ...rejectedHold(digest), amount, ends: result.retryAt ?? 0 };
  return { result: reported(result, decision), write: scope === 'single' ? undefined : decision };
}

/** A part's pair matches only another pair, so that its coordinator notices an entry from version 1.0. */
function isOwn(content: Content, digest: string, scope: PlaceHold['scope']): content is Hold {
  if (content.type !== 'hold') return false;
  if (content.digest === null) return true;
  if (scope !== 'single' && isPair(digest) && !isPair(content.digest)) return false;
  return isSameRequest(content.digest, digest);
}

/** An ID is admitted once. A retry succeeds only while the hold is live. */
function retried(value: Value, content: Hold): OperationResult {
  if (groupOf(value, content) !== null) return reported(succeeded(value, value), content);
  // A part that this counter declined says so again, so that a retry blames it and not a part that was only aborted.
  const wasDeclined = content.status === 'rejected' && content.group === 0 && content.amount !== 0n;
  const result = wasDeclined
    ? rejected('out of bounds', value, content.ends || null)
    : rejected('hold ended', value);
  return reported(result, content);
}

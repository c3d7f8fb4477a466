/**
 * The reference for what each operation does and how it is answered (docs/internals/state-machine.md, "Idempotency keys" and "Holds").
 * It stands for a counter that sees all operations in one order, and that never evicts, purges or forgets anything.
 */

import type { Key } from '../../../../src/counter/entries/entry.ts';
import type { KeyError } from '../../../../src/counter/entries/keys.ts';
import type { Bounds } from '../../../../src/counter/limits/bounds.ts';
import type { AnyOperation, KeyedOperation } from '../../../../src/counter/operation.ts';
import type { CommitHold } from '../../../../src/counter/ops/commit-hold.ts';
import type { PlaceHold } from '../../../../src/counter/ops/hold.ts';
import type { IfUnchanged } from '../../../../src/counter/ops/if-unchanged.ts';
import type { ResizeHold } from '../../../../src/counter/ops/resize-hold.ts';
import type { HoldReport, OperationResult } from '../../../../src/counter/result.ts';
import { type Admission, Usage, visible } from './usage.ts';

/** A response, as text that is equal if and only if the responses are. */
export type Answer = string;

interface Response {
  readonly type: 'response';
  readonly digest: string;
  readonly number: number;
  readonly answer: Answer;
}

export interface Hold {
  readonly type: 'hold';
  readonly digest: string | null;
  readonly status: 'held' | 'committed' | 'voided' | 'rejected';
  /** The operation that was admitted or rejected, or null if the ID was decided before it arrived. */
  readonly placedBy: PlaceHold | null;
  readonly reservation: symbol;
  /** The amount that was requested, and later the one that was committed. */
  readonly amount: bigint;
  readonly ends: number;
  readonly hasRejectedCommit: boolean;
  /** Whether it took its tokens when it was placed. */
  readonly isPrepaid?: boolean;
  /** The resizes that were decided, oldest first. */
  readonly resizes?: readonly (ResizeHold & { readonly outcome: Outcome['type'] })[];
  /** The bounds of its last growth. */
  readonly bounds?: Bounds;
}

type Content = Response | Hold;

/** What an operation with a key does. `hold` is reported, and `write` is kept at least until `keepUntil`. */
interface Outcome {
  readonly type: OperationResult['type'];
  readonly hold?: Hold;
  readonly write?: Content | undefined;
  readonly keepUntil?: number;
  readonly isReplay?: boolean;
}

const UNBOUNDED: Bounds = { min: null, max: null, limits: [], expiry: null };
/** The expiry of unfinished holds. */
const NEVER = 2 ** 51;
export const HOUR_MS = 3_600_000;

/** The only calendar that the model knows. Its full hours are at a quarter past in UTC, 100 seconds into a run. */
export const CALENDAR = 'hour/1/Asia/Kathmandu';

export class Model {
  usage = new Usage();
  /** Includes the entries that have expired. */
  entries = new Map<string, { readonly content: Content; readonly expiresAt: number }>();
  horizon = 0;
  /** What became of each hold that was admitted or rejected, even if its key has been used again since. */
  outcomes = new Map<PlaceHold, Hold['status']>();
  /** Whether an earlier attempt had decided the last operation with a key. */
  wasReplay = false;
  /** Called for the cases that a test suite must cover. */
  readonly #count: (event: string) => void;

  constructor(count: (event: string) => void) {
    this.#count = count;
  }

  copy(): Model {
    return Object.assign(new Model(this.#count), {
      usage: this.usage.copy(),
      entries: new Map(this.entries),
      outcomes: new Map(this.outcomes),
    });
  }

  sum(amount: bigint, now: number): void {
    const { usage } = this;
    usage.passTo(now);
    usage.total += amount;
    usage.exists = true;
    usage.ttl = usage.ttlAfter(UNBOUNDED, now);
  }

  apply(operation: AnyOperation, now: number): Answer {
    const { usage } = this;
    usage.passTo(now);
    if (operation.type === 'add') {
      const amount = operation.saturates ? usage.saturated(operation.amount, operation) : operation.amount;
      const type = this.#admit(amount, operation, now);
      if (type === 'counted') usage.add(amount, operation, now);
      return this.#answer({ type }, now);
    }
    if (operation.type === 'if-unchanged') return this.#applyIfUnchanged(operation, now);
    if (operation.type === 'delete') {
      if (usage.delete(({ ends }) => ends >= NEVER)) this.#count('delete keeps an unfinished hold');
    } else if (operation.type === 'erase') this.usage = new Usage();
    else if (operation.type === 'set' || operation.type === 'expire') {
      if (operation.type === 'set') usage.replace(operation.total);
      usage.ttl = usage.ttlAfter({ ...UNBOUNDED, expiry: operation.expiry }, now);
    } else if (operation.type !== 'get') throw new RangeError(`the model has no "${operation.type}"`);
    return this.#answer({ type: 'counted' }, now);
  }

  #applyIfUnchanged({ expected, writes }: IfUnchanged, now: number): Answer {
    const { total, ends, endsAfterSet, up, down } = expected;
    const isMet =
      this.usage.visible === visible(total, ends ?? Infinity, up, down) &&
      this.usage.expiresAfterSet === (endsAfterSet ?? Infinity);
    if (isMet) for (const write of writes) this.apply(write, now);
    return this.#answer({ type: isMet ? 'counted' : 'not met' }, now);
  }

  /** `time` is `now`, or the proposer's horizon if that is later. */
  applyKeyed(operation: KeyedOperation, now: number, time: number): Answer {
    const { key } = operation;
    const content = this.contentOf(key.id, time);
    if (content === null && this.entries.has(key.id)) this.#count('key used after its expiry');
    if (content === null && this.contentOf(key.id, now) !== null) this.#count('key expired by the horizon');
    const outcome = this.#applyToHold(operation, content, now);
    this.wasReplay = outcome?.isReplay ?? false;
    if (outcome !== null) {
      if (outcome.write !== undefined) this.#write(key, outcome.write, time, outcome.keepUntil ?? 0);
      return this.#answer(outcome, now);
    }
    const { createdAt = -Infinity, number = 0 } = key.sequence ?? {};
    if (content === null && number > 0 && createdAt + key.retention <= time) return 'too old';
    if (content?.type === 'hold') return 'reused';
    if (content !== null && number < content.number) return 'superseded';
    if (content?.number === number) {
      this.#count('retry answered from its entry');
      this.wasReplay = matches(content.digest, key.digest);
      return this.wasReplay ? content.answer : 'reused';
    }
    const answer = this.apply(operation, now);
    if (this.#isTransient(answer)) return answer;
    this.#write(
      key,
      { type: 'response', digest: key.digest, number, answer },
      time,
      createdAt + key.retention,
    );
    return answer;
  }

  /** `outcome` is the type of a result, or an answer. */
  #isTransient(outcome: string): boolean {
    return outcome.startsWith('period ended');
  }

  contentOf(id: string, time: number): Content | null {
    const entry = this.entries.get(id);
    if (entry === undefined) return null;
    const { content, expiresAt } = entry;
    if (time < expiresAt) return content;
    if (content.type !== 'hold' || !id.startsWith('k')) return null;
    return this.horizon < expiresAt || (isUnfinished(content) && this.#isLive(content)) ? content : null;
  }

  #write({ id, retention }: Key, content: Content, time: number, keepUntil: number): void {
    const expiresAt = Math.max(this.entries.get(id)?.expiresAt ?? 0, time + retention, keepUntil);
    this.entries.set(id, { content, expiresAt });
    if (content.type === 'hold' && content.placedBy !== null)
      this.outcomes.set(content.placedBy, content.status);
  }

  #admit(amount: bigint, bounds: Bounds, now: number): Admission {
    const type = this.usage.judge(amount, bounds, now);
    if (type === 'out of bounds') this.usage.reject(amount, bounds, now);
    if (type === 'out of bounds') this.usage.raiseRates(bounds);
    return type;
  }

  /** Returns null if the operation is not about a hold. */
  #applyToHold(operation: KeyedOperation, content: Content | null, now: number): Outcome | null {
    const { type, key } = operation;
    if (!type.endsWith('hold')) return null;
    this.usage.passTo(now);
    if (operation.type === 'hold') return this.#place(operation, key, content, now);
    if (operation.type === 'void-hold') return this.#void(operation.isAbort ? key.digest : null, content);
    if (type === 'fence-hold') return this.#fence(key.digest, content);
    if (content?.type === 'response') return { type: 'hold mismatch' };
    if (content === null)
      return {
        type: 'hold not found',
        write: type === 'commit-hold' || type === 'resize-hold' ? unplaced(null) : undefined,
      };
    if (operation.type === 'commit-hold')
      return {
        ...this.#commit(operation, content, now),
        keepUntil: (operation.placedAt ?? 0) + key.retention,
      };
    if (operation.type === 'resize-hold') return this.#resize(operation, content, now);
    if (operation.type !== 'extend-hold') return { type: 'counted', hold: content };
    if (!this.#isLive(content)) return { type: 'hold ended', hold: content };
    const ends = roundedExpiry(now, operation.ttl);
    if (ends <= content.ends) return { type: 'counted', hold: content };
    this.#count('hold extended');
    this.usage.move(content.reservation, ends);
    return { ...written({ ...content, ends }), keepUntil: ends + key.retention };
  }

  #place(operation: PlaceHold, { digest, retention }: Key, content: Content | null, now: number): Outcome {
    const { amount, scope, ttl } = operation;
    const isDecision = scope !== 'single';
    if (content !== null) {
      const write = isDecision ? content : undefined;
      if (content.type !== 'hold' || !matches(content.digest ?? digest, digest, isDecision))
        return { type: 'hold mismatch', write };
      const wasDeclined = content.placedBy !== null && content.ends === 0;
      const type = this.#isLive(content) ? 'counted' : wasDeclined ? 'out of bounds' : 'hold ended';
      return { type, hold: content, write, isReplay: type !== 'hold ended' };
    }
    const type = this.#admit(amount, operation, now);
    if (this.#isTransient(type)) return { type };
    const hold = { ...unplaced(digest), placedBy: operation, amount };
    if (type === 'out of bounds' && scope === 'internal' && this.#fitsOnceAborted(operation, now)) {
      this.#count('contention');
      return { ...written(unplaced(digest)), type };
    }
    if (type !== 'counted') return { type, hold, write: isDecision ? hold : undefined };
    const minute = Math.floor(Math.max(now, this.horizon) / 60_000);
    const ends = operation.request === undefined ? roundedExpiry(now, ttl) : NEVER + minute;
    const isPrepaid = scope !== 'internal';
    const reservation = this.usage.hold(amount, ends, operation, now, isPrepaid);
    const keepUntil = ends >= NEVER ? 0 : scope === 'internal' ? ends : ends + retention;
    return { ...written({ ...hold, status: 'held', reservation, ends, isPrepaid }), keepUntil };
  }

  #fitsOnceAborted(operation: PlaceHold, now: number): boolean {
    const usage = this.usage.copy();
    for (const [hold, { ends }] of this.usage.holds) if (ends >= NEVER) usage.move(hold, null);
    return usage.judge(operation.amount, operation, now) === 'counted';
  }

  #fence(digest: string, content: Content | null): Outcome {
    if (content?.type === 'response' || !matches(content?.digest ?? digest, digest, true))
      return { type: 'hold mismatch', write: content as Content };
    this.#count(`recovery finds a part ${content?.status ?? 'absent'}`);
    return written(content ?? unplaced(digest));
  }

  /** `digest` is set if a coordinator aborts its request. */
  #void(digest: string | null, content: Content | null): Outcome {
    if (content === null) return written(unplaced(digest));
    if (content.type !== 'hold' || (digest !== null && !matches(content.digest ?? '', digest)))
      return { type: 'hold mismatch', write: content };
    if (content.status === 'committed') return { type: 'hold ended', hold: content };
    if (this.#isLive(content)) {
      this.#count('hold voided');
      this.usage.move(content.reservation, null);
    }
    const status = digest !== null || content.status === 'rejected' ? 'rejected' : 'voided';
    return { ...written({ ...content, status }), isReplay: content.status === 'voided' };
  }

  #commit({ amount: requested, force }: CommitHold, hold: Hold, now: number): Outcome {
    if (hold.placedBy === null || hold.status === 'voided' || hold.status === 'rejected')
      return { type: 'hold ended', hold };
    const amount =
      requested ?? (hold.resizes?.findLast(({ outcome }) => outcome === 'counted') ?? hold.placedBy).amount;
    if (hold.status === 'committed')
      return amount === hold.amount
        ? { type: 'counted', hold, isReplay: true }
        : { type: 'hold mismatch', hold };
    if (amount * hold.amount < 0n) return { type: 'hold mismatch', hold };
    const usage = this.usage.copy();
    const isLive = this.#isLive(hold);
    const covered = amount ** 2n < hold.amount ** 2n ? amount : hold.amount;
    const reserved = isLive ? covered : 0n;
    const tokens = amount - (hold.isPrepaid ? covered : reserved);
    if (isLive) usage.commit(hold.reservation, reserved, hold.bounds ?? hold.placedBy, now);
    if (amount !== reserved && !isUnfinished(hold)) {
      const bounds = asOf(hold.bounds ?? hold.placedBy, now);
      const type = hold.hasRejectedCommit
        ? 'out of bounds'
        : usage.judge(amount - reserved, bounds, now, tokens);
      if (this.#isTransient(type)) return { type, hold };
      if (type !== 'counted') this.#count(force ? 'commit forced' : 'commit rejected');
      if (type !== 'counted' && !force) return { ...written({ ...hold, hasRejectedCommit: true }), type };
      usage.add(amount - reserved, bounds, now, tokens);
    }
    this.#count(`commit ${!isLive ? 'late' : amount === reserved ? 'within its hold' : 'above its hold'}`);
    this.usage = usage;
    return written({ ...hold, status: 'committed', amount });
  }

  #resize(operation: ResizeHold, hold: Hold, now: number): Outcome {
    const { amount, revision } = operation;
    const { resizes = [] } = hold;
    if (resizes.some((one) => one.revision > revision)) {
      this.#count('resize superseded');
      return { type: 'resize superseded', hold };
    }
    const first = resizes.find((one) => one.revision === revision);
    if (first?.amount === amount) return { type: first.outcome, hold, isReplay: true };
    if (first !== undefined) return { type: 'hold mismatch', hold };
    if (!this.#isLive(hold)) return { type: 'hold ended', hold };
    if (amount > 0n !== hold.amount > 0n) return { type: 'hold mismatch', hold };
    const grows = amount ** 2n > hold.amount ** 2n;
    if (!grows) this.usage.shrink(hold.reservation, amount);
    const { type, hold: next = hold } = grows
      ? this.#grow(operation, hold, now)
      : written({ ...hold, amount });
    if (this.#isTransient(type)) return { type, hold };
    this.#count(`${grows ? 'growth' : 'shrink'} ${type}`);
    return { ...written({ ...next, resizes: [...resizes, { ...operation, outcome: type }] }), type };
  }

  /** An operation with an expiry has the bounds of a plan. */
  #grow(operation: ResizeHold, hold: Hold, now: number): Outcome {
    if (hold.hasRejectedCommit) return { type: 'not met' };
    const { amount } = operation;
    const own = hold.bounds ?? (hold.placedBy as Bounds);
    const [max = null] = [own.max, amount > 0n ? operation.max : null]
      .filter((one) => one !== null)
      .sort((a, b) => Number(a - b));
    const bounds = operation.expiry === null ? asOf(own, now) : { ...operation, min: own.min, max };
    const paid = hold.isPrepaid && own.limits.some(({ type }) => type === 'bucket') ? hold.amount : 0n;
    const without = this.usage.copy();
    without.holds.delete(hold.reservation);
    const type = without.judge(amount, bounds, now, amount - paid);
    if (type === 'out of bounds') {
      without.reject(amount, bounds, now);
      this.usage.ttl = without.ttl;
      this.usage.raiseRates(bounds);
    }
    if (type !== 'counted') return { type };
    this.usage.grow(hold.reservation, amount, paid, bounds, now);
    return written({ ...hold, amount, bounds, isPrepaid: true });
  }

  statusOf(hold: Hold): HoldReport['status'] {
    return hold.status === 'held' && !this.#isLive(hold) ? 'expired' : hold.status;
  }

  #isLive({ reservation }: Hold): boolean {
    return this.usage.holds.has(reservation);
  }

  #answer({ type, hold }: Outcome, time: number): Answer {
    const { total, held } = this.usage;
    if (hold === undefined) return answer(type, total, held, undefined, time);
    const status = this.statusOf(hold);
    const expiresAt = status === 'rejected' ? 0 : hold.ends;
    return answer(
      type,
      total,
      held,
      { status, amount: hold.amount, expiresAt, revision: hold.resizes?.at(-1)?.revision ?? 0 },
      time,
    );
  }
}

/** Digests match if they share a hash. A part that has two hashes doesn't match an entry that has one. */
function matches(stored: string, sent: string, isPart = false): boolean {
  const hashesOf = (digest: string): string[] => digest.match(/[\w-]{11}/g) ?? [];
  return (
    !(isPart && sent.length > stored.length) && hashesOf(sent).some((one) => hashesOf(stored).includes(one))
  );
}

export function isUnfinished({ status, placedBy }: Hold): boolean {
  return status === 'held' && placedBy?.request !== undefined;
}

function written(hold: Hold): Outcome {
  return { type: 'counted', hold, write: hold };
}

function unplaced(digest: string | null): Hold {
  const nothing = {
    placedBy: null,
    reservation: Symbol('none'),
    amount: 0n,
    ends: 0,
    hasRejectedCommit: false,
  };
  return { type: 'hold', digest, status: 'rejected', ...nothing };
}

/** The grid is the largest power of two of seconds that is at most an eighth of the TTL, and at least a second. */
function roundedExpiry(now: number, ttl: number): number {
  const grid = 1_000 * 2 ** Math.max(0, Math.floor(Math.log2(ttl / 8_000)));
  return Math.ceil((now + ttl) / grid) * grid;
}

/** The bounds with the calendar periods of `now`. */
export function asOf<B extends Bounds>(bounds: B, now: number): B {
  const end = now + HOUR_MS - ((now - HOUR_MS / 4) % HOUR_MS);
  const ends = [end, end + HOUR_MS] as const;
  return {
    ...bounds,
    limits: bounds.limits.map((one) => (one.type === 'calendar' ? { ...one, ends } : one)),
  };
}

/** What a node's response amounts to. */
export function answerOf(
  verdict: KeyError | { readonly result: OperationResult; readonly time: number },
): Answer {
  if (typeof verdict === 'string') return verdict;
  const { type, value, hold } = verdict.result;
  const held = value.holds?.groups.reduce((sum, { up, down }) => sum + up + down, 0n) ?? 0n;
  return answer(type, value.total, held, hold, verdict.time);
}

function answer(
  type: string,
  total: bigint,
  held: bigint,
  hold: HoldReport | undefined,
  time: number,
): Answer {
  const report =
    hold === undefined
      ? ''
      : `, ${hold.status} ${hold.amount} until ${hold.expiresAt} at revision ${hold.revision ?? 0}`;
  return `${type} at ${time} with the total ${total} and ${held} held${report}`;
}

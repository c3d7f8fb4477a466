/** The requests for holds. A hold's ID makes each of them safe to retry, so they need no idempotency key. */

import { type Allowance, allowanceOf } from './allowance.ts';
import {
  BOUNDS,
  type Bounds,
  bodyOf,
  type Charge,
  checkOptions,
  durationOf,
  holdPathOf,
  type Integer,
  integerOf,
  invalid,
  parametersOf,
  queryOf,
  retentionHeaders,
  show,
} from './arguments.ts';
import type { Clock } from './clock.ts';
import type { Duration } from './durations.ts';
import { HoldEnded, type HoldStatus, NotCounted, OutOfBounds, QuorateError, Unknown } from './errors.ts';
import { serializable } from './json.ts';
import { randomId } from './keys.ts';
import { MAX_CALLS, MAX_HOLDS_IN_DOUBT } from './limits.ts';
import { type Notices, noticesOf } from './notices.ts';
import { Queues } from './queue.ts';
import type { Reads } from './reads.ts';
import { RecentSet } from './recent.ts';
import { integerIn, isReplayed, type Reply } from './reply.ts';
import { notCounted, type Schedule, type Target, unknown } from './write.ts';
import type { Writes } from './writes.ts';

export interface HoldOptions<S extends string = string> {
  /** Identifies the hold at its counter: 1 to 255 bytes in UTF-8. An ID is admitted once. Defaults to a random one. */
  readonly id?: string | undefined;
  /** The hold expires after this duration, from 1 second to 24 hours. Defaults to 60 seconds. */
  readonly ttl?: Duration<S> | undefined;
  /** How long the cluster remembers the ID after the hold's expiry, with the same range as for a key. */
  readonly retention?: Duration<S> | undefined;
}

export const HOLD_OPTIONS = ['id', 'ttl', 'retention'] as const;

export interface CommitOptions {
  /** Counts the amount even if the hold doesn't cover it and it exceeds a bound. Use it for work that is already done. */
  readonly force?: boolean | undefined;
}

export interface ResizeOptions {
  /**
   * Orders the hold's resizes, like the version of a cart. It must be higher than the hold's, except in a retry. By default,
   * the client reads the hold first, which takes the `read` permission, and uses the next one.
   */
  readonly revision?: Integer | undefined;
}

/** Identifies a hold, in any process. A `Hold` is one too. */
export interface HoldRef<S extends string = string> {
  /** The name of the counter. */
  readonly name: string;
  readonly id: string;
  /** Each change renews the ID's retention, so a shorter one has to be repeated. */
  readonly retention?: Duration<S> | undefined;
}

/** A hold and its counter, as of one response. */
export interface Hold extends HoldRef, Notices {
  readonly status: HoldStatus;
  /** The amount that was committed, or else the amount that was requested. */
  readonly amount: bigint;
  /** When the hold expires or would have, by the cluster's clock; null if it was never placed. */
  readonly expiresAt: Date | null;
  /** The revision of its latest resize, even a rejected one, or 0. */
  readonly revision: number;
  /** The counter's value, which doesn't include its holds. */
  readonly value: bigint;
  /** The sum of the counter's live holds. */
  readonly held: bigint;
  /** Whether an earlier attempt had already made this change. */
  readonly replayed: boolean;
}

export type BoundParameters = ReturnType<typeof parametersOf>;

/** A request for new holds that is ready to be sent. It no longer depends on the caller's objects, which may be reused. */
export interface Placement<T> {
  readonly names: readonly string[];
  send(onSend?: () => void): Promise<T>;
  /** The bounds of each counter, as parameters of a request. */
  readonly bounds: ReadonlyMap<string, BoundParameters>;
}

export class Holds {
  readonly #clock: Clock;
  readonly #writes: Writes;
  readonly #reads: Reads;
  /** The holds that the client has tried to withdraw, without a confirmation. */
  readonly #withdrawing = new RecentSet<[name: string, id: string]>(MAX_HOLDS_IN_DOUBT);
  /** The pending resizes, by the path of their hold. */
  readonly #resizes: Queues;
  #pendingResizes = 0;

  constructor(clock: Clock, writes: Writes, reads: Reads) {
    this.#clock = clock;
    this.#writes = writes;
    this.#reads = reads;
    this.#resizes = new Queues(clock, 1);
  }

  placement(name: string, amount: Integer, options: Bounds & HoldOptions): Placement<Hold & Allowance> {
    checkOptions(options, [...BOUNDS, ...HOLD_OPTIONS]);
    const { id: chosen, ttl, retention, max } = options;
    const bounds = parametersOf(options);
    const query = queryOf({ ...bounds, ttl: durationOf(ttl) });
    const mayRepeat = chosen !== undefined;
    const prepare = () => {
      const hold = { name, id: chosen === undefined ? randomId(this.#clock) : chosen, retention };
      return {
        hold,
        target: { ...targetOf(hold, 'PUT', query), mayRepeat, forgetsRejection: true, isNewHold: true },
      };
    };
    // Invalid arguments throw here.
    const unused = [prepare()];
    const body = `${integerOf('the amount', amount)}`;
    const place = async (since: number, onSend?: () => void) => {
      const { hold, target } = unused.pop() ?? prepare();
      const reply = await this.#place(hold, { ...target, onSend }, body, since);
      return Object.assign(holdOf(hold, reply), allowanceOf(reply, max));
    };
    return { names: [name], bounds: new Map([[name, bounds]]), send: this.#sender(mayRepeat, place) };
  }

  #sender<T>(
    isIdChosen: boolean,
    place: (since: number, onSend?: () => void) => Promise<T>,
  ): Placement<T>['send'] {
    return (onSend) => {
      const since = this.#clock.monotonic();
      return this.#writes.uncontended(isIdChosen, () => place(since, onSend), since);
    };
  }

  /** Places the smallest hold through which a forced commit can count `amount`. It is safe to repeat, even after its expiry. */
  async placeForCommit(
    hold: HoldRef,
    amount: bigint,
    bounds: BoundParameters,
    schedule: Schedule,
  ): Promise<void> {
    const target = { ...targetOf(hold, 'PUT', queryOf(bounds)), isUrgent: true, schedule };
    await this.#writes.one(target, amount < 0n ? '-1' : '1').catch((error: unknown) => {
      if (!(error instanceof HoldEnded)) throw error;
    });
  }

  async #place(hold: HoldRef, target: Target, body: string, since: number): Promise<Reply> {
    const { name, id } = hold;
    // If this call placed the hold, the delayed void would take it away.
    if (this.#withdrawing.has(name, id)) {
      const ended = `the hold ${show(id)} was rejected in an earlier call`;
      throw new HoldEnded(ended, await this.#withdraw(hold, ended, since));
    }
    try {
      return await this.#writes.place(target, body, since);
    } catch (error) {
      const rejection = error instanceof Unknown ? error.cause : null;
      if (!(rejection instanceof OutOfBounds || rejection instanceof NotCounted)) throw error;
      // An unanswered attempt could still place the hold once there is room.
      await this.#withdraw(hold, rejection.message, since);
      throw rejection;
    }
  }

  /**
   * Makes a rejection true for all attempts by voiding the hold, and returns its status. Throws `HoldEnded` if it is
   * committed, and `Unknown` if the void fails.
   */
  async #withdraw(hold: HoldRef, rejection: string, since: number): Promise<HoldStatus> {
    this.#withdrawing.add(hold.name, hold.id);
    try {
      const { json } = await this.#writes.one(targetOf(hold, 'DELETE', ''), '', since);
      this.#withdrawing.delete(hold.name, hold.id);
      return json.status as HoldStatus;
    } catch (error) {
      if (error instanceof HoldEnded) throw error;
      const reasons = `a retry was rejected (${rejection}), and the void failed (${(error as Error).message})`;
      throw new Unknown(`an unanswered attempt may place the hold: ${reasons}`, hold.id);
    }
  }

  placementOfAll(counters: readonly Charge[], options: HoldOptions): Placement<Hold[]> {
    checkOptions(options, HOLD_OPTIONS);
    const { id: chosen, ttl, retention } = options;
    const body = bodyOf(counters);
    const names = counters.map(({ name }) => name);
    if (chosen !== undefined) for (const name of names) holdPathOf(name, chosen);
    const [duration, headers] = [durationOf(ttl), retentionHeaders(retention)];
    const place = async (since: number, onSend?: () => void) => {
      const id = chosen ?? randomId(this.#clock);
      const path = `/counters${queryOf({ hold: id, ttl: duration }, { all: true })}`;
      const target = { path, headers, key: id, mayRepeat: chosen !== undefined, isNewHold: true };
      const reply = await this.#writes
        .all(names, { ...target, onSend }, body, since)
        .catch(async (error: unknown) => {
          // One hold has ended since an earlier attempt placed it. The caller doesn't have the ID to release the others.
          if (error instanceof HoldEnded && !target.mayRepeat)
            await Promise.all(
              names.map((name) => this.#withdraw({ name, id, retention }, error.message, since)),
            );
          throw error;
        });
      const results = reply.json.counters as readonly Reply['json'][];
      return results.map((json) => holdOf({ name: String(json.name), id, retention }, reply, json));
    };
    const bounds = new Map(counters.map((one) => [one.name, parametersOf(one)]));
    return { names, bounds, send: this.#sender(chosen !== undefined, place) };
  }

  async commit(
    hold: HoldRef,
    amount: Integer | undefined,
    options: CommitOptions,
    schedule?: Schedule,
  ): Promise<Hold> {
    checkOptions(options, ['force']);
    const body = amount === undefined ? '' : `${integerOf('the amount', amount)}`;
    return this.#send(hold, 'POST', `/commit${queryOf({}, { force: options.force })}`, schedule, body);
  }

  void(hold: HoldRef, schedule?: Schedule): Promise<Hold> {
    return this.#send(hold, 'DELETE', '', schedule);
  }

  async extend(
    ref: HoldRef,
    ttl: Duration | undefined,
    schedule?: Schedule,
    onSend?: () => void,
  ): Promise<Hold> {
    const hold = copyOf(ref);
    const target = targetOf(hold, 'POST', `/extend${queryOf({ ttl: durationOf(ttl) })}`);
    return holdOf(hold, await this.#writes.one({ ...target, forgetsRejection: true, schedule, onSend }));
  }

  async resize(ref: HoldRef, amount: Integer, options: ResizeOptions): Promise<Hold> {
    checkOptions(options, ['revision']);
    const body = `${integerOf('the amount', amount)}`;
    const chosen = options.revision === undefined ? null : integerOf('revision', options.revision);
    const hold = copyOf(ref);
    const target = targetOf(hold, 'POST', '/resize');
    if (this.#pendingResizes >= MAX_CALLS) {
      const reason = `${MAX_CALLS} resizes are already pending`;
      throw unknown(target, reason, new QuorateError('too-many-calls', reason));
    }
    const since = this.#clock.monotonic();
    this.#pendingResizes += 1;
    try {
      return await this.#resizes.run(target.path, async () => {
        const path = `${target.path}?revision=${chosen ?? (await this.#nextRevision(hold, target, since))}`;
        return holdOf(hold, await this.#writes.one({ ...target, path }, body, since));
      });
    } finally {
      this.#pendingResizes -= 1;
    }
  }

  /** No client skips a revision, so no unanswered attempt of an earlier call, from any process, has a higher one. */
  async #nextRevision(hold: HoldRef, target: Target, since: number): Promise<number> {
    const current = await this.get(hold, since).catch((error: QuorateError) => {
      // This call may be the retry of one that took effect.
      throw unknown(target, `the hold's revision could not be read: ${error.message}`, error);
    });
    if (current !== null) return current.revision + 1;
    throw notCounted('hold-not-found', `${show(hold.name)} has no hold with the ID ${show(hold.id)}`);
  }

  async get(ref: HoldRef, since?: number): Promise<Hold | null> {
    const hold = copyOf(ref);
    const path = holdPathOf(hold.name, hold.id);
    try {
      return holdOf(hold, await this.#reads.batched(hold.name, path, since));
    } catch (error) {
      if (error instanceof QuorateError && error.code === 'hold-not-found') return null;
      throw error;
    }
  }

  async #send(
    ref: HoldRef,
    method: Target['method'],
    suffix: string,
    schedule?: Schedule,
    body?: string,
  ): Promise<Hold> {
    const hold = copyOf(ref);
    const target = { ...targetOf(hold, method, suffix), schedule };
    return holdOf(hold, await this.#writes.one(target, body));
  }
}

function targetOf(
  hold: HoldRef,
  method: Target['method'],
  suffix: string,
): Target & { readonly key: string } {
  const { name, id, retention } = hold;
  const path = `${holdPathOf(name, id)}${suffix}`;
  return {
    name,
    method,
    path,
    headers: retentionHeaders(retention),
    key: id,
    mayRepeat: true,
    isBatchable: true,
    isUrgent: method === 'DELETE' || /^\/(commit|extend)/.test(suffix),
  };
}

/** The caller may reuse its object before the call ends. */
function copyOf(hold: HoldRef): HoldRef {
  if (typeof hold !== 'object' || hold === null)
    throw invalid(`a hold must be an object with a name and an id; got ${show(hold)}`);
  return { name: hold.name, id: hold.id, retention: hold.retention };
}

function holdOf({ name, id, retention }: HoldRef, reply: Reply, json = reply.json): Hold {
  const { status, amount, expiresAt, revision = 0, value, held } = json;
  return serializable({
    name,
    id,
    ...(retention === undefined ? {} : { retention }),
    status: status as HoldStatus,
    amount: integerIn(amount, reply),
    expiresAt: typeof expiresAt === 'string' ? new Date(expiresAt) : null,
    revision: Number(revision),
    value: integerIn(value, reply),
    held: integerIn(held, reply),
    replayed: isReplayed({ headers: reply.headers, json }),
    ...noticesOf(json),
  });
}

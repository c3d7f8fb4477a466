/** The client for Quorate: exact counters, and on them limits, plans and credits. */

import { type Allowance, allowanceOf, allowanceOfShare } from './allowance.ts';
import {
  type AddOptions,
  BOUNDS,
  type Bounds,
  bodyOf,
  type Charge,
  checkFunctions,
  checkOptions,
  type DeleteOptions,
  durationOf,
  hasBounds,
  type Integer,
  instantOf,
  integerOf,
  invalid,
  KEY_OPTIONS,
  type KeyOptions,
  keyHeaders,
  type NoteOptions,
  overridePathOf,
  parametersOf,
  pathOf,
  queryOf,
  type SetOptions,
  show,
} from './arguments.ts';
import { brand } from './brand.ts';
import {
  type ChangesOptions,
  type ChangesPage,
  type FollowOptions,
  followChanges,
  readChanges,
} from './changes.ts';
import { CLOCK, type Clock, SYSTEM_CLOCK } from './clock.ts';
import {
  type Change,
  type Credits,
  type Grant,
  type GrantOptions,
  grantOf,
  grantTarget,
  type RevokeOptions,
} from './credits.ts';
import type { Duration } from './durations.ts';
import { connectionFromEnvironment } from './environment.ts';
import { QuorateError, Unknown } from './errors.ts';
import { Gateway } from './gateway.ts';
import {
  type BoundParameters,
  type CommitOptions,
  HOLD_OPTIONS,
  type Hold,
  type HoldOptions,
  type HoldRef,
  Holds,
  type ResizeOptions,
} from './holds.ts';
import { serializable } from './json.ts';
import { briefKey, expiryOf } from './keys.ts';
import { KEY_MARGIN_MS, MAX_TIMEOUT_MS, MIN_TIMEOUT_MS, TIMEOUT_MS } from './limits.ts';
import { type Loaded, type LoadOptions, type LoadRow, load } from './load.ts';
import { forMany } from './many.ts';
import { Middleware } from './middleware.ts';
import { Nodes } from './nodes.ts';
import { type Notices, noticesOf, noticesOfShare, type OnNotice } from './notices.ts';
import {
  type Override,
  overrideBody,
  type Plan,
  planOf,
  type Subscription,
  subscriptionBody,
} from './plans.ts';
import {
  type Deleted,
  type DeletePrefixOptions,
  deletePrefix,
  type RankOptions,
  rank,
  sum,
} from './prefixes.ts';
import {
  type Counter,
  type Entry,
  type ListOptions,
  type LiveHold,
  type Quota,
  Reads,
  type Stock,
  type SumOptions,
} from './reads.ts';
import { integerIn, isMissing, isReplayed, type Reply, ttlOf } from './reply.ts';
import { NEEDS_KEYS } from './runtime.ts';
import { type OnCommitFailed, Settlements } from './settlements.ts';
import { type Usage, type UsageReportOptions, type UsageRow, usageOf, usageReport } from './usage.ts';
import { STOCK, type State, VALUE, Watches } from './watch.ts';
import {
  checkReportTo,
  type JobContext,
  placementOptions,
  type WithHoldsOptions,
  type Work,
  withHolds,
} from './with-holds.ts';
import { notCounted, type Target, unknown } from './write.ts';
import { Writes } from './writes.ts';

export type { Allowance, LimitAllowance } from './allowance.ts';
export type {
  AddOptions,
  Bounds,
  Charge,
  DeleteOptions,
  Integer,
  KeyOptions,
  Limit,
  NoteOptions,
  Rate,
  SetOptions,
  Weekday,
} from './arguments.ts';
export type {
  ChangedCounter,
  ChangesOptions,
  ChangesPage,
  FeedOptions,
  FollowOptions,
  ReachedLimit,
} from './changes.ts';
export type { Change, Credits, Grant, GrantBalance, GrantOptions, RevokeOptions } from './credits.ts';
export type { Duration } from './durations.ts';
export {
  Blocked,
  Contention,
  HoldEnded,
  type HoldStatus,
  Mismatch,
  NoPlan,
  NotCounted,
  OutOfBounds,
  QuorateError,
  Unknown,
} from './errors.ts';
export type { CommitOptions, Hold, HoldOptions, HoldRef, ResizeOptions } from './holds.ts';
export { jsonReplacer } from './json.ts';
export type { Loaded, LoadOptions, LoadRow, RejectedRow } from './load.ts';
export type { Middleware, MiddlewareOptions, Rejection } from './middleware.ts';
export type { Notice, Notices, Threshold } from './notices.ts';
export type { LiveOverride, Override, Phase, Plan, PlanBounds, Sizes, Subscription } from './plans.ts';
export type { Deleted, DeletePrefixOptions, RankOptions } from './prefixes.ts';
export type { Counter, Entry, LimitQuota, ListOptions, LiveHold, Quota, Stock, SumOptions } from './reads.ts';
export type { FailedCommit } from './settlements.ts';
export type { Period, Usage, UsageReportOptions, UsageRow } from './usage.ts';
export type { State } from './watch.ts';
export type { Holding, WithHoldsOptions, Work } from './with-holds.ts';

export interface Replayable {
  /**
   * Whether an earlier attempt with the same key had already applied the write, so the counter may have changed since. That
   * attempt can be this call's own, if its response was lost.
   */
  readonly replayed: boolean;
}

export interface Added extends Allowance, Notices, Replayable {
  /** The counter's value immediately after this write. */
  readonly value: bigint;
  /** The amount actually added, which is less than requested if `saturate` hit a bound. */
  readonly applied: bigint;
  /**
   * An opaque token that orders the counter's states: a later state has a greater token, by string comparison. It can also
   * increase while the counter stays the same. A replay has the lowest token.
   */
  readonly slot: string;
  /** Milliseconds until the counter expires; null if it has no TTL. */
  readonly ttlMs: number | null;
}

/** One counter of `addMany`. */
export interface Addition<S extends string = string> extends AddOptions<S> {
  readonly name: string;
  readonly amount: Integer;
}

export interface FlushOptions {
  /** Gives up the commits that are still pending, and reports them to `onCommitFailed`. */
  readonly signal?: AbortSignal | undefined;
  /** Pass false to leave running jobs alone, if the process goes on serving other requests. */
  readonly running?: boolean | undefined;
}

export interface QuorateOptions {
  /** The URLs of the nodes, such as `http://10.0.0.1:7777`. Defaults to QUORATE_NODES, or else the cluster of `quorate cluster`. */
  readonly nodes?: readonly string[];
  /** A token from `quorate tokens add`, if the cluster requires one. Without `nodes`, it defaults to QUORATE_TOKEN. */
  readonly token?: string | undefined;
  /** The time limit for a call in milliseconds, including retries. Defaults to 5,000. */
  readonly timeout?: number | undefined;
  /** How long to wait for one node before trying the next, in milliseconds. Defaults to 500, or more at a distant or busy node. */
  readonly attemptTimeout?: number | undefined;
  /** Sends all requests. By default, the client uses node:http on Node.js, and the global `fetch` elsewhere. */
  readonly fetch?: typeof fetch | undefined;
  /** Called when any of this client's calls, holds or middlewares takes a counter across a percentage of `warn`, or below `lowBalance`. */
  readonly onNotice?: OnNotice | undefined;
  /**
   * Called once for each commit of finished work that the client gives up: after an hour of retries, when `flush` is aborted, or
   * because the hold was voided. If only 45 minutes are left to repeat the commit, it is called then, and the retries go on. By
   * default, the console gets a line.
   */
  readonly onCommitFailed?: OnCommitFailed | undefined;
}

export class Quorate {
  /** Enforces plans on HTTP requests, as in `app.use(quorate.middleware.express({ name, fail: 'closed' }))`. */
  readonly middleware: Middleware;
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #writes: Writes;
  readonly #reads: Reads;
  readonly #watches: Watches;
  readonly #holds: Holds;
  readonly #jobs: JobContext;

  constructor(options?: QuorateOptions);
  /** @internal Our own tests pass a fake clock. */
  constructor(options: QuorateOptions, clock: Clock);
  constructor(options: QuorateOptions = {}, clock: Clock = SYSTEM_CLOCK) {
    checkOptions(options, [
      'nodes',
      'token',
      'timeout',
      'attemptTimeout',
      'fetch',
      'onNotice',
      'onCommitFailed',
    ]);
    // The token in the environment is meant for the nodes there, so no others get it.
    const defaults = 'nodes' in options ? {} : connectionFromEnvironment();
    const {
      nodes = defaults.nodes,
      token: written = defaults.token,
      timeout = TIMEOUT_MS,
      attemptTimeout,
      fetch: given,
      onNotice,
      onCommitFailed,
    } = options;
    // A token from a file may have its line break and its byte order mark.
    const token = typeof written === 'string' ? written.trim() : written;
    checkFunctions({ onNotice, onCommitFailed });
    if (!Array.isArray(nodes) || nodes.length === 0)
      throw new QuorateError(
        'invalid-argument',
        "nodes must be a non-empty array of URLs, such as ['http://10.0.0.1:7777']",
      );
    // An invalid header value would make `fetch` fail for every node, which would look like an outage.
    if (token !== undefined && !/^[!-~]+$/.test(token))
      throw new QuorateError(
        'invalid-argument',
        'token must be the output of `quorate tokens add`, without whitespace',
      );
    this.#timeoutMs = timeOf('timeout', timeout, MIN_TIMEOUT_MS, MAX_TIMEOUT_MS);
    const attemptMs =
      attemptTimeout === undefined ? undefined : timeOf('attemptTimeout', attemptTimeout, 1, MAX_TIMEOUT_MS);
    this.#nodes = new Nodes(clock, nodes, attemptMs, given, token);
    this.#writes = new Writes(this.#nodes, this.#timeoutMs, onNotice);
    this.#reads = new Reads(this.#nodes, this.#timeoutMs);
    this.#watches = new Watches(this.#nodes, this.#timeoutMs);
    this.#holds = new Holds(clock, this.#writes, this.#reads);
    const settlements = new Settlements(clock, this.#holds, this.#writes, timeout, onCommitFailed);
    this.#jobs = { clock, holds: this.#holds, settlements };
    this.middleware = new Middleware(new Gateway(this.#nodes, this.#timeoutMs, token, onNotice), this.#jobs);
  }

  /** @internal For the adapters. */
  get [CLOCK](): Clock {
    return this.#nodes.clock;
  }

  /**
   * Adds `amount` to a counter. The write is applied at most once, no matter how often the client retries it.
   *
   * Throws `OutOfBounds` or `NotCounted` if nothing was changed, and `Unknown` if the outcome could not be determined.
   */
  async add<S extends string = string>(
    name: string,
    amount: Integer = 1,
    options: AddOptions<S> = {},
  ): Promise<Added> {
    return this.#add(addRequestOf(name, amount, options));
  }

  async #add({ target, integer, parameters, saturate }: AddRequest): Promise<Added> {
    // Send a negative amount on its own. Inside a sum, the node couldn't reject it for lacking `min`.
    // A plan can bound a saturating add that has no bounds of its own.
    if (!hasBounds(parameters) && !saturate && integer >= 0n && !target.mayRepeat) {
      const { reply, later, sum } = await this.#writes.sum(target, integer);
      const notices = noticesOfShare(reply.json, integer, later, sum);
      return addedOf(
        reply,
        integerIn(reply.json.value, reply) - later,
        integer,
        notices,
        allowanceOfShare(reply, later),
      );
    }
    const reply = await this.#writes.add(target, integer);
    const { value, applied = integer } = reply.json;
    return addedOf(
      reply,
      integerIn(value, reply),
      integerIn(applied, reply),
      noticesOf(reply.json),
      allowanceOf(reply, parameters.max),
    );
  }

  /**
   * Adds to any number of counters, each independently, and retries those whose outcome is unknown. Returns what `add` would return
   * or throw for each, in the same order. It throws only if an argument is invalid, and has then changed nothing.
   */
  async addMany<S extends string = string>(
    counters: readonly Addition<S>[],
  ): Promise<(Added | QuorateError)[]> {
    const requests = arrayOf(counters).map((counter) => {
      checkOptions(counter, ['name', 'amount', ...ADD_OPTIONS], 'a counter');
      const { name, amount, ...options } = counter;
      return addRequestOf(name, amount, options);
    });
    return forMany(
      this.#nodes.clock,
      requests,
      this.#timeoutMs,
      (request) => this.#add(request),
      ({ target }, { message }) => {
        const reason = `it was not sent, because earlier counters had failed: ${message}`;
        return target.mayRepeat ? unknown(target, reason) : notCounted('no-response', reason);
      },
    );
  }

  /**
   * Loads counters from elsewhere, and yields to live traffic. It keeps the rows in memory, and checks all of them before it changes
   * anything. With `add`, it sums the amounts of a repeated name.
   *
   * Throws `NotCounted` if it loaded nothing, and `Unknown` if it is unfinished. Call it again with the same `id` to continue.
   */
  load(rows: Iterable<LoadRow> | AsyncIterable<LoadRow>, options: LoadOptions): Promise<Loaded> {
    return load(this.#nodes, this.#timeoutMs, rows, options);
  }

  /**
   * Adds to up to 16 counters, all or nothing, and returns their values in the same order. Without `key`, the client
   * generates one.
   *
   * Throws `OutOfBounds` or `NotCounted` if nothing was changed. After `Unknown`, the cluster counts all amounts or none
   * by itself. To learn which, call again with the error's `key`. A generated key is remembered for about two minutes, and
   * a later call with it throws `Unknown` again.
   */
  async addAll<S extends string = string>(
    counters: readonly Charge<S>[],
    options: KeyOptions<S> & { readonly key?: string | undefined } = {},
  ): Promise<(Counter & Notices & Replayable)[]> {
    checkOptions(options, KEY_OPTIONS);
    if (options.key === null) throw invalid('addAll always uses a key, so key cannot be null');
    const body = bodyOf(counters);
    const names = counters.map(({ name }) => name);
    const { key: chosen, retention } = options;
    const mayRepeat = chosen !== undefined;
    // Throws if there is a retention without a key.
    const headers = keyHeaders({ key: chosen, retention });
    if (
      mayRepeat &&
      expiryOf(chosen) < this.#nodes.clock.wall() + Math.min(this.#timeoutMs, KEY_MARGIN_MS / 2)
    ) {
      const reason = 'the cluster may have forgotten this generated key, so a repeat could count twice';
      throw new Unknown(reason, null, new QuorateError('key-too-old', reason));
    }
    const since = this.#nodes.clock.monotonic();
    const send = () => {
      const brief = mayRepeat ? null : briefKey(this.#nodes.clock, this.#timeoutMs);
      const keyed = brief ? { headers: keyHeaders(brief), key: brief.key } : { headers, key: chosen };
      return this.#writes.all(
        names,
        { path: '/counters?all', ...keyed, mayRepeat, hasBriefKey: !mayRepeat },
        body,
        since,
      );
    };
    const reply = await this.#writes.uncontended(mayRepeat, send, since);
    return (reply.json.counters as readonly Reply['json'][]).map((json) =>
      serializable({
        name: String(json.name),
        value: integerIn(json.value, reply),
        replayed: isReplayed(reply),
        ...noticesOf(json),
      }),
    );
  }

  /**
   * Atomically replaces a counter's value and TTL, and resets the windows of its limits. A retry never overwrites a later write.
   *
   * Throws `NotCounted` if nothing was changed, and `Unknown` if the outcome could not be determined.
   */
  async set<S extends string = string>(
    name: string,
    value: Integer,
    options: SetOptions<S> = {},
  ): Promise<Entry & Replayable> {
    checkOptions(options, ['ttl', 'note', ...KEY_OPTIONS]);
    const target = targetOf(
      name,
      'PUT',
      queryOf({ ttl: durationOf(options.ttl), note: options.note }),
      options,
    );
    const reply = await this.#writes.one(target, `${integerOf('the value', value)}`);
    return serializable({
      value: integerIn(reply.json.value, reply),
      ttlMs: ttlOf(reply.headers),
      replayed: isReplayed(reply),
    });
  }

  /** A counter's value and remaining TTL (linearizable read), or null if it doesn't exist. */
  async get(name: string): Promise<Entry | null> {
    return this.#reads.entry(name, `${pathOf(name)}/consistent_value`);
  }

  /**
   * Reads any number of counters. Returns what `get` would return or throw for each, in the same order. Each read is linearizable,
   * but together they are no snapshot.
   */
  async getMany(names: readonly string[]): Promise<(Entry | null | QuorateError)[]> {
    const reads = arrayOf(names).map((name) => ({ name, path: `${pathOf(name)}/consistent_value` }));
    return forMany(
      this.#nodes.clock,
      reads,
      this.#timeoutMs,
      ({ name, path }) => this.#reads.entry(name, path),
      (_, cause) => cause,
    );
  }

  /** A counter's value from one node's local copy. Fast, but may be stale. */
  async value(name: string): Promise<bigint> {
    return (await this.#reads.entry(name, `${pathOf(name)}/value`))?.value ?? 0n;
  }

  /** A counter's value (linearizable read), or 0 if it doesn't exist. */
  async consistentValue(name: string): Promise<bigint> {
    return (await this.get(name))?.value ?? 0n;
  }

  /** A counter's value, and how much of it is held and available (linearizable read). */
  async available(name: string): Promise<Stock> {
    return this.#reads.stock(name, `${pathOf(name)}/consistent_value`);
  }

  /** How much an `add` with these bounds could add now (linearizable read). Without a policy, they need `max`, a limit or a rate. */
  async quota<S extends string = string>(name: string, bounds: Bounds<S> = {}): Promise<Quota> {
    checkOptions(bounds, BOUNDS);
    return this.#reads.quota(name, `${pathOf(name)}/quota${queryOf(parametersOf(bounds))}`);
  }

  /** Resets a counter to 0 and returns its previous value. If it has history, its billed usage and its credits stay. */
  async reset<S extends string = string>(name: string, options: DeleteOptions<S> = {}): Promise<bigint> {
    const reply = await this.#delete(name, options);
    return integerIn(reply.json.value, reply);
  }

  /** Like `reset`, but returns whether the counter existed. */
  async delete<S extends string = string>(name: string, options: DeleteOptions<S> = {}): Promise<boolean> {
    return !isMissing((await this.#delete(name, options)).headers);
  }

  /**
   * Deletes every counter whose name starts with `prefix`, including customers who have only usage, credits or a subscription left.
   * It is not atomic, and takes as long as it needs: the timeout applies to each of its requests.
   *
   * Throws `NotCounted` if nothing was deleted. After `Unknown`, call it again to delete the rest.
   */
  deletePrefix<S extends string = string>(
    prefix: string,
    options: DeletePrefixOptions<S> = {},
  ): Promise<Deleted> {
    return deletePrefix(this.#nodes.clock, this.#reads, this.#writes, prefix, options);
  }

  #delete(name: string, options: DeleteOptions): Promise<Reply> {
    checkOptions(options, ['erase', 'note', ...KEY_OPTIONS]);
    return this.#writes.one(
      targetOf(name, 'DELETE', queryOf({ note: options.note }, { erase: options.erase }), options),
    );
  }

  /**
   * Reserves `amount` until the hold is committed or voided, or expires. A call with the ID of a live hold returns that hold.
   *
   * Throws `OutOfBounds` if the amount doesn't fit, and `HoldEnded` if the ID belongs to a hold that is no longer live.
   * If an attempt went unanswered before the rejection, the client first voids the ID, and throws `Unknown` if it can't.
   */
  async hold<S extends string = string>(
    name: string,
    amount: Integer,
    options: Bounds<S> & HoldOptions<S> = {},
  ): Promise<Hold & Allowance> {
    return this.#holds.placement(name, amount, options).send();
  }

  /** Like `hold` for up to 16 counters, all or nothing. Each of the holds is then committed or voided on its own. */
  async holdAll<S extends string = string>(
    counters: readonly Charge<S>[],
    options: HoldOptions<S> = {},
  ): Promise<Hold[]> {
    return this.#holds.placementOfAll(counters, options).send();
  }

  /**
   * Counts `amount`, by default all that is held, and releases the hold. It is safe to repeat.
   *
   * Throws `OutOfBounds` if the part that a live hold doesn't cover is over a bound, and `HoldEnded` if the hold was voided.
   */
  commit<S extends string = string>(
    hold: HoldRef<S>,
    amount?: Integer,
    options: CommitOptions = {},
  ): Promise<Hold> {
    return this.#holds.commit(hold, amount, options);
  }

  /** Releases a hold without counting it. It is safe to repeat. Throws `HoldEnded` if the hold was committed. */
  void<S extends string = string>(hold: HoldRef<S>): Promise<Hold> {
    return this.#holds.void(hold);
  }

  /** Moves a hold's expiry to `ttl` from now (default 60 seconds), if that is later. Throws `HoldEnded` unless it is live. */
  extend<S extends string = string, R extends string = string>(
    hold: HoldRef<R>,
    ttl?: Duration<S>,
  ): Promise<Hold> {
    return this.#holds.extend(hold, ttl);
  }

  /**
   * Changes a live hold's amount, but not its sign or its expiry. This client's calls for one hold apply in order.
   *
   * Throws `OutOfBounds` if a larger amount doesn't fit, in which case the hold keeps its old one, `HoldEnded` unless the hold
   * is live, and `Mismatch` if another resize got ahead of this one. After `Unknown`, call it again with the amount you want.
   */
  resize<S extends string = string>(
    hold: HoldRef<S>,
    amount: Integer,
    options: ResizeOptions = {},
  ): Promise<Hold> {
    return this.#holds.resize(hold, amount, options);
  }

  /** A hold's current status (linearizable read), or null if the counter has no hold with this ID. */
  getHold<S extends string = string>(hold: HoldRef<S>): Promise<Hold | null> {
    return this.#holds.get(hold);
  }

  /**
   * Iterates over a counter's live holds, in no particular order. Each page is a linearizable read, and a hold that stays
   * live appears exactly once.
   */
  async *listHolds(
    name: string,
    options: { readonly limit?: number | undefined } = {},
  ): AsyncGenerator<LiveHold> {
    checkOptions(options, ['limit']);
    yield* this.#reads.listHolds(name, `${pathOf(name)}/holds`, options);
  }

  /**
   * Holds `amount`, runs `work` while extending the hold, and returns its result. It then commits the amount that `work`
   * has reported, even beyond the bounds, or else all of it. If `work` throws, it commits the last report, or voids the hold
   * if there was none, and rethrows. A commit that times out is retried in the background: see `flush` and `onCommitFailed`.
   *
   * Throws like `hold` if `work` was not run. After `Unknown`, retry with the same options, and not with the error's `key`.
   */
  async withHold<T, S extends string = string>(
    name: string,
    amount: Integer,
    options: Bounds<S> & HoldOptions<S>,
    work: Work<T>,
  ): Promise<T> {
    checkOptions(options, [...BOUNDS, ...HOLD_OPTIONS]);
    const own = placementOptions(options);
    return withHolds(this.#jobs, this.#holds.placement(name, amount, own), own, work);
  }

  /**
   * Like `withHold` for up to 16 counters. `work` runs only if all of them admit their amounts. Throws `NotCounted` if the
   * amounts differ and `reportTo` is missing.
   */
  async withHolds<T, S extends string = string>(
    counters: readonly Charge<S>[],
    options: WithHoldsOptions<S>,
    work: Work<T>,
  ): Promise<T> {
    checkOptions(options, [...HOLD_OPTIONS, 'reportTo']);
    const { reportTo, ...own } = placementOptions(options);
    checkReportTo(counters, reportTo);
    return withHolds(this.#jobs, this.#holds.placementOfAll(counters, own), { ...own, reportTo }, work);
  }

  /**
   * Commits what running jobs have reported so far. It waits for that, and for the commits and voids of all jobs and requests that
   * have ended, which takes up to an hour in an outage. If `signal` aborts first, it gives them up, and waits only for
   * `onCommitFailed`. The client stays usable.
   */
  async flush(options: FlushOptions = {}): Promise<void> {
    const signal = signalOf(options, ['running']);
    const { running = true } = options;
    if (typeof running !== 'boolean') throw invalid(`running must be true or false; got ${show(running)}`);
    await this.#jobs.settlements.flush(signal, running);
  }

  /**
   * Replaces a customer's whole subscription. Their usage, credits and overrides stay. Every write that starts afterward uses it, on
   * any node. A retry never overwrites a later change.
   *
   * Throws `NotCounted` if nothing was changed, with the code `plan-superseded` if the stored revision is higher, and
   * `Unknown` if the outcome could not be determined.
   */
  async setPlan<L extends string = string, R extends string = string, S extends string = string>(
    name: string,
    subscription: Subscription<L, R>,
    options: KeyOptions<S> & NoteOptions = {},
  ): Promise<Plan> {
    return this.#assign(name, `${pathOf(name)}/plan`, options, subscriptionBody(subscription));
  }

  /** Returns a customer to the policy's default plan. The cycle and the revision stay too. Throws like `setPlan`. */
  async clearPlan<S extends string = string>(
    name: string,
    options: KeyOptions<S> & NoteOptions & Pick<Subscription, 'revision'> = {},
  ): Promise<Plan> {
    checkOptions(options, [...KEY_OPTIONS, 'note', 'revision']);
    const { revision, ...rest } = options;
    const parameters = {
      revision: revision === undefined ? undefined : `${integerOf('revision', revision)}`,
    };
    return this.#assign(name, `${pathOf(name)}/plan`, rest, undefined, parameters);
  }

  /**
   * Raises or caps a customer's sizes, or blocks them, whatever becomes of their subscription. It replaces the override with the
   * same `id`. Throws like `setPlan`, with the code `too-many-overrides` if eight others are live.
   */
  async setOverride<L extends string = string, R extends string = string, S extends string = string>(
    name: string,
    id: string,
    override: Override<L, R>,
    options: KeyOptions<S> & NoteOptions = {},
  ): Promise<Plan> {
    return this.#assign(name, overridePathOf(name, id), options, overrideBody(override));
  }

  /** Ends an override, if there is one with this `id`. Throws like `setPlan`. */
  async endOverride<S extends string = string>(
    name: string,
    id: string,
    options: KeyOptions<S> & NoteOptions = {},
  ): Promise<Plan> {
    return this.#assign(name, overridePathOf(name, id), options);
  }

  async #assign(
    name: string,
    path: string,
    options: KeyOptions & NoteOptions,
    body?: string,
    parameters = {},
  ): Promise<Plan> {
    checkOptions(options, [...KEY_OPTIONS, 'note']);
    const target = {
      ...targetOf(name, body === undefined ? 'DELETE' : 'PUT', '', options),
      path: `${path}${queryOf({ ...parameters, note: options.note })}`,
      isBatchable: false,
      isUrgent: true,
    };
    return planOf(await this.#writes.one(target, body));
  }

  /** A customer's subscription, overrides and effective bounds (linearizable read). Without a policy, the error is `no-policy`. */
  async getPlan(name: string): Promise<Plan> {
    return planOf(await this.#reads.get(name, `${pathOf(name)}/plan`));
  }

  /**
   * Adds prepaid credits to a counter under a policy with history. `id`, such as that of the payment, has 1 to 255 bytes in
   * UTF-8. All calls with one ID grant the credits once, and the first one decides when they expire.
   *
   * Throws `Mismatch` if the ID was used for another amount, and `NotCounted` if nothing was granted, such as with the code
   * `grant-expired` or `too-many-grants`. After `Unknown`, call it again with the same ID.
   */
  async grantCredits(name: string, id: string, amount: Integer, options: GrantOptions = {}): Promise<Grant> {
    checkOptions(options, ['expires', 'note']);
    const expires = options.expires === undefined ? undefined : instantOf('expires', options.expires);
    const target = {
      ...grantTarget(name, id, 'PUT', queryOf({ expires, note: options.note })),
      forgetsRejection: true,
    };
    return grantOf(await this.#writes.place(target, `${integerOf('the amount', amount)}`));
  }

  /**
   * Takes back what is left of a grant, or with `amount`, up to that total. It never touches another grant, and is safe to repeat and
   * to reorder. If the grant arrives later, it is reduced then. After `Unknown`, call it again.
   */
  async revokeCredits(name: string, id: string, options: RevokeOptions = {}): Promise<Grant> {
    checkOptions(options, ['amount', 'note']);
    const amount = options.amount === undefined ? undefined : `${integerOf('amount', options.amount)}`;
    return grantOf(
      await this.#writes.one(grantTarget(name, id, 'DELETE', queryOf({ amount, note: options.note }))),
    );
  }

  /** A customer's unexpired credits, and what became of each grant (linearizable read). */
  async credits(name: string): Promise<Credits> {
    return this.#reads.credits(name, `${pathOf(name)}/credits`);
  }

  /** Iterates over the changes to a customer's account in the last 400 days, newest first. It takes the `assign` permission. */
  async *activity(name: string, options: Pick<ListOptions, 'limit'> = {}): AsyncGenerator<Change> {
    checkOptions(options, ['limit']);
    yield* this.#reads.activity(name, `${pathOf(name)}/activity`, options);
  }

  /** A counter's open and closed calendar periods (linearizable read). */
  async usage(name: string): Promise<Usage> {
    return usageOf(await this.#reads.get(name, `${pathOf(name)}/usage`));
  }

  /**
   * Iterates over the periods of many counters, from a snapshot that includes every acknowledged write. If the report breaks
   * off, it throws an error with the code `report-incomplete`: discard its rows and call again.
   */
  usageReport(options: UsageReportOptions): AsyncGenerator<UsageRow> {
    return usageReport(this.#nodes, this.#timeoutMs, options);
  }

  /** Iterates over counters in name order, from one node's local data. */
  async *list(options: ListOptions = {}): AsyncGenerator<Counter> {
    checkOptions(options, LIST_OPTIONS);
    yield* this.#reads.list(options);
  }

  /** The sum of all counters whose names start with `prefix`, from one node's local data. */
  sum(options: SumOptions = {}): Promise<bigint> {
    return sum(this.#reads, options);
  }

  /** The counters with the highest or lowest values, from one node's local data. It scans the whole prefix, in as many requests as it takes. */
  rank(options: RankOptions = {}): Promise<(Counter & Stock)[]> {
    return rank(this.#reads, options);
  }

  /** Like `list`, with each counter's held and available amounts. */
  async *listAvailable(options: ListOptions = {}): AsyncGenerator<Counter & Stock> {
    checkOptions(options, LIST_OPTIONS);
    yield* this.#reads.listAvailable(options);
  }

  /** One page of the counters that have changed since the cursor `after`. Throws `cursor-expired` if there would be a gap. */
  changes(options: ChangesOptions = {}): Promise<ChangesPage> {
    return readChanges(this.#nodes, this.#timeoutMs, options);
  }

  /** Yields the pages of `changes` as they arrive, through any outage, until `signal` aborts. An expired cursor starts over. */
  follow(options: FollowOptions = {}): AsyncGenerator<ChangesPage, void, void> {
    return followChanges(this.#nodes, this.#timeoutMs, options);
  }

  /** Yields the current value and then every change, until `signal` aborts. Rapid changes are coalesced, so a slow loop gets the latest value. */
  watch(name: string, options: { readonly signal?: AbortSignal | undefined } = {}): AsyncGenerator<State> {
    return this.#watches.watch(VALUE, name, pathOf(name), signalOf(options));
  }

  /** Like `watch`, but also yields when a hold is placed, is resized, ends or expires. */
  watchAvailable(
    name: string,
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): AsyncGenerator<State & Stock> {
    return this.#watches.watch(STOCK, name, pathOf(name), signalOf(options));
  }
}
brand(Quorate, 'Quorate');

const ADD_OPTIONS = [...BOUNDS, 'saturate', ...KEY_OPTIONS];
const LIST_OPTIONS = ['prefix', 'after', 'limit'];

/** An add whose arguments are valid. It no longer depends on the caller's objects. */
interface AddRequest {
  readonly target: Target;
  readonly integer: bigint;
  readonly parameters: BoundParameters;
  readonly saturate: boolean | undefined;
}

function addRequestOf(name: string, amount: Integer, options: AddOptions): AddRequest {
  checkOptions(options, ADD_OPTIONS);
  const parameters = parametersOf(options);
  const { saturate } = options;
  const target = targetOf(name, 'POST', queryOf(parameters, { saturate }), options);
  return { target, integer: integerOf('the amount', amount), parameters, saturate };
}

/** Fills the holes of a sparse array, so that they are rejected like any other invalid item. */
function arrayOf<T>(items: readonly T[]): T[] {
  if (Array.isArray(items)) return Array.from(items);
  throw invalid(`the counters must be an array; got ${show(items)}`);
}

function addedOf(
  reply: Reply,
  value: bigint,
  applied: bigint,
  notices: Notices,
  { remaining, limits }: Allowance,
): Added {
  const { json, headers } = reply;
  const { plan, overLimit, thresholds, lowBalance } = notices;
  return serializable({
    value,
    applied,
    slot: String(json.slot),
    ttlMs: ttlOf(headers),
    replayed: isReplayed(reply),
    remaining,
    limits,
    plan,
    overLimit,
    thresholds,
    lowBalance,
  });
}

function targetOf(name: string, method: Target['method'], suffix: string, options: KeyOptions): Target {
  const key = options.key === null && NEEDS_KEYS ? undefined : options.key;
  return {
    name,
    method,
    path: `${pathOf(name)}${suffix}`,
    headers: keyHeaders(options),
    key,
    mayRepeat: typeof key === 'string',
    isBatchable: true,
    isUrgent: false,
  };
}

function signalOf(
  options: { readonly signal?: AbortSignal | undefined },
  others: readonly string[] = [],
): AbortSignal | undefined {
  checkOptions(options, ['signal', ...others]);
  if ('aborted' in options) throw invalid('pass the signal as { signal }');
  return options.signal;
}

function timeOf(name: string, milliseconds: number, min: number, max: number): number {
  if (typeof milliseconds === 'number' && milliseconds >= min && milliseconds <= max) return milliseconds;
  throw new QuorateError(
    'invalid-argument',
    `${name} must be ${min} to ${max} milliseconds; got ${show(milliseconds)}`,
  );
}

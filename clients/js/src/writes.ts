/** Sums and sends writes, retrying each across the nodes until its outcome is known. */

import { allowanceOf } from './allowance.ts';
import type { Clock } from './clock.ts';
import { retryContention } from './contention.ts';
import {
  Blocked,
  Contention,
  HoldEnded,
  type HoldStatus,
  Mismatch,
  NoPlan,
  OutOfBounds,
  QuorateError,
  Unknown,
} from './errors.ts';
import { SEND_ALONE } from './exchange.ts';
import { isInteger } from './json.ts';
import { type Key, Keys } from './keys.ts';
import { Lane } from './lane.ts';
import { ALL_OR_NOTHING_STEPS, MAX_CALLS, MAX_DIGITS, MAX_GOVERNED, MAX_HOLDS_IN_DOUBT } from './limits.ts';
import { NOT_SENT, type Node } from './node.ts';
import type { Nodes } from './nodes.ts';
import { announce, type OnNotice } from './notices.ts';
import { Queues } from './queue.ts';
import { RecentSet } from './recent.ts';
import {
  isFinal,
  isReplayed,
  MAY_BE_FORWARDED,
  PLAN_UNKNOWN,
  type Reply,
  type Request,
  supersedes,
} from './reply.ts';
import { notCounted, type Share, type Target, unknown, Write } from './write.ts';

const LARGEST_SUM = 10n ** BigInt(MAX_DIGITS) - 1n;
/** Signals that a merged sum was not applied, so each call must retry with its own amount. */
const SPLIT = new Error('the sum was split');

export class Writes {
  readonly #clock: Clock;
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #onNotice: OnNotice | undefined;
  readonly #keys: Keys;
  /** Sums that have not been sent yet, by target. */
  readonly #open = new Map<string, Write>();
  /** Each target has one sum in flight at a time. */
  readonly #sums: Queues;
  readonly #ordinary: Lane;
  readonly #urgent: Lane;
  /** They wait for urgent writes, which must not delay the ordinary ones. */
  readonly #newHolds: Lane;
  /** The holds and grants for which an earlier call has left an attempt that may still succeed. */
  readonly #inDoubt = new RecentSet<[path: string]>(MAX_HOLDS_IN_DOUBT);
  /** The counters that responses have shown to be under a policy, which must decide on each amount separately. */
  readonly #governed = new RecentSet<[name: string]>(MAX_GOVERNED);
  /** The counters that responses to adds have shown to have none. Most other responses never name a plan. */
  readonly #plain = new RecentSet<[name: string]>(MAX_GOVERNED);

  constructor(nodes: Nodes, timeoutMs: number, onNotice?: OnNotice) {
    const { clock } = nodes;
    this.#clock = clock;
    this.#onNotice = onNotice;
    this.#nodes = nodes;
    this.#timeoutMs = timeoutMs;
    this.#keys = new Keys(clock);
    this.#sums = new Queues(clock, 1);
    this.#ordinary = new Lane(clock, timeoutMs);
    this.#urgent = new Lane(clock, timeoutMs);
    this.#newHolds = new Lane(clock, timeoutMs);
  }

  /** Adds an amount without bounds of its own. Unless the counter is under a policy, it may share a request with others. */
  async sum(target: Target, amount: bigint): Promise<Share> {
    const since = this.#clock.monotonic();
    try {
      if (!this.#governed.has(target.name)) {
        const share = await this.#combine(target, amount);
        if (share.later === 0n && share.reply.json.plan === undefined) this.#plain.add(target.name);
        return share;
      }
    } catch (error) {
      if (error !== SPLIT && !(error instanceof Contention)) throw error;
      this.#governed.add(target.name);
    }
    const reply = await this.add(target, amount, since);
    if (reply.json.plan === undefined) {
      this.#governed.delete(target.name);
      this.#plain.add(target.name);
    }
    return { reply, later: 0n, sum: amount };
  }

  /** Adds an amount in a request of its own. */
  add(target: Target, amount: bigint, since = this.#clock.monotonic()): Promise<Reply> {
    return this.uncontended(target.mayRepeat, () => this.one(target, `${amount}`, since), since);
  }

  /** Has `send` start over after contention, with a new key, unless the caller chose the key. */
  uncontended<T>(isKeyChosen: boolean, send: () => Promise<T>, since: number): Promise<T> {
    return isKeyChosen ? send() : retryContention(this.#clock, since + this.#timeoutMs, send);
  }

  /** While one request is in flight, later amounts with the same target are summed. */
  #combine(target: Target, amount: bigint): Promise<Share> {
    const id = `${target.key} ${target.path}`;
    this.#checkRoom(target);
    const open = this.#open.get(id);
    if (open !== undefined && open.sum + amount <= LARGEST_SUM) return open.join(amount);
    const write = this.#writeTo(target);
    // The first call for a counter goes alone, and its response shows whether the next ones may be summed.
    if (this.#sums.has(id) || this.#plain.has(target.name)) this.#open.set(id, write);
    const share = write.join(amount);
    void this.#sendSum(id, write);
    return share;
  }

  /**
   * Sends a write that is never summed with others, and returns the successful response.
   *
   * @param since When the call began, if this is not its first request. They all share one timeout.
   */
  async one(target: Target, body = '', since?: number): Promise<Reply> {
    return (await this.#one(this.#writeTo(target), body, since)).reply;
  }

  /** Places a hold or a grant. The advice after `Unknown` is to call again with the same ID, so that call inherits the doubt. */
  async place(target: Target, body: string, since?: number): Promise<Reply> {
    const [path = ''] = target.path.split('?');
    const write = this.#writeTo(target);
    write.isInDoubt = this.#inDoubt.has(path);
    try {
      const { reply } = await this.#one(write, body, since);
      this.#inDoubt.delete(path);
      return reply;
    } catch (error) {
      if (error instanceof Unknown && write.isInDoubt) this.#inDoubt.add(path);
      throw error;
    }
  }

  /** Sends an all-or-nothing request. */
  all(counters: readonly string[], target: Omit<Target, 'name' | 'method'>, body: string, since?: number) {
    const headers = { ...target.headers, 'Content-Type': 'application/json' };
    const names = [...new Set(counters)].sort();
    const name = counters[0] ?? '';
    return this.one({ ...target, name, names, method: 'POST', headers, isBatchable: true }, body, since);
  }

  /** Distinguishes a backlog from an outage after a timeout. Recent writes count too, because a probe can time out at a busy node. */
  async isClusterUp(): Promise<boolean> {
    const since = this.#clock.monotonic() - this.#timeoutMs / 2;
    const lanes = [this.#ordinary, this.#urgent, this.#newHolds];
    return (await this.#nodes.isAnyReady()) || lanes.some(({ succeededAt }) => succeededAt > since);
  }

  #one(write: Write, body: string, since?: number): Promise<Share> {
    this.#checkRoom(write.target);
    const share = write.join(0n, since);
    void this.#enqueue(write, () => this.#send(write, () => body));
    return share;
  }

  #writeTo(target: Target): Write {
    return new Write(this.#clock, target, this.#timeoutMs, this.#laneOf(target));
  }

  /** Throws unless another call may wait. */
  #checkRoom(target: Target): void {
    if (target.schedule || this.#laneOf(target).calls < MAX_CALLS) return;
    const [code, reason] = ['too-many-calls', `${MAX_CALLS} writes are already pending`];
    throw target.mayRepeat
      ? unknown(target, reason, new QuorateError(code, reason))
      : notCounted(code, reason);
  }

  #laneOf({ isUrgent, isNewHold }: Target): Lane {
    if (isNewHold) return this.#newHolds;
    return isUrgent ? this.#urgent : this.#ordinary;
  }

  /** A write without a key may stay at a slow node until its deadline, so it must not take one of its counter's slots. */
  #enqueue(write: Write, task: () => Promise<void>): Promise<void> {
    const { key, name, names, isUrgent, isNewHold } = write.target;
    if (key === null) return task();
    const [lane, urgent] = [this.#laneOf(write.target), this.#urgent];
    let next = isUrgent || isNewHold ? this.#inSlot(write, lane.overall, urgent.overall, '', task) : task;
    // All writes take their slots in the same order, so they can't deadlock.
    for (const one of names ?? []) next = this.#inSlot(write, lane.shared, urgent.counters, one, next);
    return this.#inSlot(write, lane.counters, urgent.counters, name, next)();
  }

  /**
   * Makes `task` wait for a slot. A new hold then also waits for the queued `urgent` writes, and again if any were overdue.
   * Otherwise, more jobs could start than can be extended and billed.
   */
  #inSlot(write: Write, slots: Queues, urgent: Queues, name: string, task: () => Promise<void>) {
    const { isUrgent, isNewHold, schedule } = write.target;
    if (!isNewHold)
      return () => slots.run(name, task, isUrgent ? (schedule?.dueAt ?? this.#clock.monotonic()) : 0);
    return () =>
      slots.run(name, async () => {
        // A needless await would make it miss the batch of this tick.
        while (write.isAwaited && urgent.isFull(name)) {
          const since = this.#clock.monotonic();
          await urgent.run(name, async () => {}, Infinity);
          if (this.#urgent.overdueAt <= since) break;
        }
        if (write.isAwaited) await task();
      });
  }

  #sendSum(id: string, write: Write): Promise<void> {
    // The previous sum may be in a node's backlog, and these calls have no time to wait for that twice.
    if (this.#sums.has(id)) write.queuedAt = this.#clock.monotonic();
    // A request without a key stays at a slow node, so the next sum doesn't wait for it.
    const send = (startNext: () => void) =>
      this.#enqueue(write, async () => {
        // Yield once, so that calls made in the same tick share this request.
        await null;
        if (this.#open.get(id) === write) this.#open.delete(id);
        if (this.#governed.has(write.target.name)) write.failed(SPLIT);
        else await this.#send(write, () => `${write.sum}`, startNext);
        startNext();
      });
    return this.#sums.run(id, () => new Promise<void>(send));
  }

  async #send(write: Write, body: () => string, onSlow = () => {}): Promise<void> {
    write.start();
    const { target, deadline } = write;
    const { name, isBatchable = false, isUrgent = false } = target;
    const isSingleShot = target.key === null;
    let sequence = null as Key | null;
    let result: Reply | Error | null = null;
    /** The nodes that have rejected the token, and the first reply. */
    let denial = null as { readonly nodes: Set<Node>; readonly reply: Reply } | null;
    // These writes share slots with other customers, so they don't wait for an operator to restore a plan.
    const lacking: Node[] | null = target.isNewHold || target.names !== undefined ? [] : null;
    // A call that times out while its attempt is queued throws NotCounted, so nothing is decided until the attempt leaves.
    const prepare = () => {
      if (!write.isAwaited) return null;
      // A different sum is a different request, so it needs its own key.
      if (write.seal() && target.key === undefined) sequence = this.#nextKey(name, sequence);
      const isRetryInDoubt = write.isInDoubt;
      write.isInDoubt = true;
      target.onSend?.();
      if (target.schedule && this.#clock.monotonic() > target.schedule.dueAt)
        this.#urgent.overdueAt = this.#clock.monotonic();
      return requestOf(
        isRetryInDoubt && target.hasBriefKey ? withFullRetention(target) : target,
        body(),
        sequence,
      );
    };
    const steps = target.names === undefined ? 1 : ALL_OR_NOTHING_STEPS;
    const sender = { isBatchable, isUrgent, steps, prepare, onSlow: isSingleShot ? onSlow : undefined };
    // Writes without a key stay spread out, so that the failure of one node leaves fewer of them in doubt.
    const options = {
      isKeyedWrite: !isSingleShot,
      isSingleShot,
      prefersLeader: isBatchable && !isSingleShot,
      // A commit that arrives after its timeout still bills the work.
      lane: isUrgent ? undefined : this.#laneOf(target),
    };
    for await (const attempt of this.#nodes.attempts(name, deadline, options)) {
      if (!write.isAwaited) break;
      if (denial?.nodes.has(attempt.node)) continue;
      const wasInDoubt = write.isInDoubt;
      // Only a retry can end the doubt, and it would time out at the end of a backlog.
      if (wasInDoubt) write.queuedAt ??= deadline - this.#timeoutMs;
      let reply = SEND_ALONE;
      while (reply === SEND_ALONE) {
        write.isInDoubt = wasInDoubt;
        reply = await attempt.node.send(attempt, sender, write.queuedAt);
      }
      if (reply === NOT_SENT) continue;
      if (reply.json.plan !== undefined) this.#governed.add(name);
      reply.mayReplayOwnAttempt = wasInDoubt;
      result = resultOf(target, reply, wasInDoubt);
      if (result !== null) break;
      if (denial === null && supersedes(reply, write.code))
        [write.reason, write.code] = [reply.reason, reply.code];
      if (sequence !== null && SEQUENCE_REJECTED.includes(reply.code)) {
        // This attempt was not applied, even though the node can't tell whether an earlier one was.
        write.isInDoubt = wasInDoubt;
        this.#keys.synchronize(sequence, String(reply.json.time));
        if (wasInDoubt) break;
        sequence = this.#nextKey(name, sequence);
        continue;
      }
      write.isInDoubt = wasInDoubt || mayBeApplied(reply);
      // Nodes reload their tokens one by one, and the work that a commit pays for is already done. So try the others.
      if (isUrgent && TOKEN_REJECTED.includes(reply.code)) {
        denial ??= { nodes: new Set(), reply };
        if (denial.nodes.add(attempt.node).size === this.#nodes.size) break;
      } else if (isFinal(reply.status)) result = permanentFailure(write, reply);
      if (result !== null || (isSingleShot && write.isInDoubt)) break;
      if (reply.code === PLAN_UNKNOWN) lacking?.push(attempt.node);
      // A node that has failed may have the plan, and only a retry can tell whether it applied the write.
      if (
        lacking !== null &&
        !write.isInDoubt &&
        write.code === PLAN_UNKNOWN &&
        this.#nodes.isPlanMissing(lacking)
      )
        break;
    }
    if (denial !== null) result ??= permanentFailure(write, denial.reply);
    if (sequence !== null) this.#keys.release(name, sequence);
    // Some of the amounts may fit, even though their sum doesn't.
    if ((result instanceof OutOfBounds || result instanceof Contention) && write.isCombined)
      write.failed(SPLIT);
    else if (result === null || result instanceof Error) write.failed(result ?? write.failure(write.reason));
    else {
      write.succeeded(result);
      announce(result.json, this.#onNotice);
    }
  }

  #nextKey(name: string, previous: Key | null): Key {
    if (previous !== null) this.#keys.release(name, previous);
    return this.#keys.acquire(name);
  }
}

const TOKEN_REJECTED = ['token-needed', 'not-allowed'];
const SEQUENCE_REJECTED = ['key-ahead', 'key-too-old', 'key-superseded'];

/** The attempt in doubt may be waiting in a frozen node, and would count again if that woke up after the key was forgotten. */
function withFullRetention(target: Target): Target {
  const { 'Idempotency-TTL': _, ...headers } = target.headers;
  return { ...target, headers };
}

function requestOf({ method, path, headers, key }: Target, body: string, sequence: Key | null): Request {
  const own = 'Idempotency-Key' in headers ? (key as string) : undefined;
  return {
    method,
    path,
    headers,
    body,
    key: own,
    sequence: sequence === null ? undefined : `${sequence.id}/${sequence.number}`,
  };
}

const MISMATCHES = ['key-reused', 'hold-mismatch', 'grant-mismatch', 'resize-superseded'];
/** Rejections that no bound or limit has caused. */
const NOT_BOUNDS = ['hold-not-found', 'too-many-holds', 'request-aborted', 'hold-too-long'];

/**
 * Returns the response if the write succeeded, an error if the cluster rejected it, or null if neither is certain.
 * Responses from a proxy have no Counter-Outcome header.
 */
function resultOf(target: Target, reply: Reply, wasInDoubt: boolean): Reply | Error | null {
  const { status, headers, json } = reply;
  const outcome = headers.get('Counter-Outcome');
  const hasResult =
    isInteger(json.value ?? json.left ?? json.matched) ||
    Array.isArray(json.counters) ||
    'assignment' in json;
  if (status === 200) return outcome !== null && hasResult ? reply : null;
  const { code, reason } = reply;
  const detail = String(json.detail ?? reason);
  if (code === 'hold-ended') return new HoldEnded(detail, json.holdStatus as HoldStatus);
  if (MISMATCHES.includes(code)) return new Mismatch(code, detail);
  if (outcome !== 'refused' && !NOT_BOUNDS.includes(code)) return null;
  const rejection = rejectionOf(target.name, reply, detail);
  // A stored rejection doesn't have its reason, which may have been contention. A new key finds out.
  if (rejection instanceof OutOfBounds && rejection.replayed && target.names && !target.mayRepeat)
    return new Contention('contention', detail);
  // Only a stored rejection settles the earlier attempts too.
  return wasInDoubt && target.forgetsRejection ? unknown(target, reason, rejection) : rejection;
}

function rejectionOf(name: string, reply: Reply, detail: string): QuorateError {
  const { code, headers, json, reason } = reply;
  const counter = String(json.name ?? name);
  const seconds = headers.get('Retry-After');
  const retryAfter = seconds === null ? null : Number(seconds);
  if (code === 'no-plan' || code === 'blocked') {
    const value = BigInt(String(json.value ?? 0));
    const allowance = { ...allowanceOf(reply, undefined), remaining: 0n };
    const Rejection = code === 'blocked' ? Blocked : NoPlan;
    return new Rejection(code, detail, counter, value, retryAfter, allowance, isReplayed(reply));
  }
  if (code === 'contention' || code === 'request-aborted') return new Contention(code, detail);
  // A rejection without a value is that of a grant, or of a counter that is too large for bounds and keys.
  if (NOT_BOUNDS.includes(code) || !isInteger(json.value)) return notCounted(code, reason);
  return new OutOfBounds(
    code,
    detail,
    counter,
    BigInt(String(json.value)),
    retryAfter,
    allowanceOf(reply, json.max),
    isReplayed(reply),
  );
}

/** An invalid request was just as invalid in an earlier call. A missing token or a proxy's 429 says nothing about that call. */
function permanentFailure(write: Write, { code, reason, headers }: Reply): Error {
  if (!write.isInDoubt && headers.get('Counter-Outcome') === 'not-counted') return notCounted(code, reason);
  return write.failure(reason, new QuorateError(code, reason));
}

/** Whether an attempt without a result may have been applied. With most 4xx, a proxy didn't forward the request. */
function mayBeApplied({ status, code, isSent, headers }: Reply): boolean {
  const outcome = headers.get('Counter-Outcome');
  if (!isSent || outcome === 'not-counted') return false;
  // "Unknown" covers all requests with this key, but with these statuses, this particular one was never attempted.
  if (outcome === 'unknown') return !NOT_TRIED.includes(status) && !RULED_OUT.includes(code);
  return outcome !== null || status < 300 || status >= 500 || MAY_BE_FORWARDED.includes(status);
}

const NOT_TRIED = [401, 403, 408, 503];
/** These depend on the node's policies, which may have been different for an earlier attempt. */
const RULED_OUT = ['bad-request', 'no-policy', 'policy-conflict'];

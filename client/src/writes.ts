/** Sends changes, each to one node after the other, until an answer tells what became of it. */

import { NotCounted, OutOfBounds } from './errors.ts';
import { type Key, Keys } from './keys.ts';
import { MAX_CALLS, MAX_DIGITS, MAX_REQUESTS, MAX_REQUESTS_PER_COUNTER } from './limits.ts';
import { isFinal, isMissing, type Nodes, type Reply, type Request, ttlOf } from './nodes.ts';
import { Queue } from './queue.ts';
import { Write, type Written } from './write.ts';

const LARGEST_SUM = 10n ** BigInt(MAX_DIGITS) - 1n;

/** What became of a change, as far as one answer tells. */
type Outcome = 'counted' | 'refused' | 'not-counted' | 'unknown';

export class Writes {
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #keys = new Keys();
  /** Sums that have not left yet, by path and query. */
  readonly #open = new Map<string, Write>();
  /** One queue for the sums of each counter, and one for its other changes. */
  readonly #queues = new Map<string, Queue>();
  readonly #all = new Queue(MAX_REQUESTS);
  #calls = 0;

  constructor(nodes: Nodes, timeoutMs: number) {
    this.#nodes = nodes;
    this.#timeoutMs = timeoutMs;
  }

  /** Adds an amount that cannot be rejected. While one request is in flight, later amounts with the same query are summed. */
  sum(name: string, path: string, query: string, amount: bigint): Promise<Written> {
    const target = `${path}${query}`;
    return this.#call(() => {
      const open = this.#open.get(target);
      if (open !== undefined && open.sum + amount <= LARGEST_SUM) return open.join(amount);
      const write = new Write('POST', query, this.#timeoutMs);
      this.#open.set(target, write);
      const result = write.join(amount);
      this.#enqueue(`sum ${target}`, 1, async () => {
        // Calls that are made in the same turn of the event loop travel together, too.
        await null;
        if (this.#open.get(target) === write) this.#open.delete(target);
        await this.#send(name, path, write);
      });
      return result;
    });
  }

  /** A change that travels alone. */
  one(name: string, path: string, method: Write['method'], query: string, amount: bigint): Promise<Written> {
    return this.#call(() => {
      const write = new Write(method, query, this.#timeoutMs);
      const result = write.join(amount);
      this.#enqueue(`one ${name}`, MAX_REQUESTS_PER_COUNTER, () => this.#send(name, path, write));
      return result;
    });
  }

  async #call(begin: () => Promise<Written>): Promise<Written> {
    if (this.#calls >= MAX_CALLS)
      throw new NotCounted(
        'too-many-calls',
        `nothing was changed: ${MAX_CALLS} calls wait for an answer already`,
      );
    this.#calls += 1;
    try {
      return await begin();
    } finally {
      this.#calls -= 1;
    }
  }

  async #enqueue(id: string, concurrency: number, task: () => Promise<void>): Promise<void> {
    const queue = this.#queues.get(id) ?? new Queue(concurrency);
    this.#queues.set(id, queue);
    await queue.run(() => this.#all.run(task));
    if (queue.size === 0) this.#queues.delete(id);
  }

  async #send(name: string, path: string, write: Write): Promise<void> {
    if (!write.seal()) return;
    let key = this.#keys.acquire(name);
    for await (const attempt of this.#nodes.attempts(name, write.deadline)) {
      const wasInDoubt = write.isInDoubt;
      write.isInDoubt = true;
      const reply = await this.#nodes.request(attempt, requestOf(path, write, key));
      const outcome = outcomeOf(reply);
      const isKeyRejected = KEY_REJECTED.includes(reply.code);
      write.reason = reply.reason;
      write.code = reply.code;
      if (outcome === 'counted' || outcome === 'refused') {
        this.#keys.release(name, key);
        if (outcome === 'counted') write.counted(addedOf(reply, write));
        else write.failed(outOfBoundsOf(reply));
        return;
      }
      // "Unknown" about a key that was never sent before means that the change is not counted.
      write.isInDoubt = wasInDoubt || (outcome === 'unknown' && !isKeyRejected);
      if (isKeyRejected && !wasInDoubt) key = this.#keys.renew(String(reply.json.time));
      else if (isFinal(reply.status)) break;
    }
    // A key whose last number has no answer is given up.
    if (!write.isInDoubt) this.#keys.release(name, key);
    write.failed(write.failure(write.reason));
  }
}

const KEY_REJECTED = ['key-ahead', 'key-too-old', 'key-superseded'];

function requestOf(path: string, { method, query, sum }: Write, { id, number }: Key): Request {
  const headers = { Accept: 'application/json', 'Idempotency-Key': `"${id}/${number}"` };
  const request = { method, path: `${path}${query}`, headers };
  return method === 'DELETE' ? request : { ...request, body: `${sum}` };
}

/** Proxies answer without the field. Their 4xx mean that they did not pass the request on. */
function outcomeOf({ status, isSent, headers, json }: Reply): Outcome {
  const outcome = headers.get('Counter-Outcome');
  const hasValue = INTEGER.test(String(json.value));
  if (outcome === 'counted' && hasValue) return outcome;
  // A refusal without a value means that the counter takes no keys.
  if (outcome === 'refused') return hasValue ? outcome : 'not-counted';
  // "Unknown" speaks of all requests with the key. This one was not tried.
  if (outcome === 'unknown' && NOT_TRIED.includes(status)) return 'not-counted';
  const isRejected = outcome === null && status >= 300 && status < 500 && status !== 409;
  return outcome === 'not-counted' || !isSent || isRejected ? 'not-counted' : 'unknown';
}

/** With these statuses, the node refused the request before it looked at the change. */
const NOT_TRIED = [401, 403, 408, 503];

const INTEGER = /^-?[0-9]+$/;

function addedOf({ headers, json }: Reply, { sum }: Write): Written {
  const { value, applied = sum, slot } = json;
  return {
    value: BigInt(String(value)),
    applied: BigInt(String(applied)),
    slot: Number(slot),
    ttlMs: ttlOf(headers),
    ...(isMissing(headers) ? { wasMissing: true } : {}),
  };
}

function outOfBoundsOf({ code, headers, json, reason }: Reply): OutOfBounds {
  const { value, detail = reason } = json;
  const seconds = headers.get('Retry-After');
  return new OutOfBounds(
    code,
    String(detail),
    BigInt(String(value)),
    seconds === null ? null : Number(seconds),
  );
}

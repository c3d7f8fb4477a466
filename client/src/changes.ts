/** Sends changes, each to one node after the other, until an answer tells what became of it. */
import { Change, type Written } from './change.ts';
import { NotCounted, OutOfBounds } from './errors.ts';
import { type Key, Keys } from './keys.ts';
import { MAX_CALLS, MAX_DIGITS, MAX_REQUESTS, MAX_REQUESTS_A_COUNTER } from './limits.ts';
import { isFinal, isMissing, type Nodes, type Reply, type Request, ttlOf } from './nodes.ts';
import { Queue } from './queue.ts';

const LARGEST_SUM = 10n ** BigInt(MAX_DIGITS) - 1n;

/** What became of a change, as far as one answer tells. */
type Outcome = 'counted' | 'refused' | 'not-counted' | 'unknown';

export class Changes {
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #keys = new Keys();
  /** Sums that have not left yet, by path and query. */
  readonly #gathering = new Map<string, Change>();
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
      const gathering = this.#gathering.get(target);
      if (gathering !== undefined && gathering.sum + amount <= LARGEST_SUM) return gathering.join(amount);
      const change = new Change('POST', query, this.#timeoutMs);
      this.#gathering.set(target, change);
      const answer = change.join(amount);
      this.#enqueue(`sum ${target}`, 1, async () => {
        // Calls that are made in the same turn of the event loop travel together, too.
        await null;
        if (this.#gathering.get(target) === change) this.#gathering.delete(target);
        await this.#send(name, path, change);
      });
      return answer;
    });
  }

  /** A change that travels alone. */
  one(name: string, path: string, method: Change['method'], query: string, amount: bigint): Promise<Written> {
    return this.#call(() => {
      const change = new Change(method, query, this.#timeoutMs);
      const answer = change.join(amount);
      this.#enqueue(`one ${name}`, MAX_REQUESTS_A_COUNTER, () => this.#send(name, path, change));
      return answer;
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

  async #enqueue(id: string, most: number, task: () => Promise<void>): Promise<void> {
    const queue = this.#queues.get(id) ?? new Queue(most);
    this.#queues.set(id, queue);
    await queue.run(() => this.#all.run(task));
    if (queue.size === 0) this.#queues.delete(id);
  }

  async #send(name: string, path: string, change: Change): Promise<void> {
    if (!change.leave()) return;
    let key = this.#keys.take(name);
    for await (const turn of this.#nodes.turns(name, change.deadline)) {
      const wasInDoubt = change.isInDoubt;
      change.isInDoubt = true;
      const reply = await this.#nodes.ask(turn, requestOf(path, change, key));
      const outcome = outcomeOf(reply);
      const isKeyRefused = KEY_REJECTED.includes(reply.code);
      change.reason = reply.reason;
      change.code = reply.code;
      if (outcome === 'counted' || outcome === 'refused') {
        this.#keys.giveBack(name, key);
        if (outcome === 'counted') change.counted(addedOf(reply, change));
        else change.failed(refusalOf(reply));
        return;
      }
      // "Unknown" about a key that was never sent before means that the change is not counted.
      change.isInDoubt = wasInDoubt || (outcome === 'unknown' && !isKeyRefused);
      if (isKeyRefused && !wasInDoubt) key = this.#keys.renew(String(reply.members.time));
      else if (isFinal(reply.status)) break;
    }
    // A key whose last number has no answer is given up.
    if (!change.isInDoubt) this.#keys.giveBack(name, key);
    change.failed(change.failure(change.reason));
  }
}

const KEY_REJECTED = ['key-ahead', 'key-too-old', 'key-superseded'];

function requestOf(path: string, { method, query, sum }: Change, { id, number }: Key): Request {
  const headers = { Accept: 'application/json', 'Idempotency-Key': `"${id}/${number}"` };
  const request = { method, path: `${path}${query}`, headers };
  return method === 'DELETE' ? request : { ...request, body: `${sum}` };
}

/** Proxies answer without the field. Their 4xx mean that they did not pass the request on. */
function outcomeOf({ status, isSent, headers, members }: Reply): Outcome {
  const outcome = headers.get('Counter-Outcome');
  const hasValue = INTEGER.test(String(members.value));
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

function addedOf({ headers, members }: Reply, { sum }: Change): Written {
  const { value, applied = sum, slot } = members;
  return {
    value: BigInt(String(value)),
    applied: BigInt(String(applied)),
    slot: Number(slot),
    ttlMs: ttlOf(headers),
    ...(isMissing(headers) ? { wasMissing: true } : {}),
  };
}

function refusalOf({ code, headers, members, reason }: Reply): OutOfBounds {
  const { value, detail = reason } = members;
  const seconds = headers.get('Retry-After');
  return new OutOfBounds(
    code,
    String(detail),
    BigInt(String(value)),
    seconds === null ? null : Number(seconds),
  );
}

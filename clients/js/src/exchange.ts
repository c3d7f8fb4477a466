/** One HTTP request, which carries either one attempt or a batch of them. Each attempt has its own timeout and reply. */
import type { Clock, Timer } from './clock.ts';
import { ATTEMPT_SLICES, GRACE_MS, MAX_EVENT_LENGTH, SMALL_BATCH } from './limits.ts';
import {
  codeOf,
  isFinal,
  MAY_BE_FORWARDED,
  NO_HEADERS,
  noReply,
  parseObject,
  Reply,
  type ReplyHeaders,
  type Request,
} from './reply.ts';
import { causeOf, isBeforeSending, isTlsFailure } from './runtime.ts';
import type { Receiver, Transport } from './transport.ts';

/** What a call wants to send. */
export interface Sender {
  /** Cleared after a batch has timed out as a whole, because a proxy may be holding it back for one slow request. */
  isBatchable: boolean;
  /** A large batch gets a second chance. Otherwise, a node that hangs would cost a connection per call. */
  wasInSilentBatch?: boolean;
  /** Whether it goes ahead of the attempts that are not. */
  readonly isUrgent?: boolean;
  /** How many reads and writes the node performs for it, one after the other. Defaults to 1. */
  readonly steps?: number;
  /** Called right before the request is sent, which may be never. Returns null if the call has ended while it was queued. */
  prepare(): Request | null;
  /** For a request that can't fail over. It is called after the attempt's timeout, and the request keeps waiting until the deadline. */
  readonly onSlow?: (() => void) | undefined;
}

/** An attempt that is being sent. */
export interface Item {
  readonly attempt: { readonly sentAt?: number | undefined; isShed?: boolean; isLimited?: boolean };
  readonly request: Request;
  readonly timeoutMs: number;
  /** When the whole call times out, on the monotonic clock. */
  readonly deadline: number;
  readonly sender: Sender;
  readonly resolve: (reply: Reply) => void;
}

/** The node, as an exchange sees it. */
export interface Destination {
  readonly clock: Clock;
  readonly url: string;
  /** Sent with each request. */
  readonly headers: Request['headers'];
  readonly transport: Transport;
  /** Null if the application has fixed the timeout of attempts. */
  readonly adaptiveTimeout: {
    record(item: Item, start: number): void;
    extend(item: Item, start: number, expire: () => void): () => void;
  } | null;
  /** Called with the headers of each 200. */
  served(headers: ReplyHeaders): void;
  /** Called for each reply. */
  observe(attempt: Item['attempt'], status: number, headers: ReplyHeaders): void;
  /** Called when an attempt times out. `isSilent` means that no other attempt in its request has a reply either. */
  timedOut(item: Item, isSilent: boolean): void;
  /** Called when `item` no longer counts toward `exchange.load`. */
  relieved(exchange: Exchange, item: Item): void;
  /** Called when the response to a batch begins. */
  acceptedBatch(): void;
  /** Called when a batch was turned away as a whole. */
  rejectedBatch(): void;
}

/** The reply to each attempt of a batch that was turned away as a whole. None of them was tried. */
export const SEND_ALONE = noReply('the node does not accept batches', false);

/** An element of `requests` in the body of `POST /counters/batch`. */
function fieldsOf({ method, path, body, key, sequence, headers }: Request): object {
  return { method, path, body, key, sequence, retention: headers['Idempotency-TTL'] };
}

export class Exchange implements Receiver {
  /** How many attempts have neither a reply nor timed out. */
  load: number;
  readonly #clock: Clock;
  readonly #node: Destination;
  /** By their index in the batch. An attempt that has its reply is null. */
  readonly #items: (Item | null)[];
  #waiting: number;
  readonly #start: number;
  #abort = () => {};
  #timer: Timer | undefined;
  /** By index, for the attempts that have outlasted `#timer`. */
  readonly #cancels: (() => void)[] = [];
  /** By index, whether an attempt has timed out but keeps waiting. */
  readonly #isSlow: boolean[] = [];
  #status = 0;
  #headers = NO_HEADERS;
  #hasLines = false;
  #hasReplied = false;
  /** Whether an attempt has stopped waiting, so that the response may never end. */
  #hasAbandoned = false;
  #text = '';

  constructor(node: Destination, items: readonly Item[]) {
    this.#clock = node.clock;
    this.#start = node.clock.monotonic();
    this.#node = node;
    this.#items = [...items];
    this.load = items.length;
    this.#waiting = items.length;
  }

  send(): void {
    const items = this.#items as Item[];
    // Nearly all attempts end within their first slice, so they share its timer.
    const sliceMs = Math.min(...items.map(({ timeoutMs }) => timeoutMs)) / ATTEMPT_SLICES;
    this.#timer = this.#clock.setTimeout(() => this.#startTimers(sliceMs), sliceMs);
    try {
      this.#abort = this.#node.transport.send(this.#requestOf(items), this);
    } catch (error) {
      this.fail(error);
    }
  }

  #requestOf(items: readonly Item[]): Request {
    const common = this.#node.headers;
    if (items.length > 1) {
      const body = JSON.stringify({ requests: items.map(({ request }) => fieldsOf(request)) });
      const headers = { 'Content-Type': 'application/json', ...common };
      return { method: 'POST', path: '/counters/batch', headers, body };
    }
    const { method, path, headers, body, sequence } = (items[0] as Item).request;
    // A caller's key may need escaping, so it is in `headers` already.
    const generated = sequence === undefined ? {} : { 'Idempotency-Sequence': sequence };
    return {
      method,
      path,
      headers: { Accept: 'application/json', ...generated, ...headers, ...common },
      body,
    };
  }

  head(status: number, headers: ReplyHeaders): boolean {
    [this.#status, this.#headers] = [status, headers];
    if (status === 200) this.#node.served(headers);
    const isBatch = this.#items.length > 1 && status === 200;
    this.#hasLines = isBatch && headers.get('Content-Type')?.startsWith('application/x-ndjson') === true;
    if (this.#hasLines) this.#node.acceptedBatch();
    return this.#hasLines;
  }

  text(piece: string): void {
    this.#text += piece;
    if (!this.#hasLines) return;
    const lines = this.#text.split('\n');
    this.#text = lines.pop() ?? '';
    for (const line of lines) this.#receive(parseObject(line));
    if (this.#text.length <= MAX_EVENT_LENGTH) return;
    this.fail(new Error(`a line exceeded ${MAX_EVENT_LENGTH} characters`));
    this.#abort();
  }

  #receive({ index, status, outcome = null, headers, body }: Reply['json']): void {
    if (typeof index !== 'number' || typeof status !== 'number' || !headers || !body) return;
    const fields = headers as Readonly<Record<string, string | undefined>>;
    const get = (name: string) => (name === 'Counter-Outcome' ? (outcome as string) : (fields[name] ?? null));
    this.#reply(index, new Reply(this.#node.url, status, { get }, body as Reply['json']));
  }

  end(): void {
    if (this.#waiting === 0) return;
    const [status, isBatch] = [this.#status, this.#items.length > 1];
    const headers = isBatch && isFinal(status) ? withoutOutcome(this.#headers) : this.#headers;
    if (this.#hasLines) this.fail(new Error('the response was cut off'));
    else if (isBatch && isTurnedAway(status, headers)) {
      this.#node.rejectedBatch();
      for (const index of this.#items.keys()) this.#settle(index, SEND_ALONE);
    } else this.#replyToAll(new Reply(this.#node.url, status, headers, parseObject(this.#text), this.#text));
  }

  fail(error: unknown): void {
    if (this.#waiting === 0) return;
    const isSent = this.#status !== 0 || !isBeforeSending(error);
    const reply = noReply(`${this.#node.url} could not be reached: ${causeOf(error)}`, isSent);
    reply.isTlsFailure = isTlsFailure(error);
    this.#replyToAll(reply);
  }

  #replyToAll(reply: Reply): void {
    for (const index of this.#items.keys()) this.#reply(index, reply);
  }

  #reply(index: number, reply: Reply): void {
    const item = this.#items[index];
    if (!item) return;
    this.#hasReplied = true;
    this.#node.observe(item.attempt, reply.status, reply.headers);
    // A failure may be the node's own timeout, which is a reason to leave it.
    if (item.attempt.isShed || (reply.status > 0 && reply.status < 500))
      this.#node.adaptiveTimeout?.record(item, this.#start);
    this.#settle(index, reply);
  }

  #settle(index: number, reply: Reply): void {
    const item = this.#items[index];
    if (!item) return;
    this.#items[index] = null;
    this.#cancels[index]?.();
    this.#waiting -= 1;
    if (this.#waiting === 0) this.#clock.clear(this.#timer);
    if (this.#waiting === 0 && this.#hasAbandoned) this.#abort();
    item.resolve(reply);
    if (!this.#isSlow[index]) this.#relieve(item);
  }

  #relieve(item: Item): void {
    this.load -= 1;
    this.#node.relieved(this, item);
  }

  #startTimers(elapsedMs: number): void {
    this.#items.forEach((item, index) => {
      if (item === null) return;
      const expire = () => this.#extend(index, item);
      this.#cancels[index] = whenTimedOut(this.#clock, item.timeoutMs - elapsedMs, item.deadline, expire);
    });
  }

  #extend(index: number, item: Item): void {
    const { adaptiveTimeout } = this.#node;
    if (adaptiveTimeout === null) this.#timeOut(index, item);
    else this.#cancels[index] = adaptiveTimeout.extend(item, this.#start, () => this.#timeOut(index, item));
  }

  #timeOut(index: number, item: Item): void {
    const { sender, deadline } = item;
    const { onSlow } = sender;
    const now = this.#clock.monotonic();
    const isSilent = !this.#hasReplied;
    if (isSilent && this.#items.length > 1) {
      // The next attempt may take twice as long, and there must be time left to go alone after it.
      const hasTime = deadline - now >= 3 * item.timeoutMs;
      if (sender.wasInSilentBatch || this.#items.length <= SMALL_BATCH || !hasTime)
        sender.isBatchable = false;
      sender.wasInSilentBatch = true;
    }
    this.#node.timedOut(item, isSilent);
    if (onSlow !== undefined && !this.#isSlow[index]) {
      this.#isSlow[index] = true;
      this.#cancels[index] = whenTimedOut(this.#clock, deadline - now, deadline, () =>
        this.#timeOut(index, item),
      );
      this.#relieve(item);
      onSlow();
      return;
    }
    const reason = `${this.#node.url} did not respond within ${Math.round(now - this.#start)} ms`;
    this.#hasAbandoned = true;
    this.#settle(index, noReply(reason, true));
  }
}

/**
 * Whether nothing in a batch was tried, and its requests may fare better alone. A proxy may not allow its path or its size.
 * After a 429 or with an invalid token, more requests would only make it worse.
 */
function isTurnedAway(status: number, headers: ReplyHeaders): boolean {
  if (status === 429 || codeOf(headers) === 'token-needed') return false;
  return isFinal(status) && !MAY_BE_FORWARDED.includes(status);
}

/** A node that rejects a whole batch hasn't seen the keys in it, so its "not counted" doesn't cover earlier calls with those keys. */
function withoutOutcome(headers: ReplyHeaders): ReplyHeaders {
  return { get: (name) => (name === 'Counter-Outcome' ? null : headers.get(name)) };
}

/**
 * Calls `expire` after `timeoutMs`, and returns a function that cancels it. The timeout runs in slices, so a busy event loop
 * uses up only one of them. Otherwise an overloaded client would blame the nodes, and add retries to its load.
 */
export function whenTimedOut(
  clock: Clock,
  timeoutMs: number,
  deadline: number,
  expire: () => void,
): () => void {
  let timer: Timer;
  // The exchange's own timer was the first slice.
  const count = ATTEMPT_SLICES - 1;
  const wait = (slices: number) => {
    const left = deadline - clock.monotonic();
    // After the event loop was blocked, timers fire before responses that have already arrived are read.
    if (slices === 0 || left <= 0) timer = clock.setTimeout(expire, GRACE_MS);
    else timer = clock.setTimeout(() => wait(slices - 1), Math.min(timeoutMs / count, left));
  };
  wait(count);
  return () => clock.clear(timer);
}

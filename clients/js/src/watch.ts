/** Streams the changes of one counter, failing over between nodes. */
import { type Clock, sleep } from './clock.ts';
import { QuorateError } from './errors.ts';
import { whenTimedOut } from './exchange.ts';
import { serializable } from './json.ts';
import { BACKOFF_MS, MAX_CONNECTING_WATCHES, MAX_EVENT_LENGTH, WATCH_IDLE_TIMEOUT_MS } from './limits.ts';
import { type Attempt, NOT_SENT } from './node.ts';
import type { Nodes } from './nodes.ts';
import { Queues } from './queue.ts';
import type { Stock } from './reads.ts';
import { codeOf, isFinal, type Reply } from './reply.ts';
import { textOf } from './transport.ts';

export interface State {
  readonly value: bigint;
  /**
   * An opaque token that orders the counter's states: a later state has a greater token, by string comparison. It can also
   * increase while the counter stays the same.
   */
  readonly slot: string;
}

/** What a watch reports about its counter. */
interface View<T extends State> {
  readonly route: string;
  of(json: Reply['json']): T;
  isSame(a: T, b: T): boolean;
  /** Whether `state` is what `last` becomes when something expires, which takes no new slot. */
  isExpiry(state: T, last: T): boolean;
}

export const VALUE: View<State> = {
  route: 'value',
  of: ({ value, slot }) => ({ value: BigInt(String(value)), slot: String(slot) }),
  isSame: (a, b) => a.value === b.value,
  isExpiry: ({ value }) => value === 0n,
};

export const STOCK: View<State & Stock> = {
  route: 'available',
  of: (json) => ({
    ...VALUE.of(json),
    held: BigInt(String(json.held)),
    available: BigInt(String(json.available)),
  }),
  isSame: (a, b) => a.value === b.value && a.held === b.held && a.available === b.available,
  // The difference between `held` and `available` falls when a positive hold expires.
  isExpiry: (state, last) =>
    state.value === last.value &&
    (state.available > last.available || state.held - state.available < last.held - last.available),
};

export class Watches {
  readonly #clock: Clock;
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #connecting: Queues;
  /** When a watch last connected or found a node down, on the monotonic clock. That restarts the timeout of queued ones. */
  #progressedAt = 0;
  /** Why a watch last failed. It stands in for one that times out in the queue. */
  #reason = NOT_SENT.reason;

  constructor(nodes: Nodes, timeoutMs: number) {
    this.#clock = nodes.clock;
    this.#nodes = nodes;
    this.#connecting = new Queues(nodes.clock, MAX_CONNECTING_WATCHES);
    this.#timeoutMs = timeoutMs;
  }

  /** Yields the current state of the counter at `path`, then each change. */
  async *watch<T extends State>(
    view: View<T>,
    name: string,
    path: string,
    signal?: AbortSignal,
  ): AsyncGenerator<T, void, void> {
    for (let last: T | null = null; !signal?.aborted; await sleep(this.#clock, BACKOFF_MS, signal)) {
      const open = (attempt: Attempt): AsyncIterable<T> => this.#states(view, attempt, path, last, signal);
      for await (const state of this.#fromOneNode(name, open, signal)) {
        const hasChanged = last === null || !view.isSame(state, last);
        last = state;
        if (hasChanged && !signal?.aborted) yield serializable(state);
      }
    }
  }

  /** Tries the nodes until one has a state, and ends with that node's stream. */
  async *#fromOneNode<T>(
    name: string,
    open: (attempt: Attempt) => AsyncIterable<T>,
    signal?: AbortSignal,
  ): AsyncGenerator<T> {
    const since = this.#clock.monotonic();
    const release = await this.#takeSlot(signal);
    const deadline = Math.max(since, this.#progressedAt) + this.#timeoutMs;
    let [hasReceived, wasRejected] = [false, false];
    let reason = this.#reason;
    try {
      for await (const attempt of this.#nodes.attempts(name, deadline, { signal })) {
        const { node } = attempt;
        const wasHealthy = node.cooldownUntil === 0;
        try {
          for await (const state of open(attempt)) {
            if (!hasReceived) this.#progressedAt = this.#clock.monotonic();
            hasReceived = true;
            release();
            yield state;
          }
          if (!hasReceived) throw new Error('it closed the stream without an event');
        } catch (error) {
          if (error instanceof QuorateError) throw error;
          // A dead node must not hide that the others are at their limit.
          if (error instanceof Rejection || !wasRejected)
            reason = `${node.url} failed: ${(error as Error).message}`;
          wasRejected ||= error instanceof Rejection;
        }
        if (hasReceived) return;
        if (wasHealthy && node.cooldownUntil > 0) this.#progressedAt = this.#clock.monotonic();
      }
      if (signal?.aborted) return;
      this.#reason = reason;
      throw new QuorateError('no-response', `no node responded within ${this.#timeoutMs} ms: ${reason}`);
    } finally {
      release();
    }
  }

  /** Resolves with a function that releases the slot, and does so early if `signal` aborts. */
  #takeSlot(signal?: AbortSignal): Promise<() => void> {
    return new Promise((resolve) => {
      const leave = () => resolve(() => {});
      signal?.addEventListener('abort', leave);
      void this.#connecting.run('', async () => {
        signal?.removeEventListener('abort', leave);
        if (!signal?.aborted) await new Promise<void>(resolve);
      });
    });
  }

  /**
   * A state that seems older than the `last` one comes from a lagging node, or from a cluster that was restored from a backup,
   * where slots start over. A linearizable read resolves both cases.
   */
  async *#states<T extends State>(
    view: View<T>,
    attempt: Attempt,
    path: string,
    last: T | null,
    signal?: AbortSignal,
  ): AsyncGenerator<T> {
    for await (const json of events(attempt, `${path}/${view.route}`, signal)) {
      const event = view.of(json);
      last =
        last === null || follows(view, event, last)
          ? event
          : view.of(await latest(this.#nodes, attempt, path));
      yield last;
      // The node sends only values that differ from its previous event, so it wouldn't report a return to that value.
      if (!view.isSame(last, event)) return;
    }
  }
}

/** A node has responded with an error that another node may not have. */
class Rejection extends Error {}

function follows<T extends State>(view: View<T>, state: T, last: T): boolean {
  if (state.slot !== last.slot) return state.slot > last.slot;
  return view.isSame(state, last) || view.isExpiry(state, last);
}

async function latest(nodes: Nodes, attempt: Attempt, path: string): Promise<Reply['json']> {
  const headers = { Accept: 'application/json' };
  // The watch has outlived the deadline for opening it.
  const renewed = { ...attempt, deadline: nodes.clock.monotonic() + attempt.timeoutMs };
  const { status, json, reason } = await nodes.request(renewed, {
    method: 'GET',
    path: `${path}/consistent_value`,
    headers,
  });
  if (status !== 200) throw new Error(reason);
  return json;
}

/** Yields the states that one node sends, until the connection closes, or either side stays idle for too long. */
async function* events(attempt: Attempt, path: string, signal?: AbortSignal): AsyncGenerator<Reply['json']> {
  const { clock } = attempt.node;
  const controller = new AbortController();
  const end = () => controller.abort();
  const leaveNode = () => {
    attempt.node.coolDown();
    end();
  };
  signal?.addEventListener('abort', end);
  let cancel = whenTimedOut(clock, attempt.timeoutMs, attempt.deadline, leaveNode);
  const whenIdle = (expire: () => void) => {
    cancel();
    const timer = clock.setTimeout(expire, WATCH_IDLE_TIMEOUT_MS);
    cancel = () => clock.clear(timer);
  };
  try {
    for await (const state of newest(await connect(attempt, path, controller.signal, signal))) {
      // The application may have dropped the iterator without closing it.
      whenIdle(end);
      if (state !== undefined) yield state;
      if (controller.signal.aborted) return;
      whenIdle(leaveNode);
    }
  } finally {
    cancel();
    signal?.removeEventListener('abort', end);
    end();
  }
}

async function connect(attempt: Attempt, path: string, signal: AbortSignal, caller?: AbortSignal) {
  const { node } = attempt;
  const headers = { Accept: 'text/event-stream' };
  const response = await node.open(attempt, { method: 'GET', path, headers }, signal, caller);
  const { status } = response;
  const isStream = response.headers.get('Content-Type')?.startsWith('text/event-stream');
  if (isFinal(status) || (status === 200 && !isStream))
    throw new QuorateError(
      codeOf(response.headers),
      `${node.url} returned ${status} instead of an event stream: ${await textOf(response)}`,
    );
  if (status !== 200) throw new Rejection(`it returned ${status}: ${(await textOf(response)).trim()}`);
  return response.pieces;
}

/**
 * Reads ahead and keeps only the newest state. The node skips states for a slow reader too, but only once the sockets' buffers
 * hold thousands of them. Yields undefined for anything else that arrives.
 */
async function* newest(pieces: AsyncIterable<string>): AsyncGenerator<Reply['json'] | undefined> {
  const unread: Reply['json'][] = [];
  let [isOver, wake] = [false, () => {}];
  const read = async () => {
    let text = '';
    for await (const piece of pieces) {
      const complete = `${text}${piece}`.replaceAll('\r\n', '\n').split('\n\n');
      text = complete.pop() ?? '';
      if (text.length > MAX_EVENT_LENGTH) throw new Error(`an event exceeded ${MAX_EVENT_LENGTH} characters`);
      for (const state of complete.flatMap(stateOf)) unread[0] = state;
      wake();
    }
  };
  const finish = () => {
    isOver = true;
    wake();
  };
  const reading = read();
  reading.then(finish, finish);
  while (!isOver || unread.length > 0) {
    if (unread.length === 0)
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    yield unread.pop();
  }
  await reading;
}

/** Returns no state for a comment, which is only a heartbeat. */
function stateOf(event: string): Reply['json'][] {
  const [, slot] = /^id: ?(\S+)$/m.exec(event) ?? [];
  const [, data] = /^data: ?(-?[0-9]+|\{.*\})$/m.exec(event) ?? [];
  if (slot === undefined || data === undefined) return [];
  return [data.startsWith('{') ? { ...JSON.parse(data), slot } : { value: data, slot }];
}

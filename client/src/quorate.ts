/** The client of Quorate, a replicated database of counters. */

import {
  type AddOptions,
  type Integer,
  integerOf,
  pathOf,
  queryOf,
  type SetOptions,
  setQueryOf,
  show,
} from './arguments.ts';
import { QuorateError } from './errors.ts';
import {
  ATTEMPT_TIMEOUT_MS,
  MAX_ATTEMPT_TIMEOUT_MS,
  MAX_TIMEOUT_MS,
  MIN_TIMEOUT_MS,
  TIMEOUT_MS,
} from './limits.ts';
import { Nodes } from './nodes.ts';
import { type Counter, type Entry, type ListOptions, Reads } from './reads.ts';
import { type State, watch } from './watch.ts';
import type { Added } from './write.ts';
import { Writes } from './writes.ts';

export type { AddOptions, Duration, Integer, SetOptions } from './arguments.ts';
export { NotCounted, OutOfBounds, QuorateError, Unknown } from './errors.ts';
export type { Counter, Entry, ListOptions } from './reads.ts';
export type { State } from './watch.ts';
export type { Added } from './write.ts';

export interface QuorateOptions {
  /** URLs of the nodes, like `http://10.0.0.1:7777`. */
  readonly nodes: readonly string[];
  /** The secret that `quorate tokens add` has printed, if the nodes ask for tokens. */
  readonly token?: string | undefined;
  /** Milliseconds after which a call settles. Until then it is repeated. 5,000 if not given. */
  readonly timeout?: number | undefined;
  /** Milliseconds that one node has to answer before the next one is asked. 500 if not given. */
  readonly attemptTimeout?: number | undefined;
  /** Replaces the global `fetch`. */
  readonly fetch?: typeof fetch | undefined;
}

export class Quorate {
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;
  readonly #writes: Writes;
  readonly #reads: Reads;

  constructor({
    nodes,
    token,
    timeout = TIMEOUT_MS,
    attemptTimeout = ATTEMPT_TIMEOUT_MS,
    ...options
  }: QuorateOptions) {
    if (!Array.isArray(nodes) || nodes.length === 0)
      throw new QuorateError(
        'invalid-argument',
        "nodes must be a list of the nodes' URLs, like ['http://10.0.0.1:7777']",
      );
    // A token that is invalid in a header would fail at each node in turn, as if none could be reached.
    if (token !== undefined && !/^[!-~]+$/.test(token))
      throw new QuorateError(
        'invalid-argument',
        'token must be one that `quorate tokens add` has printed, without white space',
      );
    this.#timeoutMs = timeOf('timeout', timeout, MIN_TIMEOUT_MS, MAX_TIMEOUT_MS);
    const attemptMs = timeOf('attemptTimeout', attemptTimeout, 1, MAX_ATTEMPT_TIMEOUT_MS);
    // A browser's `fetch` has to be called as a function of its window.
    const fetcher = (...request: Parameters<typeof fetch>) => (options.fetch ?? fetch)(...request);
    this.#nodes = new Nodes(nodes, attemptMs, fetcher, token);
    this.#writes = new Writes(this.#nodes, this.#timeoutMs);
    this.#reads = new Reads(this.#nodes, this.#timeoutMs);
  }

  /**
   * Adds an amount, once, however often the client has to repeat it.
   *
   * Fails with `OutOfBounds` or `NotCounted` if nothing was changed, and with `Unknown` if no node can tell.
   */
  async add(name: string, amount: Integer = 1, options: AddOptions = {}): Promise<Added> {
    const path = pathOf(name);
    const integer = integerOf('the amount', amount);
    const query = queryOf(options);
    const { window: _, ...bounds } = options;
    // The node refuses a negative amount without bounds. In a sum it would not notice.
    if (queryOf(bounds) === '' && integer >= 0n) return this.#writes.sum(name, path, query, integer);
    return this.#writes.one(name, path, 'POST', query, integer);
  }

  /**
   * Atomically replaces a counter's value and TTL, and resets the windows of its limits. A retry never overwrites a later write.
   *
   * Throws `NotCounted` if nothing was changed, and `Unknown` if the outcome could not be determined.
   */
  async set(name: string, value: Integer, options: SetOptions = {}): Promise<Entry> {
    const integer = integerOf('the value', value);
    const written = await this.#writes.one(name, pathOf(name), 'PUT', setQueryOf(options), integer);
    return { value: written.value, ttlMs: written.ttlMs };
  }

  /** A counter's value and remaining TTL (linearizable read), or null if it doesn't exist. */
  async get(name: string): Promise<Entry | null> {
    return this.#reads.entry(name, `${pathOf(name)}/consistent_value`);
  }

  /** The last value that one node knows. It is fast, and may be old. */
  async value(name: string): Promise<bigint> {
    return (await this.#reads.entry(name, `${pathOf(name)}/value`))?.value ?? 0n;
  }

  /** The current value: with each change that was answered before, to any client. */
  async consistentValue(name: string): Promise<bigint> {
    return (await this.get(name))?.value ?? 0n;
  }

  /** Sets the counter to 0, and returns its last value. */
  async reset(name: string): Promise<bigint> {
    const { value } = await this.#writes.one(name, pathOf(name), 'DELETE', '', 0n);
    return value;
  }

  /** Like `reset`, but returns whether the counter existed. */
  async delete(name: string): Promise<boolean> {
    const { wasMissing = false } = await this.#writes.one(name, pathOf(name), 'DELETE', '', 0n);
    return !wasMissing;
  }

  /** Counters in the order of their names, with the values that one node knows. */
  list(options: ListOptions = {}): AsyncGenerator<Counter> {
    return this.#reads.list(options);
  }

  /** The value now, and whenever it changes. Changes that follow each other fast may come as one. Ends with `signal`. */
  watch(name: string, { signal }: { readonly signal?: AbortSignal | undefined } = {}): AsyncGenerator<State> {
    return watch(this.#nodes, name, pathOf(name), this.#timeoutMs, signal);
  }
}

function timeOf(name: string, milliseconds: number, min: number, max: number): number {
  if (milliseconds >= min && milliseconds <= max) return milliseconds;
  throw new QuorateError(
    'invalid-argument',
    `${name} must be ${min} to ${max} milliseconds; got ${show(milliseconds)}`,
  );
}

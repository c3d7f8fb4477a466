import { setTimeout as pause } from 'node:timers/promises';
import { LoadClient, type LoadResponse } from '../../../src/app/cli/load-client.ts';
import type { Instance } from '../instance.ts';

const REQUESTS_PER_SECOND = 600;
const MIX = ['keyed', 'plain', 'keyed', 'hold', 'keyed', 'all', 'keyed', 'read', 'keyed'] as const;
const REQUEST_TIMEOUT_MS = 10_000;
const AUDIT_TIMEOUT_MS = 30_000;
const RETRY_MS = 100;
const RETRIES_PER_NODE = 16;

/** A finished request. Its status is 0 if there was no response. */
export interface Sample extends LoadResponse {
  readonly node: Instance;
  readonly kind: (typeof MIX)[number] | 'commit';
  /** When the request was due, which may be before it was sent. */
  readonly start: number;
  readonly end: number;
}

type Send = (client: LoadClient) => Promise<LoadResponse>;

/** A request that adds 1 to each of its counters, and is safe to retry. */
interface Write {
  readonly counters: readonly string[];
  readonly send: Send;
}

/** An open-loop load of every kind of request, which keeps track of the totals that its counters must have. */
export class Traffic {
  readonly samples: Sample[] = [];
  /** The counter that gets the keyed adds and the reads. */
  readonly hot: string;
  readonly #prefix: string;
  readonly #nodes: readonly Instance[];
  #targets: readonly Instance[];
  readonly #idle: ReadonlyMap<Instance, LoadClient[]>;
  readonly #inFlight = new Map<Promise<void>, Instance>();
  readonly #totals = new Map<string, { counted: number; unknown: number }>();
  readonly #unfinished: Write[] = [];
  #staleReads = 0;
  readonly #timer: NodeJS.Timeout;

  /** Starts the load. No counter with this prefix may exist yet. */
  constructor(nodes: readonly Instance[], prefix: string, requestsPerSecond = REQUESTS_PER_SECOND) {
    this.hot = `${prefix}-hot`;
    this.#prefix = prefix;
    this.#nodes = nodes;
    this.#targets = nodes;
    this.#idle = new Map(nodes.map((node) => [node, []]));
    // Each pass through the mix has one more request: the hold's commit.
    const interval = ((1_000 / requestsPerSecond) * (MIX.length + 1)) / MIX.length;
    const began = performance.now();
    let next = 0;
    this.#timer = setInterval(() => {
      const due = (performance.now() - began) / interval;
      for (; next <= due; next += 1) this.#launch(next, began + next * interval);
    }, 1);
  }

  /** The number of keyed adds that have been acknowledged. */
  get acknowledged(): number {
    return this.#total(this.hot).counted;
  }

  /** Moves the node's share of the load to the others. */
  async avoid(node: Instance): Promise<void> {
    this.#targets = this.#targets.filter((target) => target !== node);
    await this.drain([node]);
  }

  /** Waits for the operations that are now in flight at these nodes. */
  async drain(nodes = this.#nodes): Promise<void> {
    await Promise.all([...this.#inFlight].flatMap(([done, node]) => (nodes.includes(node) ? [done] : [])));
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await this.drain();
    for (const clients of this.#idle.values()) for (const client of clients.splice(0)) client.close();
  }

  /** Stops the load, finishes all writes, and checks each total at each node of the healed cluster. Returns the violations. */
  async audit(): Promise<string[]> {
    await this.stop();
    const deadline = performance.now() + AUDIT_TIMEOUT_MS;
    const violations = new Set(
      this.#staleReads > 0 ? [`${this.#staleReads} consistent reads were stale`] : [],
    );
    const finish = async (node: Instance) => {
      while (this.#unfinished.length > 0 && performance.now() < deadline) {
        const { counters, send } = this.#unfinished.pop() as Write;
        const { status, body } = await this.#retry(node, send, deadline);
        if (status === 200) this.#count(counters);
        else if (!body.includes('request-aborted')) violations.add(`a retry on ${counters[0]} got ${status}`);
      }
    };
    await Promise.all(
      this.#nodes.flatMap((node) => Array.from({ length: RETRIES_PER_NODE }, () => finish(node))),
    );
    if (this.#unfinished.length > 0) violations.add(`no time to retry ${this.#unfinished.length} writes`);
    const check = async (node: Instance, counter: string) => {
      const { counted, unknown } = this.#total(counter);
      const read: Send = (client) => client.get(`/counter/${counter}/consistent_value?nodes=all`);
      const { status, body } = await this.#retry(node, read, deadline);
      if (status === 200 && Number(body) >= counted && Number(body) <= counted + unknown) return;
      violations.add(
        `${counter}: expected ${counted} to ${counted + unknown}, got "${body.trim()}" (${status})`,
      );
    };
    await Promise.all(
      this.#nodes.flatMap((node) => [...this.#totals.keys()].map((name) => check(node, name))),
    );
    await this.stop();
    return [...violations];
  }

  #launch(index: number, due: number): void {
    // Each kind moves on to the next node with every pass, so that all nodes get the same mix.
    const [pass, position] = [Math.floor(index / MIX.length), index % MIX.length];
    const node = this.#targets[(pass + position) % this.#targets.length] as Instance;
    const done = this.#operate(node, MIX[position] as (typeof MIX)[number], index, due);
    this.#inFlight.set(done, node);
    void done.then(() => this.#inFlight.delete(done));
  }

  async #operate(node: Instance, kind: (typeof MIX)[number], id: number, due: number): Promise<void> {
    const key = `Idempotency-Key: ${id}\r\n`;
    if (kind === 'keyed') {
      const send: Send = (client) => client.post(`/counter/${this.hot}`, '1', key);
      await this.#write(node, kind, due, { counters: [this.hot], send });
    } else if (kind === 'all') {
      const counters = [`${this.#prefix}-user`, `${this.#prefix}-team`];
      const body = JSON.stringify({ counters: counters.map((name) => ({ name, amount: 1 })) });
      await this.#write(node, kind, due, {
        counters,
        send: (client) => client.post('/counters?all', body, key),
      });
    } else if (kind === 'hold') {
      const counter = `${this.#prefix}-stock`;
      const path = `/counter/${counter}/holds/${id}`;
      const { status, end } = await this.#measure(node, kind, due, (client) =>
        client.put(`${path}?ttl=1h`, '1'),
      );
      const send: Send = (client) => client.post(`${path}/commit`, '');
      if (status === 200) await this.#write(node, 'commit', end, { counters: [counter], send });
    } else if (kind === 'plain') {
      // Each node has its own counter, so that unknown outcomes at a faulty node leave the other totals exact.
      const counter = `${this.#prefix}-plain-${node.id}`;
      const { status } = await this.#measure(node, kind, due, (client) =>
        client.post(`/counter/${counter}`, '1'),
      );
      if (status === 200 || status === 202) this.#count([counter]);
      else if (status === 520 || status === 0) this.#total(counter).unknown += 1;
    } else {
      const { acknowledged } = this;
      const send: Send = (client) => client.get(`/counter/${this.hot}/consistent_value`);
      const { status, body } = await this.#measure(node, kind, due, send);
      if (status === 200 && Number(body) < acknowledged) this.#staleReads += 1;
    }
  }

  async #write(node: Instance, kind: Sample['kind'], due: number, write: Write): Promise<void> {
    const { status } = await this.#measure(node, kind, due, write.send);
    if (status === 200) this.#count(write.counters);
    else this.#unfinished.push(write);
  }

  async #measure(node: Instance, kind: Sample['kind'], start: number, send: Send): Promise<Sample> {
    const { status, body } = await this.#request(node, send);
    const sample = { node, kind, start, end: performance.now(), status, body };
    this.samples.push(sample);
    return sample;
  }

  async #retry(node: Instance, send: Send, deadline: number): Promise<LoadResponse> {
    for (; ; await pause(RETRY_MS)) {
      const response = await this.#request(node, send);
      if (![0, 503, 520].includes(response.status) || performance.now() > deadline) return response;
    }
  }

  /** Opens another connection if all are busy, so that no request waits for an earlier one. */
  async #request(node: Instance, send: Send): Promise<LoadResponse> {
    const idle = this.#idle.get(node) as LoadClient[];
    const client = idle.pop() ?? new LoadClient(node.url);
    // This repeats because closing has no effect on a client that is still connecting.
    const timeout = setInterval(() => client.close(), REQUEST_TIMEOUT_MS);
    try {
      const response = await send(client);
      idle.push(client);
      return response;
    } catch (error) {
      return { status: 0, body: String(error) };
    } finally {
      clearInterval(timeout);
    }
  }

  #count(counters: readonly string[]): void {
    for (const counter of counters) this.#total(counter).counted += 1;
  }

  #total(counter: string) {
    const total = this.#totals.get(counter) ?? { counted: 0, unknown: 0 };
    this.#totals.set(counter, total);
    return total;
  }
}

/** The counters, keys and holds that the previous release stores before an upgrade. */
import { deepStrictEqual, equal } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { eventually, type NodeProcess } from '../../spec/cluster/processes.ts';
import { KeySpace } from '../load/key-space.ts';
import { keyHeader, MAX } from '../load/requests.ts';
import { ACCEPT_JSON, FailoverClient } from '../soak/client.ts';

const BATCH = 100;
const COUNTERS_PER_HOLD = 20;
const [HELD, COMMITTED] = [3, 2];
/** The numbers of concurrent batches and of concurrent single requests. */
const [BATCH_CLIENTS, CLIENTS] = [12, 192];

/** Each counter starts with a different value, so that a mix-up shows. */
const initial = (index: number) => index + 1;

export class OldData {
  readonly names: KeySpace;
  readonly #nodes: readonly NodeProcess[];
  /** The expected value of each counter. */
  readonly #values: Uint32Array;
  /** The distance between the batches that have a key, in counters. A batch stores its key on each of its counters. */
  readonly #keyedStep: number;

  constructor(nodes: readonly NodeProcess[], counters: number, countersPerKey: number) {
    this.names = new KeySpace(counters);
    this.#nodes = nodes;
    this.#values = new Uint32Array(counters);
    this.#keyedStep = BATCH * countersPerKey;
  }

  async create(): Promise<void> {
    await this.#each(BATCH, BATCH_CLIENTS, async (client, first) => {
      for (const index of await this.#sendBatch(client, first)) this.#acknowledge(index, initial(index));
    });
    await this.#each(COUNTERS_PER_HOLD, CLIENTS, async (client, index) => {
      await client.retry((to) => to.put(`${this.#path(index)}/holds/old?max=${MAX}&ttl=24h`, `${HELD}`));
    });
  }

  async increment(client: FailoverClient, index: number): Promise<void> {
    const key = keyHeader(randomUUID());
    await client.retry((to) => to.post(this.#path(index), '1', key));
    this.#acknowledge(index, 1);
  }

  /** Returns the number of holds. Throws unless each was still live. */
  async commitHolds(): Promise<number> {
    let holds = 0;
    await this.#each(COUNTERS_PER_HOLD, CLIENTS, async (client, index) => {
      const path = this.#path(index);
      const before = JSON.parse(await client.retry((to) => to.get(`${path}/consistent_value`, ACCEPT_JSON)));
      const after = JSON.parse(
        await client.retry((to) => to.post(`${path}/holds/old/commit`, `${COMMITTED}`, ACCEPT_JSON)),
      );
      this.#acknowledge(index, COMMITTED);
      deepStrictEqual(
        [path, before.held, after.held, after.value],
        [path, `${HELD}`, '0', `${this.#values[index]}`],
      );
      holds += 1;
    });
    return holds;
  }

  /** Returns the number of keys. Throws unless each retry gets its first response. */
  async replayKeys(): Promise<number> {
    let keys = 0;
    await this.#each(this.#keyedStep, BATCH_CLIENTS, async (client, first) => {
      const { length } = await this.#sendBatch(client, first);
      keys += length;
    });
    return keys;
  }

  /** Throws unless the node's own copy has every counter with its exact value. */
  async verify(node: NodeProcess): Promise<void> {
    const { names } = this;
    for (let index = 0; index < names.size; ) {
      const after = index === 0 ? '' : `&after=${names.name(index - 1)}`;
      // A local read can lag, so a page that is too low is read again.
      index += await eventually(`node ${node.id} has the values from ${names.name(index)} on`, async () => {
        const { status, body } = await node.request(
          'GET',
          `/counters?prefix=${names.prefix}&limit=1000${after}`,
        );
        const page: { name: string; value: string }[] = status === 200 ? JSON.parse(body).counters : [];
        for (const [at, { name, value }] of page.entries()) {
          const expected = this.#values[index + at] ?? 0;
          if (name !== names.name(index + at) || Number(value) < expected) return null;
          if (Number(value) > expected)
            throw new Error(`${name} is ${value} at node ${node.id}, not ${expected}`);
        }
        return page.length || null;
      });
    }
  }

  /** Adds the initial values of the counters from `first` on, and returns their indexes. */
  async #sendBatch(client: FailoverClient, first: number): Promise<number[]> {
    const indexes = Array.from({ length: Math.min(BATCH, this.names.size - first) }, (_, at) => first + at);
    const lines = indexes.map((index) => `${this.names.name(index)} ${initial(index)}\n`).join('');
    if (first % this.#keyedStep !== 0) {
      const body = await client.once((to) => to.post('/counters', lines));
      if (hasFailedLine(body)) throw new Error(`a batch failed: ${body}`);
      return indexes;
    }
    const results = await eventually('every line of a batch has an outcome', async () => {
      const body = await client.retry((to) => to.post('/counters', lines, keyHeader('old')));
      return hasFailedLine(body) ? null : body;
    });
    equal(decodeURIComponent(results), lines);
    return indexes;
  }

  /** Calls `send` with the index of every `step`th counter. */
  async #each(step: number, clients: number, send: (client: FailoverClient, index: number) => Promise<void>) {
    let next = 0;
    const work = async (_: unknown, seed: number) => {
      const client = new FailoverClient(() => this.#nodes, seed);
      try {
        while (next * step < this.names.size) await send(client, step * next++);
      } finally {
        client.close();
      }
    };
    await Promise.all(Array.from({ length: clients }, work));
  }

  #acknowledge(index: number, amount: number): void {
    this.#values[index] = (this.#values[index] ?? 0) + amount;
    this.names.acknowledge(amount);
  }

  #path(index: number): string {
    return `/counter/${this.names.name(index)}`;
  }
}

const hasFailedLine = (body: string) => / (not-counted|unknown) /.test(body);

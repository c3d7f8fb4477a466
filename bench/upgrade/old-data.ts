/** The customers that the previous release stores before an upgrade: their plans, two months of usage, keys and holds. */
import { deepStrictEqual, equal } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { eventually, type NodeProcess } from '../../spec/cluster/processes.ts';
import type { KeySpace } from '../load/key-space.ts';
import { keyHeader, MAX } from '../load/requests.ts';
import { ACCEPT_JSON, FailoverClient } from '../soak/client.ts';

const BATCH = 100;
const COUNTERS_PER_HOLD = 20;
const [HELD, COMMITTED] = [3, 2];
/** The numbers of concurrent batches and of concurrent single requests. */
const [BATCH_CLIENTS, CLIENTS] = [12, 192];

/** The monthly limit of each plan. */
const ALLOWANCES = { free: 200_000_000, pro: 300_000_000 };
const CUSTOMERS_PER_PRO = 30;
const CREDITS = 5;
/** The number of customers who buy credits, and of those whom support downgrades and resets. */
const SAMPLE = 50;

/** The times at which the months end. The upgrade happens in February. */
export const ENDS = { january: '2030-02-01T00:00:00Z', february: '2030-03-01T00:00:00Z' };
export type Month = keyof typeof ENDS;

/** The policies for these customers, which the previous release understands too. */
export function policiesFor({ prefix }: KeySpace): object {
  const plans = { free: { limit: `${ALLOWANCES.free}/month` }, pro: { limit: `${ALLOWANCES.pro}/month` } };
  return { customers: { prefix, expire: 'never', history: 3, default: 'free', plans } };
}

/** What a customer uses in January, and at first in February. The amounts differ, so that a mix-up shows. */
const inJanuary = (index: number) => 1 + (index % 9_973);
const initial = (index: number) => index + 1;
const planOf = (index: number) => (index % CUSTOMERS_PER_PRO === 0 ? 'pro' : 'free');

export class OldData {
  readonly names: KeySpace;
  readonly #nodes: readonly NodeProcess[];
  /** The expected value of each counter. */
  readonly #values: Uint32Array;
  /** The indexes of the customers who have spent credits. */
  readonly #credited = new Set<number>();
  /** The distance between the batches that have a key, in counters. A batch stores its key on each of its counters. */
  readonly #keyedStep: number;

  constructor(nodes: readonly NodeProcess[], names: KeySpace, countersPerKey: number) {
    this.names = names;
    this.#nodes = nodes;
    this.#values = new Uint32Array(names.size);
    this.#keyedStep = BATCH * countersPerKey;
  }

  async createJanuary(): Promise<void> {
    await this.#each(CUSTOMERS_PER_PRO, CLIENTS, async (client, index) => {
      await client.retry((to) => to.put(`${this.#path(index)}/plan`, '{"plan": "pro"}'));
    });
    await this.#each(BATCH, BATCH_CLIENTS, (client, first) => this.#addOnce(client, first, inJanuary));
  }

  async createFebruary(): Promise<void> {
    await this.#each(BATCH, BATCH_CLIENTS, async (client, first) => {
      if (first % this.#keyedStep !== 0) return this.#addOnce(client, first, initial);
      for (const index of await this.#addWithKey(client, first)) this.#acknowledge(index, initial(index));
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
      const { length } = await this.#addWithKey(client, first);
      keys += length;
    });
    return keys;
  }

  /** Returns the number of customers. Throws unless each can use exactly the rest of their allowance, and then one grant. */
  async sellCredits(): Promise<number> {
    await this.#each(this.#sampleStep, BATCH_CLIENTS, async (client, index) => {
      const path = this.#path(index);
      const add = async (amount: number) => {
        const headers = ACCEPT_JSON + keyHeader(randomUUID());
        client.close();
        const { code } = JSON.parse(
          await client.retry((to) => to.post(path, `${amount}`, headers), [200, 409]),
        );
        if (code === undefined) this.#acknowledge(index, amount);
        return code ?? 'admitted';
      };
      const grant = async () => {
        client.close();
        const body = JSON.stringify({ amount: CREDITS });
        return JSON.parse(await client.retry((to) => to.put(`${path}/credits/payment`, body))).left;
      };
      const rest = ALLOWANCES[planOf(index)] - this.usedIn('february', index);
      deepStrictEqual(
        [path, await add(rest), await add(1), await grant(), await add(CREDITS), await grant(), await add(1)],
        [path, 'admitted', 'quota-exceeded', `${CREDITS}`, 'admitted', '0', 'quota-exceeded'],
      );
      this.#credited.add(index);
    });
    return this.#credited.size;
  }

  /** Changes the plans of some customers and resets them, which must not change what they are billed. */
  async changeAndReset(): Promise<void> {
    await this.#each(this.#sampleStep + 1, BATCH_CLIENTS, async (client, index) => {
      const [path, plan] = [this.#path(index), planOf(index) === 'pro' ? 'free' : 'pro'];
      await client.retry((to) => to.put(`${path}/plan`, JSON.stringify({ plan })));
      await client.retry((to) => to.delete(path, keyHeader('reset')));
    });
  }

  usedIn(month: Month, index: number): number {
    return month === 'january' ? inJanuary(index) : (this.#values[index] ?? 0) - inJanuary(index);
  }

  /** Returns the month's total. Throws unless the node's report has one exact and final row for each customer. */
  async verifyReport(node: NodeProcess, month: Month): Promise<number> {
    const end = Date.parse(ENDS[month]);
    const url = `${node.url}/usage?prefix=${this.names.prefix}&ended=${new Date(end - 1_000).toISOString()}..${ENDS[month]}`;
    const body = await eventually(`node ${node.id} starts a report`, async () => {
      const response = await fetch(url);
      if (response.status === 200) return response.body;
      equal(response.status, 503, await response.text());
      return null;
    });
    let [index, total] = [0, 0];
    for await (const line of createInterface(Readable.fromWeb(body))) {
      // Version 1.1 has only the column `used`.
      const { name, plan, final, used, included = used, credited = '0', over = '0' } = JSON.parse(line);
      const all = this.usedIn(month, index);
      const paid = month === 'february' && this.#credited.has(index) ? CREDITS : 0;
      const expected = [this.names.name(index), planOf(index), true, all, all - paid, paid, 0].join();
      if ([name, plan, final, used, included, credited, over].join() !== expected)
        throw new Error(`node ${node.id} reports ${line} instead of ${expected}`);
      index += 1;
      total += all;
    }
    equal(index, this.names.size, `the report of node ${node.id} has ${index} rows`);
    return total;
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

  get #sampleStep(): number {
    return Math.ceil(this.names.size / SAMPLE);
  }

  /** Adds to a batch of counters without keys. Their `max` rejects a second attempt, so it is still safe to retry. */
  async #addOnce(client: FailoverClient, first: number, amountOf: (index: number) => number): Promise<void> {
    const indexes = this.#batchFrom(first);
    for (const index of indexes) this.#acknowledge(index, amountOf(index));
    const lines = indexes.map((index) =>
      JSON.stringify({ name: this.names.name(index), amount: amountOf(index), max: this.#values[index] }),
    );
    await settleBatch(client, lines.join('\n'));
  }

  /** Adds February's initial amounts to a batch of counters, and returns their indexes. */
  async #addWithKey(client: FailoverClient, first: number): Promise<number[]> {
    const indexes = this.#batchFrom(first);
    const lines = (of: (index: number) => number) =>
      indexes.map((index) => `${this.names.name(index)} ${of(index)}\n`).join('');
    const results = await settleBatch(client, lines(initial), keyHeader('old'));
    equal(
      decodeURIComponent(results),
      lines((index) => inJanuary(index) + initial(index)),
    );
    return indexes;
  }

  #batchFrom(first: number): number[] {
    return Array.from({ length: Math.min(BATCH, this.names.size - first) }, (_, at) => first + at);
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

function settleBatch(client: FailoverClient, lines: string, headers = ''): Promise<string> {
  return eventually('every line of a batch has an outcome', async () => {
    const body = await client.retry((to) => to.post('/counters', lines, headers));
    return / (not-counted|unknown) /.test(body) ? null : body;
  });
}

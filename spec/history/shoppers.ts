import { setTimeout as pause } from 'node:timers/promises';
import { SeededRandom } from '../../testbed/random.ts';
import { InvariantViolation } from './operation.ts';
import { type Idempotent, retry } from './retry.ts';
import type { Sale } from './sale.ts';

const TTL = '2s';
/** The most that one order takes. */
const MAX_AMOUNT = 3;
/** The longest wait after a rejected order, in milliseconds. */
const BACKOFF_MS = 400;
/** If nothing is sold for this many milliseconds, the rest of the stock is lost, even on a slow machine. */
const STALLED_MS = 60_000;

/** The fields of the JSON responses that matter here. */
interface Fields {
  readonly name?: string;
  readonly value?: string;
  readonly held?: string;
  readonly status?: string | number;
  readonly holdStatus?: string;
  readonly counters?: readonly Fields[];
}

interface Order {
  readonly client: number;
  readonly id: string;
  readonly amount: number;
}

/**
 * Clients that hold part of a stock, and then commit, void or abandon the hold. They stop when the whole stock is sold,
 * which requires every abandoned hold to come back.
 *
 * With several names, each order takes the same amount from all of them or from none, and half of the orders skip the
 * hold. Only the first name runs out, so it decides whether a late commit counts.
 */
export class Shoppers {
  readonly #urls: readonly string[];
  readonly #sale: Sale;
  readonly #names: readonly string[];
  readonly #random: SeededRandom;
  readonly #abandoned: Order[] = [];
  #soldAt = performance.now();
  #hasFailed = false;

  constructor(urls: readonly string[], sale: Sale, names: readonly string[], seed: number) {
    this.#urls = urls;
    this.#sale = sale;
    this.#names = names;
    this.#random = new SeededRandom(seed);
  }

  /** Fills the counters, sells the stock, and checks what is left. */
  async run(clients: number): Promise<void> {
    const { stock } = this.#sale;
    for (const [at, name] of this.#names.entries()) {
      const body = `${(at + 1) * stock}`;
      await this.#send(0, { method: 'POST', path: `/counter/${name}`, body, key: 'fill' }, [200]);
    }
    const all = (run: (client: number) => Promise<void>) =>
      Promise.all(Array.from({ length: clients }, (_, client) => run(client)));
    await all((client) => this.#shop(client)).catch((error: unknown) => {
      this.#hasFailed = true;
      throw error;
    });
    await all(async (client) => {
      for (const order of this.#abandoned) if (order.client === client) await this.#checkExpired(order);
    });
    for (const [at, name] of this.#names.entries()) await this.#checkLeft(name, at * stock);
  }

  async #shop(client: number): Promise<void> {
    const sale = this.#sale;
    for (let number = 1; sale.sold < sale.stock && !this.#hasFailed; number += 1) {
      const amount = 1 + this.#random.below(MAX_AMOUNT);
      if (await this.#order({ client, id: `order-${client}-${number}`, amount })) continue;
      if (performance.now() - this.#soldAt > STALLED_MS)
        throw new InvariantViolation(`the sale has stalled at ${sale.sold} of ${sale.stock}`);
      await pause(this.#random.between(0, BACKOFF_MS));
    }
  }

  /** Returns false if the order was rejected. */
  async #order(order: Order): Promise<boolean> {
    const { client, id, amount } = order;
    const isDirect = this.#names.length > 1 && this.#random.chance(0.5);
    const request = isDirect
      ? { ...this.#allOrNothing(amount, ''), key: id }
      : this.#names.length > 1
        ? this.#allOrNothing(amount, `&hold=${id}&ttl=${TTL}`)
        : ({
            method: 'PUT',
            path: `/counter/${this.#names[0]}/holds/${id}?min=0&ttl=${TTL}`,
            body: `${-amount}`,
          } as const);
    if ((await this.#send(client, request, [200, 409])).code === 409) return false;
    const roll = this.#random.next();
    if (isDirect) this.#sell(amount);
    else if (roll < 0.6) await this.#commit(order, 1 + this.#random.below(amount));
    else if (roll < 0.8) await this.#void(order);
    else this.#abandoned.push(order);
    return true;
  }

  #allOrNothing(amount: number, query: string): Idempotent {
    const counters = this.#names.map((name) => ({ name, amount: -amount, min: 0 }));
    // Rotate the names, so that the one that runs out is not always the first.
    counters.push(...counters.splice(0, this.#random.below(counters.length)));
    return { method: 'POST', path: `/counters?all${query}`, body: JSON.stringify({ counters }) };
  }

  async #commit(order: Order, amount: number): Promise<void> {
    for (const [at, name] of this.#names.entries()) {
      const path = `/counter/${name}/holds/${order.id}/commit`;
      const request = { method: 'POST', path, body: `${-amount}` } as const;
      const { code, holdStatus } = await this.#send(order.client, request, at === 0 ? [200, 409] : [200]);
      if (code === 200) continue;
      if (holdStatus !== 'expired')
        throw new InvariantViolation(`${path} was rejected, but the hold is ${holdStatus}`);
      return this.#void(order);
    }
    this.#sell(amount);
  }

  async #void({ client, id }: Order): Promise<void> {
    for (const name of this.#names)
      await this.#send(client, { method: 'DELETE', path: `/counter/${name}/holds/${id}` }, [200]);
  }

  #sell(amount: number): void {
    this.#soldAt = performance.now();
    this.#sale.sell(amount);
  }

  /** The stock could not have sold out while the hold was live. */
  async #checkExpired({ client, id }: Order): Promise<void> {
    const path = `/counter/${this.#names[0]}/holds/${id}`;
    const { status } = await this.#send(client, { method: 'GET', path }, [200]);
    if (status !== 'expired') throw new InvariantViolation(`${path} was abandoned, but it is ${status}`);
  }

  /** Waits for the last holds to expire. */
  async #checkLeft(name: string, left: number): Promise<void> {
    const deadline = performance.now() + STALLED_MS;
    const path = `/counter/${name}/consistent_value`;
    for (;;) {
      const { value, held } = await this.#send(0, { method: 'GET', path }, [200]);
      if (value === `${left}` && held === '0') return;
      if (value !== `${left}` || performance.now() > deadline)
        throw new InvariantViolation(`${name} is ${value} with ${held} held; expected ${left} with 0 held`);
      await pause(BACKOFF_MS);
    }
  }

  /** Throws if the status is not one of `expected`, or if the response shows that more is held than is left. */
  async #send(client: number, request: Idempotent, expected: readonly number[]) {
    const { status, text } = await retry(this.#urls, client, request, 'application/json');
    const violation = () =>
      new InvariantViolation(`${request.method} ${request.path} returned ${status}: ${text}`);
    if (!expected.includes(status)) throw violation();
    const fields = JSON.parse(text) as Fields;
    for (const { value = '0', held = '0' } of fields.counters ?? [fields])
      if (BigInt(value) + BigInt(held) < 0n) throw violation();
    return { ...fields, code: status };
  }
}

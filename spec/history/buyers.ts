import { uuidAt } from '../counter/uuids.ts';
import { InvariantViolation } from './operation.ts';

/** Milliseconds after which a client retries on another node. */
const TIMEOUT_MS = 200;
const COUNTER = '/counter/stock';

interface Reply {
  readonly status: number;
  readonly text: string;
}

/**
 * Clients that buy from one stock until it is empty. They retry with the same idempotency key on one node after
 * another.
 */
export class Buyers {
  sold = 0;
  readonly #urls: readonly string[];
  readonly #stock: number;
  readonly #waiting = new Map<number, () => void>();

  constructor(urls: readonly string[], stock: number) {
    this.#urls = urls;
    this.#stock = stock;
  }

  /** Resolves once this fraction of the stock has been sold. */
  sells(share: number): Promise<void> {
    const count = Math.ceil(share * this.#stock);
    if (this.sold >= count) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.set(count, resolve));
  }

  /** Fills the stock, and resolves once the clients have bought all of it. */
  async run(clients: number): Promise<void> {
    const filled = await this.#retry(0, '', `${this.#stock}`, uuidAt(Date.now(), clients));
    if (filled.text !== `${this.#stock}`) throw new InvariantViolation(`the stock is ${filled.text}`);
    const rejections = await Promise.all(Array.from({ length: clients }, (_, client) => this.#buy(client)));
    const wrong = rejections.find(
      ({ text }) => !text.startsWith('the value is 0: adding -1 would go below min=0'),
    );
    if (wrong !== undefined)
      throw new InvariantViolation(`a purchase was rejected for the wrong reason: ${wrong.text}`);
    if (this.sold !== this.#stock) throw new InvariantViolation(`sold ${this.sold} of ${this.#stock}`);
  }

  async #buy(client: number): Promise<Reply> {
    const key = uuidAt(Date.now(), client);
    for (let number = 1; ; number += 1) {
      const reply = await this.#retry(client, '?min=0', '-1', `"${key}/${number}"`);
      if (reply.status === 409) return reply;
      this.sold += 1;
      this.#waiting.get(this.sold)?.();
    }
  }

  /** Retries on one node after another until it gets a definite outcome. */
  async #retry(first: number, query: string, body: string, key: string): Promise<Reply> {
    for (let at = first; ; at += 1) {
      const url = `${this.#urls[at % this.#urls.length]}${COUNTER}${query}`;
      const headers = { 'Idempotency-Key': key };
      try {
        const response = await fetch(url, {
          method: 'POST',
          body,
          headers,
          signal: AbortSignal.timeout(TIMEOUT_MS),
        });
        const reply = { status: response.status, text: await response.text() };
        if (reply.status === 200 || reply.status === 409) return reply;
      } catch {
        // The node is down, partitioned, paused or slow.
      }
    }
  }
}

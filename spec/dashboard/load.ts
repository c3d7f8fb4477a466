import { Agent, request } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { SeededRandom } from '../../testbed/random.ts';
import { SEED } from '../seed.ts';

const NAMES = [
  'emails',
  'ids/invoices',
  'ids/orders',
  'quota/alice',
  'quota/bob',
  'quota/carol',
  'shop/apples',
  'shop/pears',
  'shop/plums',
  'votes/no',
  'votes/yes',
];
/** Low enough that writes are rejected, however slow the machine is. */
const LIMITS = 'limit=2/1m&limit=100000/day';
const CLIENTS = 24;
/** The average pause between a response and the client's next request. */
const THINK_TIME_MS = 250;

/** A realistic-looking workload of increments and reads, with skewed counters and a rate that varies over time. */
export class Load {
  readonly #agent = new Agent({ keepAlive: true });
  readonly #random = new SeededRandom(SEED);
  #isStopped = false;

  constructor(urls: readonly string[]) {
    for (let client = 0; client < CLIENTS; client += 1) void this.#run(urls[client % urls.length] ?? '');
  }

  end(): void {
    this.#isStopped = true;
    this.#agent.destroy();
  }

  async #run(url: string): Promise<void> {
    while (!this.#isStopped) {
      const name = NAMES[Math.floor(this.#random.next() ** 2 * NAMES.length)] ?? '';
      const isRead = this.#random.next() < 0.4;
      const limit = !isRead && name.startsWith('quota/') ? `?${LIMITS}` : '';
      await this.#send(`${url}/counter/${encodeURIComponent(name)}${limit}`, isRead ? null : '1');
      const slowdown = 1 + 0.6 * Math.sin(performance.now() / 9_000);
      await pause(2 * this.#random.next() * THINK_TIME_MS * slowdown);
    }
  }

  #send(url: string, body: string | null): Promise<void> {
    return new Promise((resolve) => {
      const outgoing = request(url, { agent: this.#agent, method: body === null ? 'GET' : 'POST' });
      outgoing.on('response', (response) => response.resume().on('close', resolve));
      outgoing.on('error', () => setTimeout(resolve, 100));
      outgoing.end(body ?? undefined);
    });
  }
}

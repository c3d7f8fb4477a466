/** The operations of a soak, and the state that they must leave behind. */
import { randomUUID } from 'node:crypto';
import { eventually, type NodeProcess } from '../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { localSum } from '../load/quorate.ts';
import { keyHeader, MAX } from '../load/requests.ts';
import { ACCEPT_JSON, type FailoverClient, type Send, UnknownOutcome } from './client.ts';
import { type Plans, VISITOR } from './plans.ts';
import { Pool, TTL, TTL_MS } from './pool.ts';

export const PLAIN = 'plain-';
const SHORT_LIVED = 'short-';
/** A hold reserves more than is committed, so that counting the wrong one of the two shows in the sum. */
const [HELD, COMMITTED] = [3, 2];
const NAMES_PER_REQUEST = 1_000;

export class Workload {
  readonly #plain: Pool;
  readonly #keyed = new Pool('idempotency keys', 'keyed-');
  readonly #held = new Pool('holds', 'held-');
  readonly #together = new Pool('all-or-nothing requests', 'together-');
  readonly #plans: Plans | null;
  readonly #random: SeededRandom;
  #shortLived = 0;
  #unknown = 0;

  /** Without `plans`, it uses no policies and resizes no holds. */
  constructor(plainCounters: number, seed: number, plans: Plans | null) {
    this.#plans = plans;
    this.#plain = new Pool('plain increments', PLAIN, plainCounters);
    this.#random = new SeededRandom(seed);
  }

  get pools(): readonly Pool[] {
    return [this.#plain, this.#keyed, this.#held, this.#together, ...(this.#plans ? [this.#plans.pool] : [])];
  }

  /** The number of counters that have no TTL. */
  get permanent(): number {
    return this.pools.reduce(
      (count, { counters }) => count + counters.length,
      this.#plans?.accounts.size ?? 0,
    );
  }

  /** The number of short-lived counters that were created. */
  get shortLived(): number {
    return this.#shortLived;
  }

  /** The number of plain increments that may or may not have been applied. All other writes have a known outcome. */
  get unknown(): number {
    return this.#unknown;
  }

  /** Writes each counter once, so that the cost of creating it is not measured. */
  async begin(clients: readonly FailoverClient[]): Promise<void> {
    for (const { counters, sums } of this.pools) {
      const left = counters.values();
      const write = async (client: FailoverClient) => {
        for (const counter of left) await sums.add(client, counter);
      };
      await Promise.all(clients.map(write));
    }
    await this.#plans?.accounts.begin(this.#random.pick(clients));
  }

  /** Creates about `count` counters that expire, as fast as one client can. */
  async churn(client: FailoverClient, count: number): Promise<void> {
    for (let first = 0; first < count; first += NAMES_PER_REQUEST) {
      const lines = Array.from({ length: NAMES_PER_REQUEST }, (_, at) => `${SHORT_LIVED}x${first + at} 1\n`);
      // Nothing reads these counters, so a retry may count twice.
      await client.retry((to) => to.post(`/counters?expire=${TTL}`, lines.join('')));
    }
  }

  /** Performs a random operation. Throws if a response is wrong. */
  async operate(client: FailoverClient): Promise<void> {
    const percentile = this.#random.below(100);
    if (percentile < 10) await client.read(this.#random.pick(this.#plain.counters));
    else if (percentile < 25 && this.#plans) await this.#plans.operate(client);
    else if (percentile < 35 && this.#plans) await this.#plans.accounts.operate(client);
    else if (percentile < 60) await this.#increment(client);
    else if (percentile < 75) await this.#incrementWithKey(client);
    else if (percentile < 85) await this.#hold(client);
    else if (percentile < 88) await this.#allOrNothing(client);
    else await this.#createShortLived(client);
  }

  /** Throws unless every counter matches its acknowledged writes on all nodes, and all that was temporary is gone. */
  async verify(clients: readonly FailoverClient[], nodes: readonly NodeProcess[]): Promise<void> {
    for (const { sums } of this.pools) await sums.verify(clients);
    for (const node of nodes) {
      for (const { prefix, sums } of this.pools.filter((pool) => pool !== this.#plain)) {
        await eventually(`the sum of ${prefix} at node ${node.id} is ${sums.total}`, async () =>
          (await localSum(node, prefix)) === sums.total ? true : null,
        );
      }
      await eventually(`node ${node.id} lists no short-lived counter`, async () => {
        const { status, body } = await node.request('GET', `/counters?prefix=${SHORT_LIVED}`);
        return status === 200 && JSON.parse(body).counters.length === 0 ? true : null;
      });
      for (const counter of [...this.#held.counters, ...this.#together.counters]) {
        await eventually(`${counter} has no holds at node ${node.id}`, async () => {
          const { status, headers } = await node.request('GET', `/counter/${counter}/consistent_value`);
          return status === 200 && !headers.has('counter-held') ? true : null;
        });
      }
    }
    for (const { counters } of this.pools)
      await this.#plans?.verifyUsage(this.#random.pick(clients), counters);
    await this.#plans?.accounts.verify(this.#random.pick(clients), this.#random.pick(nodes));
  }

  async #increment(client: FailoverClient): Promise<void> {
    try {
      await this.#plain.sums.add(client, this.#random.pick(this.#plain.counters));
    } catch (error) {
      if (!(error instanceof UnknownOutcome)) throw error;
      this.#unknown += 1;
    }
  }

  async #incrementWithKey(client: FailoverClient): Promise<void> {
    const counter = this.#random.pick(this.#keyed.counters);
    const key = keyHeader(randomUUID());
    const send: Send = (to) => to.post(`/counter/${counter}?max=${MAX}`, '1', key);
    const first = await client.retry(send);
    this.#keyed.sums.acknowledge(counter, 1);
    // Faults alone cause few retries.
    if (!this.#random.chance(0.1)) return;
    client.close();
    const second = await client.retry(send);
    if (second !== first) throw new Error(`a retry on ${counter} got ${second} instead of ${first}`);
  }

  /** Places a hold, and then commits, voids or abandons it. */
  async #hold(client: FailoverClient): Promise<void> {
    const counter = this.#random.pick(this.#held.counters);
    const hold = `/counter/${counter}/holds/${randomUUID()}`;
    // A retry gets a 409 if the hold has expired since the first attempt.
    await client.retry((to) => to.put(`${hold}?max=${MAX}&ttl=${TTL}`, String(HELD)), [200, 409]);
    if (this.#plans !== null && this.#random.chance(0.3)) return this.#resize(client, counter, hold);
    const percentile = this.#random.below(100);
    if (percentile < 60) {
      await client.retry((to) => to.post(`${hold}/commit`, String(COMMITTED)));
      this.#held.sums.acknowledge(counter, COMMITTED);
    } else if (percentile < 80) await client.retry((to) => to.delete(hold));
  }

  /** Resizes a hold twice, repeats the first resize as if it had been delayed, and commits whatever is held. */
  async #resize(client: FailoverClient, counter: string, hold: string): Promise<void> {
    const [first, second] = [HELD + 2, this.#random.pick([HELD - 2, HELD + 4])];
    const resize = async (revision: number, amount: number, expected?: string) => {
      const send: Send = (to) => to.post(`${hold}/resize?revision=${revision}`, `${amount}`, ACCEPT_JSON);
      const body = await client.retry(send, [200, 409]);
      const { code } = JSON.parse(body);
      if (code !== expected && code !== 'hold-ended') throw new Error(`a resize of ${hold} got ${body}`);
      return code === expected;
    };
    // A hold that has expired in the meantime is abandoned.
    if (!((await resize(1, first)) && (await resize(2, second)))) return;
    await resize(1, first, 'resize-superseded');
    await client.retry((to) => to.post(`${hold}/commit`, ''));
    this.#held.sums.acknowledge(counter, second);
  }

  async #allOrNothing(client: FailoverClient): Promise<void> {
    const names = new Set([1, 2, 3].map(() => this.#random.pick(this.#together.counters)));
    const body = JSON.stringify({ counters: [...names].map((name) => ({ name, amount: 1, max: MAX })) });
    const key = keyHeader(randomUUID());
    const response = await client.retry(
      (to) => to.post('/counters?all', body, ACCEPT_JSON + key),
      [200, 409],
    );
    const { code } = JSON.parse(response);
    // The cluster aborts a request whose node has stalled or died.
    if (code === 'request-aborted') return;
    if (code !== undefined) throw new Error(`unexpected response: ${response}`);
    for (const name of names) this.#together.sums.acknowledge(name, 1);
  }

  /** Creates a counter that either expires or is deleted. */
  async #createShortLived(client: FailoverClient): Promise<void> {
    this.#shortLived += 1;
    const isVisitor = this.#plans !== null && this.#random.chance(0.3);
    const path = `/counter/${isVisitor ? VISITOR : SHORT_LIVED}${this.#shortLived}`;
    const isDeleted = this.#random.chance(0.25);
    const query = isDeleted || isVisitor ? '' : `?expire=${TTL}`;
    const since = performance.now();
    const created = await client.retry((to) => to.post(path + query, '1', keyHeader('create')));
    if (created !== '1') throw new Error(`${path} returned ${created} instead of 1`);
    if (!isDeleted) return;
    const deleted = await client.retry((to) => to.delete(path, keyHeader('delete')));
    // A fault can delay the delete until the policy's TTL has passed. Half of it allows for cluster time's error.
    const mayHaveExpired = isVisitor && performance.now() - since > TTL_MS / 2;
    if (deleted !== '1' && !(deleted === '0' && mayHaveExpired))
      throw new Error(`deleting ${path} returned ${deleted} instead of 1`);
  }
}

/** Customers who stay near their limits while their plans and the policy file change. Each decision is checked. */
import { randomUUID } from 'node:crypto';
import { MAX_HISTORY } from '../../src/base/limits.ts';
import type { PolicyFile } from '../../testbed/cluster/policy-file.ts';
import type { NodeProcess } from '../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { keyHeader } from '../load/requests.ts';
import { Accounts } from './accounts.ts';
import { ACCEPT_JSON, type FailoverClient } from './client.ts';
import type { Unit } from './ledger.ts';
import { Pool, TTL, TTL_MS } from './pool.ts';

/** This window starts before the run and outlasts it, so its usage is the counter's value. */
const WINDOW = 'year';
/** A new limit is at most this far above the usage. */
const HEADROOM = 10;
/** About half of the counters for holds and all-or-nothing requests are billed too, but not limited. */
const METERED = ['held-1', 'together-1'];
/** The prefix of counters that get their TTL from a policy. */
export const VISITOR = 'short-visitor-';

interface Customer {
  readonly name: string;
  /** The limit of each assignment that was sent, or `listed` for the one in the file. */
  readonly limits: (number | 'listed')[];
  /** The index of the latest one that was acknowledged. */
  assigned: number;
  subscription: string | null;
  /** The number of assignments that replaced a different subscription. */
  changed: number;
  /** Numbers of requests, each of which is for one unit. */
  started: number;
  admitted: number;
  rejected: number;
  /** The holds that may be committed after they expire. Those can be billed as overage, which uses up no later plan's limit. */
  late: number;
}

export class Plans {
  readonly pool = new Pool('customers with a plan', 'customer-');
  readonly accounts: Accounts;
  readonly #customers: readonly Customer[];
  readonly #file: PolicyFile;
  readonly #unit: Unit;
  readonly #random: SeededRandom;
  readonly #anchor = new Date(Date.now() - 3_600_000).toISOString().replace(/\.\d+/, '');
  /** The limit in the file, which only rises. Each node has one of these two. */
  readonly #listed = { loaded: 0, written: 0 };

  constructor(file: PolicyFile, seconds: number, seed: number) {
    this.#file = file;
    // The history must cover the whole run.
    this.#unit = seconds < (MAX_HISTORY - 1) * 3_600 ? 'hour' : 'month';
    this.accounts = new Accounts(this.#unit, seed);
    this.#random = new SeededRandom(seed + 1);
    // The workload creates each counter with one unit.
    const created = { assigned: 0, subscription: null, changed: 0, started: 1, admitted: 1, rejected: 0 };
    this.#customers = this.pool.counters.map((name) => ({ name, limits: ['listed'], late: 0, ...created }));
  }

  /** The number of plan changes or of rejections. */
  total(of: 'changed' | 'rejected'): number {
    return this.#customers.reduce((sum, customer) => sum + customer[of], 0);
  }

  /** The rows that are meant to outlast the run, which are the activity and the grants. */
  get rows(): number {
    return this.total('changed') + this.accounts.rows;
  }

  /** Writes the policies with a higher limit, and waits until all nodes have loaded them. */
  async reload(nodes: readonly NodeProcess[]): Promise<void> {
    const limit =
      Math.max(this.#listed.written, ...this.#customers.map(({ admitted }) => admitted)) + HEADROOM;
    const billed = { expire: 'never', history: MAX_HISTORY };
    const meter = `unlimited/${this.#unit}`;
    const planOf = (size: number) => ({ limit: `${size}/${WINDOW}`, anchor: this.#anchor });
    const plans = { listed: planOf(limit), suspended: planOf(0) };
    const policies = {
      customers: { prefix: this.pool.prefix, ...billed, default: 'listed', plans },
      accounts: this.accounts.policy,
      visitors: { prefix: VISITOR, expire: TTL, limit: `1/${TTL}` },
      ...Object.fromEntries(METERED.map((prefix) => [prefix, { prefix, ...billed, limit: meter }])),
    };
    this.#listed.written = limit;
    await this.#file.publish(policies, nodes);
    this.#listed.loaded = limit;
  }

  /** Charges a random customer, or changes their plan. Throws if a decision is wrong. */
  operate(client: FailoverClient): Promise<void> {
    const customer = this.#random.pick(this.#customers);
    // Concurrent assignments would have no known order.
    const isSettled = customer.assigned === customer.limits.length - 1;
    return isSettled && this.#random.chance(0.15)
      ? this.#assign(client, customer)
      : this.#charge(client, customer);
  }

  /** Throws unless the periods of each billed counter among `counters` add up to its value. */
  async verifyUsage(client: FailoverClient, counters: readonly string[]): Promise<void> {
    const isBilled = (name: string) =>
      [this.pool.prefix, ...METERED].some((prefix) => name.startsWith(prefix));
    for (const name of counters.filter(isBilled)) {
      const body = await client.retry((to) => to.get(`/counter/${name}/usage`));
      const periods: { used: string; held: string }[] = JSON.parse(body).periods;
      const value = await client.read(name);
      const billed = periods.reduce((sum, { used }) => sum + BigInt(used), 0n);
      if (billed !== value || periods.some(({ held }) => held !== '0'))
        throw new Error(`${name} is ${value}, but its usage is ${body}`);
    }
  }

  async #assign(client: FailoverClient, customer: Customer): Promise<void> {
    const override = customer.admitted + this.#random.below(HEADROOM);
    const overridden = [override, { plan: 'listed', limit: `${override}/${WINDOW}` }] as const;
    const [limit, assignment] = this.#random.pick<readonly [number | 'listed', object]>([
      [0, { plan: 'suspended' }],
      ['listed', { plan: 'listed' }],
      overridden,
      overridden,
    ]);
    const [key, subscription] = [keyHeader(randomUUID()), JSON.stringify(assignment)];
    customer.limits.push(limit);
    await client.retry((to) => to.put(`/counter/${customer.name}/plan`, subscription, key));
    if (subscription !== customer.subscription) customer.changed += 1;
    customer.subscription = subscription;
    customer.assigned += 1;
  }

  /** A decision is right if one of the limits that could have been in effect during the request explains it. */
  async #charge(client: FailoverClient, customer: Customer): Promise<void> {
    const { name, assigned, admitted, rejected } = customer;
    const { loaded } = this.#listed;
    customer.started += 1;
    const { code, value = 0 } = await (this.#random.chance(0.25) ? hold : add)(client, customer);
    const limits = customer.limits
      .slice(assigned)
      .flatMap((limit) => (limit === 'listed' ? [loaded, this.#listed.written] : limit));
    if (code === undefined) {
      const least = Math.max(Number(value), admitted + 1);
      if (least > Math.max(...limits) + customer.late)
        throw new Error(`${name} reached ${least} with a limit of ${limits}`);
      customer.admitted += 1;
      this.pool.sums.acknowledge(name, 1);
      return;
    }
    const most = customer.started - rejected;
    const isOver = code === 'quota-exceeded' && most > Math.min(...limits);
    const isSuspended = code === 'out-of-bounds' && limits.includes(0);
    // A retry gets `hold-ended` if the hold has expired since the first attempt.
    if (!isOver && !isSuspended && code !== 'hold-ended')
      throw new Error(`${name} got ${code} for at most ${most} with a limit of ${limits}`);
    customer.rejected += 1;
  }
}

/** The error code of a rejection, or the value right after the admission if it is known. */
interface Decision {
  readonly code?: string;
  readonly value?: string;
}

async function add(client: FailoverClient, { name }: Customer): Promise<Decision> {
  const headers = ACCEPT_JSON + keyHeader(randomUUID());
  return JSON.parse(await client.retry((to) => to.post(`/counter/${name}`, '1', headers), [200, 409]));
}

async function hold(client: FailoverClient, customer: Customer): Promise<Decision> {
  const [path, since] = [`/counter/${customer.name}/holds/${randomUUID()}`, performance.now()];
  customer.late += 1;
  const { code } = JSON.parse(
    await client.retry((to) => to.put(`${path}?ttl=${TTL}`, '1', ACCEPT_JSON), [200, 409]),
  );
  // The void keeps a delayed attempt from placing the hold after all.
  await client.retry((to) => (code === undefined ? to.post(`${path}/commit?force`, '') : to.delete(path)));
  // Half of the TTL allows for cluster time's error.
  if (code !== undefined || performance.now() - since < TTL_MS / 2) customer.late -= 1;
  return { code };
}

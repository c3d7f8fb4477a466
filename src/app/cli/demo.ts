/** `quorate cluster --demo`: sample customers and their traffic. It uses only the public API, as an application would. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Hold, Quorate, type Subscription } from '../../../clients/js/src/quorate.ts';
import type { CounterRecord } from '../../service/backup/records.ts';
import { fetchNode, requestOk } from './request.ts';

const HISTORY = 6;

/** The plans are generous enough that a customer who is upgraded is not rejected again for hours. */
export const DEMO_POLICIES = `# The plans of \`quorate cluster --demo\`. This file is deleted with the demo's data.
policies:
  api: # Counts calls.
    prefix: "api:"
    expire: never
    history: ${HISTORY}
    default: free
    plans:
      free: { limit: 1000/month, warn: 80% }
      basic: { limit: 500000/month, rate: 30/1m, burst: 1 }
      pro: { limit: 2000000/month, rate: 100/1s, warn: 80% }
      business: { limit: 10000000/month, overage: 5000000 }
  llm: # Counts tokens. It has no default, so a customer without a plan is rejected.
    prefix: "llm:"
    expire: never
    history: ${HISTORY}
    plans:
      prepaid: { limit: 0/month }
      starter: { limit: 5000000/month }
      team: { limit: 1000000000/month, warn: 80% }
      enterprise: { limit: 0/month, overage: unlimited }
`;

/** A month's usage under one plan, by what paid for it. */
type UsageLine = readonly [plan: string, included: number, credited?: number, over?: number];

interface SampleCustomer {
  readonly name: string;
  readonly subscription?: Subscription;
  /** The last one is the current month. */
  readonly months: readonly (readonly UsageLine[])[];
  readonly credits?: number;
  /** The cost of each call. */
  readonly amount: number;
  /** The time between calls. Defaults to 1. */
  readonly seconds?: number;
  /** Set if each call reserves its amount, and commits when the next one starts. */
  readonly holds?: true;
}

const monthsOn = (plan: string, ...amounts: number[]) => amounts.map((one): UsageLine[] => [[plan, one]]);
const prepaidMonths = (...amounts: number[]) => amounts.map((one): UsageLine[] => [['prepaid', 0, one]]);

const CUSTOMERS: readonly SampleCustomer[] = [
  // Rejected, because the allowance is spent.
  { name: 'api:globex', months: monthsOn('free', 310, 640, 920, 1_000), amount: 1 },
  // Rejected, because the credits are spent.
  {
    name: 'llm:hooli',
    subscription: { plan: 'prepaid' },
    months: prepaidMonths(1_200_000, 3_100_000, 5_700_000),
    amount: 800,
  },
  // Rejected, because a call is larger than what is left.
  {
    name: 'llm:umbrella',
    subscription: { plan: 'starter' },
    months: monthsOn('starter', 2_280_000, 3_720_000, 4_560_000, 4_996_000),
    amount: 120_000,
    seconds: 5,
  },
  // Mostly rejected, because it calls faster than its rate.
  {
    name: 'api:initech',
    subscription: { plan: 'basic' },
    months: monthsOn('basic', 48_200, 61_900, 95_400, 72_300),
    amount: 1,
    seconds: 0.25,
  },
  // Rejected, because it has had no plan since its subscription ended.
  { name: 'llm:wonka', months: [...monthsOn('starter', 1_900_000, 850_000), []], amount: 1_500 },
  {
    name: 'api:acme',
    subscription: { plan: 'pro' },
    months: [
      [['free', 870]],
      [
        ['free', 1_000],
        ['basic', 212_000],
      ],
      [
        ['basic', 500_000, 50_000],
        ['pro', 290_000],
      ],
      ...monthsOn('pro', 1_130_000, 1_420_000, 640_000),
    ],
    amount: 1,
  },
  {
    name: 'llm:acme',
    subscription: { plan: 'enterprise' },
    months: [820_000_000, 1_340_000_000, 610_000_000].map((over) => [['enterprise', 0, 0, over]]),
    amount: 2_400,
  },
  {
    name: 'llm:stark',
    subscription: { plan: 'prepaid' },
    months: prepaidMonths(64_000_000, 118_000_000, 41_000_000),
    credits: 250_000_000,
    amount: 600,
  },
  {
    name: 'api:wayne',
    subscription: { plan: 'business' },
    months: [
      ...monthsOn('business', 7_400_000, 9_100_000),
      [['business', 10_000_000, 0, 2_300_000]],
      [['business', 10_000_000, 0, 840_000]],
    ],
    amount: 1,
  },
  {
    name: 'llm:cyberdyne',
    subscription: { plan: 'team' },
    months: monthsOn('team', 410_000_000, 570_000_000, 230_000_000),
    amount: 32_000,
    seconds: 20,
    holds: true,
  },
  {
    name: 'api:soylent',
    subscription: { plan: 'business', until: 'period-end', then: { plan: 'pro' } },
    months: monthsOn('business', 6_200_000, 3_900_000, 1_700_000, 580_000),
    amount: 1,
  },
];

/** A write can't be backdated, so the usage so far is restored like a backup. */
function recordOf({ name, months }: SampleCustomer, now: Date): CounterRecord {
  const startOf = (at: number) => Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + at + 1 - months.length);
  const sum = (lines: readonly UsageLine[], column: 1 | 2 | 3) =>
    lines.reduce((total, line) => total + (line[column] ?? 0), 0);
  const split = (lines: readonly UsageLine[]) => ({
    included: `${sum(lines, 1)}`,
    credited: `${sum(lines, 2)}`,
    over: `${sum(lines, 3)}`,
  });
  const limits = months.flatMap((lines, at) => {
    if (lines.length === 0) return [];
    const { included } = split(lines);
    return {
      calendar: 'month/1/UTC',
      used: included,
      startedAt: startOf(at),
      resetsAt: startOf(at + 1),
      history: { periods: HISTORY, status: at === months.length - 1 ? 'open' : 'ended' } as const,
      ledger: {
        allowance: included,
        waived: '0',
        lines: lines.map((line) => ({ plan: line[0], ...split([line]) })),
      },
    };
  });
  const all = months.flat();
  return { name, value: `${sum(all, 1) + sum(all, 2) + sum(all, 3)}`, limits };
}

/** A node that has just become ready may still lack the cluster's time. */
const MAX_SEED_ATTEMPTS = 100;
const SEED_RETRY_MS = 200;

export class Demo {
  readonly #nodes: readonly string[];
  readonly #quorate: Quorate;
  readonly #stopping: AbortSignal;

  /** `nodes` are URLs. Calls in flight when `stopping` aborts end within two seconds. */
  constructor(nodes: readonly string[], stopping: AbortSignal) {
    this.#nodes = nodes;
    this.#quorate = new Quorate({ nodes, fetch: fetchNode, timeout: 2_000 });
    this.#stopping = stopping;
  }

  /** Each step is idempotent, so a failed attempt starts over. */
  async seed(): Promise<void> {
    const now = new Date();
    const counters = CUSTOMERS.map((customer) => recordOf(customer, now));
    for (let attempts = 1; !this.#stopping.aborted; attempts += 1) {
      try {
        const node = this.#nodes[attempts % this.#nodes.length] as string;
        await requestOk(node, '/import', { json: { counters }, signal: this.#stopping });
        await Promise.all(CUSTOMERS.map((customer) => this.#signUp(customer)));
        return;
      } catch (cause) {
        if (attempts === MAX_SEED_ATTEMPTS) throw new Error("cannot create the demo's customers", { cause });
        await this.#wait(SEED_RETRY_MS);
      }
    }
  }

  async #signUp({ name, subscription, credits }: SampleCustomer): Promise<void> {
    if (subscription !== undefined) await this.#quorate.setPlan(name, subscription);
    if (credits !== undefined) await this.#quorate.grantCredits(name, 'first-top-up', credits);
  }

  /** Resolves once it has been stopped. It never rejects, because rejections and outages are part of the demo. */
  async sendTraffic(): Promise<void> {
    await Promise.all(CUSTOMERS.map((customer) => this.#keepCalling(customer)));
  }

  async #keepCalling({ name, amount, seconds = 1, holds }: SampleCustomer): Promise<void> {
    let live: Hold | null = null;
    while (!this.#stopping.aborted) {
      if (holds) {
        const previous: Hold | null = live;
        live = await this.#quorate.hold(name, amount).catch(() => null);
        if (previous !== null) await this.#quorate.commit(previous, amount / 4).catch(() => {});
      } else await this.#quorate.add(name, amount).catch(() => {});
      await this.#wait(seconds * 1_000);
    }
  }

  #wait(ms: number): Promise<void> {
    return pause(ms, undefined, { signal: this.#stopping }).catch(() => {});
  }
}

/**
 * Customers who use allowances, credits and overage while their plans change and they are blocked and reset. Each has one
 * request in flight at most, so a model predicts every decision, every credit and every line of the invoices.
 */
import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { MAX_HISTORY } from '../../src/base/limits.ts';
import { eventually, type NodeProcess } from '../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { keyHeader } from '../load/requests.ts';
import { ACCEPT_JSON, type FailoverClient } from './client.ts';
import { type Grant, Ledger, type Lines, PLANS, type Plan, periodOf, type Unit } from './ledger.ts';

const PREFIX = 'account-';
/** As many as there are clients, so that one is always idle. */
const ACCOUNTS = 64;
/** Cluster time is within this many milliseconds of ours. */
const SKEW_MS = 5_000;
/** A report can't include periods that ended less than a minute ago. */
const CLOSED_MS = 60_000 + SKEW_MS;

interface Account {
  readonly name: string;
  readonly path: string;
  /** What the cluster may have stored. There are several only if it is unknown in which period a request took effect. */
  ledgers: readonly Ledger[];
  /** The latest grant, unless it is revoked. */
  grant: Grant | null;
  plan: Plan | null;
}

type Row = Readonly<Record<'name' | 'plan' | 'start' | 'held' | 'included' | 'credited' | 'over', string>>;
/** Applies a request to a copy of a ledger, as of a period. Returns whether that explains the response. */
type Explain = (ledger: Ledger, period: string) => boolean;

export class Accounts {
  readonly size = ACCOUNTS;
  /** Numbers of requests. `subscriptions` and `overrides` leave out those that changed nothing. */
  readonly totals = { grants: 0, revocations: 0, resets: 0, subscriptions: 0, overrides: 0, rejections: 0 };
  readonly #accounts: readonly Account[];
  readonly #idle: Account[];
  readonly #unit: Unit;
  readonly #random: SeededRandom;

  constructor(unit: Unit, seed: number) {
    this.#unit = unit;
    this.#random = new SeededRandom(seed + 2);
    this.#accounts = Array.from({ length: ACCOUNTS }, (_, index) => {
      const name = `${PREFIX}${index}`;
      return { name, path: `/counter/${name}`, ledgers: [new Ledger()], grant: null, plan: null };
    });
    this.#idle = [...this.#accounts];
  }

  get policy(): object {
    const plans = Object.entries(PLANS).map(([name, { allowance, overage }]) => [
      name,
      { limit: `${allowance}/${this.#unit}`, overage },
    ]);
    return { prefix: PREFIX, expire: 'never', history: MAX_HISTORY, plans: Object.fromEntries(plans) };
  }

  /** The lines of all invoices. Call it after `verify`. */
  get lines(): readonly Lines[string][] {
    return this.#accounts.flatMap(({ ledgers: [ledger] }) => Object.values(ledger?.lines ?? {}));
  }

  /** The rows that outlast the run: one in the activity for each change, and one more for each grant. */
  get rows(): number {
    const { grants, revocations, resets, subscriptions, overrides } = this.totals;
    return 2 * grants + revocations + resets + subscriptions + overrides;
  }

  async begin(client: FailoverClient): Promise<void> {
    for (const account of this.#accounts) {
      await this.#subscribe(client, account, 'basic');
      // Until its first charge, a counter has no history, and a reset isn't in its activity.
      await this.#add(client, account);
    }
  }

  /** Sends a random request for an idle customer. Throws unless the model explains the response. */
  async operate(client: FailoverClient): Promise<void> {
    const [account] = this.#idle.splice(this.#random.below(this.#idle.length), 1);
    if (account === undefined) return;
    const percentile = this.#random.below(100);
    if (percentile < 50) await this.#add(client, account);
    else if (percentile < 68) await this.#hold(client, account);
    else if (percentile < 74) await this.#grant(client, account);
    else if (percentile < 76) await this.#revoke(client, account);
    else if (percentile < 82) await this.#reset(client, account);
    else if (percentile < 90) await this.#subscribe(client, account, this.#random.pick(PLAN_NAMES));
    else if (percentile < 94) await this.#block(client, account, this.#random.chance(0.15));
    else await this.#audit(client, account);
    this.#idle.push(account);
  }

  /** Throws unless all values, credits and lines are exact, and a billing job's report has the same closed periods. */
  async verify(client: FailoverClient, node: NodeProcess): Promise<void> {
    const until = Date.now() - CLOSED_MS;
    const query = `prefix=${PREFIX}&ended=..${new Date(until).toISOString()}`;
    const report = await eventually(`node ${node.id} returns a usage report`, async () => {
      const { status, body } = await node.request('GET', `/usage?${query}`);
      return status === 200 ? body : null;
    });
    const rows: Row[] = report.split('\n').flatMap((line) => (line === '' ? [] : JSON.parse(line)));
    const open = periodOf(until, this.#unit);
    for (const account of this.#accounts) {
      await this.#audit(client, account);
      const billed = this.#linesOf(rows.filter(({ name }) => name === account.name));
      this.#check(account, Date.now(), `the report has ${JSON.stringify(billed)}`, (ledger) =>
        isDeepStrictEqual(billed, ledger.linesBefore(open)),
      );
    }
  }

  async #add(client: FailoverClient, account: Account): Promise<void> {
    const [since, amount, headers] = [Date.now(), 1 + this.#random.below(8), ACCEPT_JSON + newKey()];
    const body = await client.retry((to) => to.post(account.path, `${amount}`, headers), [200, 409]);
    this.#charged(account, since, body, amount, amount);
  }

  async #hold(client: FailoverClient, account: Account): Promise<void> {
    const [since, held, path] = [
      Date.now(),
      1 + this.#random.below(8),
      `${account.path}/holds/${randomUUID()}`,
    ];
    const used = 1 + this.#random.below(held);
    const body = await client.retry((to) => to.put(`${path}?ttl=1m`, `${held}`, ACCEPT_JSON), [200, 409]);
    const isHeld = JSON.parse(body).code === undefined;
    // The void keeps a delayed attempt from placing the hold after all.
    await client.retry((to) => (isHeld ? to.post(`${path}/commit`, `${used}`) : to.delete(path)));
    this.#charged(account, since, body, held, used);
  }

  #charged(account: Account, since: number, body: string, asked: number, used: number): void {
    const { code } = JSON.parse(body);
    if (code !== undefined) this.totals.rejections += 1;
    this.#check(account, since, `a request for ${asked} got ${body}`, (ledger, period) => {
      if (ledger.isBlocked) return code === 'blocked';
      if (asked > ledger.room(period)) return code === 'quota-exceeded' || code === 'out-of-bounds';
      ledger.charge(period, used);
      return code === undefined;
    });
  }

  /** Delivers a payment twice, as a webhook may. */
  async #grant(client: FailoverClient, account: Account): Promise<void> {
    const since = Date.now();
    const grant = { id: randomUUID(), amount: 1 + this.#random.below(40), expires: this.#random.chance(0.4) };
    const body = JSON.stringify({ amount: grant.amount, ...(grant.expires && { expires: 'period-end' }) });
    const deliver = () =>
      client.retry((to) => to.put(`${account.path}/credits/${grant.id}`, body), [200, 409]);
    const first = JSON.parse(await deliver());
    // The period can end while the request is on its way, and an earlier attempt has then expired too.
    if (first.code === 'grant-expired' && this.#periodsSince(since).length > 1) return;
    client.close();
    const second = JSON.parse(await deliver());
    this.totals.grants += 1;
    account.grant = grant;
    this.#check(account, since, `a grant got ${JSON.stringify([first, second])}`, (ledger, period) => {
      ledger.grant(period, grant);
      return first.amount === `${grant.amount}` && second.amount === first.amount;
    });
  }

  async #revoke(client: FailoverClient, account: Account): Promise<void> {
    const { path, grant } = account;
    if (grant === null) return;
    await client.retry((to) => to.delete(`${path}/credits/${grant.id}`));
    this.totals.revocations += 1;
    account.grant = null;
    for (const ledger of account.ledgers) ledger.revoke(grant.id);
  }

  async #reset(client: FailoverClient, account: Account): Promise<void> {
    const [key, isSet] = [newKey(), this.#random.chance(0.5)];
    await client.retry((to) => (isSet ? to.put(account.path, '0', key) : to.delete(account.path, key)));
    this.totals.resets += 1;
    for (const ledger of account.ledgers) ledger.reset();
  }

  async #subscribe(client: FailoverClient, account: Account, plan: Plan): Promise<void> {
    const key = newKey();
    await client.retry((to) => to.put(`${account.path}/plan`, JSON.stringify({ plan }), key));
    if (plan !== account.plan) this.totals.subscriptions += 1;
    account.plan = plan;
    for (const ledger of account.ledgers) ledger.plan = plan;
  }

  async #block(client: FailoverClient, account: Account, isBlocked: boolean): Promise<void> {
    const [key, path] = [newKey(), `${account.path}/overrides/block`];
    await client.retry((to) => (isBlocked ? to.put(path, '{"blocked":true}', key) : to.delete(path, key)));
    if (isBlocked !== account.ledgers[0]?.isBlocked) this.totals.overrides += 1;
    for (const ledger of account.ledgers) ledger.isBlocked = isBlocked;
  }

  async #audit(client: FailoverClient, account: Account): Promise<void> {
    const since = Date.now();
    const read = async (route: string) =>
      JSON.parse(await client.retry((to) => to.get(`${account.path}/${route}`)));
    const { left } = await read('credits');
    const { periods }: { periods: Row[] } = await read('usage');
    const value = Number(await client.read(account.name));
    const lines = this.#linesOf(periods);
    const isHolding = periods.some(({ held }) => held !== '0');
    this.#check(account, since, `it has ${JSON.stringify({ value, left, periods })}`, (ledger, period) =>
      isDeepStrictEqual(
        [value, Number(left), lines, isHolding],
        [ledger.value, ledger.credits(period), ledger.lines, false],
      ),
    );
  }

  /** Keeps the ledgers that explain a request that was sent at `since`, and throws if there is none. */
  #check(account: Account, since: number, observed: string, explains: Explain): void {
    const next = account.ledgers.flatMap((ledger) =>
      this.#periodsSince(since).flatMap((period) => {
        const copy = ledger.copy();
        return period >= ledger.period && explains(copy, period) ? [copy] : [];
      }),
    );
    if (next.length === 0)
      throw new Error(`${account.name}: ${observed}, but the model has ${JSON.stringify(account.ledgers)}`);
    account.ledgers = [...new Map(next.map((ledger) => [JSON.stringify(ledger), ledger])).values()];
  }

  #periodsSince(since: number): string[] {
    return [...new Set([since - SKEW_MS, Date.now() + SKEW_MS].map((time) => periodOf(time, this.#unit)))];
  }

  /** Leaves out rows without usage. */
  #linesOf(rows: readonly Row[]): Lines {
    const lines = rows.map(({ start, plan, included, credited, over }) => {
      const line = { included: Number(included), credited: Number(credited), over: Number(over) };
      return [`${periodOf(Date.parse(start), this.#unit)} ${plan}`, line] as const;
    });
    const used = lines.filter(([, line]) => Object.values(line).some((amount) => amount !== 0));
    if (new Map(used).size < used.length) throw new Error(`a line is repeated in ${JSON.stringify(rows)}`);
    return Object.fromEntries(used);
  }
}

const PLAN_NAMES = Object.keys(PLANS) as Plan[];
const newKey = () => keyHeader(randomUUID());

/** Runs the recipe of docs/billing.md against three real nodes, of which one is dead, and a stub of Stripe's API. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import type Stripe from 'stripe';
import { Quorate } from '../../client/src/quorate.ts';
import { billing } from '../../examples/stripe/billing.ts';
import { eventually } from '../cluster/processes.ts';
import { SeededRandom } from '../history/random.ts';
import { blocksOf } from '../markdown.ts';
import { CalendarCluster } from './calendar-cluster.ts';
import { EXAMPLES } from './job.ts';
import { type SignedEvent, StripeStub, WEBHOOK_SECRET } from './stripe-stub.ts';

const read = (path: string) => readFileSync(join(EXAMPLES, path), 'utf8');
const seconds = (time: string) => Date.parse(`2030-${time}Z`) / 1_000;

const cluster = await CalendarCluster.create(read('stripe/policies.yaml'), '2030-03-01T18:30:00Z');
await cluster.start();
const stub = await new StripeStub().start();
test.after.always(() => Promise.all([cluster.dispose(), stub.close()]));
// A jump of the clock expires the client's keys, which it can replace only if no attempt has timed out.
const quorate = new Quorate({
  nodes: cluster.nodes.map(({ url }) => url),
  timeout: 60_000,
  attemptTimeout: 30_000,
});
const { onWebhook, invoiceOverage } = billing(stub.client, quorate, WEBHOOK_SECRET);

test.before(async () => {
  await cluster.nodes[0]?.stop('SIGKILL');
  await quorate.add('probe', 1);
});

async function travelTo(time: string): Promise<void> {
  writeFileSync(join(cluster.directory, 'clock'), `2030-${time}Z`);
  for (const node of cluster.nodes.slice(1))
    await eventually(`node ${node.id} reaches ${time}`, async () => {
      const { status, body } = await node.request('GET', '/dashboard/customers/calls:none');
      return (status === 200 && JSON.parse(body).customer.time >= 1_000 * seconds(time)) || null;
    });
}

type Change = Partial<Stripe.Subscription> & { readonly plan?: string; readonly seats?: number };

/** One customer at Stripe. Each action returns its event. */
class Customer {
  readonly id: string;
  #subscription: Change = {};

  constructor(id: string) {
    this.id = id;
  }

  subscribe(plan: string, anchor: string, change: Change = {}): SignedEvent {
    const fields = {
      object: 'subscription',
      customer: this.id,
      status: 'active',
      trial_end: null,
      cancel_at: null,
    } as const;
    this.#subscription = { ...fields, billing_cycle_anchor: seconds(anchor), plan, seats: 3 };
    stub.subscriptions.unshift(this.#subscription as typeof fields);
    return this.update(change, 'customer.subscription.created');
  }

  update(change: Change, type: Stripe.Event.Type = 'customer.subscription.updated'): SignedEvent {
    const { plan, seats } = Object.assign(this.#subscription, change);
    const items = { data: [{ price: { metadata: { plan } }, quantity: seats }] };
    return stub.event(type, Object.assign(this.#subscription, { items }));
  }

  topUp(id: string, credits: number): SignedEvent {
    return stub.event('payment_intent.succeeded', {
      id,
      customer: this.id,
      metadata: { credits: `${credits}` },
    });
  }

  /** Of a payment of $10. `cents` is the total so far. */
  refund(id: string, credits: number, cents: number): SignedEvent {
    const charge = { customer: this.id, payment_intent: id, amount: 1_000, amount_refunded: cents };
    return stub.event('charge.refunded', { ...charge, metadata: { credits: `${credits}` } });
  }

  use(calls: number) {
    return quorate.add(`calls:${this.id}`, calls);
  }

  /** The plan, and the calls and seats that are left. */
  async left(): Promise<string> {
    const [calls, seats] = [await quorate.quota(`calls:${this.id}`), await quorate.quota(`seats:${this.id}`)];
    return `${calls.plan} ${calls.remaining} ${seats.remaining}`;
  }

  async after(event: SignedEvent): Promise<string> {
    await onWebhook(...event);
    return this.left();
  }
}

const acme = new Customer('cus_acme');
const billed = () =>
  stub.invoices.map(({ status, lines }) => `${status} ${lines.data.map(({ amount }) => amount)}`);

test.serial('the recipe has about 100 lines, and the docs show it as it is', (t) => {
  const [code, page] = [read('stripe/billing.ts'), read('../docs/billing.md')];
  t.true(code.split('\n').length <= 100);
  t.deepEqual([blocksOf(page, 'ts')[0], blocksOf(page, 'yaml')], [code, [read('stripe/policies.yaml')]]);
});

test.serial('an event with a wrong signature changes nothing', async (t) => {
  const [body, signature] = acme.topUp('pi_0', 5);
  await t.throwsAsync(onWebhook(body.replace('"5"', '"9"'), signature), { message: /signature/ });
  t.is(await acme.left(), 'free 100 1');
});

test.serial('a trial becomes the paid plan on time, without its webhook', async (t) => {
  const trial = { status: 'trialing', trial_end: seconds('03-15T18:30') } as const;
  t.is(await acme.after(acme.subscribe('starter', '03-15T18:30', trial)), 'trial 1000 3');
  await acme.use(900);
  await travelTo('03-15T18:30');
  t.is(await acme.left(), 'starter 10000 3');
});

test.serial('an upgrade keeps the usage, and a top-up and its partial refund add to it', async (t) => {
  await acme.use(9_000);
  t.is(await acme.after(acme.update({ status: 'active', plan: 'pro', seats: 5 })), 'pro 41000 5');
  t.is(await acme.after(acme.topUp('pi_1', 1_000)), 'pro 42000 5');
  t.is(await acme.after(acme.refund('pi_1', 1_000, 300)), 'pro 41700 5');
});

test.serial(
  'a cancellation at renewal ends on time, and only then is the overage invoiced, once',
  async (t) => {
    await acme.use(22_000);
    await onWebhook(...acme.update({ cancel_at_period_end: true, cancel_at: seconds('04-15T18:30') }));
    await travelTo('04-15T18:00');
    await invoiceOverage(acme.id);
    t.deepEqual([await acme.left(), billed()], ['pro 19700 5', []]);
    await travelTo('04-15T18:35');
    t.is(await acme.left(), 'free 100 1');
    // The job dies after each of its steps, and runs again when Stripe has forgotten its keys.
    for (const step of ['/v1/invoices', '/v1/invoiceitems']) {
      stub.beforeResponse = (path) => {
        if (path === step && stub.invoices.length > 0) throw new Error('lost');
      };
      await t.throwsAsync(invoiceOverage(acme.id));
      stub.keys.clear();
    }
    stub.beforeResponse = () => {};
    await Promise.all([invoiceOverage(acme.id), invoiceOverage(acme.id)]);
    stub.keys.clear();
    await invoiceOverage(acme.id);
    t.deepEqual(billed(), ['open 600']);
  },
);

test.serial(
  'resubscribing starts a cycle, and neither a failed payment nor canceling now renews it',
  async (t) => {
    await onWebhook(...acme.update({ status: 'canceled' }, 'customer.subscription.deleted'));
    await acme.use(100);
    await travelTo('04-20T09:00');
    t.is(await acme.after(acme.subscribe('starter', '04-20T09:00', { status: 'incomplete' })), 'free 0 1');
    t.is(await acme.after(acme.update({ status: 'active' })), 'starter 10000 3');
    await acme.use(4_000);
    t.is(await acme.after(acme.update({ status: 'past_due' })), 'starter 6000 3');
    t.is(await acme.after(acme.update({ status: 'unpaid' })), 'free 0 1');
    t.is(await acme.after(acme.update({ status: 'active' })), 'starter 6000 3');
    t.is(await acme.after(acme.update({ status: 'canceled' }, 'customer.subscription.deleted')), 'free 0 1');
  },
);

test.serial("a slow handler doesn't undo a later one", async (t) => {
  const customer = new Customer('cus_slow');
  const [listed, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  stub.beforeResponse = () => {
    stub.beforeResponse = () => {};
    listed.resolve();
    return resumed.promise;
  };
  const slow = onWebhook(...customer.subscribe('pro', '04-20T09:00', { status: 'incomplete' }));
  await listed.promise;
  const listedAt = Date.now();
  await eventually('a millisecond has passed', async () => Date.now() > listedAt || null);
  await onWebhook(...customer.update({ status: 'active' }));
  resumed.resolve();
  await slow;
  t.is(await customer.left(), 'pro 50000 3');
});

test.serial('shuffled and repeated events end in the same plan, limits and balances', async (t) => {
  const ends = new Set<string>();
  for (let seed = 0; seed < 8; seed += 1) {
    const [random, customer] = [new SeededRandom(seed), new Customer(`cus_${seed}`)];
    const queue: SignedEvent[] = [];
    for (const act of [
      () =>
        customer.subscribe('starter', '04-25T10:00', {
          status: 'trialing',
          trial_end: seconds('04-25T10:00'),
        }),
      () => customer.topUp('pi_1', 1_000),
      () => customer.refund('pi_1', 1_000, 100),
      () => customer.update({ status: 'canceled' }, 'customer.subscription.deleted'),
      () => customer.subscribe('starter', '04-20T08:00', { status: 'incomplete' }),
      () => customer.update({ status: 'active' }),
      () => customer.refund('pi_1', 1_000, 300),
      () => customer.update({ plan: 'pro', seats: 7, cancel_at: seconds('05-20T08:00') }),
    ]) {
      queue.push(...new Array(seed === 0 ? 1 : 2).fill(act()));
      while (queue.length > 0 && (seed === 0 || random.chance(0.3)))
        await onWebhook(...(queue.splice(random.below(queue.length), 1)[0] as SignedEvent));
    }
    await Promise.all(queue.toReversed().map((event) => onWebhook(...event)));
    const { bounds, assignment } = await quorate.getPlan(`calls:${customer.id}`);
    ends.add(`${await customer.left()} ${bounds.anchor} ${assignment?.until}`);
  }
  t.deepEqual([...ends], ['pro 50700 7 2030-04-20T08:00:00Z 2030-05-20T08:00:00Z']);
});

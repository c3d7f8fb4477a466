/** Runs the recipe of docs/build/stripe.md against three real nodes, of which one is dead, and a stub of Stripe's API. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import type Stripe from 'stripe';
import { Quorate } from '../../clients/js/src/quorate.ts';
import { billing } from '../../examples/stripe/billing.ts';
import { eventually } from '../../testbed/cluster/processes.ts';
import { SeededRandom } from '../../testbed/random.ts';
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

/** A metered price has no quantity, and an add-on has no plan. */
type Item = {
  readonly plan?: string | undefined;
  readonly quantity?: number;
  readonly taxBehavior?: string;
  readonly taxRate?: string;
};
const [METERED, ADD_ON]: [Item, Item] = [{}, { quantity: 1 }];

/** `plan` and `seats` are those of one item, which is listed between the items `before` and `after`. */
type Change = Partial<Omit<Stripe.Subscription, 'items'>> & {
  readonly plan?: string | undefined;
  readonly seats?: number;
  readonly before?: readonly Item[];
  readonly after?: readonly Item[];
};

const DELETED = 'customer.subscription.deleted';

/** One subscription at Stripe. Each action returns its event. */
class Subscription {
  readonly #fields;

  /** With `plan` undefined, it is an add-on. */
  constructor(customer: string, plan: string | undefined, start: string) {
    const [id, time] = [`sub_${stub.subscriptions.length}`, seconds(start)];
    const times = { created: time, start_date: time, billing_cycle_anchor: time };
    const unset = { trial_start: null, trial_end: null, cancel_at: null, ended_at: null };
    const fields = { id, object: 'subscription', customer, status: 'active', ...times, ...unset };
    this.#fields = { ...fields, plan, seats: 3, before: [], after: [], items: [] };
    stub.subscriptions.unshift(this.#fields);
    this.update({});
  }

  update(change: Change, type: Stripe.Event.Type = 'customer.subscription.updated'): SignedEvent {
    const { id, plan, seats, before, after } = Object.assign(this.#fields, change);
    const items = [...before, { plan, quantity: seats }, ...after].map(
      ({ plan, quantity, taxBehavior = 'unspecified', taxRate }: Item, at) => ({
        id: `si_${id}_${at}`,
        price: { metadata: { plan }, tax_behavior: taxBehavior },
        tax_rates: taxRate === undefined ? [] : [{ id: taxRate }],
        quantity,
      }),
    );
    return stub.event(type, { ...Object.assign(this.#fields, { items }), items: { data: items } });
  }

  cancel(time: string): SignedEvent {
    return this.update({ status: 'canceled', ended_at: seconds(time) }, DELETED);
  }

  /** Stripe moves the anchor along with `trial_end`. */
  trial(start: string, end: string): SignedEvent {
    const [trial_start, trial_end] = [seconds(start), seconds(end)];
    return this.update({ status: 'trialing', trial_start, trial_end, billing_cycle_anchor: trial_end });
  }

  /** A trial has invoices too, of $0, which count as paid. */
  invoice(billing_reason: Stripe.Invoice.BillingReason, subtotal: number, status = 'paid'): void {
    const { id: subscription, customer } = this.#fields;
    const invoice = { id: `in_sub_${stub.subscriptionInvoices.length}`, subscription, customer };
    stub.subscriptionInvoices.unshift(Object.assign(invoice, { billing_reason, subtotal, status }));
  }
}

/** One customer at Stripe. Each action returns its event. */
class Customer {
  readonly id: string;
  #latest!: Subscription;

  constructor(id: string) {
    this.id = id;
  }

  /** Adds a subscription, without an event. */
  add(plan: string | undefined, start: string): Subscription {
    this.#latest = new Subscription(this.id, plan, start);
    return this.#latest;
  }

  subscribe(plan: string | undefined, start: string, change: Change = {}): SignedEvent {
    return this.add(plan, start).update(change, 'customer.subscription.created');
  }

  /** Changes the latest subscription. */
  update(change: Change, type?: Stripe.Event.Type): SignedEvent {
    return this.#latest.update(change, type);
  }

  topUp(id: string, credits: number): SignedEvent {
    const payment = { id, customer: this.id, metadata: { credits: `${credits}` } };
    stub.payments.push(payment);
    return stub.event('payment_intent.succeeded', payment);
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

test('the docs show the recipe as it is', (t) => {
  const [code, page] = [read('stripe/billing.ts'), read('../docs/build/stripe.md')];
  t.deepEqual([blocksOf(page, 'ts'), blocksOf(page, 'yaml')], [[code], [read('stripe/policies.yaml')]]);
});

test('an event with a wrong signature changes nothing', async (t) => {
  const [body, signature] = acme.topUp('pi_0', 5);
  await t.throwsAsync(onWebhook(body.replace('"5"', '"9"'), signature), { message: /signature/ });
  t.is(await acme.left(), 'free 100 1');
});

test('a trial becomes the paid plan on time, without its webhook', async (t) => {
  t.is(
    await acme.after(acme.add('starter', '03-01T18:30').trial('03-01T18:30', '03-15T18:30')),
    'trial 1000 3',
  );
  await acme.use(900);
  await travelTo('03-15T18:30');
  t.is(await acme.left(), 'starter 10000 3');
});

test('an upgrade keeps the usage, and a top-up and its partial refund add to it', async (t) => {
  await acme.use(9_000);
  t.is(await acme.after(acme.update({ status: 'active', plan: 'pro', seats: 5 })), 'pro 41000 5');
  t.is(await acme.after(acme.topUp('pi_1', 1_000)), 'pro 42000 5');
  t.is(await acme.after(acme.refund('pi_1', 1_000, 300)), 'pro 41700 5');
});

test('a cancellation at renewal ends on time, and only then is the overage invoiced, once', async (t) => {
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
});

test('resubscribing starts a cycle, and neither a failed payment nor canceling now renews it', async (t) => {
  await onWebhook(...acme.update({ status: 'canceled' }, DELETED));
  await acme.use(100);
  await travelTo('04-20T09:00');
  t.is(await acme.after(acme.subscribe('starter', '04-20T09:00', { status: 'incomplete' })), 'free 0 1');
  t.is(await acme.after(acme.update({ status: 'active' })), 'starter 10000 3');
  await acme.use(4_000);
  t.is(await acme.after(acme.update({ status: 'past_due' })), 'starter 6000 3');
  t.is(await acme.after(acme.update({ status: 'unpaid' })), 'free 0 1');
  t.is(await acme.after(acme.update({ status: 'active' })), 'starter 6000 3');
  t.is(await acme.after(acme.update({ status: 'canceled' }, DELETED)), 'free 0 1');
});

test("a slow handler doesn't undo a later one", async (t) => {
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

test('shuffled and repeated events end in the same plan, limits and balances', async (t) => {
  const ends = new Set<string>();
  for (let seed = 0; seed < 8; seed += 1) {
    const [random, customer] = [new SeededRandom(seed), new Customer(`cus_${seed}`)];
    const queue: SignedEvent[] = [];
    for (const act of [
      () => customer.add('starter', '04-18T10:00').trial('04-18T10:00', '04-25T10:00'),
      () => customer.topUp('pi_1', 1_000),
      () => customer.refund('pi_1', 1_000, 100),
      () => customer.update({ status: 'canceled' }, DELETED),
      () => customer.subscribe('starter', '04-20T08:00', { status: 'incomplete' }),
      () => customer.update({ status: 'active' }),
      () => customer.refund('pi_1', 1_000, 300),
      () => customer.update({ plan: 'pro', seats: 7, cancel_at: seconds('05-20T08:00') }),
      () => customer.update({ before: [METERED] }),
      () => customer.subscribe(undefined, '04-20T08:30'),
      () => customer.update({ seats: 20, cancel_at: seconds('05-01T00:00') }),
      () => customer.subscribe('starter', '04-20T08:40'),
      () => customer.update({ status: 'canceled' }, DELETED),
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

test('the plan and its seats are found among any other items, in any order', async (t) => {
  const labeled = { plan: 'pro' };
  const others: Change[] = [
    { before: [METERED] },
    { after: [METERED] },
    { before: [ADD_ON, METERED], after: [{ quantity: 50 }] },
    { before: new Array(19).fill(METERED) },
    { before: [labeled] },
    { before: [{ ...labeled, quantity: 1 }] },
    { before: [{ plan: 'starter', quantity: 9 }] },
  ];
  for (const [at, change] of others.entries()) {
    const customer = new Customer(`cus_items${at}`);
    t.is(await customer.after(customer.subscribe('pro', '04-20T09:00', change)), 'pro 50000 3', `${at}`);
  }
});

test('an add-on changes neither the plan nor its cycle, and does not outlive it', async (t) => {
  const customer = new Customer('cus_addon');
  const pro = customer.add('pro', '04-10T09:00');
  await onWebhook(...pro.update({}));
  await customer.use(5_000);
  const [addOn, other] = [customer.add(undefined, '04-19T09:00'), customer.add(undefined, '04-20T09:00')];
  for (const act of [
    () => addOn.update({}, 'customer.subscription.created'),
    () => addOn.update({ seats: 40, cancel_at: seconds('04-21T00:00') }),
    () => other.trial('04-20T09:00', '04-27T09:00'),
    () => other.update({ status: 'unpaid' }),
    () => other.cancel('04-20T09:00'),
  ])
    t.is(await customer.after(act()), 'pro 45000 3');
  t.is(await customer.after(pro.cancel('04-20T09:00')), 'free 0 1');
  t.is(await customer.after(addOn.update({ cancel_at: null })), 'free 0 1');
});

test('a customer with only an add-on is on the free plan', async (t) => {
  const customer = new Customer('cus_only');
  t.is(await customer.after(customer.subscribe(undefined, '04-20T09:00')), 'free 100 1');
});

test('a plan is found behind more than a page of abandoned checkouts', async (t) => {
  const customer = new Customer('cus_many');
  customer.add('pro', '04-10T09:00');
  for (let count = 0; count < 120; count += 1)
    customer.subscribe('starter', '04-20T09:00', { status: 'incomplete_expired' });
  t.is(await customer.after(customer.update({})), 'pro 50000 3');
});

test('a duplicate subscription and its cancellation renew nothing', async (t) => {
  const customer = new Customer('cus_twice');
  const first = customer.add('pro', '04-10T09:00');
  await onWebhook(...first.update({}));
  await customer.use(5_000);
  const second = customer.add('pro', '04-19T09:00');
  t.is(await customer.after(second.update({})), 'pro 45000 3');
  t.is(await customer.after(second.cancel('04-20T08:00')), 'pro 45000 3');
  t.is(await customer.after(first.cancel('04-20T09:00')), 'free 0 1');
});

test('a misspelled plan fails the webhook, instead of downgrading the customer', async (t) => {
  const customer = new Customer('cus_typo');
  await onWebhook(...customer.subscribe('starter', '04-20T09:00'));
  await t.throwsAsync(onWebhook(...customer.update({ plan: 'por' })), { message: /unknown plan "por"/ });
  t.is(await customer.left(), 'starter 10000 3');
});

test('a trial and its usage stay if it is extended, has a setup fee or follows a failed payment', async (t) => {
  const customer = new Customer('cus_extended');
  const old = customer.add('starter', '01-01T00:00');
  old.invoice('subscription_cycle', 1_000);
  old.cancel('02-15T00:00');
  const subscription = customer.add('pro', '04-10T09:00');
  subscription.invoice('subscription_create', 500);
  t.is(await customer.after(subscription.trial('04-10T09:00', '04-24T09:00')), 'trial 1000 3');
  subscription.invoice('subscription_cycle', 3_000, 'void');
  subscription.invoice('subscription_update', 0);
  await customer.use(1_000);
  t.is(await customer.after(subscription.trial('04-10T09:00', '05-01T09:00')), 'trial 0 3');
});

test('of several plans, the best applies, and the next best takes over without a webhook', async (t) => {
  const end = { cancel_at: seconds('04-21T09:00') };
  const [older, newer, trying] = ['older', 'newer', 'trying'].map((id) => new Customer(`cus_${id}`)) as [
    Customer,
    Customer,
    Customer,
  ];
  older.subscribe('pro', '04-01T09:00', end);
  await onWebhook(...older.subscribe('starter', '04-19T09:00', { seats: 2 }));
  newer.subscribe('starter', '04-01T09:00', { seats: 2 });
  await onWebhook(...newer.subscribe('pro', '04-19T09:00', end));
  trying.add('starter', '04-01T09:00');
  await onWebhook(...trying.add('pro', '04-19T09:00').trial('04-19T09:00', '04-21T09:00'));
  const all = () => Promise.all([older, newer, trying].map((customer) => customer.left()));
  t.deepEqual(await all(), ['pro 50000 3', 'pro 50000 3', 'starter 10000 3']);
  await travelTo('04-21T09:00');
  t.deepEqual(await all(), ['starter 10000 2', 'starter 10000 2', 'pro 50000 3']);
});

test('a paying customer whose trial_end is moved keeps their plan and their usage', async (t) => {
  // In the classic billing mode, `trial_start` stays that of the first trial, if there was one.
  const histories = [
    { id: 'never', trialStart: '04-21T09:00', paidFor: 'subscription_create' },
    { id: 'flexible', trialStart: '04-21T09:00', paidFor: 'subscription_cycle' },
    { id: 'classic', trialStart: '04-07T09:00', paidFor: 'subscription_cycle' },
    { id: 'early', trialStart: '04-07T09:00', paidFor: 'subscription_update' },
  ] as const;
  const customers: Customer[] = [];
  for (const { id, trialStart, paidFor } of histories) {
    const customer = new Customer(`cus_${id}`);
    const subscription = customer.add('pro', '04-07T09:00');
    subscription.invoice(paidFor, 3_000);
    await onWebhook(...subscription.update({ billing_cycle_anchor: seconds('04-14T09:00') }));
    await customer.use(5_000);
    // Each change during the free time adds an invoice of $0.
    for (let count = 0; count < 12; count += 1) subscription.invoice('subscription_update', 0);
    t.is(await customer.after(subscription.trial(trialStart, '05-21T09:00')), 'pro 45000 3', id);
    await customer.use(2_000);
    customers.push(customer);
  }
  const all = async () => [...new Set(await Promise.all(customers.map((customer) => customer.left())))];
  await travelTo('05-21T08:00');
  t.deepEqual(await all(), ['pro 43000 3']);
  await travelTo('05-21T09:00');
  t.deepEqual(await all(), ['pro 50000 3']);
});

test("overage is charged to the plan's card, even if an add-on is newer", async (t) => {
  const customer = new Customer('cus_card');
  await onWebhook(...customer.subscribe('pro', '04-25T09:00', { default_payment_method: 'pm_plan' }));
  await customer.use(30_100);
  customer.subscribe(undefined, '05-21T09:00', { default_payment_method: 'pm_other' });
  customer.subscribe('starter', '05-21T09:00', { status: 'incomplete' });
  await travelTo('05-25T09:10');
  await invoiceOverage(customer.id);
  t.like(stub.invoices.at(-1), {
    customer: customer.id,
    parameters: { default_payment_method: 'pm_plan' },
    lines: { data: [{ amount: 200 }] },
  });
});

test("an overage invoice has its subscription's taxes, collection method and due days", async (t) => {
  const [invoiced, automatic] = [new Customer('cus_invoiced'), new Customer('cus_automatic')];
  const subscribe = (customer: Customer, item: Item, fields: object) =>
    onWebhook(
      ...customer.subscribe(undefined, '05-25T09:00', { ...fields, before: [{ plan: 'pro', ...item }] }),
    );
  await subscribe(
    invoiced,
    { taxRate: 'txr_item' },
    {
      collection_method: 'send_invoice',
      days_until_due: 45,
      default_tax_rates: [{ id: 'txr_vat' }],
      invoice_settings: { account_tax_ids: ['atxi_1'] },
    },
  );
  await subscribe(
    automatic,
    { taxBehavior: 'inclusive' },
    {
      collection_method: 'charge_automatically',
      days_until_due: null,
      automatic_tax: { enabled: true },
    },
  );
  for (const customer of [invoiced, automatic]) await customer.use(30_100);
  await travelTo('06-25T09:10');
  for (const { id } of [invoiced, automatic]) await invoiceOverage(id);
  t.like(stub.invoices.slice(-2), [
    {
      parameters: {
        collection_method: 'send_invoice',
        days_until_due: '45',
        'default_tax_rates[0]': 'txr_vat',
        'account_tax_ids[0]': 'atxi_1',
        'automatic_tax[enabled]': 'false',
      },
      lines: { data: [{ parameters: { 'tax_rates[0]': 'txr_item', tax_behavior: undefined } }] },
    },
    {
      parameters: {
        collection_method: 'charge_automatically',
        days_until_due: undefined,
        default_tax_rates: undefined,
        'automatic_tax[enabled]': 'true',
      },
      lines: { data: [{ parameters: { tax_behavior: 'inclusive', tax_rates: undefined } }] },
    },
  ]);
});

test('a trial of 31 days has one allowance, although a month is shorter', async (t) => {
  const customer = new Customer('cus_long');
  await onWebhook(...customer.add('pro', '06-25T09:00').trial('06-25T09:00', '07-26T09:00'));
  await customer.use(1_000);
  await travelTo('06-27T09:00');
  t.is(await customer.left(), 'trial 0 3');
  await travelTo('07-26T09:00');
  t.is(await customer.left(), 'pro 50000 3');
});

test('a chargeback revokes the credits of its top-up, unless it is won', async (t) => {
  const customer = new Customer('cus_disputed');
  const closed = (status: string) => stub.event('charge.dispute.closed', { payment_intent: 'pi_9', status });
  await onWebhook(...customer.topUp('pi_9', 1_000));
  t.is(await customer.after(closed('won')), 'free 1100 1');
  t.is(await customer.after(closed('lost')), 'free 100 1');
});

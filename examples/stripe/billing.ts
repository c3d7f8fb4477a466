import type Stripe from 'stripe';
// In your own project, import from 'quorate-client'.
import { NotCounted, type Quorate, type Subscription } from '../../clients/js/src/quorate.ts';

const CENTS_PER_CALL = 2n;
/** From worst to best. A customer who has several plans gets the best one. */
const PLANS = ['trial', 'starter', 'pro'];
/** `past_due` keeps the plan while Stripe retries the payment. */
const LIVE = ['trialing', 'active', 'past_due'];

const dateOf = (seconds: number) => new Date(seconds * 1000);

function callsOf(customer: unknown): string {
  if (typeof customer !== 'string') throw new Error('a top-up must belong to a customer');
  return `calls:${customer}`;
}

/** A plan that a subscription gives between two Unix times in seconds, where 0 stands for now. */
type Term = {
  plan: string;
  seats: number;
  from: number;
  until: number;
  source: Stripe.Subscription;
  item: Stripe.SubscriptionItem;
};

/** Stripe also calls it a trial when you give a paying customer free time by moving `trial_end`. */
async function isFirstTrial(stripe: Stripe, { id, status, start_date, trial_start }: Stripe.Subscription) {
  if (status !== 'trialing' || (trial_start ?? 0) > start_date) return false;
  // The classic billing mode keeps the first `trial_start`, so check whether they have paid since.
  for await (const invoice of stripe.invoices.list({ subscription: id, status: 'paid', limit: 100 }))
    if (invoice.subtotal > 0 && invoice.billing_reason !== 'subscription_create') return false;
  return true;
}

/** Best first. A plan's price names it in its metadata, and any other price is an add-on. */
async function termsOf(stripe: Stripe, customer: string): Promise<Term[]> {
  const terms: Term[] = [];
  for await (const source of stripe.subscriptions.list({ customer, status: 'all', limit: 100 })) {
    const { id, status, items, trial_end, cancel_at, cancel_at_period_end } = source;
    if (status.startsWith('incomplete')) continue;
    const all = items.has_more ? stripe.subscriptionItems.list({ subscription: id }) : items.data;
    for await (const item of all) {
      const { price, quantity: seats = 1, current_period_end } = item;
      const { plan } = price.metadata;
      if (!plan) continue;
      const end = cancel_at ?? (cancel_at_period_end ? current_period_end : Infinity);
      const until = LIVE.includes(status) ? end : 0;
      const from = (await isFirstTrial(stripe, source)) ? (trial_end ?? 0) : 0;
      terms.push({ plan, seats, from, until, source, item });
      if (from > 0) terms.push({ plan: 'trial', seats, from: 0, until: Math.min(from, until), source, item });
    }
  }
  // The older of two equal subscriptions wins, so that a duplicate doesn't start a new cycle.
  const rank = ({ plan }: Term) => PLANS.indexOf(plan);
  return terms.sort((a, b) => rank(b) - rank(a) || b.seats - a.seats || a.source.created - b.source.created);
}

const termAt = (terms: Term[], time: number) => terms.find(({ from, until }) => from <= time && time < until);

/** The term whose cycle, taxes and way of paying apply: the current one, or else the last one to end. */
function mainOf(terms: Term[]): Term | undefined {
  const endOf = ({ source }: Term) => source.ended_at ?? Number.MAX_SAFE_INTEGER;
  return termAt(terms, 0) ?? terms.toSorted((a, b) => endOf(b) - endOf(a))[0];
}

/** The current plan and the next one, which then takes over on time even if its webhook is late. */
function subscriptionOf(terms: Term[], hasSeats: boolean): Subscription {
  const phaseAt = (time: number) => {
    const term = termAt(terms, time);
    return { plan: term?.plan ?? 'free', max: hasSeats ? term?.seats : undefined };
  };
  const main = mainOf(terms)?.source;
  const current = { ...phaseAt(0), anchor: main && dateOf(main.billing_cycle_anchor) };
  const times = terms.flatMap(({ from, until }) => [from, until]);
  const next = Math.min(...times.filter((time) => termAt(terms, time) !== termAt(terms, 0)));
  return next < Infinity ? { ...current, until: dateOf(next), then: phaseAt(next) } : current;
}

const idOf = (object: string | { id: string }) => (typeof object === 'string' ? object : object.id);

/** An invoice of its own inherits nothing from the subscription, not even the card that Checkout has saved there. */
function settingsOf({ source, item }: Term, isRefund: boolean) {
  const { collection_method, days_until_due, default_payment_method, default_source } = source;
  const invoice: Stripe.InvoiceCreateParams = {
    collection_method,
    ...(collection_method === 'send_invoice' && { days_until_due: days_until_due ?? 0 }),
    ...(default_payment_method && { default_payment_method: idOf(default_payment_method) }),
    ...(default_source && { default_source: idOf(default_source) }),
    account_tax_ids: source.invoice_settings?.account_tax_ids?.map(idOf) ?? [],
    default_tax_rates: source.default_tax_rates?.map(idOf) ?? [],
    // Stripe Tax rejects negative amounts.
    automatic_tax: { enabled: source.automatic_tax?.enabled === true && !isRefund },
  };
  const { tax_behavior } = item.price;
  const line: Stripe.InvoiceItemCreateParams = {
    tax_rates: item.tax_rates?.map(idOf) ?? [],
    ...(tax_behavior && tax_behavior !== 'unspecified' && { tax_behavior }),
  };
  return { invoice, line };
}

export function billing(stripe: Stripe, quorate: Quorate, webhookSecret: string) {
  /** Events arrive in any order, and their times are whole seconds. So each one only prompts a fresh look. */
  async function sync(customer: string, note: string) {
    const revision = Date.now();
    const terms = await termsOf(stripe, customer);
    for (const counter of ['calls', 'seats']) {
      const subscription = { ...subscriptionOf(terms, counter === 'seats'), revision };
      await quorate.setPlan(`${counter}:${customer}`, subscription, { note }).catch((error) => {
        if (!(error instanceof NotCounted && error.code === 'plan-superseded')) throw error;
      });
    }
  }

  /** Pass it the raw body. If it throws, respond with an error, so that Stripe sends the event again. */
  async function onWebhook(body: string | Buffer, signature: string) {
    const { id: note, type, data } = stripe.webhooks.constructEvent(body, signature, webhookSecret);
    if (data.object.object === 'subscription') return sync(`${data.object.customer}`, note);
    // A top-up is a payment with the metadata `credits`, which Stripe copies to its charge.
    if (type === 'payment_intent.succeeded' && data.object.metadata.credits) {
      const { customer, id, metadata } = data.object;
      await quorate.grantCredits(callsOf(customer), id, BigInt(`${metadata.credits}`), { note });
    } else if (type === 'charge.refunded' && data.object.metadata.credits) {
      const { customer, payment_intent, metadata, amount: paid, amount_refunded } = data.object;
      const amount = (BigInt(`${metadata.credits}`) * BigInt(amount_refunded)) / BigInt(paid);
      await quorate.revokeCredits(callsOf(customer), `${payment_intent}`, { amount, note });
    } else if (
      type === 'charge.dispute.closed' &&
      data.object.status === 'lost' &&
      data.object.payment_intent
    ) {
      const { customer, id, metadata } = await stripe.paymentIntents.retrieve(
        idOf(data.object.payment_intent),
      );
      if (metadata.credits) await quorate.revokeCredits(callsOf(customer), id, { note });
    }
  }

  /** Run it daily for every customer. Each period's overage gets one invoice once it is final, which a refund can make negative. */
  async function invoiceOverage(customer: string) {
    const { periods } = await quorate.usage(callsOf(customer));
    const invoices = await stripe.invoices.list({ customer }).autoPagingToArray({ limit: 10_000 });
    const periodOf = (row: { start: Date; end: Date }) => `${row.start.toJSON()} to ${row.end.toJSON()}`;
    for (const period of new Set(periods.map(periodOf))) {
      const rows = periods.filter((row) => periodOf(row) === period);
      const over = rows.reduce((sum, row) => sum + row.over, 0n);
      if (over === 0n || rows.some(({ final }) => !final)) continue;
      // Stripe's keys stop concurrent runs. They expire after a day, but the metadata stays.
      const once = (step: string) => ({ idempotencyKey: `${customer} ${period} ${step}` });
      const main = mainOf(await termsOf(stripe, customer));
      const settings = main && settingsOf(main, over < 0n);
      const draft = { ...settings?.invoice, customer, currency: 'usd', metadata: { overage: period } };
      const { id, status, lines } =
        invoices.find(({ metadata }) => metadata?.overage === period) ??
        (await stripe.invoices.create(draft, once('invoice')));
      if (status !== 'draft') continue;
      const [amount, description] = [Number(over * CENTS_PER_CALL), `${over} extra calls, ${period}`];
      const item = { ...settings?.line, customer, invoice: id, amount, currency: 'usd', description };
      if (lines.data.length === 0) await stripe.invoiceItems.create(item, once('item'));
      await stripe.invoices.finalizeInvoice(id, { auto_advance: true }, once('finalize'));
    }
  }

  return { onWebhook, invoiceOverage };
}

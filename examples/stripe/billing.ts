import type Stripe from 'stripe';
// In your own project, import from 'quorate-client'.
import { NotCounted, type Quorate, type Subscription } from '../../client/src/quorate.ts';

const CENTS_PER_CALL = 2n;
/** `past_due` keeps the plan while Stripe retries the payment. */
const LIVE = ['trialing', 'active', 'past_due'];

const dateOf = (seconds: number) => new Date(seconds * 1000);

function callsOf(customer: unknown): string {
  if (typeof customer !== 'string') throw new Error('a top-up must belong to a customer');
  return `calls:${customer}`;
}

/** Each price names its plan in its metadata, and the quantity is the number of seats. */
function subscriptionOf(all: Stripe.Subscription[], hasSeats: boolean): Subscription {
  const begun = all.filter(({ status }) => !status.startsWith('incomplete'));
  const latest = begun.find(({ status }) => LIVE.includes(status)) ?? begun[0];
  const [free, item] = [{ plan: 'free' }, latest?.items.data[0]];
  if (latest === undefined || item === undefined) return free;
  const anchor = dateOf(latest.billing_cycle_anchor);
  if (!LIVE.includes(latest.status)) return { ...free, anchor };
  const paid = { plan: `${item.price.metadata.plan}`, max: hasSeats ? item.quantity : undefined };
  const trialEnd = latest.status === 'trialing' ? latest.trial_end : null;
  const current = { ...paid, ...(trialEnd !== null && { plan: 'trial' }), anchor };
  const end = latest.cancel_at ?? (latest.cancel_at_period_end ? item.current_period_end : Infinity);
  if (trialEnd !== null && trialEnd < end) return { ...current, until: dateOf(trialEnd), then: paid };
  return end < Infinity ? { ...current, until: dateOf(end), then: free } : current;
}

export function billing(stripe: Stripe, quorate: Quorate, webhookSecret: string) {
  /** Newest first. */
  const subscriptionsOf = async (customer: string) =>
    (await stripe.subscriptions.list({ customer, status: 'all', limit: 100 })).data;

  /** Events arrive in any order, and their times are whole seconds. So each one only prompts a fresh look. */
  async function sync(customer: string, note: string) {
    const revision = Date.now();
    const all = await subscriptionsOf(customer);
    for (const counter of ['calls', 'seats']) {
      const subscription = { ...subscriptionOf(all, counter === 'seats'), revision };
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
      // Checkout saves the card with the subscription, and not with the customer.
      const card = (await subscriptionsOf(customer))[0]?.default_payment_method;
      const payment = { currency: 'usd', ...(typeof card === 'string' && { default_payment_method: card }) };
      const draft = { customer, ...payment, metadata: { overage: period } };
      const { id, status, lines } =
        invoices.find(({ metadata }) => metadata?.overage === period) ??
        (await stripe.invoices.create(draft, once('invoice')));
      if (status !== 'draft') continue;
      const [amount, description] = [Number(over * CENTS_PER_CALL), `${over} extra calls, ${period}`];
      const item = { customer, invoice: id, amount, currency: 'usd', description };
      if (lines.data.length === 0) await stripe.invoiceItems.create(item, once('item'));
      await stripe.invoices.finalizeInvoice(id, { auto_advance: true }, once('finalize'));
    }
  }

  return { onWebhook, invoiceOverage };
}

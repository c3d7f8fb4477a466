/** The calls of Stripe's API that examples/stripe makes, on loopback, for the real `stripe` package. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import Stripe from 'stripe';

export const WEBHOOK_SECRET = 'whsec_test';

export type SignedEvent = readonly [body: string, signature: string];

/** As the request had them, with names like `automatic_tax[enabled]`. */
type Parameters = Readonly<Record<string, string>>;

interface Invoice {
  readonly id: string;
  readonly customer: string | null;
  readonly metadata: { readonly overage: string | null };
  readonly lines: { readonly data: { readonly amount: number; readonly parameters: Parameters }[] };
  readonly parameters: Parameters;
  status: 'draft' | 'open';
}

interface Listed {
  readonly id: string;
}

/** The objects that have each of `filters` that the request names, one page at a time. */
function pageOf(all: readonly Listed[], parameters = new URLSearchParams(), filters: string[] = []) {
  const wanted = [...parameters].filter(([name, value]) => filters.includes(name) && value !== 'all');
  const matches = all.filter((one) => wanted.every(([name, value]) => Reflect.get(one, name) === value));
  const rest = matches.slice(matches.findIndex(({ id }) => id === parameters.get('starting_after')) + 1);
  const limit = Number(parameters.get('limit') ?? 10);
  return { object: 'list', has_more: rest.length > limit, data: rest.slice(0, limit) };
}

export class StripeStub {
  /** Newest first. */
  readonly subscriptions: (Listed & { readonly items: readonly Listed[] })[] = [];
  /** Those that the recipe has created. */
  readonly invoices: Invoice[] = [];
  /** Those that Stripe has created for subscriptions. */
  readonly subscriptionInvoices: Listed[] = [];
  readonly payments: Listed[] = [];
  /** The responses by idempotency key, which Stripe keeps for a day. */
  readonly keys = new Map<string, string>();
  /** Called after a response is computed, and before it is sent. If it throws, the response is an error. */
  beforeResponse: (path: string) => Promise<void> | void = () => {};
  client!: Stripe;
  #events = 0;

  readonly #server = createServer(async (request, response) => {
    const { pathname, search } = new URL(`http://stripe${request.url}`);
    const parameters = new URLSearchParams(search || (await text(request)));
    const key = request.headers['idempotency-key'] as string | undefined;
    const body =
      this.keys.get(`${key}`) ?? JSON.stringify(this.#serve(`${request.method} ${pathname}`, parameters));
    if (key !== undefined) this.keys.set(key, body);
    try {
      await this.beforeResponse(pathname);
      response.end(body);
    } catch {
      response.writeHead(500).end('{"error": {"type": "api_error"}}');
    }
  });

  async start(): Promise<this> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    const { port } = this.#server.address() as AddressInfo;
    this.client = new Stripe('sk_test_stub', {
      host: '127.0.0.1',
      port,
      protocol: 'http',
      maxNetworkRetries: 0,
    });
    return this;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  /** All events have the same time, because Stripe's are whole seconds (stripe 23.4, `Event.created`). */
  event(type: Stripe.Event.Type, object: object): SignedEvent {
    const payload = JSON.stringify({
      id: `evt_${this.#events++}`,
      object: 'event',
      type,
      created: 1,
      data: { object },
    });
    return [payload, this.client.webhooks.generateTestHeaderString({ payload, secret: WEBHOOK_SECRET })];
  }

  #serve(request: string, parameters: URLSearchParams): object | undefined {
    const customer = parameters.get('customer');
    if (request === 'GET /v1/subscriptions') {
      const embedded = this.subscriptions.map((one) => ({ ...one, items: pageOf(one.items) }));
      return pageOf(embedded, parameters, ['customer', 'status']);
    }
    if (request === 'GET /v1/subscription_items')
      return pageOf(
        this.subscriptions.find(({ id }) => id === parameters.get('subscription'))?.items ?? [],
        parameters,
      );
    if (request.startsWith('GET /v1/payment_intents/'))
      return this.payments.findLast(({ id }) => request.endsWith(`/${id}`));
    if (request === 'GET /v1/invoices')
      return pageOf([...this.invoices, ...this.subscriptionInvoices], parameters, [
        'customer',
        'subscription',
        'status',
      ]);
    if (request === 'POST /v1/invoices') {
      const metadata = { overage: parameters.get('metadata[overage]') };
      this.invoices.push({
        id: `in_${this.invoices.length}`,
        customer,
        metadata,
        parameters: Object.fromEntries(parameters),
        status: 'draft',
        lines: { data: [] },
      });
      return this.invoices.at(-1);
    }
    const id = parameters.get('invoice') ?? /(\w+)\/finalize$/.exec(request)?.[1];
    const invoice = this.invoices.find((one) => one.id === id) as Invoice;
    if (request === 'POST /v1/invoiceitems')
      invoice.lines.data.push({
        amount: Number(parameters.get('amount')),
        parameters: Object.fromEntries(parameters),
      });
    else invoice.status = 'open';
    return invoice;
  }
}

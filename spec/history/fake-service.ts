import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import { text } from 'node:stream/consumers';
import type { Target } from './load.ts';

/** The bug that the fake service has. Most are triggered only on some requests. */
export type Flaw =
  | 'none'
  | 'loses a 200'
  | 'loses a 202'
  | 'applies an increment twice'
  | 'applies a rejected increment'
  | 'serves stale reads'
  | 'serves stale reads on one node'
  | 'omits its own 202s from reads'
  | 'returns an old result'
  | 'lets local reads go backward'
  | 'lets local reads diverge'
  | 'invents an increment';

const INCREMENTS_ONE_IN = 40;
const READS_ONE_IN = 3;
const READ_FLAWS: readonly Flaw[] = ['serves stale reads', 'lets local reads go backward'];
/** Most increments get a 200, and some a 202 or 503, as they would from a real cluster under faults. */
const RECORDED_ONE_IN = 5;
const REJECTED_ONE_IN = 7;

/**
 * A fake cluster with several ports and one shared state. It has one deliberate bug for the checkers to find.
 */
export class FakeService {
  readonly #flaw: Flaw;
  readonly #servers: readonly Server[];
  /** Every total that each counter has ever had. */
  readonly #totals = new Map<string, bigint[]>();
  readonly #recorded: { readonly counter: string; readonly amount: bigint }[] = [];
  #nodes: readonly string[] = [];
  #requests = 0;
  #healed = false;

  constructor(size: number, flaw: Flaw) {
    this.#flaw = flaw;
    this.#servers = Array.from({ length: size }, (_, index) =>
      createServer(async (request, response) => {
        const { status, body } = this.#serve(index, request, await text(request));
        response.writeHead(status, this.#unresponsive()).end(body);
      }),
    );
  }

  async listen(): Promise<readonly Target[]> {
    for (const server of this.#servers) server.listen(0, '127.0.0.1');
    await Promise.all(this.#servers.map((server) => once(server, 'listening')));
    this.#nodes = this.#servers.map((server) => {
      const address = server.address();
      if (address === null || typeof address === 'string') throw new TypeError('not listening on TCP');
      return `127.0.0.1:${address.port}`;
    });
    return this.#nodes.map((node) => ({ node, url: `http://${node}` }));
  }

  /** Applies all increments that got a 202, and stops returning 202. */
  heal(): void {
    this.#healed = true;
    for (const [index, { counter, amount }] of this.#recorded.entries()) {
      if (!this.#cheats('loses a 202', index)) this.#add(counter, amount);
    }
  }

  close(): void {
    for (const server of this.#servers) {
      server.closeAllConnections();
      server.close();
    }
  }

  #serve(
    index: number,
    { url = '', method }: IncomingMessage,
    body: string,
  ): { status: number; body: string } {
    this.#requests += 1;
    const [, , counter = '', what] = url.split('/');
    if (method === 'POST') return this.#increment(counter, BigInt(body));
    const totals = this.#totals.get(counter) ?? [0n];
    const isElsewhere = index === this.#servers.length - 1;
    const isOld =
      what === 'consistent_value'
        ? this.#cheats('serves stale reads') ||
          (isElsewhere && this.#flaw === 'serves stale reads on one node')
        : this.#cheats('lets local reads go backward') ||
          (isElsewhere && this.#flaw === 'lets local reads diverge');
    return { status: 200, body: String(totals.at(isOld ? -5 : -1) ?? 0n) };
  }

  #increment(counter: string, amount: bigint): { status: number; body: string } {
    if (!this.#healed && this.#requests % RECORDED_ONE_IN === 0) {
      this.#recorded.push({ counter, amount });
      return { status: 202, body: '' };
    }
    if (this.#requests % REJECTED_ONE_IN === 0) {
      if (this.#flaw === 'applies a rejected increment') this.#add(counter, amount);
      return { status: 503, body: '' };
    }
    const before = this.#totals.get(counter)?.at(-1) ?? 0n;
    if (this.#cheats('loses a 200')) return { status: 200, body: String(before + amount) };
    this.#add(counter, amount);
    if (this.#cheats('applies an increment twice')) this.#add(counter, amount);
    if (this.#flaw === 'invents an increment' && before === 0n) this.#add(counter, 8n ** 1_200n);
    if (this.#cheats('returns an old result')) return { status: 200, body: String(before) };
    return { status: 200, body: String(this.#totals.get(counter)?.at(-1)) };
  }

  #add(counter: string, amount: bigint): void {
    const totals = this.#totals.get(counter) ?? [0n];
    this.#totals.set(counter, totals);
    totals.push((totals.at(-1) ?? 0n) + amount);
  }

  /** Reads omit increments that got a 202, so they report all nodes as unreachable. */
  #unresponsive(): Record<string, string> {
    const isSilent = this.#healed || this.#flaw === 'omits its own 202s from reads';
    return isSilent ? {} : { 'counter-unreachable': this.#nodes.join(', ') };
  }

  #cheats(flaw: Flaw, turn = this.#requests): boolean {
    if (this.#flaw !== flaw) return false;
    const oneIn = READ_FLAWS.includes(flaw) ? READS_ONE_IN : INCREMENTS_ONE_IN;
    return turn % oneIn === oneIn - 1;
  }
}

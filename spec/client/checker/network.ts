/** An unreliable network between a client and real nodes, in the form of a `fetch`. */
import { setTimeout as pause } from 'node:timers/promises';
import type { SeededRandom } from '../../history/random.ts';

const FAULTS = ['request lost', 'response lost', 'delayed', 'stuck', 'throttled'] as const;
const MAX_DELAY_MS = 500;

export class Network {
  /** While this is set, connections are refused. */
  isDown = false;
  readonly #random: SeededRandom;
  #faultRate: number;
  readonly #healed = Promise.withResolvers<void>();
  readonly #inFlight: Promise<unknown>[] = [];

  constructor(random: SeededRandom, faultRate: number) {
    this.#random = random;
    this.#faultRate = faultRate;
  }

  readonly fetch: typeof fetch = async (url, { signal, ...request } = {}) => {
    if (this.isDown) throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
    const random = this.#random;
    // A request that has left the client arrives even if the client gives up on it.
    const deliver = (after?: Promise<void>) => {
      const response = Promise.resolve(after).then(async () => {
        const received = await fetch(url, request);
        return new Response(await received.text(), received);
      });
      this.#inFlight.push(response.catch(() => {}));
      return response;
    };
    const aborted = () =>
      new Promise<never>((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason)));
    if (!random.chance(this.#faultRate)) return Promise.race([deliver(), aborted()]);

    const fault = random.pick(FAULTS);
    if (fault === 'throttled') return new Response('a proxy turned the request away', { status: 429 });
    if (fault === 'response lost') void deliver();
    if (fault === 'delayed') void deliver(pause(random.below(MAX_DELAY_MS)));
    if (fault === 'stuck') void deliver(this.#healed.promise);
    const isIdempotent =
      new Headers(request.headers).has('Idempotency-Key') || /\/holds\/|hold=/.test(String(url));
    if (isIdempotent && random.chance(0.3)) void deliver(this.#healed.promise);
    if (random.chance(0.3)) return aborted();
    if (random.chance(0.3)) return new Response('a proxy timed out', { status: random.pick([408, 504]) });
    throw new TypeError('fetch failed', { cause: { code: 'ECONNRESET' } });
  };

  /** Delivers all requests and duplicates that are still on their way, and waits for their responses. */
  async heal(): Promise<void> {
    this.#faultRate = 0;
    this.#healed.resolve();
    await Promise.all(this.#inFlight);
  }
}

/** An unreliable network between a client and real nodes, in the form of a `fetch`. */
import { setTimeout as pause } from 'node:timers/promises';
import type { SeededRandom } from '../../../testbed/random.ts';

const FAULTS = [
  'request lost',
  'response lost',
  'delayed',
  'stuck',
  'throttled',
  'cut off',
  'no batches',
] as const;
const MAX_DELAY_MS = 500;

/** Only a request with a key or a hold's ID is safe to duplicate. */
const HAS_HOLD = /\/holds\/|hold=/;
/** From a proxy that doesn't allow the path of batches. */
const NOT_FOUND = { status: 404 };

const batchIn = ({ body }: RequestInit): (Keying & { readonly path: string })[] =>
  JSON.parse(String(body)).requests;

/** A proxy can end a broken response as if it were whole. */
async function cutOff(response: Response, random: SeededRandom): Promise<Response> {
  const text = await response.text();
  return new Response(text.slice(0, random.below(text.length)), response);
}

/** The faults that a test can order. After all but `stuck` and the rejections, the node has applied the request. */
const SCRIPTED = {
  'response lost': () => Promise.reject(reset()),
  /** The response is lost, and the network goes down. */
  outage: () => Promise.reject(reset()),
  /** The request arrives when the network heals. */
  stuck: () => Promise.reject(reset()),
  'cut off': async (whole: Response) => new Response((await whole.text()).slice(0, -1), whole),
  '520': () => {
    const headers = { 'Quorate-Error': 'outcome-unknown', 'Counter-Outcome': 'unknown' };
    return Response.json({ code: 'outcome-unknown', detail: 'not confirmed' }, { status: 520, headers });
  },
  contention: () => refusal('contention'),
  'request-aborted': () => refusal('request-aborted'),
  "a proxy's 409": () => new Response('the request was canceled', { status: 409 }),
  "a proxy's 200": () => new Response('<html>Down for maintenance</html>'),
};

function refusal(code: string): Response {
  const headers = { 'Quorate-Error': code, 'Counter-Outcome': 'refused', 'Retry-After': '1' };
  return Response.json(
    { code, detail: 'nothing was changed', value: '0', held: '0' },
    { status: 409, headers },
  );
}

/** What makes a write safe to retry, whether it was sent alone or in a batch. */
export interface Keying {
  readonly key?: string | undefined;
  readonly sequence?: string | undefined;
  readonly retention?: string | undefined;
}

function keyingOf({ headers }: RequestInit): Keying {
  const [key, sequence, retention] = ['Key', 'Sequence', 'TTL'].map(
    (name) => new Headers(headers).get(`Idempotency-${name}`) ?? undefined,
  );
  return { key, sequence, retention };
}

export type ScriptedFault = keyof typeof SCRIPTED;

const reset = () => new TypeError('fetch failed', { cause: { code: 'ECONNRESET' } });

export class Network {
  /** While this is set, connections are refused. */
  isDown = false;
  /** How many batches the client has sent. */
  batches = 0;
  /** Of each write that the client has sent. */
  readonly writes: Keying[] = [];
  readonly #random: SeededRandom;
  readonly #distanceMs: number;
  #faultRate: number;
  readonly #healed = Promise.withResolvers<void>();
  readonly #inFlight: Promise<unknown>[] = [];
  readonly #script: { readonly fault: ScriptedFault; readonly meanwhile?: (() => unknown) | undefined }[] =
    [];

  /** `distanceMs` is how far apart the nodes claim to be. */
  constructor(random: SeededRandom, faultRate: number, distanceMs = 0) {
    this.#distanceMs = distanceMs;
    this.#random = random;
    this.#faultRate = faultRate;
  }

  readonly fetch: typeof fetch = async (url, { signal, ...request } = {}) => {
    if (this.isDown) throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
    const random = this.#random;
    const batch = String(url).endsWith('/counters/batch') ? batchIn(request) : null;
    if (batch !== null) this.batches += 1;
    if (request.method !== 'GET') this.writes.push(...(batch ?? [keyingOf(request)]));
    // A request that has left the client arrives even if the client gives up on it.
    const deliver = (after?: Promise<void>, body = request.body ?? null) => {
      const response = Promise.resolve(after).then(async () => {
        const received = await fetch(url, { ...request, body });
        const copy = new Response(await received.text(), received);
        if (this.#distanceMs > 0) copy.headers.set('Quorate-Distance-Ms', `${this.#distanceMs}`);
        return copy;
      });
      this.#inFlight.push(response.catch(() => {}));
      return response;
    };
    const aborted = () =>
      new Promise<never>((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason)));
    const scripted = request.method === 'GET' ? undefined : this.#script.shift();
    if (scripted?.fault === 'contention' || scripted?.fault === 'request-aborted')
      return SCRIPTED[scripted.fault]();
    if (scripted !== undefined) {
      this.isDown = scripted.fault === 'outage';
      const delivered = deliver(scripted.fault === 'stuck' ? this.#healed.promise : undefined);
      const response = scripted.fault === 'stuck' ? new Response() : await delivered;
      await scripted.meanwhile?.();
      return SCRIPTED[scripted.fault](response);
    }
    if (!random.chance(this.#faultRate)) return Promise.race([deliver(), aborted()]);

    const fault = random.pick(FAULTS);
    if (fault === 'throttled') return new Response('a proxy turned the request away', { status: 429 });
    if (fault === 'no batches' && batch !== null) return new Response('no such path', NOT_FOUND);
    if (fault === 'cut off' && batch !== null)
      return Promise.race([deliver().then((whole) => cutOff(whole, random)), aborted()]);
    if (fault === 'response lost') void deliver();
    if (fault === 'delayed') void deliver(pause(random.below(MAX_DELAY_MS)));
    if (fault === 'stuck') void deliver(this.#healed.promise);
    if (random.chance(0.3)) {
      const requests =
        batch?.filter(({ key, sequence, path }) => (key ?? sequence) !== undefined || HAS_HOLD.test(path)) ??
        [];
      if (requests.length > 0) void deliver(this.#healed.promise, JSON.stringify({ requests }));
      if (
        [...new Headers(request.headers).keys()].some((name) => name.startsWith('idempotency-')) ||
        HAS_HOLD.test(String(url))
      )
        void deliver(this.#healed.promise);
    }
    if (random.chance(0.3)) return aborted();
    if (random.chance(0.3)) return new Response('a proxy timed out', { status: random.pick([408, 504]) });
    throw reset();
  };

  /** Makes the next write that has no such order fail. `meanwhile` runs before the client learns of it. */
  failNextWrite(fault: ScriptedFault, meanwhile?: () => unknown): void {
    this.#script.push({ fault, meanwhile });
  }

  /** How many of those orders are still waiting for a write. */
  get pendingFaults(): number {
    return this.#script.length;
  }

  /** Delivers all requests and duplicates that are still on their way, and waits for their responses. */
  async heal(): Promise<void> {
    this.#faultRate = 0;
    this.#healed.resolve();
    await Promise.all(this.#inFlight);
  }
}

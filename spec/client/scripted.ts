/** A client whose responses come from a script instead of the network. */
import type { Clock } from '../../clients/js/src/clock.ts';
import { ATTEMPT_TIMEOUT_MS } from '../../clients/js/src/limits.ts';
import { Quorate, type QuorateOptions } from '../../clients/js/src/quorate.ts';
import { IdleClock } from './idle-clock.ts';

export interface Sent {
  readonly url: string;
  readonly method: string | undefined;
  readonly body: string;
  /** The Idempotency-Key or the Idempotency-Sequence. The next three fields are the parts of a sequence. */
  readonly key: string;
  readonly id: string;
  readonly number: number;
  /** The timestamp embedded in the key, in Unix milliseconds. */
  readonly timestamp: number;
  /** Absent in a batch. */
  readonly signal?: AbortSignal | null | undefined;
}

export type Responder = (sent: Sent) => Response | Promise<Response>;

interface Batched {
  readonly method: string;
  readonly path: string;
  readonly body?: string;
  readonly key?: string;
  readonly sequence?: string;
}

/**
 * Calls `respond` for each request, including each one in a batch. `sizes` has the number of them in each HTTP request.
 * By default, the client skips its backoffs, and no request times out.
 */
export function scripted(
  respond: Responder,
  options: Partial<QuorateOptions> = {},
  clock: Clock = new IdleClock(),
) {
  const sent: Sent[] = [];
  const sizes: number[] = [];
  /** The HTTP requests that have neither a response nor been aborted. */
  const open = new Set<unknown>();
  const idle = clock instanceof IdleClock ? clock : null;
  const close = (signal: unknown) => {
    open.delete(signal);
    idle?.ended(signal);
  };
  const serve = async (
    url: string,
    method: string | undefined,
    key: string,
    body: unknown,
    signal?: Sent['signal'],
  ) => {
    const [, id = '', number] = /^([0-9a-f-]{36})\/([0-9]+)$/.exec(key) ?? [];
    const timestamp = Number.parseInt(id.replace('-', '').slice(0, 12), 16);
    const one = { url, method, key, body: String(body), id, number: Number(number), timestamp, signal };
    sent.push(one);
    return Promise.resolve(one).then(respond);
  };
  const quorate = new Quorate(
    {
      nodes: ['http://a', 'http://b', 'http://c'],
      // With the default, a timeout would also send requests that measure the distances.
      attemptTimeout: ATTEMPT_TIMEOUT_MS,
      ...options,
      fetch: (url, { method, headers, body, signal } = {}) =>
        new Promise((resolve, reject) => {
          open.add(signal);
          idle?.began(signal);
          signal?.addEventListener('abort', () => {
            close(signal);
            reject(signal.reason);
          });
          const { origin, pathname } = new URL(String(url));
          const batch: Batched[] | null =
            pathname === '/counters/batch' ? JSON.parse(String(body)).requests : null;
          sizes.push(batch?.length ?? 1);
          const fields = new Headers(headers);
          const response =
            batch === null
              ? serve(
                  String(url),
                  method,
                  fields.get('Idempotency-Key') ?? fields.get('Idempotency-Sequence') ?? '',
                  body,
                  signal,
                )
              : linesOf(
                  batch.map((one) =>
                    serve(
                      origin + one.path,
                      one.method,
                      one.key ? `"${one.key}"` : (one.sequence ?? ''),
                      one.body,
                    ),
                  ),
                );
          response.then(resolve, reject).then(() => close(signal));
        }),
    },
    clock,
  );
  return { quorate, sent, sizes, open };
}

/** Streams the responses as a node does, so not even the head is sent before the first of them. */
async function linesOf(responses: readonly Promise<Response>[]): Promise<Response> {
  await Promise.race(responses);
  const lines = new ReadableStream({
    async start(controller) {
      const send = async (pending: Promise<Response>, index: number) => {
        const response = await pending;
        const names = ['Quorate-Error', 'Counter-Overloaded', 'Quorate-Overloaded', 'Retry-After'];
        const headers = Object.fromEntries(names.map((name) => [name, response.headers.get(name)]));
        const line = {
          index,
          status: response.status,
          outcome: response.headers.get('Counter-Outcome'),
          headers,
        };
        controller.enqueue(Buffer.from(`${JSON.stringify({ ...line, body: await response.json() })}\n`));
      };
      await Promise.all(responses.map(send));
      controller.close();
    },
  });
  return new Response(lines, { headers: { 'Content-Type': 'application/x-ndjson' } });
}

export const counted: Responder = () =>
  Response.json({ value: '7', slot: 'a' }, { headers: { 'Counter-Outcome': 'counted' } });

export const rejected: Responder = () =>
  Response.json({ detail: 'no majority' }, { status: 503, headers: { 'Counter-Outcome': 'not-counted' } });

export const overloaded: Responder = ({ key }) =>
  Response.json(
    { detail: 'this node is overloaded' },
    {
      status: 503,
      headers: {
        'Counter-Outcome': key === '' ? 'not-counted' : 'unknown',
        'Quorate-Error': 'unavailable',
        'Quorate-Overloaded': 'true',
        'Retry-After': '1',
      },
    },
  );

/** An error response from a node. */
export const problem =
  (status: number, code: string, outcome: string, fields: object = {}): Responder =>
  () =>
    Response.json(
      { value: '7', ...fields },
      { status, headers: { 'Counter-Outcome': outcome, 'Quorate-Error': code } },
    );

/** Returns each response once, and 200 after that. */
export function respondingWith(...responses: Responder[]) {
  return scripted((sent) => (responses.shift() ?? counted)(sent));
}

export const silent: Responder = () => new Promise(() => {});

/** Fails the way Node's `fetch` does. */
export const failed =
  (code: string): Responder =>
  () =>
    Promise.reject(new TypeError('fetch failed', { cause: Object.assign(new Error(code), { code }) }));

export const held: Responder = () =>
  Response.json(
    { value: '0', held: '5', status: 'held', amount: '5' },
    { headers: { 'Counter-Outcome': 'counted' } },
  );

export const hostOf = ({ url }: { readonly url: string }) => new URL(url).host;

export const charges = (...names: string[]) => names.map((name) => ({ name, amount: 1 }));

/** Returns a function that sends a request through a middleware that fails open. */
export function checkOf({ middleware }: Quorate) {
  const handler = middleware.fetch({ name: () => 'a', fail: 'open', onError() {} })(() => new Response());
  return () => handler(new Request('http://app'));
}

/** A client whose responses come from a script instead of the network. */
import { Quorate, type QuorateOptions } from '../../client/src/quorate.ts';

export interface Sent {
  readonly url: string;
  readonly method: string | undefined;
  readonly body: string;
  /** The whole Idempotency-Key. The next three fields are the parts of a sequence. */
  readonly key: string;
  readonly id: string;
  readonly number: number;
  /** The timestamp embedded in the key, in Unix milliseconds. */
  readonly timestamp: number;
}

export type Responder = (sent: Sent) => Response | Promise<Response>;

/** Calls `respond` for each request. */
export function scripted(
  respond: Responder,
  options: Partial<QuorateOptions> = {},
): { readonly quorate: Quorate; readonly sent: Sent[] } {
  const sent: Sent[] = [];
  const quorate = new Quorate({
    nodes: ['http://a', 'http://b', 'http://c'],
    ...options,
    fetch: (url, { method, headers, body, signal } = {}) => {
      const key = new Headers(headers).get('Idempotency-Key') ?? '';
      const [, id = '', number] = /^"([0-9a-f-]{36})\/([0-9]+)"$/.exec(key) ?? [];
      const timestamp = Number.parseInt(id.replace('-', '').slice(0, 12), 16);
      const one = {
        url: String(url),
        method,
        key,
        body: String(body),
        id,
        number: Number(number),
        timestamp,
      };
      sent.push(one);
      return new Promise((resolve, reject) => {
        signal?.addEventListener('abort', () => reject(signal.reason));
        Promise.resolve(one).then(respond).then(resolve, reject);
      });
    },
  });
  return { quorate, sent };
}

export const counted: Responder = () =>
  Response.json({ value: '7', slot: 'a' }, { headers: { 'Counter-Outcome': 'counted' } });

export const rejected: Responder = () =>
  Response.json({ detail: 'no majority' }, { status: 503, headers: { 'Counter-Outcome': 'not-counted' } });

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
  return scripted((sent) => (responses.shift() ?? counted)(sent), { timeout: 60_000 });
}

export const silent: Responder = () => new Promise(() => {});

/** Fails the way Node's `fetch` does. */
export const failed =
  (code: string): Responder =>
  () =>
    Promise.reject(new TypeError('fetch failed', { cause: Object.assign(new Error(code), { code }) }));

/** A client whose requests are answered by a script, without any network. */
import { Quorate, type QuorateOptions } from '../../client/src/quorate.ts';

export interface Sent {
  readonly url: string;
  readonly body: string;
  readonly id: string;
  readonly number: number;
  /** Milliseconds since 1970: the time inside the key. */
  readonly timestamp: number;
}

export type Responder = (sent: Sent) => Response | Promise<Response>;

/** `answer` is asked with each request. */
export function scripted(
  response: Responder,
  options: Partial<QuorateOptions> = {},
): { readonly quorate: Quorate; readonly sent: Sent[] } {
  const sent: Sent[] = [];
  const quorate = new Quorate({
    nodes: ['http://a', 'http://b', 'http://c'],
    ...options,
    fetch: (url, { headers, body, signal } = {}) => {
      const key = new Headers(headers).get('Idempotency-Key') ?? '';
      const [, id = '', number] = /^"([0-9a-f-]{36})\/([0-9]+)"$/.exec(key) ?? [];
      const timestamp = Number.parseInt(id.replace('-', '').slice(0, 12), 16);
      const one = { url: String(url), body: String(body), id, number: Number(number), timestamp };
      sent.push(one);
      return new Promise((resolve, reject) => {
        signal?.addEventListener('abort', () => reject(signal.reason));
        Promise.resolve(one).then(response).then(resolve, reject);
      });
    },
  });
  return { quorate, sent };
}

export const counted: Responder = () =>
  Response.json({ value: '7', slot: 1 }, { headers: { 'Counter-Outcome': 'counted' } });

export const rejected: Responder = () =>
  Response.json({ detail: 'no majority' }, { status: 503, headers: { 'Counter-Outcome': 'not-counted' } });

export const silent: Responder = () => new Promise(() => {});

/** Fails as `fetch` of Node.js does. */
export const failed =
  (code: string): Responder =>
  () =>
    Promise.reject(new TypeError('fetch failed', { cause: Object.assign(new Error(code), { code }) }));

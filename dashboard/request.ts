const TIMEOUT_MS = 2_000;
/** Longer than the node's own timeout, whose response says more. */
const WRITE_TIMEOUT_MS = 15_000;

/** A failure is a lowercase phrase that explains it. It has an HTTP `status` if the node responded. */
export type Loaded<T> =
  | { readonly body: T; readonly failure: null }
  | { readonly body: null; readonly failure: string; readonly status?: number };

/** A relative URL would inherit any credentials in the page's URL, and `fetch` rejects those. */
const urlOf = (path: string) => `${location.origin}${path}`;

export const customerPath = (name: string) => `/dashboard/customers/${encodeURIComponent(name)}`;

/** Fetches JSON from the serving node. Never rejects. */
export async function load<T>(path: string): Promise<Loaded<T>> {
  try {
    const response = await fetch(urlOf(path), {
      headers: { Accept: 'application/json' },
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    const body = await response.json();
    return response.ok
      ? { body, failure: null }
      : { body: null, failure: body.detail ?? response.statusText, status: response.status };
  } catch {
    return { body: null, failure: 'the node is not responding' };
  }
}

export interface Sent {
  /** `not applied` is about this attempt, and `rejected` about all attempts with its key. */
  readonly outcome: 'applied' | 'rejected' | 'not applied' | 'unknown';
  readonly reason: string;
  /** The response, if the write was applied. */
  readonly body?: object;
}

/** Sends a write with an idempotency key to the serving node. Never rejects. */
export async function send(method: string, path: string, key: string, body?: object): Promise<Sent> {
  try {
    const response = await fetch(urlOf(path), {
      method,
      body: body === undefined ? null : JSON.stringify(body),
      // The custom header proves that this page sent the request, so the node accepts the browser's login for it.
      headers: { Accept: 'application/json', 'Idempotency-Key': key, 'Quorate-Dashboard': '1' },
      signal: AbortSignal.timeout(WRITE_TIMEOUT_MS),
    });
    const json = await response.json();
    const { code, detail: reason = response.statusText } = json;
    if (response.ok) return { outcome: 'applied', reason, body: json };
    const promised = response.headers.get('Counter-Outcome');
    // A key stores the rejection of a change of plan, but not that of a grant.
    if (code === 'bad-request' && promised === 'refused') return { outcome: 'rejected', reason };
    // Only the node can promise that a 5xx changed nothing. A proxy can't.
    const isFinal = response.status < 500 || promised === 'not-counted';
    return { outcome: isFinal ? 'not applied' : 'unknown', reason };
  } catch {
    return { outcome: 'unknown', reason: 'the node is not responding' };
  }
}

/** Runs `task` now and then after each pause, so that requests never pile up. A hidden tab skips it. */
export async function poll(task: () => Promise<void>, pauseMs: () => number): Promise<void> {
  try {
    if (!document.hidden) await task();
  } finally {
    setTimeout(() => poll(task, pauseMs), pauseMs());
  }
}

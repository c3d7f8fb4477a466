const TIMEOUT_MS = 2_000;

/** A failure is a lowercase phrase that explains it. It has an HTTP `status` if the node responded. */
export type Loaded<T> =
  | { readonly body: T; readonly failure: null }
  | { readonly body: null; readonly failure: string; readonly status?: number };

/** A relative URL would inherit any credentials in the page's URL, and `fetch` rejects those. */
export const urlOf = (path: string) => `${location.origin}${path}`;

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

/** Runs `task` now and then after each pause, so that requests never pile up. A hidden tab skips it. */
export async function poll(task: () => Promise<void>, pauseMs: () => number): Promise<void> {
  try {
    if (!document.hidden) await task();
  } finally {
    setTimeout(() => poll(task, pauseMs), pauseMs());
  }
}

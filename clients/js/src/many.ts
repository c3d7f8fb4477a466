/** Turns one call for many counters into concurrent calls for one each, which share requests, and are retried separately. */
import type { Clock } from './clock.ts';
import { Mismatch, OutOfBounds, QuorateError } from './errors.ts';
import { MANY_AT_ONCE } from './limits.ts';

/**
 * Returns the result or the error of `call` for each item. If all calls of a group have failed slowly, the remaining items get
 * the error that `skipped` returns, because each further group would take a whole timeout too.
 */
export async function forMany<Item, Result>(
  clock: Clock,
  items: readonly Item[],
  timeoutMs: number,
  call: (item: Item) => Promise<Result>,
  skipped: (item: Item, cause: QuorateError) => QuorateError,
): Promise<(Result | QuorateError)[]> {
  const results: (Result | QuorateError)[] = [];
  while (results.length < items.length) {
    const next = items.slice(results.length, results.length + MANY_AT_ONCE);
    const start = clock.monotonic();
    const group = await Promise.all(next.map((item) => call(item).catch(asResult)));
    results.push(...group);
    if (clock.monotonic() - start < timeoutMs / 2 || !group.every(isUndecided)) continue;
    for (const item of items.slice(results.length)) results.push(skipped(item, group[0] as QuorateError));
  }
  return results;
}

function isUndecided(result: unknown): boolean {
  return result instanceof QuorateError && !(result instanceof OutOfBounds || result instanceof Mismatch);
}

function asResult(error: unknown): QuorateError {
  if (error instanceof QuorateError) return error;
  throw error;
}

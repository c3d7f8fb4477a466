/** Turns one call for many counters into concurrent calls for one each, which share requests, and are retried separately. */
import { QuorateError } from './errors.ts';
import { MANY_AT_ONCE } from './limits.ts';

/** The codes of a call that no node has decided. */
const UNDECIDED = ['no-response', 'bad-response', 'unavailable', 'outcome-unknown'];

/**
 * Returns the result or the error of `call` for each item. If no node has decided any call of a group, the remaining items
 * get the error that `skipped` returns, because each further group would take a whole timeout too.
 */
export async function forMany<Item, Result>(
  items: readonly Item[],
  call: (item: Item) => Promise<Result>,
  skipped: (item: Item, cause: QuorateError) => QuorateError,
): Promise<(Result | QuorateError)[]> {
  const results: (Result | QuorateError)[] = [];
  while (results.length < items.length) {
    const next = items.slice(results.length, results.length + MANY_AT_ONCE);
    const group = await Promise.all(next.map((item) => call(item).catch(asResult)));
    results.push(...group);
    if (!group.every((one) => one instanceof QuorateError && UNDECIDED.includes(one.code))) continue;
    for (const item of items.slice(results.length)) results.push(skipped(item, group[0] as QuorateError));
  }
  return results;
}

function asResult(error: unknown): QuorateError {
  if (error instanceof QuorateError) return error;
  throw error;
}

/** Walks the several prefixes of a search in the dashboard. */

import type { Clock } from '../../../base/clock.ts';
import { COUNTERS_PER_LIST, LISTED_PER_TURN } from '../../../base/limits.ts';
import { compareNames } from '../../../consensus/index.ts';
import type { Unavailable } from '../../../service/api/execute.ts';
import { AFTER_SHADOW_NAMES, isShadowName } from '../../../service/api/names.ts';
import type { Listing } from '../../../service/api/service.ts';
import type { App } from '../route.ts';
import { namesInUse } from './lists.ts';
import { scanBudget } from './paging.ts';
import { leadersBy, type Order } from './ranking.ts';
import type { RoundRobin } from './round-robin.ts';

/** The length of the dashboard's sorted list. */
export const DASHBOARD_RANKED = 100;
const SEEKS_PER_TURN = 8;

export interface SearchRange {
  readonly app: App;
  readonly turns: RoundRobin;
  /** Disjoint, and in byte order. */
  readonly prefixes: readonly string[];
  readonly after: string;
}

/** Visits pages of `size` records until `visit` returns false. Resolves to the name after which to continue, or to null at the end. */
async function visitRange(
  { app, turns, prefixes, after }: SearchRange,
  size: number,
  visit: (page: Listing) => boolean,
): Promise<Unavailable | { readonly next: string | null }> {
  let [seeks, records] = [SEEKS_PER_TURN, 0];
  for (const prefix of prefixes) {
    if (compareNames(prefix, after) < 0 && !after.startsWith(prefix)) continue;
    let last = after.startsWith(prefix) && after !== '' ? after : null;
    do {
      if (seeks >= SEEKS_PER_TURN || records >= LISTED_PER_TURN) {
        [seeks, records] = [0, 0];
        await turns.next();
      }
      const page = app.service.list(last, size, prefix, true);
      if (page.type === 'unavailable') return page;
      [seeks, records] = [seeks + 1, records + page.records.length];
      const next = page.records.at(-1);
      if (next !== undefined && !visit(page)) return { next };
      last =
        page.next !== null && isShadowName(page.next) && page.next < AFTER_SHADOW_NAMES
          ? AFTER_SHADOW_NAMES
          : page.next;
    } while (last !== null);
  }
  return { next: null };
}

/** More than `count` names, unless there are no more, or so many records are of deleted counters that the scan stops at `next`. */
export async function storedNames(range: SearchRange, count: number) {
  const names: string[] = [];
  let scanned = 0;
  const end = await visitRange(range, count + 1, (page) => {
    names.push(...namesInUse(page));
    scanned += page.records.length;
    return names.length <= count && scanned < COUNTERS_PER_LIST;
  });
  return 'type' in end ? end : { names, ...end };
}

/** The response of `GET /dashboard/ranking`. Like a paged ranking, it covers only the names up to `next`. */
export interface RankedSlice {
  readonly counters: readonly { readonly name: string; readonly value: string }[];
  readonly scanned: number;
  readonly next: string | null;
}

export async function rankedSlice(
  range: SearchRange,
  order: Order,
  clock: Clock,
): Promise<RankedSlice | Unavailable> {
  const [leaders, hasTime] = [leadersBy(order, DASHBOARD_RANKED), scanBudget(true, clock)];
  let scanned = 0;
  const end = await visitRange(range, LISTED_PER_TURN, ({ values, records }) => {
    for (const [name, { total }] of values) leaders.add({ name, amount: total });
    scanned += values.length;
    return hasTime(records.length);
  });
  if ('type' in end) return end;
  return {
    counters: leaders.sorted().map(({ name, amount }) => ({ name, value: `${amount}` })),
    scanned,
    ...end,
  };
}

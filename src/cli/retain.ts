/** `quorate usage --retain`: keeps the open periods that began before their policy had `history`. */
import { type Quorate, QuorateError } from '../../client/src/quorate.ts';
import { explain } from '../observe/explain.ts';
import { type RequestOptions, withClient } from './counters.ts';
import { printable } from './customers.ts';
import { CommandFailure } from './exit.ts';
import { formatCounters } from './output.ts';

const CONCURRENCY = 32;
const TIMEOUT_MS = 10_000;
/** During an outage, every further counter would take a timeout to fail. */
const MAX_FAILURES = 100;

export async function retain(
  prefix: string | undefined,
  options: Omit<RequestOptions, 'timeout'>,
): Promise<void> {
  let left = 0;
  await withClient({ ...options, timeout: TIMEOUT_MS }, async (quorate, print) => {
    // The report is read to its end first, because a slow reader would pin its snapshot.
    const names = new Set<string>();
    for await (const { name, retained } of quorate.usageReport({ prefix })) if (!retained) names.add(name);
    const counts = { retained: 0, skipped: 0, failed: 0 };
    const remaining = names.values();
    const work = async () => {
      for (const name of remaining) {
        if (counts.failed >= MAX_FAILURES) return;
        try {
          counts[await retainOne(quorate, name)] += 1;
        } catch (error) {
          counts.failed += 1;
          console.error(`quorate: ${printable(name)}: ${explain(error).trim()}`);
        }
      }
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, work));
    const { retained, skipped } = counts;
    const others =
      skipped === 0 ? '' : ` Skipped ${formatCounters(skipped)} without a policy that has history.`;
    left = names.size - retained - skipped;
    print(`Retained the open periods of ${formatCounters(retained)}.${others}`, { retained, skipped, left });
  });
  if (left > 0)
    throw new CommandFailure(
      `${formatCounters(left)} may still lose a period; it is safe to run this again`,
      'unknown',
    );
}

/** Any write that knows the plan gives history to the open periods, and adding 0 needs neither a key nor room under a limit. */
async function retainOne(quorate: Quorate, name: string): Promise<'retained' | 'skipped'> {
  if (!(await hasHistory(quorate, name))) return 'skipped';
  // Even a rejected write does it, as for a value above a lowered `max`, so only a read can tell.
  const failure = await quorate.add(name, 0, { key: null }).then(
    () => new Error('a period still has no history; check that all nodes have the same policy file'),
    (error: unknown) => error,
  );
  const { periods } = await quorate.usage(name);
  if (periods.every(({ retained }) => retained)) return 'retained';
  throw failure;
}

async function hasHistory(quorate: Quorate, name: string): Promise<boolean> {
  try {
    const { mode, plan, bounds } = await quorate.getPlan(name);
    // Without a plan, there are no bounds that could tell, and the write says what is wrong.
    return mode !== 'shadow' && (plan === null || bounds.history !== undefined);
  } catch (error) {
    if (error instanceof QuorateError && error.code === 'no-policy') return false;
    throw error;
  }
}

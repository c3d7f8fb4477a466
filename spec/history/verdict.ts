import { Agent } from 'node:http';
import { SYSTEM_CLOCK } from '../../src/base/clock.ts';
import { kept } from './kept.ts';
import { linearizable } from './linearizable.ts';
import { exchange, type Target } from './load.ts';
import { monotone } from './monotone.ts';
import { InvariantViolation, type Operations } from './operation.ts';
import { recorded } from './recorded.ts';

export interface Verdict {
  /** One line per violation, naming the operations involved. */
  readonly violations: readonly string[];
  /** Counts by kind and outcome, with keys such as `increment counted`. */
  readonly counts: ReadonlyMap<string, number>;
  /** How long local reads kept disagreeing with consistent reads, in milliseconds. */
  readonly agreedWithin: number;
}

/** Milliseconds within which local reads must converge on all nodes. */
const CONVERGENCE_TIMEOUT_MS = 1_000;
const POLL_MS = 20;
/** The maximum number of concurrent connections to one node. */
const SOCKETS = 16;

/**
 * Call this after all faults have healed. Checks that nothing was lost or duplicated, that all nodes agree, and that no
 * two responses contradict each other.
 */
export async function examine(
  targets: readonly Target[],
  { operations }: Operations,
  clock = SYSTEM_CLOCK,
): Promise<Verdict> {
  const violations: string[] = [];
  const counters = [...new Set(operations.map(({ counter }) => counter))];
  const agent = new Agent({ keepAlive: true, maxSockets: SOCKETS });
  const totals = new Map<string, bigint>();
  const read = (target: Target, counter: string, path: string) =>
    exchange(agent, `${target.url}/counter/${counter}/${path}`, null);

  async function agreedTotal(counter: string): Promise<void> {
    const replies = await Promise.all(targets.map((target) => read(target, counter, 'consistent_value')));
    const failed = replies.findIndex(({ status }) => status !== 200);
    if (failed >= 0) {
      violations.push(
        `consistent_value of ${counter} at ${targets[failed]?.node}: ${replies[failed]?.status}`,
      );
      return;
    }
    const values = new Set(replies.map(({ body }) => body));
    if (values.size > 1) violations.push(`consistent_value of ${counter} is ${[...values].join(' and ')}`);
    totals.set(counter, BigInt([...values][0] ?? '0'));
  }

  /** Describes a node whose local read differs from `total`, or returns null if all agree. */
  async function dissenter(counter: string, total: bigint): Promise<string | null> {
    const replies = await Promise.all(targets.map((target) => read(target, counter, 'value')));
    const index = replies.findIndex(({ status, body }) => status !== 200 || BigInt(body) !== total);
    return index < 0 ? null : `value of ${counter} at ${targets[index]?.node} is not ${total}`;
  }

  await Promise.all(counters.map(agreedTotal));
  const since = clock.monotonic();
  let agreedWithin = 0;
  await Promise.all(
    [...totals].map(async ([counter, total]) => {
      for (;;) {
        const dissent = await dissenter(counter, total);
        if (dissent === null) return;
        agreedWithin = clock.monotonic() - since;
        if (agreedWithin > CONVERGENCE_TIMEOUT_MS) {
          violations.push(`${dissent} within ${CONVERGENCE_TIMEOUT_MS} ms`);
          return;
        }
        await clock.pause(POLL_MS);
      }
    }),
  );
  agent.destroy();

  for (const check of [
    () => kept({ operations }, totals),
    ...CHECKS.map((one) => () => one({ operations })),
  ]) {
    try {
      check();
    } catch (error) {
      if (!(error instanceof InvariantViolation)) throw error;
      violations.push(error.message);
    }
  }
  const counts = new Map<string, number>();
  for (const { kind, outcome } of operations) {
    const key = `${kind} ${outcome}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  return { violations, counts, agreedWithin };
}

const CHECKS = [linearizable, recorded, monotone];

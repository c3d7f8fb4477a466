/**
 * `quorate bench`: a closed-loop benchmark of a running cluster. Clients on all nodes increment the counters in
 * rotation.
 */

import { createHistogram } from 'node:perf_hooks';
import * as z from 'zod';
import { count, time } from '../../../dashboard/format.ts';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { explain } from '../../base/observe/explain.ts';
import { forCommandLine } from './advice.ts';
import { CommandFailure } from './exit.ts';
import { failOver } from './failover.ts';
import { LoadClient } from './load-client.ts';
import { ProgressLine } from './output.ts';
import { peerOf, requestOk, secureContext, token, urlOf } from './request.ts';
import type { Target, Targets } from './targets.ts';

export interface BenchOptions {
  readonly node: Targets;
  readonly seconds: number;
  readonly clients: number;
  readonly counters: number;
  readonly json?: true;
  readonly clock?: Clock;
}

const Report = z.object({
  nodes: z.array(z.object({ address: z.string(), unreachableSince: z.string().optional() })),
});

/** The warm-up is not measured, because connections and leaders are still being established. */
const WARMUP_SECONDS = 1;

export async function bench(options: BenchOptions): Promise<void> {
  const { seconds, clients, counters, json, clock = SYSTEM_CLOCK } = options;
  const names = Array.from({ length: counters }, (_, index) => `bench/${index}`);
  const reachable = await failOver(options.node, (node) => reachableFrom(node, clock), clock);
  const progress = new ProgressLine(clock);
  progress.show(`Incrementing ${counters} counters for ${seconds + WARMUP_SECONDS} seconds`);
  const connected = await Promise.all(
    Array.from({ length: clients }, (_, index) =>
      LoadClient.open(urlOf(reachable[index % reachable.length] as Target), token, { secureContext }),
    ),
  );
  let hasStarted = false;
  try {
    const before = await sumOf(connected, names);
    hasStarted = true;
    const { counted, operations, elapsed, median, p99 } = await generateLoad(
      connected,
      names,
      seconds,
      clock,
    );
    const added = (await sumOf(connected, names)) - before;
    progress.end();
    if (json) console.log(JSON.stringify({ increments: operations, seconds: elapsed, median, p99 }));
    else
      console.log(
        `${count(operations / elapsed)} increments per second from ${clients} clients on ${reachable.length} ${reachable.length === 1 ? 'node' : 'nodes'}.\n` +
          `Latency: p50 ${time(median).join(' ')}, p99 ${time(p99).join(' ')}.`,
      );
    if (added !== BigInt(counted))
      throw new Error(
        `${counted} increments were acknowledged, but the counters grew by ${added}. Is another benchmark running?`,
      );
    if (!json)
      console.log(
        `Verified: the bench/ counters include all ${count(counted)} increments, including the warm-up.`,
      );
  } catch (error) {
    throw hasStarted ? new CommandFailure(`the benchmark failed: ${explain(error)}`, 'unknown') : error;
  } finally {
    progress.end();
    for (const client of connected) client.close();
  }
}

async function reachableFrom(node: Target, clock: Clock): Promise<Targets> {
  const { nodes } = Report.parse(JSON.parse((await requestOk(node, '/config', { clock })).body));
  const reachable = nodes.filter(({ unreachableSince }) => unreachableSince === undefined);
  if (reachable.length === 0) throw new Error(`${node} does not belong to a cluster yet`);
  return reachable.map(({ address }) => peerOf(node, address));
}

/** Each client sends one increment at a time. `counted` includes the warm-up; `elapsed`, `median` and `p99` are in seconds. */
async function generateLoad(
  clients: readonly LoadClient[],
  names: readonly string[],
  seconds: number,
  clock: Clock,
) {
  const nanoseconds = createHistogram();
  const start = clock.monotonic() + WARMUP_SECONDS * 1_000;
  let end = start + seconds * 1_000;
  let counted = 0;
  const loops = clients.map(async (client, first) => {
    for (let next = first, now = clock.monotonic(); now < end; next += 1) {
      const sentAt = now;
      await bodyOf(client.post(pathOf(names[next % names.length] ?? ''), '1'));
      now = clock.monotonic();
      counted += 1;
      if (now >= start) nanoseconds.record(Math.ceil((now - sentAt) * 1e6) || 1);
    }
  });
  // If one client fails, the others would otherwise reconnect and keep sending.
  await Promise.all(loops).catch((error: unknown) => {
    end = 0;
    throw error;
  });
  return {
    counted,
    operations: nanoseconds.count,
    elapsed: (clock.monotonic() - start) / 1_000,
    median: nanoseconds.percentile(50) / 1e9,
    p99: nanoseconds.percentile(99) / 1e9,
  };
}

async function sumOf(clients: readonly LoadClient[], names: readonly string[]): Promise<bigint> {
  const sums = clients.map(async (client, first) => {
    let sum = 0n;
    for (let index = first; index < names.length; index += clients.length)
      sum += BigInt(await bodyOf(client.get(`${pathOf(names[index] ?? '')}/consistent_value`)));
    return sum;
  });
  return (await Promise.all(sums)).reduce((total, sum) => total + sum, 0n);
}

const pathOf = (name: string) => `/counter/${encodeURIComponent(name)}`;

/** Throws unless the status is 200. A 202 is applied later, so it could be missing from the final sum. */
async function bodyOf(response: ReturnType<LoadClient['get']>): Promise<string> {
  const { status, body } = await response;
  if (status === 200) return body;
  throw new Error(`a request returned ${status}: ${forCommandLine(body.trim())}`);
}

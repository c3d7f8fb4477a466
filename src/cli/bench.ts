/** `quorate bench`: measures a running cluster. Clients add 1 to one counter after the other, on all nodes. */
import * as z from 'zod';
import { Client } from '../../bench/load/client.ts';
import { closedLoop } from '../../bench/load/closed-loop.ts';
import { count, time } from '../../dashboard/format.ts';
import type { Address } from '../cluster/configuration.ts';
import { explain } from '../observe/explain.ts';
import { expect, token, urlOf } from './ask.ts';
import { Failure } from './failure.ts';
import { Progress } from './progress.ts';

export interface BenchOptions {
  readonly node: Address;
  readonly seconds: number;
  readonly clients: number;
  readonly counters: number;
  readonly json?: true;
}

const Report = z.object({
  nodes: z.array(z.object({ address: z.string(), unreachableSince: z.string().optional() })),
});

/** Seconds of load that do not count: connections and leaders have to be there first. */
const WARM_UP = 1;

export async function bench(options: BenchOptions): Promise<void> {
  const { seconds, clients, counters, json } = options;
  const names = Array.from({ length: counters }, (_, index) => `bench/${index}`);
  const { nodes } = Report.parse(JSON.parse((await expect(options.node, '/config')).body));
  const reached = nodes.filter(({ unreachableSince }) => unreachableSince === undefined);
  if (reached.length === 0)
    throw new Error(`${options.node} belongs to no cluster yet, so it counts nothing`);
  const progress = new Progress();
  progress.show(`Adding to ${counters} counters for ${seconds + WARM_UP} seconds`);
  const connected = await Promise.all(
    Array.from({ length: clients }, (_, index) =>
      Client.open(urlOf(reached[index % reached.length]?.address ?? options.node)),
    ),
  );
  let hasBegun = false;
  try {
    const before = await sumOf(connected, names);
    hasBegun = true;
    let counted = 0;
    const workers = connected.map((client, index) => {
      let next = index;
      return async () => {
        const name = names[next++ % counters] ?? '';
        await ask(client.post(pathOf(name), '1', FIELDS));
        counted += 1;
      };
    });
    const cpu = () => ({ servers: 0, generator: 0 });
    const {
      operations,
      durations,
      seconds: took,
    } = await closedLoop(workers, { seconds, warmUp: WARM_UP, cpu });
    const added = (await sumOf(connected, names)) - before;
    progress.end();
    const [median, p99] = [durations.at(50) / 1_000, durations.at(99) / 1_000];
    if (json) console.log(JSON.stringify({ increments: operations, seconds: took, median, p99 }));
    else
      console.log(
        `${count(operations / took)} increments a second, of ${clients} clients on ${reached.length} ${reached.length === 1 ? 'node' : 'nodes'}.\n` +
          `Half of them took up to ${time(median).join(' ')}, 99 % up to ${time(p99).join(' ')}.`,
      );
    if (added !== BigInt(counted))
      throw new Error(
        `${counted} increments were answered, but the counters grew by ${added}. Did another bench run?`,
      );
    if (!json)
      console.log(
        `All ${count(counted)} increments, with those of the first second, are in the counters bench/….`,
      );
  } catch (error) {
    throw hasBegun ? new Failure(`the bench has failed: ${explain(error)}`, 'unknown') : error;
  } finally {
    progress.end();
    for (const client of connected) client.close();
  }
}

async function sumOf(clients: readonly Client[], names: readonly string[]): Promise<bigint> {
  const sums = clients.map(async (client, first) => {
    let sum = 0n;
    for (let index = first; index < names.length; index += clients.length)
      sum += BigInt(await ask(client.get(`${pathOf(names[index] ?? '')}/consistent_value`, FIELDS)));
    return sum;
  });
  return (await Promise.all(sums)).reduce((total, sum) => total + sum, 0n);
}

const FIELDS = token === undefined ? '' : `Authorization: Bearer ${token}\r\n`;

const pathOf = (name: string) => `/counter/${encodeURIComponent(name)}`;

/** The body of a 200. A 202 counts later, which would not be in the sum. */
async function ask(answer: ReturnType<Client['get']>): Promise<string> {
  const { status, body } = await answer;
  if (status === 200) return body;
  throw new Error(`an increment was answered ${status}: ${body.trim()}`);
}

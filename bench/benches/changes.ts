import { uuidAt } from '../../spec/counter/uuids.ts';
import { SeededRandom } from '../../spec/history/random.ts';
import { Client } from '../../src/cli/load-client.ts';
import { alternate, type Load } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import { type Compared, perSecond, ratioOf } from '../load/measured.ts';
import type { RunningQuorate } from '../load/quorate.ts';
import { type Bench, reportAll, Violated, withQuorate } from './bench.ts';

const CLIENTS = 64;
const COUNTERS = 100;
/** Use many short rounds, because the speed of a shared machine changes within seconds. */
const ROUNDS = 36;

interface Kind {
  readonly name: string;
  /** The target: the minimum throughput relative to plain increments. */
  readonly least: number;
  /** Increments per request. */
  readonly size: number;
  /** Sends one request that adds 1 to `counter`, or to all counters. */
  send(
    client: Client,
    counter: string,
    all: readonly string[],
  ): Promise<{ readonly status: number; readonly body: string }>;
}

/** Uses one idempotency key per in-flight request, with a sequence number that grows on each reuse. */
function keyed(): Kind['send'] {
  const idle = new Map<string, { readonly id: string; number: number }[]>();
  let made = 0;
  return async (client, counter) => {
    const keys = idle.get(counter) ?? [];
    idle.set(counter, keys);
    const key = keys.pop() ?? { id: uuidAt(Date.now(), ++made), number: 0 };
    key.number += 1;
    const answer = await client.post(
      `/counter/${counter}`,
      '1',
      `Idempotency-Key: "${key.id}/${key.number}"\r\n`,
    );
    keys.push(key);
    return answer;
  };
}

const KINDS: readonly Kind[] = [
  { name: 'plain', least: 1, size: 1, send: (client, counter) => client.post(`/counter/${counter}`, '1') },
  {
    name: 'with a bound',
    least: 0.8,
    size: 1,
    send: (client, counter) => client.post(`/counter/${counter}?max=1000000000`, '1'),
  },
  { name: 'with a key', least: 0.8, size: 1, send: keyed() },
  {
    name: `${COUNTERS} per request`,
    least: 5,
    size: COUNTERS,
    send: (client, _, all) => client.post('/counters', all.map((counter) => `${counter} 1\n`).join('')),
  },
];

class Changes implements Load {
  readonly name: string;
  readonly workers: Load['workers'];
  readonly pids: Load['pids'];
  readonly #clients: readonly Client[];
  readonly #prefix: string;
  #sent = 0;

  constructor(
    kind: Kind,
    name: string,
    prefix: string,
    running: RunningQuorate,
    clients: readonly Client[],
    seed: number,
  ) {
    this.name = name;
    this.pids = running.pids;
    this.#clients = clients;
    this.#prefix = prefix;
    const counters = Array.from({ length: COUNTERS }, (_, index) => `${prefix}${index}`);
    this.workers = clients.map((client, index) => {
      const random = new SeededRandom(seed * 1_000 + index);
      return async () => {
        const { status, body } = await kind.send(client, random.pick(counters), counters);
        if (status !== 200) throw new Violated(`${name}: got ${status}: ${body}`);
        this.#sent += kind.size;
      };
    });
  }

  /** Throws if the counters are not the sum of the acknowledged increments. */
  async close(node: string): Promise<void> {
    const client = await Client.open(node);
    for (let index = 0; index < COUNTERS; index += 1)
      await client.get(`/counter/${this.#prefix}${index}/consistent_value`);
    const { body } = await client.get(`/counters?prefix=${this.#prefix}&sum`);
    client.close();
    for (const one of this.#clients) one.close();
    if (body !== `${this.#sent}`)
      throw new Violated(`${this.name}: ${this.#sent} were acknowledged, but the sum is ${body}`);
  }
}

function times(factor: number, { value, spread }: Compared): Compared {
  const [lowest, highest] = spread ?? [value, value];
  return { value: factor * value, spread: [factor * lowest, factor * highest] };
}

export const changes: Bench = {
  name: 'changes',
  description: `throughput of bounded, keyed and batched increments vs. plain ones, with ${CLIENTS} clients`,
  seconds: 24,
  async run(settings, report) {
    for (const durability of settings.durabilities) {
      await withQuorate(settings, { nodes: settings.nodes, durability }, async (running) => {
        await burnIn(durability, running, settings, report.progress);
        const loads: Changes[] = [];
        for (const [at, kind] of KINDS.entries()) {
          const opened = Array.from({ length: CLIENTS }, (_, index) => Client.open(running.node(index).url));
          const clients = await Promise.all(opened);
          loads.push(
            new Changes(
              kind,
              `${durability}, ${kind.name}`,
              `change-${at}-`,
              running,
              clients,
              settings.seed,
            ),
          );
        }
        const measured = await alternate(
          loads,
          { ...settings, warmUp: settings.warmUp / 6, rounds: ROUNDS },
          report.progress,
        );
        reportAll(loads, measured, report, { clients: CLIENTS, durability });
        const [plain, ...others] = measured;
        for (const [index, other] of others.entries()) {
          const kind = KINDS[index + 1];
          if (plain === undefined || kind === undefined) continue;
          const ratio = times(kind.size, ratioOf(perSecond, other, plain));
          report.atLeast(kind.least, `${durability}, ${kind.name} vs. plain`, ratio);
        }
        for (const load of loads) await load.close(running.node(0).url);
      });
    }
  },
};

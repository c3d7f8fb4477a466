/** Loads that add 1 to counters over HTTP, in each of the ways that the API offers. */
import { randomUUID } from 'node:crypto';
import { uuidAt } from '../../spec/counter/uuids.ts';
import { SeededRandom } from '../../spec/history/random.ts';
import { LoadClient, type LoadResponse } from '../../src/cli/load-client.ts';
import type { Load, Verifiable } from './alternate.ts';
import { CLIENTS, KeySpace } from './key-space.ts';
import { localSum, type RunningQuorate } from './quorate.ts';

/** A bound that is never reached. */
export const MAX = 1_000_000_000;

export interface Kind {
  readonly name: string;
  /** The number of counters that one operation adds 1 to. */
  readonly size: number;
  /** Set if the operation only reads its counters. */
  readonly isRead?: true;
  /** Performs one operation on `size` different counters. */
  send(client: LoadClient, counters: readonly string[]): Promise<LoadResponse>;
}

export const keyHeader = (key: string): string => `Idempotency-Key: ${key}\r\n`;

export const plain: Kind = {
  name: 'plain',
  size: 1,
  send: (client, [counter]) => client.post(`/counter/${counter}`, '1'),
};

export const bounded: Kind = {
  name: 'with a bound',
  size: 1,
  send: (client, [counter]) => client.post(`/counter/${counter}?max=${MAX}`, '1'),
};

export const freshKey: Kind = {
  name: 'with a bound and a fresh key',
  size: 1,
  send: (client, [counter]) => client.post(`/counter/${counter}?max=${MAX}`, '1', keyHeader(randomUUID())),
};

const sequences = new WeakMap<LoadClient, { readonly uuid: string; number: number }>();
let started = 0;

export const sequence: Kind = {
  name: 'with a bound and a sequence number',
  size: 1,
  send(client, [counter]) {
    const own = sequences.get(client) ?? { uuid: uuidAt(Date.now(), ++started), number: 0 };
    sequences.set(client, own);
    own.number += 1;
    return client.post(`/counter/${counter}?max=${MAX}`, '1', keyHeader(`${own.uuid}/${own.number}`));
  },
};

export const holdAndCommit: Kind = {
  name: 'hold and commit',
  size: 1,
  async send(client, [counter]) {
    const hold = `/counter/${counter}/holds/${randomUUID()}`;
    const held = await client.put(`${hold}?max=${MAX}`, '1');
    return held.status === 200 ? client.post(`${hold}/commit`, '') : held;
  },
};

export const threeNames: Kind = {
  name: 'three names, all or nothing',
  size: 3,
  send(client, names) {
    const counters = names.map((name) => ({ name, amount: 1, max: MAX }));
    const headers = `Content-Type: application/json\r\n${keyHeader(randomUUID())}`;
    return client.post('/counters?all', JSON.stringify({ counters }), headers);
  },
};

export const batch: Kind = {
  name: '100 per request',
  size: 100,
  send: (client, counters) => client.post('/counters', counters.map((counter) => `${counter} 1\n`).join('')),
};

interface RequestsOptions {
  readonly name: string;
  readonly running: RunningQuorate;
  readonly kind: Kind;
  /** A number of new counters, or counters that other loads write too. */
  readonly counters: number | KeySpace;
  readonly seed: number;
  readonly clients?: number;
}

/** Clients that are spread across the nodes, and perform one kind of operation on counters picked at random. */
export class Requests implements Load, Verifiable {
  readonly name: string;
  readonly workers: Load['workers'];
  readonly pids: Load['pids'];
  readonly sums: KeySpace;
  readonly isVerifiable = true;
  readonly #running: RunningQuorate;
  readonly #clients: readonly LoadClient[];

  constructor({ name, running, kind, counters, seed, clients = CLIENTS }: RequestsOptions) {
    const sums = typeof counters === 'number' ? new KeySpace(counters) : counters;
    const names = Array.from({ length: sums.size }, (_, index) => sums.name(index));
    const twice = [...names, ...names];
    this.name = name;
    this.pids = running.pids;
    this.sums = sums;
    this.#running = running;
    this.#clients = Array.from({ length: clients }, (_, index) => new LoadClient(running.node(index).url));
    this.workers = this.#clients.map((client, index) => {
      const random = new SeededRandom(seed * 1_000 + index);
      return async () => {
        const first = random.below(names.length);
        const { status, body } = await kind.send(client, twice.slice(first, first + kind.size));
        if (status !== 200) throw new Error(`${name}: got ${status}: ${body}`);
        if (!kind.isRead) sums.acknowledge(kind.size);
      };
    });
  }

  /** Throws if the counters are not the sum of the acknowledged increments. */
  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.sums.verify({ sum: (prefix) => localSum(this.#running.node(0), prefix) });
  }
}

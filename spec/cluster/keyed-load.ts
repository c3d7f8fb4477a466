/** Concurrent clients whose requests all have a key or a hold's ID, so that their responses determine the totals. */
import { deepStrictEqual, equal } from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { eventually, type NodeProcess, type Response, TIMEOUT_MS } from '../../testbed/cluster/processes.ts';

/** A method and a path like `POST /counter/c`, a body, and an idempotency key. */
export type Keyed = readonly [request: string, body: string, key: string];

/** Tries `nodes` in turn, from the index `first` on, until the request has an outcome. */
export function settle(
  nodes: readonly NodeProcess[],
  [request, body, key]: Keyed,
  first = 0,
): Promise<Response> {
  const [method = '', path] = request.split(' ');
  let next = first;
  return eventually(`${request} has an outcome`, async () => {
    const { url } = nodes[next++ % nodes.length] as NodeProcess;
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    try {
      const response = await fetch(url + path, { method, body, headers: { 'Idempotency-Key': key }, signal });
      const settled = { status: response.status, headers: response.headers, body: await response.text() };
      return [503, 520].includes(settled.status) ? null : settled;
    } catch {
      if (signal.aborted) throw new Error(`${request} got no response from ${url}`);
      // The node is restarting.
      return null;
    }
  });
}

export const PLAN = 'limit=1000000/1d&rate=1/1h&burst=1000000';

export function chargeBoth(key: string, limit = '1000000/1d', [user, org] = ['user', 'org']): Keyed {
  const counters = [
    { name: user, amount: 2, limit },
    { name: org, amount: 3, rate: '1/1h', burst: 1_000_000 },
  ];
  return ['POST /counters?all', JSON.stringify({ counters }), key];
}

/** Between a client's rounds, which leaves CPU time for a node that is starting. */
const PAUSE_MS = 100;

export class KeyedLoad {
  /** The sums of the amounts that were acknowledged. */
  readonly totals = { calls: 0, tokens: 0, user: 0, org: 0 };
  /** The caller replaces its elements as nodes restart. */
  readonly #nodes: readonly NodeProcess[];
  readonly #clients: Promise<unknown>;
  /** How many rounds each client has finished. */
  readonly #rounds = [0, 0, 0];
  #isStopped = false;

  constructor(nodes: readonly NodeProcess[]) {
    this.#nodes = nodes;
    const kinds = [this.#add, this.#hold, this.#chargeBoth];
    this.#clients = Promise.all(
      kinds.map(async (kind, client) => {
        for (let round = 1; !this.#isStopped; round += 1) {
          await Promise.all(nodes.map((_, node) => kind.call(this, `${round}-${node}`, node, round)));
          this.#rounds[client] = round;
          await pause(PAUSE_MS);
        }
      }),
    );
    // `progress` and `stop` report the failure.
    this.#clients.catch(() => {
      this.#isStopped = true;
    });
  }

  /** Waits until every client has finished a few more rounds. */
  async progress(): Promise<void> {
    const goals = this.#rounds.map((round) => round + 3);
    const isReached = () => goals.every((goal, client) => goal <= (this.#rounds[client] ?? 0));
    await eventually('the load makes progress', async () => this.#isStopped || isReached() || null);
    if (this.#isStopped) await this.#clients;
  }

  /** Waits for the outcomes of the requests in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#clients;
  }

  /** Sends the request to two nodes at once, which must agree on its status. */
  async #twice(request: Keyed, node: number): Promise<readonly [Response, Response]> {
    const [one, other] = await Promise.all([
      settle(this.#nodes, request, node),
      settle(this.#nodes, request, node + 1),
    ]);
    equal(one.status, other.status, `${request}: ${one.body}, but ${other.body}`);
    return [one, other];
  }

  async #add(key: string, node: number): Promise<void> {
    const [one, other] = await this.#twice([`POST /counter/calls?${PLAN}`, '1', key], node);
    deepStrictEqual([one.status, one.body], [200, other.body]);
    this.totals.calls += 1;
  }

  async #hold(id: string, node: number, round: number): Promise<void> {
    const hold = `/counter/tokens/holds/${id}`;
    const commits = round % 3 > 0;
    const end: Keyed = commits ? [`POST ${hold}/commit`, '3', id] : [`DELETE ${hold}`, '', id];
    for (const request of [[`PUT ${hold}?${PLAN}&ttl=1h`, '5', id] as const, end]) {
      const [{ status, body }] = await this.#twice(request, node);
      equal(status, 200, body);
    }
    if (commits) this.totals.tokens += 3;
  }

  /** Every third round is over the user's limit. The others can be aborted too, if their coordinators stall. */
  async #chargeBoth(key: string, node: number, round: number): Promise<void> {
    const [{ status, body }] = await this.#twice(chargeBoth(key, round % 3 > 0 ? undefined : '1/1d'), node);
    if (status === 409) return;
    deepStrictEqual([status, round % 3 > 0], [200, true], body);
    this.totals.user += 2;
    this.totals.org += 3;
  }
}

/** An in-process cluster: a real HTTP server and service on each node, with faults between them and the cores. */
import type { ExecutionContext } from 'ava';
import type { Key } from '../../src/counter/entries/entry.ts';
import type { AnyOperation, BatchedOperation } from '../../src/counter/operation.ts';
import { NO_TOKENS } from '../../src/service/auth/access.ts';
import { Authenticator } from '../../src/service/auth/authenticator.ts';
import type { Call } from '../app/node/test-service.ts';
import { TestCluster } from '../consensus/engine/test-cluster.ts';
import { type FakeClock, START_TIME } from '../fake-clock.ts';
import { serve } from '../protocols/http/harness.ts';
import { until } from '../until.ts';

/** For a server of node:http, which would otherwise close connections by the real clock. */
export const NO_TIMEOUTS = { headersTimeout: 0, requestTimeout: 0, keepAliveTimeout: 0 };

/** Longer than a node waits for the rest of a batch, and shorter than its other timers. */
const MAX_FLUSH_MS = 100;

export interface Received {
  /** The index of the node that received the request. */
  readonly node: number;
  readonly name: string;
  readonly step: AnyOperation;
  readonly key: Key | null;
}

/**
 * `lost`: the node never sees the request. `response lost`: the write is applied, but the client never finds out.
 * `unconfirmed`: the write is applied, but the node can't tell, and responds with 520.
 */
export type Fault = 'lost' | 'response lost' | 'rejected' | 'unconfirmed';

export class FakeCluster {
  readonly urls: string[] = [];
  readonly received: Received[] = [];
  readonly #clocks: FakeClock[] = [];
  readonly #cores: TestCluster;
  /** Picks the fault to inject for a request, or null for none. */
  fault: (received: Received) => Fault | null = () => null;
  /** Called for each request before the response is sent. */
  arrived: (received: Received) => Promise<void> | void = () => {};

  /** The cluster's time, in Unix milliseconds. It stands still unless the test changes it. */
  now = START_TIME;

  constructor(size: number) {
    const nodes = Array.from({ length: size }, (_, index) => `10.0.0.${index + 1}`);
    this.#cores = new TestCluster(nodes, { clock: this });
    this.#cores.connectAll();
  }

  static async start(
    t: ExecutionContext,
    size = 3,
    authenticators: Authenticator | readonly Authenticator[] = new Authenticator(NO_TOKENS),
    horizon = 0,
  ): Promise<FakeCluster> {
    const cluster = new FakeCluster(size);
    for (const [index, node] of [...cluster.#cores.nodes.keys()].entries()) {
      const authenticator =
        authenticators instanceof Authenticator ? authenticators : (authenticators[index] as Authenticator);
      const intercept = (call: Call) => void cluster.#intercept(index, call);
      const { port, service } = await serve(t, {
        authenticator,
        cluster: cluster.#cores,
        node,
        intercept,
        clock: cluster,
      });
      if (horizon > 0) service.run({ type: 'horizon', horizon });
      cluster.#clocks.push(service.clock);
      cluster.urls.push(`http://127.0.0.1:${port}`);
    }
    return cluster;
  }

  /** Waits until a node has some responses of a batch, and lets it send them without the others. */
  async flushBatch(): Promise<void> {
    const clock = await until(() =>
      this.#clocks.find(({ pending }) => pending.some((ms) => ms <= MAX_FLUSH_MS)),
    );
    clock.advance(MAX_FLUSH_MS);
  }

  value(name: string): bigint {
    return this.#settledNode().core.peek(name)?.total ?? 0n;
  }

  /** The number of idempotency keys, sequences and holds that are stored for a counter. */
  rows(name: string): number {
    return [...this.#settledNode().disk.entries.values()].filter(({ counter }) => counter === name).length;
  }

  #settledNode() {
    this.#cores.settle();
    return this.#cores.testNode('10.0.0.1');
  }

  async #intercept(node: number, { request, proceed, respond }: Call): Promise<void> {
    if (request.type !== 'operations') return proceed();
    const { key = null, ...step } = request.operations[0] as BatchedOperation;
    const received = { node, name: request.counter, step, key };
    this.received.push(received);
    const fault = this.fault(received);
    await this.arrived(received);
    if (fault === null) proceed();
    else if (fault === 'rejected') respond({ type: 'unavailable', reason: 'no majority' });
    else if (fault === 'unconfirmed') proceed(() => respond({ type: 'unknown' }));
    else if (fault === 'response lost') proceed(() => {});
  }
}

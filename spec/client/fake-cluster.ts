/** Nodes of one cluster in this process: the real HTTP, the real rules of steps and keys, and one state for all. */
import type { ExecutionContext } from 'ava';
import { NO_TOKENS } from '../../src/auth/access.ts';
import { type Key, type Keys, NO_KEYS, takeKeyed, verdictOn } from '../../src/counter/keys.ts';
import type { Operation } from '../../src/counter/operation.ts';
import { digestOf, NOTHING, type Value } from '../../src/counter/operation.ts';
import { zero } from '../../src/counter/state.ts';
import { Authenticator } from '../../src/http/authenticator.ts';
import type { Outcome } from '../http/harness.ts';
import { serve } from '../http/harness.ts';

export interface Received {
  /** Which node. */
  readonly node: number;
  readonly name: string;
  readonly step: Operation;
  readonly key: Key;
}

/** `lost`: the node never sees the request. `answer lost`: it counts, and the client does not learn it. */
export type Fault = 'lost' | 'answer lost' | 'refused';

interface Counter {
  keys: Keys;
  value: Value;
  slot: number;
}

export class FakeCluster {
  readonly urls: string[] = [];
  readonly asked: Received[] = [];
  readonly #counters = new Map<string, Counter>();
  /** Chooses the fault of a request; null for none. */
  fault: (asked: Received) => Fault | null = () => null;
  /** Is called with each request before it is answered. */
  arrived: (asked: Received) => Promise<void> | void = () => {};

  /** Stops the cluster's clock at this time, in milliseconds since 1970. */
  frozenAt: number | null = null;

  get now(): number {
    return this.frozenAt ?? Date.now();
  }

  static async start(
    t: ExecutionContext,
    size = 3,
    authenticator = new Authenticator(NO_TOKENS),
  ): Promise<FakeCluster> {
    const cluster = new FakeCluster();
    for (let node = 0; node < size; node += 1) {
      const { port } = await serve(t, {
        authenticator,
        clock: cluster,
        step: async (name, step, key, done) => {
          if (key === null) throw new TypeError('the client sent no key');
          const asked = { node, name, step, key };
          cluster.asked.push(asked);
          const fault = cluster.fault(asked);
          await cluster.arrived(asked);
          if (fault === 'refused') done({ type: 'unavailable', reason: 'no majority' });
          if (fault === 'refused' || fault === 'lost') return;
          const outcome = cluster.#apply(asked);
          if (fault === null) done(outcome);
        },
        value: (name, done) => done(cluster.#read(name)),
        consistentValue: (name, _, done) => done(cluster.#read(name)),
      });
      cluster.urls.push(`http://127.0.0.1:${port}`);
    }
    return cluster;
  }

  value(name: string): bigint {
    return this.#counters.get(name)?.value.total ?? 0n;
  }

  #read(name: string): Outcome {
    const { total, ...rest } = this.#counters.get(name)?.value ?? NOTHING;
    const state = { ...zero, total, steps: { ...rest, batches: [], keys: NO_KEYS } };
    return {
      type: 'read',
      vote: { ballot: { round: 1, node: 'a' }, slot: 1, state },
      time: this.now,
      unheard: [],
    };
  }

  #apply({ name, step, key }: Received) {
    const counter = this.#counters.get(name) ?? {
      keys: NO_KEYS,
      value: NOTHING,
      slot: 0,
    };
    this.#counters.set(name, counter);
    const use = { ...key, digest: digestOf(step) };
    if (verdictOn(counter.keys, use) === null) {
      const taken = takeKeyed(counter.keys, counter.value, { ...use, origin: 'a', step }, this.now);
      if (taken === null) throw new TypeError('the counter has no room for a key');
      Object.assign(counter, { keys: taken.keys, value: taken.value, slot: counter.slot + 1 });
    }
    const verdict = verdictOn(counter.keys, use);
    if (verdict === null) throw new TypeError('a step that was taken has a verdict');
    return { type: 'keyed', verdict, slot: counter.slot, use } as const;
  }
}

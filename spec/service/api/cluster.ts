/** `execute` on an in-process cluster, for tests that need real entries and holds. */

import { MAX_RETENTION_MS } from '../../../src/base/limits.ts';
import { held } from '../../../src/counter/holds/hold-groups.ts';
import type { AnyOperation } from '../../../src/counter/operation.ts';
import type { PlaceHold } from '../../../src/counter/ops/hold.ts';
import { latestValue, NOTHING, visibleValue } from '../../../src/counter/value.ts';
import type { LocalView } from '../../../src/service/api/all-or-nothing.ts';
import type { Execute, Part, Request, Result } from '../../../src/service/api/execute.ts';
import { holdKey, type KeyName, plainKey, withKey } from '../../../src/service/api/keys.ts';
import type { CounterCore } from '../../../src/service/counter-core.ts';
import { type Intercept, TestService, type TestServiceOptions } from '../../app/node/test-service.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';

export const REASONS = { addressOf: String, doubts: () => '', rejection: () => null };
const UNBOUNDED = { min: null, max: null, limits: [], expiry: null } as const;

export class ApiCluster {
  readonly cluster: TestCluster;

  constructor(cluster = TestCluster.led()) {
    this.cluster = cluster;
  }

  /** The service of the node's current run. Time passes only during `run`, or when the test ticks. */
  serviceAt(node: string, options: TestServiceOptions = {}): TestService {
    return new TestService({ cluster: this.cluster, node, ticksManually: true, ...options });
  }

  executeAt(node: string): Execute {
    return this.serviceAt(node).execute;
  }

  /** Runs the cluster until `request` has its result. By default, node a executes it. */
  run<R extends Request>(request: R, execute?: Execute): Result<R['type']> {
    return this.serviceAt('a').run(request, execute);
  }

  /** Each counter as `value+held`. */
  counters(...names: readonly string[]): string[] {
    return names.map((counter) => {
      const read = this.run({ type: 'linearizable read', counter, all: false });
      if (read.type !== 'read') throw new Error(`cannot read ${counter}`);
      const { total, holds } = visibleValue(read.state, read.time);
      return `${total}+${held(holds, 'up') + held(holds, 'down')}`;
    });
  }
}

export function viewOf(core: CounterCore, clock: { readonly time: number }): LocalView {
  return {
    peek: (counter) => latestValue(core.peek(counter) ?? NOTHING, clock.time),
  };
}

type Fault = 'request lost' | 'reply lost' | 'unavailable';

/** A coordinator on node b whose operations suffer `faults`, which are keyed by operation type and counter. It sends all parts at once. */
export function faulty(api: ApiCluster, faults: Readonly<Record<string, Fault>>): Execute {
  const intercept: Intercept = ({ request, proceed, respond }) => {
    const fault =
      request.type === 'operations' ? faults[`${request.operations[0]?.type} ${request.counter}`] : undefined;
    if (fault === 'unavailable') respond({ type: 'unavailable', reason: 'overloaded' });
    else if (fault === 'request lost') respond({ type: 'unknown' });
    else proceed(fault === undefined ? respond : () => respond({ type: 'unknown' }));
  };
  return api.serviceAt('b', { intercept, peek: () => null }).execute;
}

export function part(name: string, amount: bigint, bounds: Partial<Part> = {}): Part {
  return { name, amount, ...UNBOUNDED, ...bounds };
}

export function all(key: string, ...parts: Part[]) {
  return { type: 'all or nothing', parts, key: keyOf(key), holdTtl: null } as const;
}

export function keyOf(text: string): KeyName {
  return plainKey(text, MAX_RETENTION_MS);
}

export function keyed(counter: string, operation: AnyOperation, key: KeyName) {
  return { type: 'operations', counter, operations: [withKey(operation, key)] } as const;
}

export function onHold(counter: string, id: string, operation: AnyOperation) {
  return keyed(counter, operation, holdKey(id, MAX_RETENTION_MS));
}

export function place(amount: bigint, max: bigint | null = null): PlaceHold {
  return { type: 'hold', amount, ttl: 60_000, scope: 'single', ...UNBOUNDED, max };
}

export const COMMIT = { type: 'commit-hold', amount: null, force: false } as const;
export const VOID = { type: 'void-hold', isAbort: false } as const;
export const EXTEND = { type: 'extend-hold', ttl: 600_000 } as const;

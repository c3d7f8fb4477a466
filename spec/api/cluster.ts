/** `execute` on an in-process cluster, for tests that need real entries and holds. */
import { allOrNothing, type LocalView } from '../../src/api/all-or-nothing.ts';
import type { Execute, Part, Request, Result } from '../../src/api/execute.ts';
import { holdKey, type KeyName, plainKey, withKey } from '../../src/api/keys.ts';
import { held } from '../../src/counter/hold-groups.ts';
import type { AnyOperation } from '../../src/counter/operation.ts';
import type { PlaceHold } from '../../src/counter/ops/hold.ts';
import { latestValue, NOTHING, valueAt } from '../../src/counter/value.ts';
import { MAX_RETENTION_MS } from '../../src/limits.ts';
import type { Core } from '../../src/node/core.ts';
import { submit } from '../../src/node/service.ts';
import { TestCluster } from '../engine/test-cluster.ts';

export const REASONS = { addressOf: String, doubts: () => '', rejection: () => null };
const UNBOUNDED = { min: null, max: null, limits: [], expiry: null } as const;

export class ApiCluster {
  readonly cluster: TestCluster;

  constructor(cluster = TestCluster.led()) {
    this.cluster = cluster;
  }

  /** Requests make progress only during `run`. */
  executeAt(node: string): Execute {
    const execute: Execute = (request, done) => {
      const respond = done as (result: Result) => void;
      if (request.type === 'export' || request.type === 'horizon')
        throw new TypeError('backups are not supported');
      if (request.type === 'all or nothing') allOrNothing(execute, request, respond, this.viewAt(node));
      else submit(this.cluster.testNode(node).core, request, REASONS, respond);
    };
    return execute;
  }

  viewAt(node: string): LocalView {
    const testNode = this.cluster.testNode(node);
    return viewOf(testNode.core, testNode);
  }

  /** Runs the cluster until `request` has its result. */
  run<R extends Request>(request: R, execute = this.executeAt('a')): Result<R['type']> {
    const results: Result<R['type']>[] = [];
    execute(request, (result) => results.push(result));
    this.cluster.quiet();
    for (let ticks = 0; results.length === 0 && ticks < 1_000; ticks += 1) this.cluster.tick(1);
    if (results.length !== 1) throw new Error(`expected one result, got ${results.length}`);
    return results[0] as Result<R['type']>;
  }

  /** Each counter as `value+held`. */
  counters(...names: readonly string[]): string[] {
    return names.map((counter) => {
      const read = this.run({ type: 'linearizable read', counter, all: false });
      if (read.type !== 'read') throw new Error(`cannot read ${counter}`);
      const { total, holds } = valueAt(read.vote?.state ?? NOTHING, read.time);
      return `${total}+${held(holds, 'up') + held(holds, 'down')}`;
    });
  }
}

export function viewOf(core: Core, clock: { readonly time: number }): LocalView {
  return {
    get clusterVersion() {
      return core.version;
    },
    peek: (counter) => latestValue(core.peek(counter) ?? NOTHING, clock.time),
  };
}

type Fault = 'request lost' | 'reply lost' | 'unavailable';

/** A coordinator on node b whose operations suffer `faults`, which are keyed by operation type and counter. It sends all parts at once. */
export function faulty(api: ApiCluster, faults: Readonly<Record<string, Fault>>): Execute {
  const execute = api.executeAt('b');
  const lossy: Execute = (request, done) => {
    const respond = done as (result: Result) => void;
    if (request.type === 'all or nothing')
      return allOrNothing(lossy, request, respond, { ...api.viewAt('b'), peek: () => null });
    const fault =
      request.type === 'operations' ? faults[`${request.operations[0]?.type} ${request.counter}`] : undefined;
    if (fault === 'unavailable') respond({ type: 'unavailable', reason: 'overloaded' });
    else if (fault === 'request lost') respond({ type: 'unknown' });
    else execute(request, fault === undefined ? done : () => respond({ type: 'unknown' }));
  };
  return lossy;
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

/**
 * The fixture for everything above `execute`: the real `Service`, on a core of a `TestCluster`. Its store is in memory, and its
 * clock moves only when the test calls `service.clock.advance`, so a busy machine can't make a request time out.
 */

import type { ServedNode } from '../../../src/app/node/served-node.ts';
import { type Perform, Service } from '../../../src/app/node/service.ts';
import { DEFAULT_MAX_ENTRIES, MAX_RETENTION_MS } from '../../../src/base/limits.ts';
import type { Log } from '../../../src/base/observe/log.ts';
import { Reachability, readinessOf, reportOf } from '../../../src/consensus/membership/report.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import type { Operation } from '../../../src/counter/operation.ts';
import type { Value } from '../../../src/counter/value.ts';
import type { BackupRequest, CounterRequest, Request, Result } from '../../../src/service/api/execute.ts';
import type { Api, NodeService } from '../../../src/service/api/service.ts';
import type { PolicyMetrics } from '../../../src/service/statistics/policy-metrics.ts';
import { operationsText } from '../../../src/service/trace/events.ts';
import { TestCluster } from '../../consensus/engine/test-cluster.ts';
import { FakeClock, START_TIME } from '../../fake-clock.ts';

const MAX_TICKS_PER_REQUEST = 1_000;

/** A request on its way to the core. An all-or-nothing request appears as the operations that its coordinator sends. */
export interface Call {
  readonly request: CounterRequest | BackupRequest;
  /** Empty if the request covers all counters. */
  readonly counter: string;
  /** Runs the request. Its result goes to `done`, which defaults to `respond`. */
  proceed(done?: (result: Result) => void): void;
  /** Gives the client this result. */
  respond(result: Result): void;
}

/** Decides what happens to each request. One that is neither run nor responded to stays in flight. */
export type Intercept = (call: Call) => void;

/** A member of `NodeService` replaces the real one, to report a state that would take a network or a huge store. */
export interface TestServiceOptions extends Partial<Omit<NodeService, 'clock'>> {
  readonly intercept?: Intercept;
  readonly policyMetrics?: PolicyMetrics;
  /** Defaults to a new cluster whose only node is 10.0.0.1. */
  readonly cluster?: TestCluster;
  readonly node?: NodeId;
  readonly maxKeys?: number;
  /** Receives the events that the service logs, such as the audit trail of writes. */
  readonly serviceLog?: Log;
  /** The time of the default cluster, in Unix milliseconds. By default it stands still, so that no TTL runs down. */
  readonly clock?: { now: number };
  /** By default, the cluster ticks while a request waits for it. With this, only the test makes it tick. */
  readonly ticksManually?: boolean;
}

export class TestService extends Service<ServedNode> {
  declare readonly clock: FakeClock;
  readonly cluster: TestCluster;
  /** The requests so far, in order, including those that were intercepted. */
  readonly calls: string[];
  readonly #intercept: Intercept;
  readonly #ticksManually: boolean;
  #inFlight = 0;
  #isScheduled = false;

  constructor(options: TestServiceOptions = {}) {
    const {
      intercept = (call: Call) => call.proceed(),
      node = '10.0.0.1',
      clock = { now: START_TIME },
      cluster = new TestCluster([node], { clock }),
      ticksManually = false,
      maxKeys = DEFAULT_MAX_ENTRIES,
      serviceLog = () => {},
      ...replaced
    } = options;
    const calls: string[] = [];
    const settings = { keyRetention: MAX_RETENTION_MS, maxKeys };
    const fakeClock = new FakeClock(clock);
    super(servedNode(cluster, node, fakeClock, calls), {
      clock: fakeClock,
      settings,
      store: cluster.testNode(node).store,
      log: serviceLog,
      policyMetrics: replaced.policyMetrics,
      intercept: (perform) => (request, respond) => this.#perform(perform, request, respond),
    });
    this.cluster = cluster;
    this.calls = calls;
    this.#intercept = intercept;
    this.#ticksManually = ticksManually;
    Object.defineProperties(this, Object.getOwnPropertyDescriptors(replaced));
  }

  /** Runs a request to completion before it returns, such as one that prepares a test. */
  run<R extends Request>(request: R, execute = this.execute): Result<R['type']> {
    const results: Result<R['type']>[] = [];
    execute(request, (result) => results.push(result));
    this.cluster.quiet();
    for (let ticks = 0; results.length === 0 && ticks < MAX_TICKS_PER_REQUEST; ticks += 1)
      this.cluster.tick(1);
    if (results.length !== 1) throw new Error(`expected one result, got ${results.length}`);
    return results[0] as Result<R['type']>;
  }

  override moveLeader(node: string | null) {
    const result = super.moveLeader(node);
    this.cluster.quiet();
    this.cluster.tick(1);
    return result;
  }

  override async openFeed() {
    this.#inFlight += 1;
    this.#schedule();
    return super.openFeed().finally(() => {
      this.#inFlight -= 1;
    });
  }

  #perform<R extends Call['request']>(perform: Perform<R>, request: R, respond: Call['respond']): void {
    const proceed = (done = respond) => {
      this.#inFlight += 1;
      this.#schedule();
      perform(request, (result) => {
        this.#inFlight -= 1;
        done(result);
      });
    };
    this.calls.push(describe(request));
    const asked: Call['request'] = request;
    this.#intercept({ request, counter: 'counter' in asked ? asked.counter : '', proceed, respond });
  }

  /** As in production, the core runs after the current turn of the event loop, and batches the requests of that turn. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.cluster.quiet();
      if (this.#inFlight === 0 || this.#ticksManually) return;
      this.cluster.tick(1);
      this.#schedule();
    });
  }
}

export function apiOf(service: TestService): Api {
  return { service, execute: service.execute };
}

/** The value of a counter without a TTL or limit windows. */
export function plain(total: bigint): Value {
  return { total, exists: true, ttl: null, meters: [], holds: null };
}

/** Responds with the result that `choose` returns, or runs the request if that is null. */
export function responding(choose: (call: Call) => Result | null): Intercept {
  return (call) => {
    const result = choose(call);
    if (result === null) call.proceed();
    else call.respond(result);
  };
}

/** Keeps each write in flight until the test releases it. */
export function delayedWrites() {
  const waiting: Call[] = [];
  let count = 0;
  let changed = () => {};
  const intercept: Intercept = (call) => {
    if (call.request.type !== 'sum' && call.request.type !== 'operations') return call.proceed();
    waiting.push(call);
    count += 1;
    changed();
  };
  return {
    intercept,
    /** Resolves once `wanted` writes have arrived in all. */
    arrived: (wanted: number) =>
      new Promise<void>((resolve) => {
        changed = () => {
          if (count >= wanted) resolve();
        };
        changed();
      }),
    /** Runs the oldest write that is still waiting. */
    release: () => waiting.shift()?.proceed(),
  };
}

const HEALTHY_LINKS = {
  rejectionOf: () => null,
  lookupErrorOf: () => null,
  mesh: { relayOf: () => undefined, isToBlame: () => false },
};

/** Takes the place of `ClusterNode`, which needs sockets. spec/consensus/membership tests that one. */
function servedNode(cluster: TestCluster, id: NodeId, clock: FakeClock, calls: string[]): ServedNode {
  const { core, clock: clusterClock } = cluster.testNode(id);
  const reachability = new Reachability(clock);
  return {
    id,
    core,
    clusterClock,
    failure: null,
    admission: { rejection: null, claims: { claimant: null } },
    links: { requestPeer: async () => null },
    admissionWarnings: '',
    isConnecting: false,
    reportOverload: () => 'cluster',
    bootstrap: {
      inactiveReason: null,
      async configure({ addresses }) {
        calls.push(`configure ${addresses.join(' ')}`);
        return { type: 'configured', self: id, changed: true };
      },
    },
    get membership() {
      return core.members.membership;
    },
    get readiness() {
      return readinessOf(core, '');
    },
    get report() {
      return reportOf(core.members.membership, core, reachability, HEALTHY_LINKS);
    },
    addressOf: (node) => node,
    tick: () => cluster.tick(1),
    announceStop() {},
  };
}

function describe(request: Call['request']): string {
  switch (request.type) {
    case 'sum':
      return `increment ${request.counter} ${request.amount}`;
    case 'operations': {
      const { counter } = request;
      const operations = request.operations.map(({ key: _, ...operation }) => operation as Operation);
      const key = request.operations[0]?.key ?? null;
      const text = `${operations.length === 1 ? 'step' : 'transact'} ${counter} ${operationsText(operations)}`;
      return key === null ? text : `${text} ${key.id}/${key.sequence?.number ?? 0}`;
    }
    case 'local read':
      return `value ${request.counter}`;
    case 'linearizable read':
      return `consistentValue ${request.counter}${request.all ? ' all' : ''}`;
    case 'entries':
      return `${request.namespace}s ${request.counter}`;
    case 'export':
      return request.isLocal ? 'export local' : 'export';
    case 'finalize':
      return 'finalize';
    case 'report':
      return `report ${request.prefix}${request.all ? ' all' : ''}`;
    case 'horizon':
      return `horizon ${request.horizon}`;
  }
}

import { type Address, type NodeChange, viewOf } from '../cluster/configuration.ts';
import { NodeEnvironment, type NodeEnvironmentOptions } from '../cluster/environment.ts';
import type { Instance } from '../cluster/instance.ts';
import type { Membership, PeerMemory } from '../cluster/membership.ts';
import type { PeerMessage, Transport } from '../cluster/messages.ts';
import type { CounterInput } from '../counter/counter.ts';
import type { BatchedOperation } from '../counter/keys.ts';
import { type Operation, setsExpiry } from '../counter/operation.ts';
import { GET } from '../counter/ops/get.ts';
import { dependsOnTime } from '../counter/state.ts';
import { Cache } from '../engine/cache.ts';
import { Engine, type Schedule } from '../engine/engine.ts';
import type { GroupCommitOptions } from '../engine/group-commit.ts';
import { Overload } from '../engine/overload.ts';
import { type CoreReply, type Done, Requests } from '../engine/requests.ts';
import { Resubmission } from '../engine/resubmission.ts';
import { Values } from '../engine/values.ts';
import { MAX_CACHED_COUNTERS, OPERATIONS_PER_BATCH } from '../limits.ts';
import { type LocalNode, Members } from '../membership/members.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';
import { withReadErrors } from '../store/store.ts';
import { CatchUp, type Freshness } from '../sync/catch-up.ts';
import { PageReader, type PageReply } from '../sync/page-reader.ts';
import type { TraceRecorder } from '../trace/recorder.ts';

export interface CoreOptions
  extends Pick<GroupCommitOptions, 'store' | 'delay' | 'flushGroup'>,
    Omit<NodeEnvironmentOptions, 'incarnation' | 'hasConcurrentRequests' | 'isTraced' | 'view'> {
  readonly membership: Membership;
  readonly transport: Transport;
  readonly schedule: Schedule;
  /** In ticks. */
  readonly readTimeout: number;
  /** Called when the store fails. From then on this node doesn't vote, and serves only local reads from memory. */
  readonly failed: (error: Error) => void;
  /** Called when this node enters a new epoch or learns more about the members. */
  readonly entered?: (membership: Membership) => void;
  /** Called when this node has been removed from the cluster and is no longer needed. */
  readonly left?: () => void;
  readonly hotCounters?: number;
  readonly inputsPerTurn?: number;
  readonly pageSize?: number;
  readonly tracing?: TraceRecorder | undefined;
}

const NO_TIME: CoreReply = { type: 'no time' };

/**
 * The deterministic part of a node (docs/how-it-works.md, "The loop"). It routes requests, messages and ticks to the
 * engine, the membership and the sync protocols. The server and the simulator both run it, each with its own store,
 * transport and clock.
 */
export class Core implements LocalNode {
  readonly #options: CoreOptions;
  readonly #environment: NodeEnvironment;
  readonly #cache: Cache;
  readonly #engine: Engine;
  readonly #overload: Overload;
  readonly #members: Members;
  readonly #catchUp: CatchUp;
  readonly #resubmission: Resubmission;
  readonly #values: Values;
  readonly #pages: PageReader;
  readonly #requests = new Requests();
  /** Messages that arrived while a newer configuration was being persisted. */
  #deferred: { readonly from: NodeId; readonly messages: readonly PeerMessage[] }[] = [];

  constructor(options: CoreOptions) {
    const { membership } = options;
    const store = withReadErrors(options.store);
    this.#options = options;
    this.#environment = new NodeEnvironment({
      ...options,
      view: viewOf(membership.self, membership.configuration, membership.stores, membership.drained),
      incarnation: store.incarnation,
      isTraced: options.tracing !== undefined,
      hasConcurrentRequests: () => this.#requests.hasConcurrent,
    });
    const isBehindCursor = (counter: string) => this.#members.isBehindCursor(counter);
    this.#cache = new Cache(
      store,
      this.#environment,
      isBehindCursor,
      options.hotCounters ?? MAX_CACHED_COUNTERS,
    );
    this.#engine = new Engine({
      ...options,
      store,
      environment: this.#environment,
      cache: this.#cache,
      requests: this.#requests,
      failed: (error) => {
        this.#pages.interrupt(error);
        options.failed(error);
      },
    });
    const engine = this.#engine;
    const isCaughtUp = () => this.#members.isCaughtUp;
    const read = (counter: string, done: Done) => this.read(counter, false, done);
    this.#overload = new Overload(engine);
    this.#members = new Members({
      ...options,
      engine,
      entered: (isNewEpoch) => this.#entered(isNewEpoch),
      left: () => options.left?.(),
    });
    this.#catchUp = new CatchUp({
      engine,
      isCaughtUp,
      peers: membership.peers,
      isNew: membership.cursor !== null && Object.keys(membership.peers).length === 0,
      remember: (peers, when) => this.#members.rememberPeers(peers, when),
    });
    this.#values = new Values(engine, options.clock, read);
    this.#pages = new PageReader({
      ...options,
      engine,
      isCaughtUp,
      read,
      readState: (counter, done) =>
        this.#readRound(counter, false, this.#environment.now + options.readTimeout, done),
    });
    this.#resubmission = new Resubmission(engine);
    options.tracing?.entered(this.#environment);
  }

  /**
   * The last sequence number given to a batch or a read round. A later core in the same incarnation must not reuse
   * it.
   */
  get lastSequence(): number {
    return this.#environment.lastSequence;
  }

  get alive(): ReadonlySet<NodeId> {
    return this.#environment.alive;
  }

  /** Whether this node is a voter with links to a majority of the voters. */
  get hasMajority(): boolean {
    const { isVoter, alive, nodes } = this.#environment;
    return isVoter && alive.size >= majority(nodes.length);
  }

  get freshness(): Freshness {
    return this.#catchUp.freshness;
  }

  instanceOf(node: NodeId): PeerMemory | null {
    return this.#catchUp.instanceOf(node);
  }

  get members(): LocalNode['members'] {
    return this.#members;
  }

  /** Proposes a membership change to the voters. `entered` reports the result. */
  propose(change: NodeChange): void {
    this.#members.propose(change);
    this.#engine.schedule();
  }

  get cache(): Pick<Cache, 'size' | 'led' | 'chosen' | 'page'> {
    return this.#cache;
  }

  increment(counter: string, amount: bigint, done: Done): void {
    this.#request(counter, this.#writeRejection(counter), done, (request) => ({
      type: 'increment',
      request,
      amount,
    }));
  }

  apply(counter: string, operation: BatchedOperation, done: Done): void {
    const rejection = this.#lacksTime(counter, [operation]) ? NO_TIME : this.#writeRejection(counter);
    this.#request(counter, rejection, done, (request) => ({ type: 'operation', request, operation }));
  }

  /**
   * Applies `operations` in order and atomically: they are admitted, batched and timed out as a unit. `done` gets one reply
   * per operation, all of the same type. Throws a RangeError unless there are 1 to OPERATIONS_PER_BATCH operations.
   */
  transact(
    counter: string,
    operations: readonly Operation[],
    done: (replies: readonly CoreReply[]) => void,
  ): void {
    if (operations.length === 0 || operations.length > OPERATIONS_PER_BATCH)
      throw new RangeError(
        `a transaction needs 1 to ${OPERATIONS_PER_BATCH} operations, not ${operations.length}`,
      );
    const rejection = this.#lacksTime(counter, operations)
      ? NO_TIME
      : this.#writeRejection(counter, operations.length);
    if (rejection !== null) {
      done(operations.map(() => rejection));
      return;
    }
    const replies = new Array<CoreReply>(operations.length);
    let missing = operations.length;
    const requests = operations.map((operation, at) => {
      const request = this.#requests.add((reply) => {
        replies[at] = reply;
        missing -= 1;
        if (missing === 0) done(replies);
      });
      return { request, operation };
    });
    this.#enqueue(counter, { type: 'transaction', requests });
  }

  read(counter: string, all: boolean, done: Done): void {
    this.#readExpiring(counter, all, this.#environment.now + this.#options.readTimeout, done);
  }

  /** Reads up to `limit` counters that sort after `after`, each with the same guarantees as `read`. */
  readPage(after: string | null, limit: number, done: (reply: PageReply) => void): void {
    const rejection = this.#rejection();
    if (rejection === null) this.#pages.read(after, limit, done);
    else done(rejection);
  }

  value(counter: string, done: Done): void {
    this.#values.read(counter, done);
  }

  receive(from: NodeId, messages: readonly PeerMessage[]): void {
    if (this.#engine.failure !== null) return;
    if (this.#members.isClosing) {
      this.#deferred.push({ from, messages });
      return;
    }
    const { isInboxFull } = this.#overload;
    this.#engine.attempt(() => {
      for (const message of messages) {
        if (message.type === 'counter') {
          if (isInboxFull || this.#overload.drops(message.counter, message.message)) continue;
          const input = { type: 'message', from, message: message.message } as const;
          this.#engine.put(this.#engine.load(message.counter), input);
        } else if (message.type === 'changes' || message.type === 'changed')
          this.#catchUp.receive(from, message);
        else if (message.type === 'readPage' || message.type === 'readPageReply')
          this.#pages.receive(from, message);
        else {
          this.#members.receive(from, message);
          if (!this.#members.isClosing) continue;
          // The rest of the frame belongs to the next epoch.
          this.#deferred.push({ from, messages: messages.slice(messages.indexOf(message) + 1) });
          break;
        }
      }
    });
    this.#engine.schedule();
  }

  /** `initialAddress` is the address under which `node` first joined. */
  linkUp(node: NodeId, instance: Instance, initialAddress: Address): void {
    this.#options.tracing?.link('link up', node);
    this.#environment.linkUp(node);
    this.#members.linkUp(node, initialAddress);
    this.#catchUp.linkUp(node, instance);
    this.#livenessChanged();
  }

  linkDown(node: NodeId): void {
    this.#options.tracing?.link('link down', node);
    const hadMajority = this.hasMajority;
    this.#environment.linkDown(node);
    this.#engine.attempt(() => {
      this.#catchUp.linkDown(node, hadMajority);
      this.#members.linkDown();
    });
    this.#livenessChanged();
  }

  /** Resubmits the commands that were dropped while the clock was not synchronized. */
  clockSynchronized(): void {
    this.#livenessChanged();
  }

  /** Advances the logical clock that drives all timeouts. Call this every TICK_MS. */
  tick(): void {
    if (this.#engine.failure !== null) return;
    this.#environment.now += 1;
    this.#engine.wake();
    this.#engine.attempt(() => {
      this.#members.tick();
      this.#resubmission.tick();
      this.#catchUp.tick();
      this.#pages.tick();
    });
    this.#engine.groupCommit.tick(this.#environment.now);
    this.#engine.finish();
  }

  /** Flushes everything, and calls `done` once it is durable or the store has failed. */
  settle(done: () => void): void {
    const { groupCommit } = this.#engine;
    while (this.#engine.backlog > 0 && this.#engine.failure === null) this.#engine.run();
    groupCommit.flushAllNow();
    this.#engine.finish();
    groupCommit.whenIdle(done);
  }

  /**
   * A linearizable read of a counter that may have a TTL (docs/protocol.md, "Time").
   *
   * A read round can't conclude that a counter has expired: a renewal that was applied in time may still be in flight, and
   * the next proposer's clock may be slightly behind. So the first read that finds it expired commits the expiry, and
   * reads again if the proposer finds the counter alive. A read on a node whose clock is not synchronized does the same.
   */
  #readExpiring(counter: string, all: boolean, deadline: number, done: Done): void {
    this.#readRound(counter, all, deadline, (reply) => {
      if (reply.type !== 'read' || !dependsOnTime(reply.vote?.state)) return done(reply);
      const { from = 0, ends = Infinity } = reply.vote?.state.ops?.period ?? {};
      // The TTL may have been set after the round began.
      if (reply.isSynchronized && reply.time < ends)
        return done({ ...reply, time: Math.max(reply.time, from) });
      // Like any operation, a get removes an expired value from the state.
      this.apply(counter, GET, (checked) => {
        const isGone = checked.type === 'applied' && !checked.result.value.exists;
        if (isGone && ends !== Infinity) done({ ...reply, time: ends });
        else if (checked.type === 'no time') done(checked);
        else if (this.#environment.now < deadline) this.#readExpiring(counter, all, deadline, done);
        else done({ type: 'no majority', unresponsive: [], began: null });
      });
    });
  }

  #readRound(counter: string, all: boolean, deadline: number, done: Done): void {
    this.#request(counter, this.#rejection(), done, (request) => ({ type: 'read', request, all, deadline }));
  }

  #request(
    counter: string,
    rejection: CoreReply | null,
    done: Done,
    input: (request: number) => CounterInput,
  ): void {
    if (rejection !== null) {
      done(rejection);
      return;
    }
    this.#enqueue(counter, input(this.#requests.add(done)));
  }

  #enqueue(counter: string, input: CounterInput): void {
    this.#engine.attempt(() => this.#engine.put(this.#engine.load(counter), input));
    this.#engine.schedule();
  }

  /** Whether `operations` need the time and the clock has failed. During a short outage they wait for it instead. */
  #lacksTime(counter: string, operations: readonly Operation[]): boolean {
    if (!this.#options.clock.hasFailed) return false;
    const chosen = this.#engine.attempt(() => this.#cache.chosen(counter));
    return operations.some(setsExpiry) || dependsOnTime(chosen?.state);
  }

  /** Why this node can't accept requests now, or null if it can. */
  #rejection(requests = 1): Extract<CoreReply, { type: 'failed' | 'overloaded' | 'removed' }> | null {
    if (this.#engine.failure !== null) return { type: 'failed', error: this.#engine.failure };
    if (!this.#requests.admits(requests)) return { type: 'overloaded' };
    if (this.#environment.isVoter) return null;
    const { voters } = this.#members.membership.configuration;
    return { type: 'removed', voters: voters.map(({ address }) => address) };
  }

  /** Unlike a read, a write can outlive its request, so it is also subject to load shedding. */
  #writeRejection(counter: string, requests = 1): CoreReply | null {
    return this.#rejection(requests) ?? (this.#overload.rejects(counter) ? { type: 'overloaded' } : null);
  }

  #entered(isNewEpoch: boolean): void {
    this.#options.entered?.(this.#members.membership);
    this.#options.tracing?.entered(this.#environment);
    if (isNewEpoch) this.#engine.enterEpoch();
    this.#livenessChanged();
    for (const { from, messages } of this.#deferred.splice(0)) this.receive(from, messages);
  }

  #livenessChanged(): void {
    if (this.#engine.failure !== null) return;
    for (const entry of this.#cache.busy()) this.#engine.put(entry, { type: 'liveness' });
    this.#resubmission.livenessChanged();
    this.#engine.schedule();
  }

  /** Stops immediately, without sending or writing anything else. Requests in flight fail with `error`. */
  abandon(error: Error): void {
    this.#engine.abandon(error);
    this.#pages.interrupt(error);
  }
}

import { type Address, type NodeChange, viewOf } from '../cluster/configuration.ts';
import { NodeEnvironment, type NodeEnvironmentOptions } from '../cluster/environment.ts';
import type { Instance } from '../cluster/instance.ts';
import type { Membership, PeerMemory } from '../cluster/membership.ts';
import type { CounterInput } from '../counter/counter.ts';
import type { Key } from '../counter/keys.ts';
import { type Operation, setsExpiry } from '../counter/operation.ts';
import { dependsOnTime } from '../counter/state.ts';
import { Counters } from '../engine/cache.ts';
import { Turns } from '../engine/engine.ts';
import { readExpiring } from '../engine/expiring-read.ts';
import type { FlushesOptions } from '../engine/group-commit.ts';
import { Overload } from '../engine/overload.ts';
import type { NamedRegister, PeerMessage, Schedule, Store, Transport } from '../engine/ports.ts';
import { type Done, type LoopReply, Requests } from '../engine/requests.ts';
import { Resubmission } from '../engine/resubmission.ts';
import { readable } from '../engine/store-errors.ts';
import { Values } from '../engine/values.ts';
import { HOT_COUNTERS, NOTIFY_INTERVAL, OPERATIONS_PER_BATCH } from '../limits.ts';
import { Members } from '../membership/members.ts';
import type { NodeName } from '../paxos/ballot.ts';
import { majority } from '../paxos/environment.ts';
import { CatchUp, type Freshness } from '../sync/catch-up.ts';
import { PageReader, type PageReply } from '../sync/page-reader.ts';
import type { Tracing } from '../trace/recorder.ts';

export interface LoopOptions
  extends Pick<FlushesOptions, 'store' | 'delay' | 'flushGroup'>,
    Omit<NodeEnvironmentOptions, 'incarnation' | 'inCompany' | 'isTraced' | 'view'> {
  readonly membership: Membership;
  readonly transport: Transport;
  readonly schedule: Schedule;
  /** Ticks. */
  readonly readTimeout: number;
  /** The store has failed. This node votes no more, and answers only `value`, from memory. */
  readonly failed: (error: Error) => void;
  /** The nodes of the cluster have changed, or more is known of them. */
  readonly entered?: (membership: Membership) => void;
  /** This node was removed from the cluster, and nothing of it is left to count. */
  readonly left?: () => void;
  readonly hotCounters?: number;
  readonly inputsPerTurn?: number;
  readonly pageSize?: number;
  readonly tracing?: Tracing | undefined;
}

const NO_TIME: LoopReply = { type: 'no time' };

/**
 * All counters of a node, and what keeps them in step with the other nodes (docs/how-it-works.md, "The loop").
 * `turns.ts` has the loop itself.
 */
export class Loop {
  readonly #options: LoopOptions;
  readonly #environment: NodeEnvironment;
  readonly #store: Store;
  readonly #counters: Counters;
  readonly #turns: Turns;
  readonly #overload: Overload;
  readonly #members: Members;
  readonly #catchUp: CatchUp;
  readonly #resubmission: Resubmission;
  readonly #values: Values;
  readonly #pages: PageReader;
  readonly #requests = new Requests();
  /** Messages that came while a later configuration was being stored. */
  #deferred: { readonly from: NodeName; readonly messages: readonly PeerMessage[] }[] = [];

  constructor(options: LoopOptions) {
    const { membership } = options;
    const store = readable(options.store);
    this.#options = options;
    this.#store = store;
    this.#environment = new NodeEnvironment({
      ...options,
      view: viewOf(membership.self, membership.configuration, membership.stores, membership.drained),
      incarnation: store.incarnation,
      isTraced: options.tracing !== undefined,
      inCompany: () => this.#requests.areMany,
    });
    const isSwept = (counter: string) => this.#members.isSwept(counter);
    this.#counters = new Counters(store, this.#environment, isSwept, options.hotCounters ?? HOT_COUNTERS);
    this.#turns = new Turns({
      ...options,
      store,
      environment: this.#environment,
      counters: this.#counters,
      requests: this.#requests,
      failed: (error) => {
        this.#pages.interrupt(error);
        options.failed(error);
      },
    });
    this.#overload = new Overload(this.#environment, this.#counters, this.#turns);
    const { flushes } = this.#turns;
    const shared = {
      store,
      environment: this.#environment,
      turns: this.#turns,
      send: (to: NodeName, message: PeerMessage) => this.#turns.send(to, message),
      whenDurable: (run: () => void) => flushes.after(() => this.#turns.attempt(run)),
      isWhole: () => this.#members.isWhole,
      isInUse: () => this.#environment.now - this.#turns.steppedAt <= NOTIFY_INTERVAL,
      read: (counter: string, done: Done) => this.read(counter, false, done),
    };
    this.#members = new Members({
      ...shared,
      membership,
      remember: (changed, when) => flushes.remember(changed, when),
      entered: (isNewEpoch) => this.#entered(isNewEpoch),
      hasPending: () =>
        store.allPending(null, 1).length > 0 ||
        this.#counters.all().some(({ counter }) => counter.isCounting),
      left: () => options.left?.(),
      pageSize: options.pageSize,
      load: (counter) => this.#counters.load(counter),
      unknownBetween: (after, until, limit) => this.#counters.unknownBetween(after, until, limit),
      isTransferred: (counter) => this.#counters.isTransferred(counter),
      inMemory: (counter) => this.#counters.peek(counter)?.counter.register ?? null,
      transfer: (counter) => this.#turns.put(this.#turns.load(counter), { type: 'transfer' }),
      afterFlush: (run) => flushes.afterNext(() => this.#turns.attempt(run)),
      adopt: (registers, done) => this.#counters.adopt(registers, flushes, () => this.#turns.attempt(done)),
    });
    this.#catchUp = new CatchUp({
      ...shared,
      peers: membership.peers,
      isNew: membership.cursor !== null && Object.keys(membership.peers).length === 0,
      remember: (peers, when) => this.#members.rememberPeers(peers, when),
      hurry: () => flushes.hurryAll(),
      doubt: () => this.#counters.doubtAll(),
      notice: (from, counter, { ballot, slot }) => {
        const message = { type: 'chosen', ballot, slot } as const;
        this.#turns.put(this.#counters.get(counter), { type: 'message', from, message });
      },
      chosen: (counter) => this.#counters.chosen(counter),
    });
    this.#values = new Values({
      ...shared,
      clock: options.clock,
      counters: this.#counters,
      tracing: options.tracing,
    });
    this.#pages = new PageReader({
      ...options,
      ...shared,
      readState: (counter, done) =>
        this.#readRound(counter, false, this.#environment.now + options.readTimeout, done),
      load: (counter) => this.#counters.peek(counter)?.durable ?? store.load(counter),
      later: (run) => {
        this.#turns.schedule();
        options.schedule(() => this.#turns.attempt(run));
      },
    });
    this.#resubmission = new Resubmission(store, this.#environment, (counter) => this.#turns.load(counter));
    options.tracing?.entered(this.#environment);
  }

  /** The last number of a batch or a read round. No later loop of this incarnation may use it again. */
  get lastSequence(): number {
    return this.#environment.lastSequence;
  }

  get alive(): ReadonlySet<NodeName> {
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

  instanceOf(node: NodeName): PeerMemory | null {
    return this.#catchUp.instanceOf(node);
  }

  get members(): Pick<Members, 'membership' | 'carriedOver' | 'isWhole' | 'giveUp' | 'moved'> {
    return this.#members;
  }

  /** Asks the voters to decide on the next configuration. `entered` reports the result. */
  propose(change: NodeChange): void {
    this.#members.propose(change);
    this.#turns.schedule();
  }

  get counters(): Pick<Counters, 'size' | 'led' | 'chosen'> {
    return this.#counters;
  }

  increment(counter: string, amount: bigint, done: Done): void {
    this.#request(counter, this.#changeRefusal(counter), done, (request) => ({
      type: 'increment',
      request,
      amount,
    }));
  }

  step(counter: string, step: Operation, key: Key | null, done: Done): void {
    const refusal = this.#lacksTime(counter, [step]) ? NO_TIME : this.#changeRefusal(counter);
    this.#request(counter, refusal, done, (request) => ({ type: 'step', request, step, key }));
  }

  /**
   * Applies `steps` in order and atomically: they are admitted, batched and timed out as a unit. `done` gets one reply
   * per step, all of the same type. Throws a RangeError unless there are 1 to OPERATIONS_PER_BATCH steps.
   */
  transact(
    counter: string,
    steps: readonly Operation[],
    done: (replies: readonly LoopReply[]) => void,
  ): void {
    if (steps.length === 0 || steps.length > OPERATIONS_PER_BATCH)
      throw new RangeError(
        `a transaction needs 1 to ${OPERATIONS_PER_BATCH} operations, not ${steps.length}`,
      );
    const refusal = this.#lacksTime(counter, steps) ? NO_TIME : this.#changeRefusal(counter, steps.length);
    if (refusal !== null) {
      done(steps.map(() => refusal));
      return;
    }
    const replies = new Array<LoopReply>(steps.length);
    let missing = steps.length;
    const requests = steps.map((step, at) => {
      const request = this.#requests.add((reply) => {
        replies[at] = reply;
        missing -= 1;
        if (missing === 0) done(replies);
      });
      return { request, step };
    });
    this.#enqueue(counter, { type: 'transaction', steps: requests });
  }

  read(counter: string, all: boolean, done: Done): void {
    const environment = this.#environment;
    const deadline = environment.now + this.#options.readTimeout;
    const round = (next: Done) => this.#readRound(counter, all, deadline, next);
    const step = (check: Operation, next: Done) => this.step(counter, check, null, next);
    readExpiring({ environment, deadline, round, step }, done);
  }

  /** Reads the counters after the name `after`, at most `limit`, each as consistently as `read` does. */
  readPage(after: string | null, limit: number, done: (reply: PageReply) => void): void {
    const refusal = this.#refusal();
    if (refusal === null) this.#pages.read(after, limit, done);
    else done(refusal);
  }

  /** At most `limit` counters that start with `prefix` and follow `after`, in byte order, from memory or the store. */
  registers(after: string | null, limit: number, prefix = ''): NamedRegister[] {
    return this.#counters.page(after, limit, prefix);
  }

  value(counter: string, done: Done): void {
    this.#values.show(counter, done);
  }

  receive(from: NodeName, messages: readonly PeerMessage[]): void {
    if (this.#turns.failure !== null) return;
    if (this.#members.isClosing) {
      this.#deferred.push({ from, messages });
      return;
    }
    const { isInboxFull } = this.#overload;
    this.#turns.attempt(() => {
      for (const message of messages) {
        if (message.type === 'counter') {
          if (isInboxFull || this.#overload.drops(message.counter, message.message)) continue;
          const input = { type: 'message', from, message: message.message } as const;
          this.#turns.put(this.#turns.load(message.counter), input);
        } else if (message.type === 'changes' || message.type === 'changed')
          this.#catchUp.receive(from, message);
        else if (message.type === 'readPage' || message.type === 'readPageReply')
          this.#pages.receive(from, message);
        else {
          this.#members.receive(from, message);
          if (!this.#members.isClosing) continue;
          // The rest of the frame is of the next epoch.
          this.#deferred.push({ from, messages: messages.slice(messages.indexOf(message) + 1) });
          break;
        }
      }
    });
    this.#turns.schedule();
  }

  /** `place`: the address at which `node` was listed first. */
  linkUp(node: NodeName, instance: Instance, place: Address): void {
    this.#options.tracing?.link('link up', node);
    this.#environment.linkUp(node);
    this.#members.linkUp(node, place);
    this.#catchUp.linkUp(node, instance);
    this.#livenessChanged();
  }

  linkDown(node: NodeName): void {
    this.#options.tracing?.link('link down', node);
    const hadMajority = this.hasMajority;
    this.#environment.linkDown(node);
    this.#turns.attempt(() => {
      this.#catchUp.linkDown(node, hadMajority);
      this.#members.linkDown();
    });
    this.#livenessChanged();
  }

  /** Resubmits the commands that were dropped while the clock was not synchronized. */
  clockSynchronized(): void {
    this.#livenessChanged();
  }

  /** Advances the clock of all timeouts. Call it every TICK_MS. */
  tick(): void {
    if (this.#turns.failure !== null) return;
    this.#environment.now += 1;
    this.#turns.wake();
    this.#turns.attempt(() => {
      this.#members.tick();
      this.#resubmission.tick();
      this.#catchUp.tick();
      this.#pages.tick();
    });
    this.#turns.flushes.tick(this.#environment.now);
    this.#turns.finish();
  }

  /** Makes everything durable, then calls `done`. Also calls it if the store has failed. */
  settle(done: () => void): void {
    const { flushes } = this.#turns;
    while (this.#turns.backlog > 0 && this.#turns.failure === null) this.#turns.run();
    flushes.hurryAll();
    this.#turns.finish();
    flushes.whenIdle(done);
  }

  #readRound(counter: string, all: boolean, deadline: number, done: Done): void {
    this.#request(counter, this.#refusal(), done, (request) => ({ type: 'read', request, all, deadline }));
  }

  #request(
    counter: string,
    refusal: LoopReply | null,
    done: Done,
    input: (request: number) => CounterInput,
  ): void {
    if (refusal !== null) {
      done(refusal);
      return;
    }
    this.#enqueue(counter, input(this.#requests.add(done)));
  }

  #enqueue(counter: string, input: CounterInput): void {
    this.#turns.attempt(() => this.#turns.put(this.#turns.load(counter), input));
    this.#turns.schedule();
  }

  /** Whether `steps` need the time and the clock has failed. During a short outage they wait for it instead. */
  #lacksTime(counter: string, steps: readonly Operation[]): boolean {
    if (!this.#options.clock.hasFailed) return false;
    const chosen = this.#turns.attempt(() => this.#counters.chosen(counter));
    return steps.some(setsExpiry) || dependsOnTime(chosen?.state);
  }

  /** Why this node takes no requests now; null if it does. */
  #refusal(requests = 1): Extract<LoopReply, { type: 'failed' | 'overloaded' | 'removed' }> | null {
    if (this.#turns.failure !== null) return { type: 'failed', error: this.#turns.failure };
    if (!this.#requests.admits(requests)) return { type: 'overloaded' };
    if (this.#environment.isVoter) return null;
    const { voters } = this.#members.membership.configuration;
    return { type: 'removed', voters: voters.map(({ address }) => address) };
  }

  /** Unlike a read, a change can outlive its request, so it is also subject to load shedding. */
  #changeRefusal(counter: string, requests = 1): LoopReply | null {
    return this.#refusal(requests) ?? (this.#overload.rejects(counter) ? { type: 'overloaded' } : null);
  }

  #entered(isNewEpoch: boolean): void {
    this.#options.entered?.(this.#members.membership);
    this.#options.tracing?.entered(this.#environment);
    if (isNewEpoch) this.#turns.enterEpoch();
    this.#livenessChanged();
    for (const { from, messages } of this.#deferred.splice(0)) this.receive(from, messages);
  }

  #livenessChanged(): void {
    if (this.#turns.failure !== null) return;
    for (const entry of this.#counters.busy()) this.#turns.put(entry, { type: 'liveness' });
    this.#resubmission.livenessChanged();
    this.#turns.schedule();
  }

  /** Stops at once: nothing is sent or written any more. Requests under way get `error`. */
  abandon(error: Error): void {
    this.#turns.abandon(error);
    this.#pages.interrupt(error);
  }
}

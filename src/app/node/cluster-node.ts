/** This node as a member of its cluster: its store, its links and, once it is configured, its core. */

import { AssertionFailure, BUG_ADVICE, onAssertionFailure } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { ticks } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { nextTurn } from '../../base/overload/turns.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import {
  type Address,
  addressesOf,
  awaitingRepair,
  ClusterClock,
  GROUP_COMMIT_DELAY_MS,
  GROUP_COMMIT_SIZE,
  type Instance,
  LIST_CHANGED,
  type ListenAddress,
  type Membership,
  majority,
  memberNamed,
  membersOf,
  type NodeId,
  type NodeStore,
  nameAt,
  Reachability,
  type Readiness,
  type RepairCheck,
  readinessOf,
  relocated,
  reportOf,
} from '../../consensus/index.ts';
import {
  Admission,
  admissionWarnings,
  Bootstrap,
  CloneDetector,
  clusterOf,
  type Hello,
  INVITATION_PATH,
  isHere,
  type LinkSettings,
  type Links,
  type LinksListener,
  linkSettingsOf,
  locate,
  logAbandoned,
  type PeerQuery,
  Repair,
} from '../../consensus/io.ts';
import type { ConfigReport, OverloadScope, RedisAddress } from '../../service/api/service.ts';
import { CounterCore } from '../../service/counter-core.ts';
import type { Settings } from '../../service/settings.ts';
import type { TraceFile } from '../../service/trace/file.ts';
import { TraceRecorder } from '../../service/trace/recorder.ts';
import { advertisedRedis, redisAddressIn } from './redis-addresses.ts';

/** 2025-01-01. A clock that shows an earlier date has not been set, as after a boot without a battery. */
const EARLIEST_WALL_CLOCK_MS = 1_735_689_600_000;
/**
 * A node without a majority disconnects its long-lived clients after this long, and after a start, lets increments wait for
 * this long. A link opens or recovers much sooner.
 */
export const ISOLATION_GRACE_TICKS = ticks(2_000);

const WRONG_CLOCK =
  'Windows and TTLs follow cluster time and are not affected. Correct this clock, for example with NTP. Stepping it is safe.';
const TIME_JUMPED =
  'This is harmless if only this machine was suspended. Otherwise a majority of the clocks have stepped, which moves windows, TTLs and billing periods: check NTP on all nodes.';
const NO_CLUSTER_TIME =
  'Operations on windows and TTLs will fail; plain counters still work. Synchronize the clocks with NTP, or start the nodes that are down.';

const DISK_FULL =
  "this node's disk is full, and it exits once its reserve is used up; the other nodes have space, and keep serving";

const MOVE_NOT_VERIFIED =
  'This member does not respond at its new address. Check the firewall, its --advertise, and that its certificate includes the address.';

const TOO_MANY_LINES =
  "The customer has had too many plans in this period, so this one's usage is on the line of an earlier plan.";
const TOO_MANY_PERIODS = 'Lower `history`, or change the zone or anchor less often.';

export interface ClusterNodeOptions {
  readonly clock: Clock;
  readonly settings: Settings;
  readonly store: NodeStore;
  /** Whether the store is down to its disk reserve. */
  readonly isDiskFull?: () => boolean;
  /** A random ID for this process. */
  readonly boot: string;
  readonly log: Log;
  readonly trace: TraceFile | null;
  /** See `ClusterClockOptions.shift`. */
  readonly timeShift?: (() => number) | undefined;
  /** Called when the store fails. Recovery requires a restart. */
  readonly failed: (error: Error) => void;
  /** Called when this node has been removed from the cluster and all its increments are committed. */
  readonly left: () => void;
  /** The address that the server is bound to, with its actual port. */
  readonly listening: () => ListenAddress;
  readonly repairCheck?: RepairCheck | undefined;
  readonly createLinks: (listener: LinksListener) => Links;
}

export class ClusterNode {
  readonly links: Links;
  readonly admission: Admission;
  readonly bootstrap: Bootstrap;
  readonly cloneDetector: CloneDetector;
  readonly reachability: Reachability;
  readonly clusterClock: ClusterClock;
  readonly #options: ClusterNodeOptions;
  readonly #instance: Instance;
  readonly #repair: Repair;
  #membership: Membership | null = null;
  #core: CounterCore | null = null;
  #failure: Error | null = null;
  /** The last sequence number used by earlier cores in this process. */
  #lastSequence = 0;
  #endTrace = () => {};
  #isStopping = false;
  /** The other members whose hellos this process has admitted. */
  readonly #heardFrom = new Set<Address>();
  /** See `Minority`. Null until this node has heard from a majority, and 0 once it has had links to one. */
  #connectedBy: number | null = null;
  /** Whether this process has ever reported that it is ready. */
  #wasReady = false;
  /** Whether everything is durable and the store is about to close, so that its errors no longer matter. */
  #hasSettled = false;
  /** New addresses that peers have announced, and that are being verified. */
  readonly #verifying = new Set<Address>();
  /** What each node has announced in its latest hello. */
  readonly #redisAddresses = new Map<NodeId, RedisAddress>();
  readonly #peerLog: Log;
  /** A node in a process of its own exits first. Embedded nodes can't, so all of them stop as if the process had crashed. */
  readonly #ignoreAssertions = onAssertionFailure((failure) => this.halt(failure));

  constructor(options: ClusterNodeOptions) {
    this.#options = options;
    const { clock } = options;
    this.#peerLog = throttled(options.log, { clock });
    this.reachability = new Reachability(clock);
    const { identity, incarnation } = options.store;
    this.#instance = { identity, incarnation, boot: options.boot };
    const clusterState = () => {
      if (this.#membership === null) throw new Error('this node is not configured');
      const { cluster, backup, configuration, stores, moves, drained, isRestored } = this.#membership;
      return { cluster, backup, configuration, stores, moves, drained, isRestored };
    };
    this.cloneDetector = new CloneDetector({
      clock,
      links: () => this.links,
      remembered: (peer) => this.#core?.status.instanceOf(peer) ?? this.#membership?.peers[peer] ?? null,
      addressOf: (peer) => this.addressOf(peer),
      cleared: (hello) => this.#isStopping || this.admission.check(hello),
    });
    this.admission = new Admission({
      ...options,
      instance: this.#instance,
      durability: options.settings.durability,
      membership: () => this.#membership,
      cloneDetector: this.cloneDetector,
      removed: ({ from }) =>
        void this.links.requestPeer(from, INVITATION_PATH, { json: { ...clusterState(), address: from } }),
      moved: (hello) => void this.#moved(hello),
      rejected: (reason) => this.#leave(reason),
    });
    this.bootstrap = new Bootstrap(this, options);
    this.#repair = new Repair({
      predecessor: () => this.bootstrap.predecessor,
      requestPeer: (...request) => this.links.requestPeer(...request),
      log: this.#peerLog,
    });
    this.clusterClock = this.#createClusterClock();
    this.links = options.createLinks({
      up: (peer, hello) => {
        this.reachability.changed(peer);
        this.#redisAddresses.set(peer, redisAddressIn(hello.attributes));
        this.clusterClock.peersChanged();
        this.#core?.linkUp(peer, hello, hello.initialAddress);
        this.cloneDetector.linkUp(hello);
      },
      down: (peer) => {
        this.reachability.changed(peer);
        this.clusterClock.peersChanged();
        this.#core?.linkDown(peer);
      },
      receive: (from, messages, acks) => this.#core?.receive(from, messages, acks),
      receiveClock: (from, message) => this.clusterClock.receive(from, message),
      admit: (hello) => {
        this.#repair.greeted(hello.from);
        const rejection = this.admission.check(hello);
        if (rejection === null) this.#heard(hello);
        return rejection;
      },
      known: (address, id) => {
        const name = this.#membership === null ? null : nameAt(this.#membership, address, id);
        return name === null ? null : this.cloneDetector.known(name);
      },
      clusterState,
      cloneChecked: (id) => this.cloneDetector.checked(id),
      onQuery: (query) => this.#answer(query),
      invited: (invitation) => this.bootstrap.invited(invitation),
    });
  }

  /** Null while this node is unconfigured or rejected. */
  get core(): CounterCore | null {
    return this.#core;
  }

  get membership(): Membership | null {
    return this.#membership;
  }

  get failure(): Error | null {
    return this.#failure;
  }

  /** This node's ID, which is the identity of its store. */
  get id(): NodeId {
    return this.#options.store.identity;
  }

  /**
   * Reasons why the cluster may never commit the increments that this node accepts without a majority. Usually empty.
   */
  get admissionWarnings(): string {
    return this.#membership === null ? '' : admissionWarnings(this.#membership, this.links.helloResults);
  }

  /** Why this node doesn't serve, if it waits to replace its damaged store. Otherwise null. */
  get repairReason(): string | null {
    const { predecessor } = this.bootstrap;
    if (predecessor === null) return null;
    const { obstacle } = this.#repair;
    const latest = obstacle === null ? '' : `. The last attempt to rejoin failed: ${obstacle}`;
    return `this node ${awaitingRepair(predecessor)}${latest}`;
  }

  /** Null if this node has no core. */
  get readiness(): Readiness | null {
    if (this.#isStopping) return { ready: false, reason: 'this node is stopping' };
    if (this.#core === null) return null;
    const readiness = readinessOf(this.#core, this.admissionWarnings);
    if (readiness.ready && this.#core.status.isInFullMinority) return { ready: false, reason: DISK_FULL };
    if (!readiness.ready || this.#wasReady) return readiness;
    // A rolling restart stops the next node as soon as this one is ready, and that may be the only one that it has a link to.
    const awaited = this.#awaitedPeers(this.#core);
    this.#wasReady = awaited.length === 0;
    return this.#wasReady
      ? readiness
      : { ready: false, reason: `this node is connecting to ${awaited.join(', ')}` };
  }

  /** The voters that have exchanged hellos with this node, but have no link to it yet. Empty unless it has just started. */
  #awaitedPeers({ status: { age, minTimeout }, members }: CounterCore): Address[] {
    if (age >= Math.max(ISOLATION_GRACE_TICKS, ticks(minTimeout))) return [];
    return membersOf(members.membership)
      .voters.map(({ address }) => address)
      .filter((address) => this.#heardFrom.has(address) && !this.links.hasDirectLink(address));
  }

  /** Whether this node knows that a majority is running, and is still opening its first links. */
  get isConnecting(): boolean {
    return this.#core !== null && this.#core.status.age < (this.#connectedBy ?? 0);
  }

  get report(): ConfigReport {
    const report = reportOf(this.#membership, this.#core, this.reachability, this.links);
    const nodes = report.nodes.map((node) =>
      node.reachableSince === undefined ? node : { ...node, ...this.#redisAddresses.get(node.id) },
    );
    return { ...report, nodes };
  }

  reportOverload(): OverloadScope {
    const { mesh } = this.links;
    mesh.announceOverload();
    return mesh.peersHaveRoom ? 'node' : 'cluster';
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.#core?.tick();
    if (this.#connectedBy !== 0 && this.#core?.status.hasMajority) this.#connectedBy = 0;
    this.links.tick();
    this.clusterClock.tick();
    this.admission.claims.tick();
    this.#repair.tick();
  }

  /** Rejoins the cluster if the store holds a configuration. Rejects if another process is running as this node. */
  async resume(): Promise<void> {
    const { membership } = this.#options.store;
    this.#membership = membership;
    if (membership === null || this.admission.rejection !== null) return;
    if (membership.hasLeft) {
      this.#left();
      return;
    }
    const { self, address } = membership;
    const answered = await this.greet(membership, addressesOf(membership));
    // This node isn't listening yet, so the response came from another process. That may be a different node that now
    // has this address.
    const occupant = answered.includes(address) ? await this.links.identify([address]) : null;
    if (occupant !== null && (occupant.get(address) ?? self) === self) {
      throw new Error(
        `another process is already running as ${address} with a copy of this data: stop one of them, and keep the original data`,
      );
    }
    const { advertise = address } = this.#options.settings;
    const hasStayed = advertise === address && isHere(address, this.#options.listening());
    if (!hasStayed || this.admission.rejection !== null) return;
    this.#join(membership);
    this.links.postponeGossip(answered);
  }

  /**
   * Determines this node's address and rejoins the cluster, if `resume` couldn't do so before the server was
   * listening.
   */
  async locate(): Promise<void> {
    const membership = this.#membership;
    if (membership === null || this.#core !== null || membership.hasLeft) return;
    const { log, settings, listening } = this.#options;
    const { advertise = null } = settings;
    const address = await locate(membership, {
      advertise,
      listen: listening(),
      findSelf: (nodes) => this.links.whoAmI(nodes),
      resolve: this.links.resolve,
    });
    if (this.admission.rejection !== null || this.#isStopping) return;
    if (address !== membership.address) log('info', 'moved', { from: membership.address, to: address });
    this.#join(relocated(membership, address, this.#instance.incarnation));
  }

  /** Sends a handshake with the given membership to each address. Resolves with the addresses that admit this node. */
  greet(membership: Membership, addresses: readonly Address[]): Promise<readonly Address[]> {
    return this.links.sendHellos(this.#settingsOf(membership), addresses);
  }

  /** Persists `membership` and restarts the core with it. Resolves with an error if the store fails. */
  async replace(membership: Membership): Promise<Error | null> {
    const previous = this.#core;
    this.#core = null;
    if (previous !== null) await new Promise<void>((resolve) => previous.settle(resolve));
    previous?.abandon(LIST_CHANGED);
    this.#lastSequence = previous?.status.lastSequence ?? this.#lastSequence;
    const write = { counters: [], allPending: [], shared: null, membership };
    const error = await new Promise<Error | null>((resolve) => this.#options.store.write(write, resolve));
    if (error !== null) this.#fail(error);
    // A peer may have rejected this node during the write.
    else if (this.admission.rejection === null) this.#join(membership);
    return error;
  }

  /** Takes this node out of service at once, because a reader has found damage in its store, or an assertion has failed. */
  halt(error: Error): void {
    if (this.#failure !== null) return;
    this.#core?.abandon(error);
    this.#fail(error);
  }

  /** Fails the readiness check, so that load balancers stop sending requests. */
  announceStop(): void {
    this.#isStopping = true;
  }

  /** Closes the links, so that no new work arrives, and makes everything durable. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.links.close();
    const core = this.#core;
    if (core !== null) await new Promise<void>((resolve) => core.settle(resolve));
    this.#hasSettled = true;
    this.#ignoreAssertions();
    this.#endTrace();
  }

  /** Messages for operators identify nodes by address, not by ID. */
  addressOf(node: NodeId): Address {
    return this.#membership === null ? node : (memberNamed(this.#membership, node)?.address ?? node);
  }

  #answer(query: PeerQuery) {
    switch (query.type) {
      case 'cloneCheck':
        return this.cloneDetector.answerCheck(query);
      case 'joinStatus':
        return this.bootstrap.joinStatus(query.reservedBy);
      case 'repair':
        return this.bootstrap.repair(query.id);
    }
  }

  #createClusterClock(): ClusterClock {
    const { log, clock } = this.#options;
    // The tests of an application that embeds a node may mock Date. The machine's clock was set when their process started.
    const isDateMocked =
      clock.wall() < EARLIEST_WALL_CLOCK_MS &&
      performance.timeOrigin >= EARLIEST_WALL_CLOCK_MS &&
      this.#options.timeShift !== undefined;
    return new ClusterClock({
      wall: () => Math.floor(clock.wall()),
      monotonic: () => clock.monotonic(),
      earliest: isDateMocked ? 0 : EARLIEST_WALL_CLOCK_MS,
      shift: this.#options.timeShift,
      self: () => this.id,
      voters: () =>
        this.#membership === null ? [] : membersOf(this.#membership).voters.map(({ name }) => name),
      linked: () => this.links.alive(),
      send: (to, message) => this.links.sendClock(to, message),
      synchronized: () => this.#core?.clockSynchronized(),
      failed: (reason) => log('warn', 'no cluster time', { reason, advice: NO_CLUSTER_TIME }),
      jumped: (by) => {
        const reason = `it moved ${by > 0 ? 'forward' : 'back'} by ${(Math.abs(by) / 1_000).toFixed(1)} s`;
        log('warn', 'cluster time jumped', { reason, advice: TIME_JUMPED });
      },
      wrong: (offset) => {
        const reason = `it is ${(Math.abs(offset) / 1_000).toFixed(1)} s ${offset > 0 ? 'ahead of' : 'behind'} cluster time`;
        log('warn', 'clock is wrong', { reason, advice: WRONG_CLOCK });
      },
    });
  }

  #join(membership: Membership): void {
    const { settings, store, trace, clock } = this.#options;
    const { self } = membership;
    const nodes = membersOf(membership).voters.map(({ name }) => name);
    const tracer = trace?.begin(self, membership.address, nodes, this.#instance.identity) ?? null;
    const tracing = tracer === null ? undefined : new TraceRecorder(tracer, self);
    this.#endTrace = () => tracer?.end();
    const throttledLog = throttled(this.#options.log, { by: ['counter'], clock });
    this.#connectedBy = null;
    this.#core = new CounterCore({
      membership,
      store: tracing?.store(store) ?? store,
      transport: tracing?.transport(this.links) ?? this.links,
      network: this.links.mesh,
      tracing,
      lastSequence: this.#lastSequence,
      random: Math.random,
      clock: this.clusterClock,
      schedule: nextTurn,
      delay: (run) => clock.setTimeout(run, GROUP_COMMIT_DELAY_MS),
      // Without fsync, delaying a write gains nothing.
      flushGroup: settings.durability === 'disk' ? GROUP_COMMIT_SIZE : Infinity,
      minority: settings.minority,
      connectedBy: () => this.#connectedBy ?? 0,
      isAdmitted: () => this.admissionWarnings === '',
      commitTimeout: settings.commitTimeout && ticks(settings.commitTimeout),
      readTimeout: settings.readTimeout && ticks(settings.readTimeout),
      priority: settings.priority,
      maxEntries: settings.maxKeys,
      maxRequests: MEMORY.requests,
      isDiskFull: this.#options.isDiskFull,
      entered: (changed) => this.#entered(changed, false),
      left: () => this.#left(),
      report: (counter, event) =>
        event.type === 'shared line'
          ? throttledLog('warn', 'too many lines', { counter, plan: event.plan, advice: TOO_MANY_LINES })
          : throttledLog('warn', 'closed periods dropped', {
              counter,
              periods: event.periods,
              advice: TOO_MANY_PERIODS,
            }),
      failed: (error) => {
        tracing?.failed(error);
        this.#fail(error);
      },
    });
    this.#entered(membership, true);
    this.#expectLinks(membership);
  }

  /** A peer that starts after this node has missed its first hello, and sends its own before a link can open. */
  #heard({ from, cluster }: Hello): void {
    const membership = this.#membership;
    if (membership === null || from === membership.address || this.#heardFrom.has(from)) return;
    if (cluster !== clusterOf(membership.cluster) || !addressesOf(membership).includes(from)) return;
    this.#heardFrom.add(from);
    this.#expectLinks(membership);
    // Until a peer has responded, this node rejects increments instead of letting them wait.
    if (this.#core !== null && this.admissionWarnings !== '') void this.greet(membership, [from]);
  }

  /** Lets increments wait for this node's first links, as soon as a majority is known to be running. */
  #expectLinks(membership: Membership): void {
    if (this.#core === null || this.#connectedBy !== null) return;
    const { voters } = membersOf(membership);
    const isRunning = (address: Address) =>
      address === membership.address ||
      this.#heardFrom.has(address) ||
      typeof this.links.helloResults.get(address) === 'string';
    if (voters.filter(({ address }) => isRunning(address)).length >= majority(voters.length))
      this.#connectedBy = this.#core.status.age + ISOLATION_GRACE_TICKS;
  }

  /** Updates the links and the cluster clock after the membership has changed. */
  #entered(membership: Membership, isFirst: boolean): void {
    const { epoch } = membership.configuration;
    const { voters } = membersOf(membership);
    const isNewEpoch = isFirst || epoch !== this.#membership?.configuration.epoch;
    this.#membership = membership;
    const linkSettings = this.#settingsOf(membership);
    this.links.configure(linkSettings);
    this.clusterClock.peersChanged();
    this.#redisAddresses.set(membership.self, redisAddressIn(linkSettings.attributes));
    if (!isNewEpoch) return;
    this.links.invite();
    const nodes = voters.map(({ address }) => address).join(' ');
    const { self: id, address: self } = membership;
    this.#options.log('info', 'configured', { self, store: id, epoch, nodes });
  }

  #settingsOf(membership: Membership): LinkSettings {
    const isVoter = (peer: Address) =>
      membersOf(this.#membership ?? membership).voters.some(({ address }) => address === peer);
    const attributes = advertisedRedis(membership.address, this.#options.settings.redis);
    return { ...linkSettingsOf(membership, this.#instance), attributes, isVoter };
  }

  /** Verifies that the sender of a handshake is really at its new address, and if so, records the move. */
  async #moved({ id, from, incarnation }: Hello): Promise<void> {
    if (this.#verifying.has(from)) return;
    this.#verifying.add(from);
    const found = await this.links.identify([from]);
    this.#verifying.delete(from);
    if (found.get(from) !== id) {
      this.#peerLog('warn', 'move not verified', { peer: from, store: id, advice: MOVE_NOT_VERIFIED });
      return;
    }
    this.#options.log('info', 'node moved', { peer: from, store: id });
    this.#core?.members.moved(id, from, incarnation);
  }

  #left(): void {
    const { store, log, left } = this.#options;
    logAbandoned(store, this.id, log);
    // The operator may still be waiting for this node's response to the change that removed it.
    void this.bootstrap.idle.then(left);
  }

  /** Stops participating after the cluster has rejected this node. */
  #leave(reason: string): void {
    const core = this.#core;
    this.#core = null;
    this.#lastSequence = core?.status.lastSequence ?? this.#lastSequence;
    core?.abandon(new Error(reason));
    this.links.leave('this node was rejected');
    this.#endTrace();
  }

  /** Stops permanently, because this node's in-memory state is ahead of its disk. */
  #fail(error: Error): void {
    this.#failure = error;
    if (this.#hasSettled) return;
    const { log } = this.#options;
    if (error instanceof AssertionFailure)
      log('error', 'assertion failed', { reason: error.message, stack: error.stack, advice: BUG_ADVICE });
    else log('error', 'store failed', { reason: explain(error) });
    void this.links.close();
    this.#options.failed(error);
  }
}

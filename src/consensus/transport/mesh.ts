/**
 * Masks partial network failures (docs/internals/protocol.md, "Partial failures"; Alfatafta et al., Toward a Generic Fault Tolerance
 * Technique for Partial Network Partitioning, OSDI 2020, section 6). It measures the direct links, and relays through a third
 * node where one is down or slow. The rest of the node sees one link per reachable peer, and which peers are slow.
 *
 * It opens no sockets and reads no clock of its own, so the simulator runs it too.
 */

import { BUSY_UTILIZATION, FLAPPING_LINK_MS, SLOW_COOLDOWN_MS, scaleOf, TICK_MS } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import type { ClockMessage } from '../cluster/clocks.ts';
import type { Address } from '../cluster/configuration.ts';
import type { ApplicationMessage, PeerMessage, Probe } from '../cluster/messages.ts';
import type { NetworkHealth } from '../cluster/network-health.ts';
import type { PeerTimeouts } from '../cluster/peer-timeouts.ts';
import { Suspicion, Topology } from '../cluster/topology.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Random } from '../paxos/environment.ts';
import type { Acks } from '../register/acks.ts';
import type { StateMachine } from '../register/machine.ts';
import type { Connection } from './channel.ts';
import { bestDetour } from './detour.ts';
import type { Hello, LinkSettings, PeerRegistry } from './hello.ts';
import { type LamportClock, Link } from './link.ts';
import type { LinkQueries } from './link-queries.ts';
import { delayOf, type Gauges, LinkMeter, summarize } from './measurements.ts';
import { logChanges } from './path-log.ts';
import {
  type LinkPath,
  MeshClock,
  type MeshView,
  PeerPaths,
  REPLACED,
  STABLE_LINK_MS,
} from './peer-paths.ts';
import { DelayHistory, Distance, Padding, Prober } from './prober.ts';
import { Relays } from './relays.ts';
import { atDistance, type LinkTimings } from './timings.ts';
import { Tunnel } from './tunnel.ts';

/** How often a node notifies its peers that it is overloaded, and how long they then believe it. */
const OVERLOAD_NOTICE_INTERVAL_MS = 250;
const OVERLOAD_NOTICE_TTL_MS = 1_000;

/** What the mesh reports to the node. Peers are identified by ID; only hellos carry addresses. */
export interface MeshListener extends PeerRegistry {
  /** Called again, without a `down`, when one path to the peer has failed and another takes over. Messages may be lost. */
  up(peer: NodeId, hello: Hello): void;
  down(peer: NodeId, reason: string): void;
  /** `acks` is everything that the peer has sent on this link. It is the same object until one of them changes. */
  receive(from: NodeId, messages: readonly PeerMessage[], acks: Acks): void;
  receiveClock(from: NodeId, message: ClockMessage): void;
}

export interface MeshOptions {
  readonly machine: StateMachine;
  readonly log: Log;
  /** For events that can occur on every message. */
  readonly throttledLog?: Log;
  readonly lamport?: LamportClock | undefined;
  readonly random: Random;
  readonly gauges: Gauges;
  readonly timeouts: PeerTimeouts;
  /** A function, because the timings change with the size of the cluster. */
  readonly timings: () => LinkTimings;
  readonly listener: MeshListener;
  readonly queries?: LinkQueries;
  /** Receives the application's messages. If `receive` throws a MalformedError, the link is closed. */
  readonly application?: {
    linkUp(peer: NodeId): void;
    receive(from: NodeId, message: ApplicationMessage): void;
  };
}

/** Whoever reopens a direct link. */
interface LinkOwner {
  linkUp(link: Link): void;
  linkDown(): void;
}

export class Mesh implements NetworkHealth {
  majorityLag = 0;
  majorityDelay = 0;
  majorityQueuing = 0;
  farthest = 0;
  remoteness = { lowest: 0, highest: 0 };
  readonly timeouts: PeerTimeouts;
  readonly #options: MeshOptions;
  readonly #topology: Topology;
  readonly #routes = new Map<Address, PeerPaths>();
  readonly #clock: MeshClock;
  readonly #view: MeshView;
  readonly #meter: LinkMeter;
  readonly #relays: Relays;
  readonly #padding = new Padding();
  readonly #reachable = new Map<NodeId, PeerPaths>();
  /** Null while this node has no configuration. */
  #settings: LinkSettings | null = null;
  #reviewedAt = 0;
  /** When this node last announced an overload, and when any peer did. */
  readonly #overload = { sentAt: -Infinity, heardAt: -Infinity };

  constructor(options: MeshOptions) {
    this.#options = options;
    this.timeouts = options.timeouts;
    this.#topology = new Topology((node) => this.#routes.get(node)?.active !== null, options.timeouts);
    this.#clock = new MeshClock(options.gauges.monotonic);
    this.#view = { clock: this.#clock, topology: this.#topology, routes: this.#routes };
    this.#meter = new LinkMeter(options.gauges);
    this.#relays = new Relays(this.#view, {
      random: options.random,
      listener: options.listener,
      settings: () => this.#settings as LinkSettings,
      established: (route, tunnel, theirs) => this.#connectTunnel(route, tunnel, theirs),
    });
  }

  /** Disconnects from all nodes that are not in `settings`, for the given reason. */
  configure(settings: LinkSettings | null, reason: string): void {
    const others = settings?.nodes.filter((node) => node !== settings.self) ?? [];
    const removed = [...this.#routes.values()].filter(({ address }) => !others.includes(address));
    this.#settings = settings;
    this.#clock.scale = scaleOf(others.length + 1);
    this.#topology.voters = settings ? [settings.self, ...others].filter(settings.isVoter ?? Boolean) : [];
    if (settings === null) this.#topology.states.clear();
    for (const address of others)
      if (!this.#routes.has(address)) this.#routes.set(address, new PeerPaths(address));
    for (const { address } of removed) {
      this.#routes.delete(address);
      this.#topology.forget(address);
    }
    // Links close last, because the listener may call back into this object.
    for (const route of removed) this.#disconnect(route, reason);
  }

  /** Adds a direct connection to a configured peer. Both ends must have admitted each other. */
  connect(channel: Connection, theirs: Hello, owner: LinkOwner): void {
    const { log } = this.#options;
    const { from: peer, id, incarnation } = theirs;
    const route = this.#routes.get(peer) as PeerPaths;
    const isReopened = route.hello?.boot === theirs.boot;
    this.#meet(route, theirs);
    route.direct?.link.close(REPLACED);
    const path = this.#openPath(route, channel, theirs, (reason) => {
      route.direct = null;
      this.#padding.demand(this.#clock.now);
      if (isReopened && this.#clock.read() - path.since < FLAPPING_LINK_MS) {
        route.history.flapped(this.timeouts.heartbeat);
        if (route.relayed === null) route.slowness.confirm();
        // It may be back each time before a tunnel has opened.
        route.avoidsDirectUntil = Math.max(route.avoidsDirectUntil, this.#clock.now + STABLE_LINK_MS);
      }
      log('info', 'link down', { peer, reason });
      owner.linkDown();
      this.#select(route, reason);
      for (const { tunnel } of this.#routes.values()) if (tunnel?.carrier === path.link) tunnel.close(reason);
    });
    route.direct = path;
    route.history.reopened();
    owner.linkUp(path.link);
    log('info', 'link up', { peer, store: id, incarnation });
    this.#select(route);
  }

  #connectTunnel(route: PeerPaths, tunnel: Tunnel, theirs: Hello): void {
    this.#meet(route, theirs);
    route.relayed = this.#openPath(route, tunnel, theirs, (reason) => {
      route.relayed = null;
      this.#select(route, reason);
    });
    this.#select(route);
  }

  /** The link to send on, unless the peer is unreachable. */
  linkTo(peer: NodeId): Link | undefined {
    return this.#reachable.get(peer)?.active?.link;
  }

  alive(): ReadonlySet<NodeId> {
    return new Set(this.#reachable.keys());
  }

  /** Tells the peers that this node is shedding load, unless it has just done so. They can then tell whether sending their own clients elsewhere would help. */
  announceOverload(): void {
    if (this.#clock.read() - this.#overload.sentAt < OVERLOAD_NOTICE_INTERVAL_MS) return;
    this.#overload.sentAt = this.#clock.now;
    for (const { active } of this.#reachable.values()) active?.link.sendOverload();
  }

  /** Whether a peer is reachable, and none has announced an overload lately. */
  get peersHaveRoom(): boolean {
    return this.#reachable.size > 0 && this.#clock.now - this.#overload.heardAt >= OVERLOAD_NOTICE_TTL_MS;
  }

  /** Closes all paths to a peer. It may reconnect. */
  drop(peer: NodeId, reason: string): void {
    const route = this.#reachable.get(peer);
    if (route !== undefined) this.#disconnect(route, reason);
  }

  /** The node that relays this node's messages to `peer`, if any. */
  relayOf(peer: NodeId): Address | undefined {
    return this.#reachable.get(peer)?.via;
  }

  /** Sorts peers by their chance to answer an HTTP request in time. Those are never relayed. */
  readonly nearestFirst = (a: NodeId, b: NodeId): number => {
    const distance = (peer: NodeId) => (this.relayOf(peer) === undefined ? Number(this.isSlow(peer)) : 2);
    return distance(a) - distance(b);
  };

  isSlow(node: NodeId): boolean {
    return this.#reachable.get(node)?.slowness.isConfirmed === true;
  }

  /** Whether an operator should look at `node`, which may be this one. To a slow node, all of its peers seem slow. */
  isToBlame(node: NodeId): boolean {
    const self = this.#settings?.id ?? '';
    if (node === self)
      return this.isDegraded(self) && [...this.#reachable.keys()].some((peer) => this.isSlow(peer));
    return this.isSlow(node) && (this.isDegraded(node) || !this.isDegraded(self));
  }

  isDegraded(node: NodeId): boolean {
    const address = node === this.#settings?.id ? this.#settings.self : this.#reachable.get(node)?.address;
    return address !== undefined && this.#topology.isDegraded(address);
  }

  distance(node: NodeId): number {
    const route = this.#reachable.get(node);
    return route?.via === undefined ? (route?.lastDistance ?? 0) : this.#clock.lagOf(route.relayed);
  }

  /** The timings of a direct link to `address`, which allow for its distance even while it is down. */
  timingsOf(address: Address): LinkTimings {
    return atDistance(this.#options.timings(), this.#routes.get(address)?.lastDistance ?? 0);
  }

  /** Whether any peer's event loop is busy. */
  get hasBusyPeer(): boolean {
    const routes = this.#reachable.values();
    return routes.some(({ active }) => (active?.prober.peerWork ?? 0) >= BUSY_UTILIZATION * TICK_MS);
  }

  /** The peer may respond on either path. */
  lag(node: NodeId): number {
    const route = this.#reachable.get(node);
    return Math.floor(
      Math.max(this.#clock.lagOf(route?.direct), this.#clock.lagOf(route?.relayed)) / TICK_MS,
    );
  }

  queuing(node: NodeId): number {
    return Math.floor((this.#reachable.get(node)?.active?.prober.peerInboxAge ?? 0) / TICK_MS);
  }

  /** Only the active path counts, because a request that is queued on an abandoned one is worth sending again. */
  echoAge(node: NodeId): number {
    const echo = this.#reachable.get(node)?.active?.prober.confirmedAt ?? this.#clock.now;
    return Math.floor((this.#clock.now - echo) / TICK_MS);
  }

  /** Call this every TICK_MS. Unlike timeouts, probes follow elapsed time, because a starved process misses most ticks. */
  tick(): void {
    this.#meter.tick();
    for (const route of this.#routes.values()) {
      route.direct?.link.tick();
      route.relayed?.link.tick();
    }
    const now = this.#clock.read();
    if (now - this.#reviewedAt < this.#clock.interval) return;
    if (this.#settings !== null) this.#review(this.#settings, now - this.#reviewedAt);
    this.#reviewedAt = now;
    this.#meter.work = 0;
  }

  #review(settings: LinkSettings, elapsed: number): void {
    const { self } = settings;
    const topology = this.#topology;
    this.#meter.measure(this.#view);
    topology.states.set(self, this.#meter.state);
    // A starved node loses its links all the time, and needs its peers' last states to see that they are healthy.
    for (const { address, active, lostAt } of this.#routes.values())
      if (active === null && this.#clock.now - lostAt > STABLE_LINK_MS) topology.states.delete(address);
    topology.review(elapsed);
    const probers = [...this.#routes.values()].flatMap(({ direct }) => direct?.prober ?? []);
    this.#padding.review(this.#clock.now, this.#clock.interval, probers);
    const inboxAge = this.#options.gauges.inboxAge();
    for (const route of this.#routes.values()) {
      for (const path of [route.direct, route.relayed])
        path?.prober.send(this.#clock.now, this.#meter.work, inboxAge, this.#meter.state);
      this.#steer(settings, route);
      if (route.active === null) continue;
      route.slowness.review(delayOf(topology, self, route), topology, elapsed);
      logChanges(this.#view, route, this.#options.log, this.#options.throttledLog);
    }
    Object.assign(this, summarize(this.#view, self));
  }

  /** Chooses the path to a peer. Both ends do. */
  #steer(settings: LinkSettings, route: PeerPaths): void {
    const { now } = this.#clock;
    const relay = bestDetour(this.#view, settings.self, route);
    route.detourSince = relay === null ? null : (route.detourSince ?? now);
    this.#select(route);
    this.#relays.maintainTunnel(settings, route, relay, now);
  }

  /** Activates the preferred path, and tells the listener if the peer has come or gone. */
  #select(route: PeerPaths, reason = ''): void {
    const { listener, application } = this.#options;
    const { direct, relayed, active: previous, hello: theirs } = route;
    route.active = route.detourSince === null ? (direct ?? relayed) : (relayed ?? direct);
    if (route.active === previous || theirs === null) return;
    if (route.active === null) {
      this.#reachable.delete(theirs.id);
      route.lostAt = this.#clock.now;
      listener.down(theirs.id, reason);
    } else if (previous === null || (previous !== direct && previous !== relayed)) {
      this.#reachable.set(theirs.id, route);
      listener.up(theirs.id, theirs);
      application?.linkUp(theirs.id);
    }
  }

  /** Both paths must lead to the same process, so a new one displaces the old one on both, and at its previous address. */
  #meet(route: PeerPaths, theirs: Hello): void {
    const elsewhere = this.#reachable.get(theirs.id);
    if (elsewhere !== undefined && elsewhere !== route) this.#disconnect(elsewhere, REPLACED);
    const isOutdated = route.active === null && this.#clock.now - route.lostAt > SLOW_COOLDOWN_MS;
    const isNew = route.hello?.id !== theirs.id || route.hello.boot !== theirs.boot;
    if (isNew) route.distance = new Distance();
    if (isOutdated || isNew) {
      this.#disconnect(route, REPLACED);
      this.#topology.forget(route.address);
      route.history = new DelayHistory();
      route.slowness = new Suspicion();
      route.avoidsDirectUntil = 0;
    }
    route.hello = theirs;
  }

  #disconnect(route: PeerPaths, reason: string): void {
    const paths = [route.direct, route.relayed];
    route.direct = route.relayed = null;
    for (const path of paths) path?.link.close(reason);
  }

  #openPath(
    route: PeerPaths,
    channel: Connection,
    theirs: Hello,
    closed: (reason: string) => void,
  ): LinkPath {
    const { log, throttledLog = log, lamport, timings, listener, application, queries } = this.#options;
    const { id } = theirs;
    const since = this.#clock.read();
    const isTunnel = channel instanceof Tunnel;
    const prober = new Prober(since, (probe) => link.sendMesh(probe));
    const link: Link = new Link({
      machine: this.#options.machine,
      peer: route.address,
      channel,
      timings: () => (isTunnel ? atDistance(timings(), this.farthest) : this.timingsOf(route.address)),
      log: throttledLog,
      lamport,
      receiveOverload: () => {
        this.#overload.heardAt = this.#clock.read();
      },
      receiveClock: (message) => listener.receiveClock(id, message),
      receiveApplicationMessage: (message) => application?.receive(id, message),
      receive: (messages, acks) => {
        // After a pause, the lag must show how old these are.
        this.#clock.read();
        if (isTunnel) route.tunnelUsedAt = this.#clock.now;
        if (messages.some(({ type }) => type !== 'heartbeat')) this.#padding.demand(this.#clock.now);
        listener.receive(id, messages, acks);
      },
      receiveMesh: (message) => {
        if (message.type === 'linkProbe') {
          prober.receive(this.#clock.read(), message);
          this.#heard(route, message);
        } else if (message.type === 'query') queries?.receive(link, message);
        else if (isTunnel) link.close('protocol error: a tunnel inside a tunnel');
        else this.#relays.receive(link, message);
      },
      closed: (reason) => {
        queries?.linkClosed(link);
        closed(reason);
      },
    });
    return { link, prober, since };
  }

  /** The slower of two paths delivers outdated link states. */
  #heard(route: PeerPaths, { sentAt, state }: Probe): void {
    const { states } = this.#topology;
    if (state === null || (states.has(route.address) && sentAt < route.stateSentAt)) return;
    route.stateSentAt = sentAt;
    states.set(route.address, state);
  }
}

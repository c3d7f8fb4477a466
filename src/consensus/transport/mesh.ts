/**
 * Masks partial network failures (docs/internals/protocol.md, "Partial failures"; Alfatafta et al., Toward a Generic Fault Tolerance
 * Technique for Partial Network Partitioning, OSDI 2020, section 6). It measures the direct links, and relays through a third
 * node where one is down or slow. The rest of the node sees one link per reachable peer, and which peers are slow.
 *
 * It opens no sockets and reads no clock of its own, so the simulator runs it too.
 */

import {
  BUSY_UTILIZATION,
  FLAPPING_LINK_MS,
  LINK_PROBE_INTERVAL_MS,
  MAX_DISTANCE_MS,
  SLOW_COOLDOWN_MS,
  scaleOf,
  TICK_MS,
} from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import type { ClockMessage } from '../cluster/clocks.ts';
import type { Address } from '../cluster/configuration.ts';
import type { ApplicationMessage, PeerMessage, Probe, Segment } from '../cluster/messages.ts';
import type { NetworkHealth } from '../cluster/network-health.ts';
import { type LinkState, Suspicion, Topology } from '../cluster/topology.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Random } from '../paxos/environment.ts';
import type { Acks } from '../register/acks.ts';
import type { StateMachine } from '../register/machine.ts';
import type { Connection } from './channel.ts';
import {
  checkHello,
  decodeHello,
  dials,
  encodeHello,
  type Hello,
  hello,
  type LinkSettings,
  type PeerRegistry,
} from './hello.ts';
import { type LamportClock, Link } from './link.ts';
import type { LinkQueries } from './link-queries.ts';
import { DelayHistory, Distance, Padding, Prober } from './prober.ts';
import { atDistance, type LinkTimings } from './timings.ts';
import { reset, Tunnel } from './tunnel.ts';

/** How often a node notifies its peers that it is overloaded, and how long they then believe it. */
const OVERLOAD_NOTICE_INTERVAL_MS = 250;
const OVERLOAD_NOTICE_TTL_MS = 1_000;
/** A sample of a link's delay includes the time by which flushes take longer than this. */
const BUSY_DISK_MS = 100;
/** How long a slow link is bypassed. Only real traffic shows whether it has recovered, and that traffic suffers if not. */
export const SLOW_LINK_COOLDOWN_MS = 60_000;
/** How long a node waits before it opens a tunnel. The relay may lose the peer too, or the direct link may come up. */
const RELAY_DELAY_MS = 250;
/** A new link must last this long to replace a tunnel, and a tunnel is closed once it has been unused for as long. */
const STABLE_LINK_MS = 3_000;

/** What the mesh reports to the node. Peers are identified by ID; only hellos carry addresses. */
export interface MeshListener extends PeerRegistry {
  /** Called again, without a `down`, when one path to the peer has failed and another takes over. Messages may be lost. */
  up(peer: NodeId, hello: Hello): void;
  down(peer: NodeId, reason: string): void;
  /** `acks` is everything that the peer has sent on this link. It is the same object until one of them changes. */
  receive(from: NodeId, messages: readonly PeerMessage[], acks: Acks): void;
  receiveClock(from: NodeId, message: ClockMessage): void;
}

/** Readings in milliseconds. */
export interface Gauges {
  readonly monotonic: () => number;
  /** The CPU time that the event loop's thread has used. */
  readonly cpuTime: () => number;
  /** How long flushes currently take. */
  readonly flushTime: () => number;
  /** How long the oldest unhandled message from a peer has been waiting. */
  readonly inboxAge: () => number;
}

export interface MeshOptions {
  readonly machine: StateMachine;
  readonly log: Log;
  /** For events that can occur on every message. */
  readonly throttledLog?: Log;
  readonly clock?: LamportClock | undefined;
  readonly random: Random;
  readonly gauges: Gauges;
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

interface LinkPath {
  readonly link: Link;
  readonly prober: Prober;
  readonly since: number;
}

/** The paths to one peer. Messages are received on both, so changing from one to the other loses none. */
class PeerPaths {
  readonly address: Address;
  /** The process at the other end of the paths, or the last one that was. */
  hello: Hello | null = null;
  direct: LinkPath | null = null;
  relayed: LinkPath | null = null;
  /** The path that this node sends on. */
  active: LinkPath | null = null;
  /** The connection under `relayed`, or the latest attempt to open one. */
  tunnel: Tunnel | null = null;
  tunnelUsedAt = 0;
  /** Since when a relay has been both needed and available. */
  detourSince: number | null = null;
  avoidsDirectUntil = 0;
  /** When the peer sent its latest link state, by its own clock. */
  stateSentAt = 0;
  /** When it last became unreachable. */
  lostAt = 0;
  distance = new Distance();
  /** It outlasts the process, whose successor is probably in the same place. */
  lastDistance = 0;
  history = new DelayHistory();
  slowness = new Suspicion();
  readonly logged = { isRelayed: false, isDegraded: false };

  constructor(address: Address) {
    this.address = address;
  }

  get via(): Address | undefined {
    return this.active !== null && this.active === this.relayed ? this.tunnel?.carrier.peer : undefined;
  }
}

const REPLACED = 'replaced by a new link';
const RELAY_ADVICE =
  'The direct link is down or slow. Requests still succeed, but check the network between this node and that peer.';
const SLOW_ADVICE =
  "It lacks fast, direct links to a majority, so it doesn't lead. Check its network, CPU and disk.";

export class Mesh implements NetworkHealth {
  majorityLag = 0;
  majorityDelay = 0;
  majorityQueuing = 0;
  farthest = 0;
  remoteness = { lowest: 0, highest: 0 };
  readonly #options: MeshOptions;
  readonly #topology = new Topology((node) => this.#routes.get(node)?.active !== null);
  readonly #routes = new Map<Address, PeerPaths>();
  readonly #padding = new Padding();
  readonly #reachable = new Map<NodeId, PeerPaths>();
  /** Null while this node has no configuration. */
  #settings: LinkSettings | null = null;
  #scale = 1;
  #state: LinkState = new Map();
  /** Milliseconds since the start, and the reading that they are based on. */
  #elapsed = 0;
  #reading: number;
  #reviewedAt = 0;
  #cpuTime: number;
  /** The most CPU time between two ticks since the last review. */
  #work = 0;
  /** When this node last announced an overload, and when any peer did. */
  readonly #overload = { sentAt: -Infinity, heardAt: -Infinity };

  constructor(options: MeshOptions) {
    this.#options = options;
    this.#reading = options.gauges.monotonic();
    this.#cpuTime = options.gauges.cpuTime();
  }

  /** Disconnects from all nodes that are not in `settings`, for the given reason. */
  configure(settings: LinkSettings | null, reason: string): void {
    const others = settings?.nodes.filter((node) => node !== settings.self) ?? [];
    const removed = [...this.#routes.values()].filter(({ address }) => !others.includes(address));
    this.#settings = settings;
    this.#scale = scaleOf(others.length + 1);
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
      this.#padding.demand(this.#now);
      if (isReopened && this.#readClock() - path.since < FLAPPING_LINK_MS) {
        route.history.flapped();
        if (route.relayed === null) route.slowness.confirm();
        // It may be back each time before a tunnel has opened.
        route.avoidsDirectUntil = Math.max(route.avoidsDirectUntil, this.#now + STABLE_LINK_MS);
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

  /** The link to send on, unless the peer is unreachable. */
  linkTo(peer: NodeId): Link | undefined {
    return this.#reachable.get(peer)?.active?.link;
  }

  alive(): ReadonlySet<NodeId> {
    return new Set(this.#reachable.keys());
  }

  /** Tells the peers that this node is shedding load, unless it has just done so. They can then tell whether sending their own clients elsewhere would help. */
  announceOverload(): void {
    if (this.#readClock() - this.#overload.sentAt < OVERLOAD_NOTICE_INTERVAL_MS) return;
    this.#overload.sentAt = this.#now;
    for (const { active } of this.#reachable.values()) active?.link.sendOverload();
  }

  /** Whether a peer is reachable, and none has announced an overload lately. */
  get peersHaveRoom(): boolean {
    return this.#reachable.size > 0 && this.#now - this.#overload.heardAt >= OVERLOAD_NOTICE_TTL_MS;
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
    return route?.via === undefined ? (route?.lastDistance ?? 0) : this.#lagOf(route.relayed);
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
    return Math.floor(Math.max(this.#lagOf(route?.direct), this.#lagOf(route?.relayed)) / TICK_MS);
  }

  queuing(node: NodeId): number {
    return Math.floor((this.#reachable.get(node)?.active?.prober.peerInboxAge ?? 0) / TICK_MS);
  }

  /** Only the active path counts, because a request that is queued on an abandoned one is worth sending again. */
  echoAge(node: NodeId): number {
    const echo = this.#reachable.get(node)?.active?.prober.confirmedAt ?? this.#now;
    return Math.floor((this.#now - echo) / TICK_MS);
  }

  /** Call this every TICK_MS. Unlike timeouts, probes follow elapsed time, because a starved process misses most ticks. */
  tick(): void {
    const cpuTime = this.#options.gauges.cpuTime();
    this.#work = Math.max(this.#work, Math.round(cpuTime - this.#cpuTime));
    this.#cpuTime = cpuTime;
    for (const route of this.#routes.values()) {
      route.direct?.link.tick();
      route.relayed?.link.tick();
    }
    const now = this.#readClock();
    if (now - this.#reviewedAt < this.#interval) return;
    if (this.#settings !== null) this.#review(this.#settings, now - this.#reviewedAt);
    this.#reviewedAt = now;
    this.#work = 0;
  }

  get #interval(): number {
    return LINK_PROBE_INTERVAL_MS * this.#scale;
  }

  /** As of the last `#readClock`. */
  get #now(): number {
    return Math.floor(this.#elapsed);
  }

  /** A hypervisor or libfaketime can set even the monotonic clock back. */
  #readClock(): number {
    const reading = this.#options.gauges.monotonic();
    this.#elapsed += Math.max(0, reading - this.#reading);
    this.#reading = reading;
    return this.#now;
  }

  #lagOf(path: LinkPath | null | undefined): number {
    return path?.prober.lag(this.#now, this.#interval) ?? 0;
  }

  #review(settings: LinkSettings, elapsed: number): void {
    const { self } = settings;
    const topology = this.#topology;
    this.#measure();
    topology.states.set(self, this.#state);
    // A starved node loses its links all the time, and needs its peers' last states to see that they are healthy.
    for (const { address, active, lostAt } of this.#routes.values())
      if (active === null && this.#now - lostAt > STABLE_LINK_MS) topology.states.delete(address);
    topology.review(elapsed);
    const delayOf = ({ address, via }: PeerPaths) =>
      via === undefined ? topology.delay(self, address) : topology.delayVia(self, via, address);
    const probers = [...this.#routes.values()].flatMap(({ direct }) => direct?.prober ?? []);
    this.#padding.review(this.#now, this.#interval, probers);
    const inboxAge = this.#options.gauges.inboxAge();
    for (const route of this.#routes.values()) {
      for (const path of [route.direct, route.relayed])
        path?.prober.send(this.#now, this.#work, inboxAge, this.#state);
      this.#steer(settings, route);
      if (route.active === null) continue;
      route.slowness.review(delayOf(route), topology, elapsed);
      this.#logChanges(route);
    }
    const ticksOfMajority = (of: (route: PeerPaths) => number) => {
      const milliseconds = topology.ofMajority((voter) => {
        const route = this.#routes.get(voter);
        if (route === undefined) return 0;
        return route.active === null ? Infinity : of(route);
      });
      return milliseconds === Infinity ? 0 : Math.floor(milliseconds / TICK_MS);
    };
    this.majorityLag = ticksOfMajority(({ active }) => this.#lagOf(active));
    this.majorityQueuing = ticksOfMajority(({ active }) => active?.prober.peerInboxAge ?? 0);
    this.majorityDelay = ticksOfMajority((route) => route.lastDistance + delayOf(route));
    const distances = [...this.#routes.values()].map(({ lastDistance }) => lastDistance);
    this.farthest = Math.min(MAX_DISTANCE_MS, Math.max(0, ...distances));
    this.remoteness = {
      lowest: this.#remotenessBy(({ via, distance }) => (via === undefined ? (distance.lowest ?? 0) : 0)),
      highest: this.#remotenessBy(({ via, distance }) =>
        via === undefined ? distance.highest : MAX_DISTANCE_MS,
      ),
    };
  }

  /** A write takes a round trip to the leader, and one from there to a majority. */
  #remotenessBy(distanceOf: (route: PeerPaths) => number): number {
    const to = (voter: Address) => {
      const route = this.#routes.get(voter);
      if (route === undefined) return 0;
      return route.active === null ? Infinity : distanceOf(route);
    };
    const [reachable, majority] = [
      this.#topology.voters.map(to).filter(Number.isFinite),
      this.#topology.ofMajority(to),
    ];
    return majority === Infinity ? 0 : reachable.reduce((sum, distance) => sum + distance + majority, 0);
  }

  /** Updates this node's link state. A slow disk delays replies just as a slow network does, so it counts for every link. */
  #measure(): void {
    const disk = Math.max(0, this.#options.gauges.flushTime() - BUSY_DISK_MS);
    const state = new Map<Address, number>();
    let hasChanged = false;
    for (const route of this.#routes.values()) {
      const { address, direct, distance, history } = route;
      if (direct === null || !direct.prober.isProven) continue;
      const sample = direct.prober.delay(this.#now, this.#interval, this.#work);
      distance.add(this.#now, direct.prober.roundTrip, sample);
      route.lastDistance = distance.lowest ?? route.lastDistance;
      const delay = history.add(disk + Math.max(0, sample - distance.allowance));
      state.set(address, delay);
      hasChanged ||= delay !== this.#state.get(address);
    }
    if (hasChanged || state.size !== this.#state.size) this.#state = state;
  }

  /** Chooses the path to a peer. Both ends do, but only the one that dials opens and closes the tunnel. */
  #steer(settings: LinkSettings, route: PeerPaths): void {
    const { self } = settings;
    const { address, tunnel } = route;
    const [now, topology] = [this.#now, this.#topology];
    const relay = this.#detour(self, route);
    route.detourSince = relay === null ? null : (route.detourSince ?? now);
    this.#select(route);
    if (!dials(self, address)) return;
    if (tunnel?.open) {
      if (route.via !== undefined) route.tunnelUsedAt = now;
      const delay = topology.delayVia(self, tunnel.carrier.peer, address);
      const isIdle = now - route.tunnelUsedAt > STABLE_LINK_MS * this.#scale + this.#lagOf(route.relayed);
      if (isIdle || (relay !== null && topology.isWorse(delay, relay.delay))) tunnel.close('rerouted');
    }
    const carrier = relay && this.#routes.get(relay.via)?.direct?.link;
    if (!carrier || tunnel?.open || now - (route.detourSince ?? now) < RELAY_DELAY_MS * this.#scale) return;
    const { random, listener } = this.#options;
    route.tunnel = this.#createTunnel(route, carrier, Math.floor(random() * 2 ** 48));
    route.tunnelUsedAt = now;
    route.tunnel.dial(encodeHello(hello(settings, address, listener.known(address, null))));
  }

  /** The best relay, or null if the direct link is preferable. */
  #detour(self: Address, route: PeerPaths): ReturnType<Topology['bestRelay']> {
    const { address, direct } = route;
    const [now, topology] = [this.#now, this.#topology];
    if (direct === null) return topology.bestRelay(self, address);
    const delay = topology.delay(self, address);
    const isUnproven = route.relayed !== null && now - direct.since < STABLE_LINK_MS;
    if (delay <= topology.threshold && now >= route.avoidsDirectUntil && !isUnproven) return null;
    const relay = topology.bestRelay(self, address);
    if (relay === null || relay.delay > topology.threshold) {
      route.avoidsDirectUntil = 0;
      return null;
    }
    // When all links slow down at once, some delays rise before the others do, but their lags show it already.
    const via = this.#routes.get(relay.via) as PeerPaths;
    const excessOf = ({ direct, distance }: PeerPaths) => this.#lagOf(direct) - distance.allowance;
    const detour = Math.max(relay.delay, excessOf(via));
    // A detour through a distant relay pays off only if the link is slower still.
    const current = Math.min(delay, excessOf(route)) - via.distance.allowance;
    // The delay is infinite until the peer has reported a new link, and outlasts a fault by up to three seconds.
    if (delay < Infinity && topology.isWorse(current, detour))
      route.avoidsDirectUntil = now + SLOW_LINK_COOLDOWN_MS;
    return isUnproven || now < route.avoidsDirectUntil ? relay : null;
  }

  /** Activates the preferred path, and tells the listener if the peer has come or gone. */
  #select(route: PeerPaths, reason = ''): void {
    const { listener, application } = this.#options;
    const { direct, relayed, active: previous, hello: theirs } = route;
    route.active = route.detourSince === null ? (direct ?? relayed) : (relayed ?? direct);
    if (route.active === previous || theirs === null) return;
    if (route.active === null) {
      this.#reachable.delete(theirs.id);
      route.lostAt = this.#now;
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
    const isOutdated = route.active === null && this.#now - route.lostAt > SLOW_COOLDOWN_MS;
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
    const { log, throttledLog = log, clock, timings, listener, application, queries } = this.#options;
    const { id } = theirs;
    const since = this.#readClock();
    const isTunnel = channel instanceof Tunnel;
    const prober = new Prober(since, (probe) => link.sendMesh(probe));
    const link: Link = new Link({
      machine: this.#options.machine,
      peer: route.address,
      channel,
      timings: () => (isTunnel ? atDistance(timings(), this.farthest) : this.timingsOf(route.address)),
      log: throttledLog,
      clock,
      receiveOverload: () => {
        this.#overload.heardAt = this.#readClock();
      },
      receiveClock: (message) => listener.receiveClock(id, message),
      receiveApplicationMessage: (message) => application?.receive(id, message),
      receive: (messages, acks) => {
        // After a pause, the lag must show how old these are.
        this.#readClock();
        if (isTunnel) route.tunnelUsedAt = this.#now;
        if (messages.some(({ type }) => type !== 'heartbeat')) this.#padding.demand(this.#now);
        listener.receive(id, messages, acks);
      },
      receiveMesh: (message) => {
        if (message.type === 'linkProbe') {
          prober.receive(this.#readClock(), message);
          this.#heard(route, message);
        } else if (message.type === 'query') queries?.receive(link, message);
        else if (isTunnel) link.close('protocol error: a tunnel inside a tunnel');
        else if (message.isForwarded) this.#receiveSegment(link, message);
        else this.#forward(link, message);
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

  #forward(from: Link, segment: Segment): void {
    const to = this.#routes.get(segment.peer)?.direct;
    // Segments bypass the outbox, and would starve this node's own messages in it.
    const isSent =
      to && !to.link.isCongested && to.link.sendMesh({ ...segment, isForwarded: true, peer: from.peer });
    if (!isSent) reset(from, segment);
  }

  #receiveSegment(carrier: Link, segment: Segment): void {
    const route = this.#routes.get(segment.peer);
    const current = route?.tunnel;
    if (current?.open && current.id === segment.tunnel && current.carrier === carrier)
      current.receive(segment);
    else if (route === undefined || !this.#acceptTunnel(route, carrier, segment)) reset(carrier, segment);
  }

  /** Returns false unless `segment` opens a tunnel. */
  #acceptTunnel(route: PeerPaths, carrier: Link, { tunnel: id, sequence, payload }: Segment): boolean {
    const { address } = route;
    const settings = this.#settings as LinkSettings;
    const theirs = sequence === 0 && dials(address, settings.self) ? decodeHello(payload) : null;
    if (theirs === null || 'reason' in theirs) return false;
    const tunnel = this.#createTunnel(route, carrier, id);
    tunnel.accept(
      theirs,
      encodeHello(hello(settings, address, this.#options.listener.known(address, theirs.id))),
    );
    if (tunnel.open) {
      route.tunnel?.close(REPLACED);
      route.tunnel = tunnel;
    }
    return true;
  }

  #createTunnel(route: PeerPaths, carrier: Link, id: number): Tunnel {
    const { address: peer } = route;
    return new Tunnel({
      id,
      peer,
      carrier,
      admits: (theirs) =>
        theirs.from === peer &&
        checkHello(this.#settings as LinkSettings, theirs, this.#options.listener.admit) === null,
      established: (tunnel, theirs) => {
        this.#meet(route, theirs);
        route.relayed = this.#openPath(route, tunnel, theirs, (reason) => {
          route.relayed = null;
          this.#select(route, reason);
        });
        this.#select(route);
      },
    });
  }

  /** A brief detour needs no attention. One is common while links come up. */
  #logChanges({ address: peer, via, relayed, logged }: PeerPaths): void {
    const { log, throttledLog = log } = this.#options;
    const isLasting =
      logged.isRelayed || this.#now - (relayed?.since ?? 0) > STABLE_LINK_MS + 8 * this.#interval;
    const [isRelayed, isDegraded] = [via !== undefined && isLasting, this.#topology.isDegraded(peer)];
    if (isRelayed && !logged.isRelayed) log('warn', 'link relayed', { peer, via, advice: RELAY_ADVICE });
    if (!isRelayed && logged.isRelayed) log('info', 'link restored', { peer });
    if (isDegraded && !logged.isDegraded) throttledLog('warn', 'node is slow', { peer, advice: SLOW_ADVICE });
    if (!isDegraded && logged.isDegraded) throttledLog('info', 'node has recovered', { peer });
    Object.assign(logged, { isRelayed, isDegraded });
  }
}

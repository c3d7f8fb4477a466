/**
 * The transport: one persistent connection (a link) to every other node, plus short HTTP requests for everything that
 * has to work before a link exists.
 */

import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type Router from '@koa/router';
import type * as z from 'zod';
import type { Clock } from '../../base/clock.ts';
import { tryParseJson } from '../../base/json.ts';
import { scaleOf } from '../../base/limits.ts';
import { OPEN, type Security } from '../../base/security/security.ts';
import type { ClockMessage } from '../cluster/clocks.ts';
import type { Address } from '../cluster/configuration.ts';
import type { ClusterState } from '../cluster/membership.ts';
import type { ApplicationMessage, PeerMessage, Transport } from '../cluster/messages.ts';
import { idSchema } from '../codec/configuration.ts';
import type { NodeId } from '../paxos/ballot.ts';
import type { Acks } from '../register/acks.ts';
import { LinkAcceptor, type LinkHost } from './accept.ts';
import type { Channel } from './channel.ts';
import {
  decodeHello,
  encodeHello,
  FORBIDDEN,
  type Hello,
  type HelloResult,
  hello,
  isOtherProtocol,
  LINK_PATH,
  LINK_PROTOCOL,
  type LinkSettings,
  MAX_REASON_LENGTH,
  OTHER_PROTOCOL,
  TOO_EARLY,
  UNCONFIGURED,
} from './hello.ts';
import { LinkQueries } from './link-queries.ts';
import { Mesh, type MeshListener, type MeshOptions } from './mesh.ts';
import { Peer } from './peer.ts';
import { createPeerClient, type PeerClient, type RequestPeer } from './peer-client.ts';
import {
  addPeerRoutes,
  HELLO_PATH,
  ID_PATH,
  NONCE_PATH,
  type PeerHandlers,
  type PeerQuery,
  queryPeer,
  querySchema,
} from './peer-routes.ts';
import { type LinkTimings, linkTimings } from './timings.ts';

export interface LinksListener extends MeshListener, PeerHandlers {
  /** What to send to a peer that lacks the configuration. Called only while this node has one. */
  readonly clusterState: () => ClusterState;
}

export interface LinksOptions extends Omit<MeshOptions, 'timings' | 'queries'> {
  readonly clock: Clock;
  /** A random ID of this process, the same as `boot` in its hello. */
  readonly nonce: string;
  /** This node's ID, which peers can request before it has a configuration. */
  readonly id: NodeId;
  readonly listener: LinksListener;
  readonly security?: Security;
}

const REMOVED = 'removed from the cluster';

export class Links implements Transport {
  readonly requestPeer: RequestPeer;
  readonly mesh: Mesh;
  readonly #options: LinksOptions;
  readonly #security: Security;
  readonly #client: PeerClient;
  readonly #acceptor: LinkAcceptor;
  readonly #queries: LinkQueries;
  readonly #peers = new Map<Address, Peer>();
  readonly #helloResults = new Map<Address, HelloResult>();
  /** Null while this node has no configuration. */
  #settings: LinkSettings | null = null;
  #timings: LinkTimings;
  #isClosed = false;

  constructor(options: LinksOptions) {
    const { clock, timeouts } = options;
    this.#options = options;
    this.#timings = linkTimings(1, timeouts);
    this.#queries = new LinkQueries(clock, (query) => this.#respond(query));
    this.#security = options.security ?? OPEN;
    this.#client = createPeerClient(clock, this.#security, timeouts);
    this.requestPeer = this.#client.requestPeer;
    this.mesh = new Mesh({ ...options, timings: () => this.#timings, queries: this.#queries });
    this.#acceptor = new LinkAcceptor(() => this.#host(), options.listener, this.#security, clock);
  }

  /** Each peer's latest response to a hello. */
  get helloResults(): ReadonlyMap<Address, HelloResult> {
    return this.#helloResults;
  }

  /** Why there is no link to a peer that is running, or null. */
  readonly rejectionOf = (peer: Address): string | null => this.#peers.get(peer)?.rejection ?? null;

  hasDirectLink(peer: Address): boolean {
    return (this.#peers.get(peer)?.link ?? null) !== null;
  }

  /** Why the latest lookup of a peer's name has failed or is overdue, or null. */
  readonly lookupErrorOf = (peer: Address): string | null => this.#peers.get(peer)?.lookupError ?? null;

  /** The known IP addresses of a host, best first. */
  readonly resolve = async (host: string): Promise<readonly string[]> =>
    (await this.#security.resolver?.addresses(host).catch(() => [])) ?? [];

  /** Adds the routes under /peer/. */
  readonly addRoutes = (router: Router): void => {
    const handlers = this.#options.listener;
    addPeerRoutes(router, { ...this.#options, acceptor: this.#acceptor, security: this.#security, handlers });
  };

  /** Whether the request asks to upgrade its connection to a link (RFC 9110, section 7.8). */
  readonly isLinkRequest = ({ url, headers }: IncomingMessage): boolean =>
    url === LINK_PATH && headers.upgrade === LINK_PROTOCOL;

  /** Upgrades the connection to a link, or rejects it. `head` holds the bytes that arrived after the headers. */
  readonly accept = (request: IncomingMessage, socket: Duplex, head: Buffer): void => {
    if (this.#isClosed) socket.destroy();
    else this.#acceptor.accept(request, socket, head);
  };

  /**
   * Opens links to the nodes in `settings` and closes all others. Existing links stay open, unless this node's own
   * address or cluster has changed.
   */
  configure(settings: LinkSettings): void {
    if (this.#isClosed) return;
    if (this.#settings !== null && !hasSameHello(this.#settings, settings))
      this.leave('this node was reconfigured');
    const others = new Set(settings.nodes.filter((node) => node !== settings.self));
    this.#settings = settings;
    this.#timings = linkTimings(others.size + 1, this.#options.timeouts);
    const removed = [...this.#peers.values()].filter(({ address }) => !others.has(address));
    for (const address of others) if (!this.#peers.has(address)) this.#addPeer(settings, address);
    for (const { address } of removed) this.#helloResults.delete(address);
    this.#removePeers(removed, REMOVED);
  }

  send(to: NodeId, messages: readonly PeerMessage[], acks: Acks): void {
    this.mesh.linkTo(to)?.send(messages, acks);
  }

  /** The message is dropped if there is no link to `to`. */
  sendClock(to: NodeId, message: ClockMessage): void {
    this.mesh.linkTo(to)?.sendClock(message);
  }

  /** The message is dropped if the link to `to` is down or congested. */
  sendApplicationMessage(to: NodeId, message: ApplicationMessage): void {
    this.mesh.linkTo(to)?.sendApplicationMessage(message);
  }

  /**
   * Queries a peer over its link, and over HTTP if that fails, as it does behind a backlog. Each attempt
   * has its own timeout. Resolves with null if neither gets a valid result.
   */
  async query<T>(
    { id, address }: { readonly id: NodeId; readonly address: Address },
    query: PeerQuery,
    schema: z.ZodType<T>,
    timeoutMs: number,
  ): Promise<T | null> {
    const link = this.mesh.linkTo(id);
    const scaled = timeoutMs * scaleOf(this.#peers.size + 1);
    const reply = link && (await this.#queries.send(link, JSON.stringify(query), scaled));
    return (
      tryParseJson(schema, reply ?? '') ?? queryPeer(this.requestPeer, address, query, schema, timeoutMs)
    );
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.#acceptor.tick();
    for (const peer of this.#peers.values()) peer.tick();
    this.mesh.tick();
  }

  /** The peers that are reachable, directly or through a relay. */
  alive(): ReadonlySet<NodeId> {
    return this.mesh.alive();
  }

  /** Offers the configuration right away to every peer without a link. */
  invite(): void {
    for (const peer of this.#peers.values()) if (peer.link === null) peer.invite();
  }

  /** Call this for peers that are about to get a link without another hello, such as those that have just admitted this node. */
  postponeGossip(peers: readonly Address[]): void {
    for (const address of peers) this.#peers.get(address)?.postponeGossip();
  }

  /** Exchanges hellos with `peers` without opening links. Resolves with the peers that admit this node. */
  async sendHellos(settings: LinkSettings, peers: readonly Address[]): Promise<Address[]> {
    const results = await Promise.all(peers.map((peer) => this.#sendHello(settings, peer)));
    return peers.filter((_, index) => results[index] === 'admitted');
  }

  /** Finds the addresses in `nodes` that lead to this process, by requesting the nonce from each. */
  async whoAmI(nodes: readonly Address[]): Promise<Address[]> {
    const nonces = await this.#getFromAll(nodes, NONCE_PATH);
    return nodes.filter((node) => nonces.get(node) === this.#options.nonce);
  }

  /** Requests the ID of each node, configured or not. Omits nodes that don't respond. */
  async identify(nodes: readonly Address[]): Promise<ReadonlyMap<Address, NodeId>> {
    const ids = await this.#getFromAll(nodes, ID_PATH);
    return new Map([...ids].filter(([, id]) => idSchema.safeParse(id).success));
  }

  /** Closes the link to a peer. It may reconnect. */
  drop(peer: NodeId, reason: string): void {
    this.mesh.drop(peer, reason);
  }

  /** Closes all links, and opens no new ones until the next `configure`. */
  leave(reason: string): void {
    this.#acceptor.close(reason);
    this.#settings = null;
    this.#removePeers([...this.#peers.values()], reason);
  }

  /** Closes all links and aborts all requests, permanently. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.leave('this node is stopping');
    this.#security.resolver?.close();
    await this.#client.close();
  }

  /** The sender repeats a query that failed over HTTP, which reports the error. */
  async #respond(text: string): Promise<string> {
    const query = tryParseJson(querySchema, text);
    const result = query && (await this.#options.listener.onQuery?.(query).catch(() => null));
    return JSON.stringify(result ?? null);
  }

  #addPeer(settings: LinkSettings, address: Address): void {
    const { clock, log, random, listener } = this.#options;
    const peer: Peer = new Peer({
      peer: address,
      settings,
      clock,
      log,
      random,
      registry: listener,
      security: this.#security,
      timings: () => this.mesh.timingsOf(address),
      clusterState: listener.clusterState,
      requestPeer: this.requestPeer,
      sendHello: () => this.#sendHello(settings, address),
      established: (channel, theirs) => this.#establish(peer, channel, theirs),
    });
    this.#peers.set(address, peer);
  }

  /** Links close last, because their listener may call back into this object. */
  #removePeers(peers: readonly Peer[], reason: string): void {
    for (const { address } of peers) this.#peers.delete(address);
    for (const peer of peers) peer.stopDialing();
    this.mesh.configure(this.#settings, reason);
  }

  #host(): LinkHost | null {
    if (this.#settings === null) return null;
    return {
      settings: this.#settings,
      timings: this.#timings,
      established: (channel, theirs) => {
        const peer = this.#peers.get(theirs.from);
        if (peer === undefined) channel.close(REMOVED);
        else this.#establish(peer, channel, theirs);
      },
    };
  }

  #establish(peer: Peer, channel: Channel, theirs: Hello): void {
    this.#helloResults.set(peer.address, 'admitted');
    this.mesh.connect(channel, theirs, peer);
  }

  /** Resolves with null if there is no response in time, or if the response is not from a Quorate node. */
  async #sendHello(settings: LinkSettings, peer: Address): Promise<HelloResult | null> {
    const { admit, known } = this.#options.listener;
    const ours = encodeHello(hello(settings, peer, known(peer, null)));
    const response = await this.requestPeer(peer, HELLO_PATH, { hello: ours });
    if (response === null) return null;
    const { status, body } = response;
    if (isOtherProtocol(status, response.hello)) return OTHER_PROTOCOL;
    const theirs = decodeHello(response.hello);
    // A node without a configuration responds without a hello.
    const isMember = !('reason' in theirs) && theirs.from === peer;
    if (isMember) admit(theirs);
    const result = helloResultOf(status, body);
    if (status === TOO_EARLY) return result;
    if (isMember || status === UNCONFIGURED || status === FORBIDDEN) this.#helloResults.set(peer, result);
    else this.#helloResults.delete(peer);
    return isMember || result !== 'admitted' ? result : null;
  }

  /** The response bodies of the nodes that respond with 200. */
  async #getFromAll(nodes: readonly Address[], path: string): Promise<Map<Address, string>> {
    const responses = await Promise.all(nodes.map((node) => this.requestPeer(node, path)));
    const bodies = new Map<Address, string>();
    nodes.forEach((node, index) => {
      if (responses[index]?.status === 200) bodies.set(node, responses[index].body);
    });
    return bodies;
  }
}

function helloResultOf(status: number, body: string): HelloResult {
  if (status < 400) return 'admitted';
  return status === UNCONFIGURED
    ? 'unconfigured'
    : { status, reason: body.slice(0, MAX_REASON_LENGTH).trim() };
}

function hasSameHello(a: LinkSettings, b: LinkSettings): boolean {
  return JSON.stringify(hello(a, '', null)) === JSON.stringify(hello(b, '', null));
}

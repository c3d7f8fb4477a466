/** Opens and accepts the tunnels that lead through a third node, and is that node for others. */

import type { Segment } from '../cluster/messages.ts';
import type { Random } from '../paxos/environment.ts';
import type { Detour } from './detour.ts';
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
import type { Link } from './link.ts';
import { type MeshView, type PeerPaths, REPLACED, STABLE_LINK_MS } from './peer-paths.ts';
import { reset, Tunnel } from './tunnel.ts';

/** How long a node waits before it opens a tunnel. The relay may lose the peer too, or the direct link may come up. */
const RELAY_DELAY_MS = 250;

interface RelayOptions {
  readonly random: Random;
  readonly listener: PeerRegistry;
  /** Only called while this node has a configuration. */
  readonly settings: () => LinkSettings;
  readonly established: (route: PeerPaths, tunnel: Tunnel, theirs: Hello) => void;
}

export class Relays {
  readonly #view: MeshView;
  readonly #options: RelayOptions;

  constructor(view: MeshView, options: RelayOptions) {
    this.#view = view;
    this.#options = options;
  }

  /** Opens a tunnel through `relay`, and closes one that is idle or worse. Only the end that dials does so. */
  maintainTunnel(settings: LinkSettings, route: PeerPaths, relay: Detour, now: number): void {
    const { clock, topology, routes } = this.#view;
    const { self } = settings;
    const { address, tunnel } = route;
    if (!dials(self, address)) return;
    if (tunnel?.open) {
      if (route.via !== undefined) route.tunnelUsedAt = now;
      const delay = topology.delayVia(self, tunnel.carrier.peer, address);
      const isIdle = now - route.tunnelUsedAt > STABLE_LINK_MS * clock.scale + clock.lagOf(route.relayed);
      if (isIdle || (relay !== null && topology.isWorse(delay, relay.delay))) tunnel.close('rerouted');
    }
    const carrier = relay && routes.get(relay.via)?.direct?.link;
    if (!carrier || tunnel?.open || now - (route.detourSince ?? now) < RELAY_DELAY_MS * clock.scale) return;
    const { random, listener } = this.#options;
    route.tunnel = this.#createTunnel(route, carrier, Math.floor(random() * 2 ** 48));
    route.tunnelUsedAt = now;
    route.tunnel.dial(encodeHello(hello(settings, address, listener.known(address, null))));
  }

  /** Handles a segment that has arrived on a direct link. */
  receive(link: Link, segment: Segment): void {
    if (segment.isForwarded) this.#receiveSegment(link, segment);
    else this.#forward(link, segment);
  }

  #forward(from: Link, segment: Segment): void {
    const to = this.#view.routes.get(segment.peer)?.direct;
    // Segments bypass the outbox, and would starve this node's own messages in it.
    const isSent =
      to && !to.link.isCongested && to.link.sendMesh({ ...segment, isForwarded: true, peer: from.peer });
    if (!isSent) reset(from, segment);
  }

  #receiveSegment(carrier: Link, segment: Segment): void {
    const route = this.#view.routes.get(segment.peer);
    const current = route?.tunnel;
    if (current?.open && current.id === segment.tunnel && current.carrier === carrier)
      current.receive(segment);
    else if (route === undefined || !this.#acceptTunnel(route, carrier, segment)) reset(carrier, segment);
  }

  /** Returns false unless `segment` opens a tunnel. */
  #acceptTunnel(route: PeerPaths, carrier: Link, { tunnel: id, sequence, payload }: Segment): boolean {
    const { address } = route;
    const settings = this.#options.settings();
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
        checkHello(this.#options.settings(), theirs, this.#options.listener.admit) === null,
      established: (tunnel, theirs) => this.#options.established(route, tunnel, theirs),
    });
  }
}

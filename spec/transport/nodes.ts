/** Nodes that have nothing but links: an HTTP server each, on an address and a port of the loopback network. */

import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import Router from '@koa/router';
import Koa from 'koa';
import { normalizeNode } from '../../src/cluster/addresses.ts';
import { type Configuration, firstConfiguration } from '../../src/cluster/configuration.ts';
import type { Instance, RememberedInstance } from '../../src/cluster/instance.ts';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import { ConnectionLimits, UNLIMITED } from '../../src/net/connection-limits.ts';
import { Listener } from '../../src/net/listener.ts';
import { OPEN, type Security } from '../../src/net/security.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import { GONE, type Hello, type LinkSettings } from '../../src/transport/hello.ts';
import { Links } from '../../src/transport/links.ts';
import type { Invitation } from '../../src/transport/peer-routes.ts';

export type Happening =
  | { readonly kind: 'up'; readonly peer: NodeId; readonly hello: Hello }
  | { readonly kind: 'down'; readonly peer: NodeId; readonly reason: string }
  | { readonly kind: 'receive'; readonly peer: NodeId; readonly messages: readonly PeerMessage[] };

export interface Logged {
  readonly level: string;
  readonly event: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

export interface TestNode {
  readonly node: NodeId;
  readonly links: Links;
  readonly server: Server;
  readonly happened: Happening[];
  readonly logged: Logged[];
  /** The errors that Koa reported, each with its path. */
  readonly failures: { readonly path: string | undefined; readonly error: unknown }[];
  readonly invitations: Invitation[];
  /** The configuration that it tells nodes without one. */
  configuration: Configuration;
  /** Replace it to refuse. */
  admit: (hello: Hello) => string | null;
  /** Replace it to remember peers. */
  known: (peer: NodeId) => RememberedInstance | null;
  configure(nodes: readonly NodeId[], other?: Partial<LinkSettings>): void;
  /** Cuts all connections that it has accepted. */
  cut(): void;
  /** As if the process were gone: its connections are cut, its server no longer listens. */
  kill(): Promise<void>;
}

export async function startNode(
  host: string,
  nonce = `nonce of ${host}`,
  security: Security = OPEN,
): Promise<TestNode> {
  const happened: Happening[] = [];
  const logged: Logged[] = [];
  const invitations: Invitation[] = [];
  let first: readonly string[] = [];
  const failures: { readonly path: string | undefined; readonly error: unknown }[] = [];
  const app = new Koa();
  app.on('error', (error, ctx?: Koa.Context) => void failures.push({ path: ctx?.path, error }));
  const links = new Links({
    log: (level, event, fields = {}) => void logged.push({ level, event, fields }),
    random: () => 0.5,
    nonce,
    id: `id at ${host}`,
    security,
    listener: {
      receiveClock: () => {},
      up: (peer, hello) => void happened.push({ kind: 'up', peer, hello }),
      down: (peer, reason) => void happened.push({ kind: 'down', peer, reason }),
      receive: (peer, messages) => void happened.push({ kind: 'receive', peer, messages }),
      admit(hello) {
        const reason = started.admit(hello);
        return reason === null ? null : { status: GONE, reason };
      },
      known: (peer) => started.known(peer),
      clusterState: () => ({
        configuration: started.configuration,
        stores: {},
        moves: {},
        drained: [],
        cluster: first,
      }),
      async invited(invitation) {
        invitations.push(invitation);
        return { status: 202, reason: 'taken' };
      },
    },
  });
  const router = new Router();
  links.addRoutes(router);
  app.use(router.routes());
  const server = createServer({ shouldUpgradeCallback: links.isLinkRequest }, app.callback());
  const sockets = new Set<Socket>();
  const connectHttp = server.listeners('connection');
  const serve = (socket: Socket) => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
  };
  const door = new Listener({
    security,
    clients: new ConnectionLimits(UNLIMITED),
    serve(socket) {
      serve(socket);
      for (const connect of connectHttp) connect.call(server, socket);
    },
    reject: (socket) => socket.end('HTTP/1.1 400 Bad Request\r\nContent-Length: 8\r\n\r\nTLS only').resume(),
  });
  if (security.isEnabled)
    server.removeAllListeners('connection').on('connection', (socket) => door.enter(socket));
  else server.on('connection', serve);
  server.on('upgrade', links.accept);
  server.listen(0, host);
  await once(server, 'listening');
  const node = normalizeNode({ host, port: portOf(server) });
  const started: TestNode = {
    node,
    links,
    server,
    happened,
    logged,
    failures,
    invitations,
    configuration: firstConfiguration([]),
    admit: () => null,
    known: () => null,
    configure(nodes, other = {}) {
      const settings = {
        self: node,
        id: other.self ?? node,
        initialAddress: node,
        nodes,
        cluster: nodes,
        ...instanceAt(node),
        ...other,
      };
      started.configuration = firstConfiguration(nodes);
      first = settings.cluster;
      links.configure(settings);
    },
    cut() {
      for (const socket of sockets) socket.destroy();
    },
    async kill() {
      server.close();
      door.close();
      started.cut();
      await links.close();
    },
  };
  return started;
}

export function instanceAt(node: NodeId): Instance {
  return { identity: `store of ${node}`, incarnation: 1, boot: `boot of ${node}` };
}

export function portOf(server: { address(): AddressInfo | string | null }): number {
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('the server does not listen');
  return address.port;
}

/** One turn of the event loop: all that can be read by now is handed over. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Lets the event loop turn until it holds. No clock: a test that waits in vain ends by its own timeout. */
export async function until(holds: () => boolean, each: () => void = () => {}): Promise<void> {
  while (!holds()) {
    each();
    await turn();
  }
}

/** Links all of them, each configured with all. One tick lets a dialer try. */
export async function link(...nodes: readonly TestNode[]): Promise<void> {
  const all = nodes.map(({ node }) => node);
  for (const each of nodes) each.configure(all);
  await linked(...nodes);
}

/** Ticks until each has links to all others: every tenth turn, so that answers get through between two ticks. */
export async function linked(...nodes: readonly TestNode[]): Promise<void> {
  let turns = 0;
  await until(
    () => nodes.every(({ links }) => links.alive().size === nodes.length - 1),
    () => {
      if (turns++ % 10 === 0) for (const { links } of nodes) links.tick();
    },
  );
}

export function tick(times: number, ...nodes: readonly TestNode[]): void {
  for (let time = 0; time < times; time += 1) for (const { links } of nodes) links.tick();
}

export function received(node: TestNode): PeerMessage[] {
  return node.happened.flatMap((each) => (each.kind === 'receive' ? each.messages : []));
}

export function downs(node: TestNode): string[] {
  return node.happened.flatMap((each) => (each.kind === 'down' ? [each.reason] : []));
}

/** A message told from others by its number. */
export function numbered(since: number, filling = ''): PeerMessage {
  return { type: 'changes', identity: filling, since };
}

/** Test nodes that consist of the transport only, each with its own HTTP server on a loopback address. */

import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import Router from '@koa/router';
import Koa from 'koa';
import { ConnectionLimits, UNLIMITED } from '../../../src/base/overload/connection-limits.ts';
import { Listener } from '../../../src/base/security/listener.ts';
import { OPEN, type Security } from '../../../src/base/security/security.ts';
import { normalizeNode } from '../../../src/consensus/cluster/addresses.ts';
import { type Configuration, firstConfiguration } from '../../../src/consensus/cluster/configuration.ts';
import type { Instance, RememberedInstance } from '../../../src/consensus/cluster/instance.ts';
import type { PeerMessage } from '../../../src/consensus/cluster/messages.ts';
import { peerTimeouts } from '../../../src/consensus/cluster/peer-timeouts.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import type { Acks } from '../../../src/consensus/register/acks.ts';
import { GONE, type Hello, type LinkSettings } from '../../../src/consensus/transport/hello.ts';
import { Links } from '../../../src/consensus/transport/links.ts';
import type { Invitation, PeerHandlers } from '../../../src/consensus/transport/peer-routes.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import { FakeClock } from '../../fake-clock.ts';
import { STOPPED_GAUGES } from '../cluster/clock.ts';
import { quiet, trackTraffic } from './traffic.ts';

export type LinkEvent =
  | { readonly kind: 'up'; readonly peer: NodeId; readonly hello: Hello }
  | { readonly kind: 'down'; readonly peer: NodeId; readonly reason: string }
  | {
      readonly kind: 'receive';
      readonly peer: NodeId;
      readonly messages: readonly PeerMessage[];
      readonly acks: Acks;
    };

export interface Logged {
  readonly level: string;
  readonly event: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

export interface TestNode {
  readonly node: NodeId;
  readonly links: Links;
  /** Times its requests. The timeouts of its links count ticks instead. */
  readonly clock: FakeClock;
  readonly server: Server;
  readonly events: LinkEvent[];
  readonly logged: Logged[];
  /** The errors that Koa reported, each with its path. */
  readonly failures: { readonly path: string | undefined; readonly error: unknown }[];
  readonly invitations: Invitation[];
  /** The configuration that it sends to unconfigured peers. */
  configuration: Configuration;
  /** Replace this to reject peers. */
  admit: (hello: Hello) => string | null;
  /** Replace this to remember peers. */
  known: (peer: NodeId) => RememberedInstance | null;
  /** Replace this to answer queries. */
  onQuery: NonNullable<PeerHandlers['onQuery']>;
  configure(nodes: readonly NodeId[], other?: Partial<LinkSettings>): void;
  /** Destroys all accepted connections. */
  cut(): void;
  /** Simulates a killed process: destroys its connections and stops listening. */
  kill(): Promise<void>;
}

/** Turns off the timeouts of node:http, which run in real time. */
export const NO_TIMEOUTS = { requestTimeout: 0, headersTimeout: 0, keepAliveTimeout: 0 };

export async function startNode(
  host: string,
  nonce = `nonce of ${host}`,
  security: Security = OPEN,
): Promise<TestNode> {
  const events: LinkEvent[] = [];
  const logged: Logged[] = [];
  const invitations: Invitation[] = [];
  let first: readonly string[] = [];
  const failures: { readonly path: string | undefined; readonly error: unknown }[] = [];
  const app = new Koa();
  app.on('error', (error, ctx?: Koa.Context) => void failures.push({ path: ctx?.path, error }));
  const clock = new FakeClock();
  const links = new Links({
    clock,
    timeouts: peerTimeouts(),
    machine: COUNTER_MACHINE,
    log: (level, event, fields = {}) => void logged.push({ level, event, fields }),
    random: () => 0.5,
    gauges: STOPPED_GAUGES,
    nonce,
    id: `id at ${host}`,
    security,
    listener: {
      receiveClock: () => {},
      up: (peer, hello) => void events.push({ kind: 'up', peer, hello }),
      down: (peer, reason) => void events.push({ kind: 'down', peer, reason }),
      receive: (peer, messages, acks) => void events.push({ kind: 'receive', peer, messages, acks }),
      admit(hello) {
        const reason = started.admit(hello);
        return reason === null ? null : { status: GONE, reason };
      },
      known: (peer) => started.known(peer),
      onQuery: (query) => started.onQuery(query),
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
  const server = createServer({ ...NO_TIMEOUTS, shouldUpgradeCallback: links.isLinkRequest }, app.callback());
  trackTraffic(server);
  const sockets = new Set<Socket>();
  const connectHttp = server.listeners('connection');
  const serve = (socket: Socket) => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
  };
  const listener = new Listener({
    clock,
    security,
    clients: new ConnectionLimits(UNLIMITED, clock),
    serve(socket) {
      serve(socket);
      for (const connect of connectHttp) connect.call(server, socket);
    },
    reject: (socket) => socket.end('HTTP/1.1 400 Bad Request\r\nContent-Length: 8\r\n\r\nTLS only').resume(),
  });
  if (security.isEnabled)
    server.removeAllListeners('connection').on('connection', (socket) => listener.enter(socket));
  else server.on('connection', serve);
  server.on('upgrade', links.accept);
  server.listen(0, host);
  await once(server, 'listening');
  const node = normalizeNode({ host, port: portOf(server) });
  const started: TestNode = {
    node,
    links,
    clock,
    server,
    events,
    logged,
    failures,
    invitations,
    configuration: firstConfiguration([]),
    admit: () => null,
    known: () => null,
    onQuery: async () => ({ known: null, other: 'none' }),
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
      listener.close();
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
  if (address === null || typeof address === 'string') throw new Error('the server is not listening');
  return address.port;
}

/** Waits for one turn of the event loop, in which pending I/O is delivered. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Ticks the nodes until the condition holds. Everything that one tick has sent arrives before the next. */
export async function tickUntil(holds: () => boolean, ...nodes: readonly TestNode[]): Promise<void> {
  for (await quiet(); !holds(); await quiet()) tick(1, ...nodes);
}

/** Like `tick`, but everything that one tick has sent arrives before the next. */
export async function tickSlowly(times: number, ...nodes: readonly TestNode[]): Promise<void> {
  await tickUntil(() => times-- === 0, ...nodes);
}

/** Configures the nodes as one cluster, and waits until they are fully linked. */
export async function link(...nodes: readonly TestNode[]): Promise<void> {
  const all = nodes.map(({ node }) => node);
  for (const each of nodes) each.configure(all);
  await linked(...nodes);
}

export async function linked(...nodes: readonly TestNode[]): Promise<void> {
  await tickUntil(() => nodes.every(({ links }) => links.alive().size === nodes.length - 1), ...nodes);
}

export function tick(times: number, ...nodes: readonly TestNode[]): void {
  for (let time = 0; time < times; time += 1) for (const { links } of nodes) links.tick();
}

export function received(node: TestNode): PeerMessage[] {
  return node.events.flatMap((each) => (each.kind === 'receive' ? each.messages : []));
}

export function downs(node: TestNode): string[] {
  return node.events.flatMap((each) => (each.kind === 'down' ? [each.reason] : []));
}

/** A message that can be identified by its number. */
export function numbered(number: number, filling = ''): PeerMessage {
  return {
    type: 'readPage',
    epoch: 1,
    round: { incarnation: 1, sequence: number },
    after: filling,
    limit: 1,
  };
}

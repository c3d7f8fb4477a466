/** A node's transport layer on its own, linked to a single peer. */

import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import Router from '@koa/router';
import Koa from 'koa';
import { STOPPED_GAUGES } from '../../spec/clock.ts';
import { normalizeNode } from '../../src/cluster/addresses.ts';
import { firstConfiguration } from '../../src/cluster/configuration.ts';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import { NO_ACKS } from '../../src/counter/batching/acks.ts';
import { TICK_MS } from '../../src/limits.ts';
import { Links } from '../../src/transport/links.ts';

const HOST = '127.0.0.1';

export interface LinkedOptions {
  readonly up: () => void;
  readonly receive: (messages: readonly PeerMessage[]) => void;
}

export interface Linked {
  readonly port: number;
  link(peerPort: number): void;
  send(messages: readonly PeerMessage[]): void;
  close(): Promise<void>;
}

export async function linked({ up, receive }: LinkedOptions): Promise<Linked> {
  const links = new Links({
    gauges: STOPPED_GAUGES,
    log: () => {},
    random: Math.random,
    nonce: randomUUID(),
    id: '',
    listener: {
      receiveClock: () => {},
      up,
      down: () => {},
      receive: (_, messages) => receive(messages),
      admit: () => null,
      known: () => null,
      clusterState: () => ({
        configuration: firstConfiguration([self, peer]),
        stores: {},
        moves: {},
        drained: [],
        cluster: [self, peer],
      }),
      invited: async () => ({ status: 200, reason: '' }),
    },
  });
  const router = new Router();
  links.addRoutes(router);
  const app = new Koa().use(router.routes());
  const server = createServer({ noDelay: true, shouldUpgradeCallback: links.isLinkRequest }, app.callback());
  server.on('upgrade', links.accept).listen(0, HOST);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const self = normalizeNode({ host: HOST, port });
  const clock = setInterval(() => links.tick(), TICK_MS);
  let peer = self;
  return {
    port,
    link(peerPort) {
      peer = normalizeNode({ host: HOST, port: peerPort });
      const nodes = [self, peer];
      const instance = { incarnation: 1, identity: self, boot: self };
      links.configure({ self, id: self, initialAddress: self, nodes, cluster: nodes, ...instance });
    },
    send: (messages) => links.send(peer, messages, NO_ACKS),
    async close() {
      clearInterval(clock);
      await links.close();
      server.close();
      server.closeAllConnections();
    },
  };
}

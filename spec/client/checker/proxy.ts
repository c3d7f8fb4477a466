/** Serves a `Network` over HTTP, for clients in other processes. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { Network } from './network.ts';

const HOP_BY_HOP = ['host', 'connection', 'keep-alive', 'content-length', 'transfer-encoding'];

const endToEnd = (headers: Iterable<[string, unknown]>) =>
  Object.fromEntries(
    [...headers].flatMap(([name, value]) => (HOP_BY_HOP.includes(name) ? [] : [[name, `${value}`]])),
  );

/**
 * Listens on one port per node. The first port that gets a request stands for the first node, and so on. A fault of the first
 * node is therefore in the way of every client, however it chooses among its URLs.
 */
export async function startProxy(network: Network, nodes: readonly string[]) {
  const unassigned = [...nodes];
  const servers = nodes.map(() => {
    let node: string | undefined;
    return createServer((incoming, outgoing) => {
      node ??= unassigned.shift() as string;
      forward(network, node, incoming, outgoing).catch(() => outgoing.destroy());
    });
  });
  await Promise.all(servers.map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  return {
    urls: servers.map((server) => `http://127.0.0.1:${(server.address() as AddressInfo).port}`),
    close() {
      for (const server of servers) server.close().closeAllConnections();
    },
  };
}

async function forward(network: Network, node: string, incoming: IncomingMessage, outgoing: ServerResponse) {
  const hungUp = new AbortController();
  outgoing.once('close', () => hungUp.abort());
  // A network delivers whole responses, and that of a watch never ends.
  const isWatch = incoming.headers.accept?.includes('text/event-stream') === true;
  const response = await (isWatch ? fetch : network.fetch)(`${node}${incoming.url}`, {
    method: `${incoming.method}`,
    headers: endToEnd(Object.entries(incoming.headers)),
    body: (await text(incoming)) || null,
    signal: hungUp.signal,
  });
  if (isWatch)
    return pipeline(response.body ?? [], outgoing.writeHead(response.status, endToEnd(response.headers)));
  const body = await response.text();
  outgoing.writeHead(response.status, endToEnd(response.headers)).end(body);
}

/** Fake peers that send whatever a test tells them to. */
import { once } from 'node:events';
import {
  createServer,
  type IncomingMessage,
  type RequestOptions,
  request,
  type ServerResponse,
} from 'node:http';
import { connect, createServer as createNetServer, type Server as NetServer, type Socket } from 'node:net';
import type { Duplex, Readable } from 'node:stream';
import { nodeEndpoint, normalizeNode } from '../../../src/consensus/cluster/addresses.ts';
import { FrameDecoder, fillHeader, HEADER_BYTES } from '../../../src/consensus/codec/frame.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { MAX_FRAME_BYTES } from '../../../src/consensus/transport/channel.ts';
import {
  decodeHello,
  encodeHello,
  HELLO_HEADER,
  type Hello,
  hello,
  LINK_PROTOCOL,
} from '../../../src/consensus/transport/hello.ts';
import { instanceAt, NO_TIMEOUTS, portOf } from './nodes.ts';

export function helloOf(
  from: NodeId,
  to: NodeId,
  nodes: readonly NodeId[],
  other: Partial<Hello> = {},
): string {
  const ours = hello(
    { self: from, id: from, initialAddress: from, cluster: nodes, ...instanceAt(from) },
    to,
    null,
  );
  return encodeHello({ ...ours, ...other });
}

export interface Call {
  /** The link's socket, unless the request was rejected. */
  readonly socket: Socket;
  readonly response: IncomingMessage;
  /** The payloads received so far. */
  readonly payloads: Buffer[];
  /** The body of a rejection. */
  readonly text: Promise<string>;
  readonly closed: Promise<unknown>;
}

/** Dials like a node, with the given hello. Rejects if the connection closes without a response. */
export async function call(to: NodeId, fromHost: string, hello: string): Promise<Call> {
  const { host, port } = nodeEndpoint(to);
  const sent = request({
    host,
    port,
    path: '/peer/link',
    localAddress: fromHost,
    agent: false,
    headers: { connection: 'Upgrade', upgrade: LINK_PROTOCOL, [HELLO_HEADER]: hello },
  });
  const closed = new Promise((resolve) => sent.once('socket', (socket) => socket.once('close', resolve)));
  sent.end();
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    sent.once('upgrade', resolve).once('response', resolve).once('error', reject);
  });
  const { socket } = response;
  const payloads: Buffer[] = [];
  socket.on('error', () => {});
  if (response.statusCode === 101) collect(socket, payloads);
  const text = response.statusCode === 101 ? Promise.resolve('') : textOf(response);
  return { socket, response, payloads, text, closed };
}

/** Sends a GET, or a POST with `body`, on a new connection. Unlike `fetch`, it has no timeouts in real time. */
export async function ask(node: NodeId, path: string, body?: string, headers: Record<string, string> = {}) {
  const method = body === undefined ? 'GET' : 'POST';
  const response = await send(node, path, { method, headers, agent: false }, body);
  return { status: response.statusCode, headers: response.headers, text: await textOf(response) };
}

/** Resolves once the head of the response has arrived. */
export function send(
  node: NodeId,
  path: string,
  options: RequestOptions,
  body?: string,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    request(`http://${node}${path}`, options, resolve).on('error', reject).end(body);
  });
}

async function textOf(response: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of response) text += String(chunk);
  return text;
}

/** Appends the payload of every received frame to `payloads`. */
export function collect(input: Readable, payloads: Buffer[]): void {
  const decoder = new FrameDecoder();
  input.on('data', (chunk: Buffer) => void payloads.push(...decoder.push(chunk, MAX_FRAME_BYTES)));
}

export interface RawServer {
  readonly node: NodeId;
  close(): void;
}

export interface Handlers {
  /** Handles link requests. Without it, they are treated as ordinary requests. */
  readonly onUpgrade?: (request: IncomingMessage, socket: Duplex) => void;
  readonly onRequest?: (request: IncomingMessage, response: ServerResponse) => void;
}

/** An HTTP server with the given handlers. */
export async function serve(
  host: string,
  { onUpgrade, onRequest = (_, response) => void response.end() }: Handlers,
): Promise<RawServer> {
  const sockets = new Set<Duplex>();
  const server = createServer(
    { ...NO_TIMEOUTS, shouldUpgradeCallback: () => onUpgrade !== undefined },
    onRequest,
  );
  server.on('upgrade', (request, socket) => {
    sockets.add(socket);
    socket.on('error', () => {}).on('end', () => socket.end());
    onUpgrade?.(request, socket);
  });
  server.listen(0, host);
  await once(server, 'listening');
  return {
    node: normalizeNode({ host, port: portOf(server) }),
    close() {
      server.close();
      server.closeAllConnections();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** Responds to a hello like a node, and sends `early` in the same chunk. */
export function welcome(
  { headers }: IncomingMessage,
  socket: Duplex,
  nodes: readonly NodeId[],
  { other = {}, early = Buffer.alloc(0) }: { readonly other?: Partial<Hello>; readonly early?: Buffer } = {},
): void {
  const theirs = decodeHello(headers[HELLO_HEADER]);
  if ('reason' in theirs) throw new Error(theirs.reason);
  const hello = helloOf(theirs.to, theirs.from, nodes, other);
  const head = `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${LINK_PROTOCOL}\r\n${HELLO_HEADER}: ${hello}\r\n\r\n`;
  socket.write(Buffer.concat([Buffer.from(head), early]));
}

export interface Cable {
  readonly node: NodeId;
  readonly sockets: ReadonlySet<Socket>;
  target: { readonly host: string; readonly port: number };
  /** Stops forwarding everything, including the close of a connection, like a cut cable. */
  cut(direction: 'both' | 'to target' | 'to caller'): void;
}

/** Forwards connections to `target`, preserving their source address. */
export async function startProxy(host: string): Promise<Cable & RawServer> {
  const sockets = new Set<Socket>();
  const pairs: { readonly caller: Socket; readonly target: Socket }[] = [];
  const server: NetServer = createNetServer((caller) => {
    const target = connect({
      ...proxy.target,
      ...(caller.remoteAddress === undefined ? {} : { localAddress: caller.remoteAddress }),
    });
    pairs.push({ caller, target });
    for (const socket of [caller, target]) {
      sockets.add(socket);
      socket.setNoDelay().on('error', () => {});
      socket.on('close', () => sockets.delete(socket));
    }
    caller.pipe(target);
    target.pipe(caller);
    caller.once('close', () => target.destroy());
    target.once('close', () => caller.destroy());
  });
  server.listen(0, host);
  await once(server, 'listening');
  const proxy: Cable & RawServer = {
    node: normalizeNode({ host, port: portOf(server) }),
    sockets,
    target: { host, port: 1 },
    cut(direction) {
      for (const { caller, target } of pairs) {
        if (direction !== 'to caller') drop(caller, target);
        if (direction !== 'to target') drop(target, caller);
      }
    },
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
  return proxy;
}

function drop(from: Socket, to: Socket): void {
  from.unpipe(to);
  from.removeAllListeners('close');
  from.resume();
}

export function frame(payload: Uint8Array): Buffer {
  return fillHeader(Buffer.concat([Buffer.alloc(HEADER_BYTES), payload]));
}

/** One attempt to open a link: an HTTP upgrade with a hello each way. */
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import got, { type Request, type Response } from 'got';
import { nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import type { RememberedInstance } from '../cluster/instance.ts';
import { beat } from '../codec/frame.ts';
import { PeerAuthError } from '../net/challenge-response.ts';
import type { Security } from '../net/security.ts';
import { Channel } from './channel.ts';
import type { LinkFailure } from './failures.ts';
import {
  type Admit,
  checkHello,
  decodeHello,
  encodeHello,
  FORBIDDEN,
  HELLO_HEADER,
  type Hello,
  hello,
  LINK_PROTOCOL,
  type LinkSettings,
  type Rejection,
} from './hello.ts';
import { ownAddress, peerUrl } from './hosts.ts';

export interface DialOptions {
  readonly settings: LinkSettings;
  readonly peer: Address;
  readonly admit: Admit;
  readonly security: Security;
  /** The peer's latest instance that had a link to this node. */
  readonly known: RememberedInstance | null;
  /** The peer has answered: its machine first, and then for each step that secures the connection. The hellos come last. */
  readonly connected: () => void;
  /** Both sides have admitted each other. */
  readonly established: (channel: Channel, hello: Hello) => void;
  readonly failed: (failure: LinkFailure) => void;
}

export interface Attempt {
  abandon(reason: string): void;
}

/** Characters of a refusal that are kept. */
const MAX_REASON = 512;

/** Calls either `established` or `failed`, once, after it has returned. */
export function dial(options: DialOptions): Attempt {
  const { settings, peer } = options;
  const { host, port } = nodeEndpoint(peer);
  const localAddress = ownAddress(settings.self);
  const abandoning = new AbortController();
  let settled = false;
  let socket: Socket | null = null;
  let stream: Request | null = null;
  // Nagle's algorithm could hold a frame back until the peer's delayed acknowledgement, some 40 ms.
  const to = { host, port, noDelay: true, ...(localAddress === null ? {} : { localAddress }) };
  // Most attempts go to a peer that is down. A TCP connection costs far less than an HTTP request.
  options.security.open(to, { connected: options.connected, signal: abandoning.signal }).then(
    (opened) => {
      socket = opened;
      if (settled) {
        opened.destroy();
        return;
      }
      stream = request(opened);
    },
    (error: Error) =>
      fail({ status: error instanceof PeerAuthError ? FORBIDDEN : null, reason: error.message }),
  );

  function fail(failure: LinkFailure): void {
    if (settled) return;
    settled = true;
    abandoning.abort();
    stream?.destroy();
    // Otherwise the HTTP agent would keep the connection for another request.
    socket?.destroy();
    options.failed(failure);
  }

  function request(connection: Socket): Request {
    const request = got.stream(peerUrl(peer, '/peer/link'), {
      retry: { limit: 0 },
      decompress: false,
      followRedirect: false,
      throwHttpErrors: false,
      createConnection: () => connection,
      headers: {
        connection: 'Upgrade',
        upgrade: LINK_PROTOCOL,
        [HELLO_HEADER]: encodeHello(hello(settings, peer, options.known)),
      },
    });
    request.on('request', (sent: ClientRequest) => {
      // A cut connection can fail twice, but got listens only once.
      sent.on('error', (error: Error) => fail({ status: null, reason: error.message }));
      sent.once('upgrade', (response: IncomingMessage, _, early: Buffer) => {
        if (!settled) greet(connection, response, early);
      });
    });
    request.on('error', (error: Error) => fail({ status: null, reason: error.message }));
    request.on('close', () => fail({ status: null, reason: 'connection lost' }));
    request.once('response', ({ statusCode, headers }: Pick<Response, 'statusCode' | 'headers'>) => {
      // A refusal may carry a hello too. It can tell this node that the peer knows it by another store.
      const said = decodeHello(headers[HELLO_HEADER]);
      if (!settled && !('reason' in said)) refuse(said);
      if (!settled) readRefusal(request, (reason) => fail({ status: statusCode, reason }));
    });
    return request;
  }

  function greet(connection: Socket, { headers }: IncomingMessage, early: Buffer): void {
    const said = decodeHello(headers[HELLO_HEADER]);
    if ('reason' in said) {
      fail(said);
      return;
    }
    const refusal = refuse(said);
    if (refusal !== null) {
      fail(refusal);
      return;
    }
    settled = true;
    if (early.length > 0) connection.unshift(early);
    const channel = new Channel(connection, { frame: () => {}, drained: () => {}, closed: () => {} });
    // The peer waits for this first frame, which confirms that it is admitted.
    channel.write(beat);
    options.established(channel, said);
  }

  function refuse(said: Hello): Rejection | null {
    if (said.from !== peer) return { status: 409, reason: `expected ${peer}, but ${said.from} answered` };
    return checkHello(settings, said, options.admit);
  }

  return { abandon: (reason) => fail({ status: null, reason }) };
}

function readRefusal(stream: Request, done: (reason: string) => void): void {
  let text = '';
  stream.on('data', (chunk: Buffer) => {
    text += chunk.toString();
    if (text.length >= MAX_REASON) done(text.slice(0, MAX_REASON));
  });
  stream.on('end', () => done(text.trim()));
  stream.on('close', () => done(text.trim()));
}

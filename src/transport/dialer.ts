/** The dialing side of a link. A link starts as an HTTP upgrade whose request and response each carry a hello. */
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import got, { type Request, type Response } from 'got';
import { nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { HEARTBEAT } from '../codec/frame.ts';
import { PeerAuthError } from '../net/challenge-response.ts';
import type { Security } from '../net/security.ts';
import { isLocalHost } from '../net/sockets.ts';
import { Channel } from './channel.ts';
import {
  checkHello,
  decodeHello,
  encodeHello,
  FORBIDDEN,
  HELLO_HEADER,
  type Hello,
  hello,
  LINK_PATH,
  LINK_PROTOCOL,
  type LinkSettings,
  MAX_REASON_LENGTH,
  type PeerRegistry,
  type Rejection,
} from './hello.ts';
import { peerUrl } from './peer-client.ts';
import type { LinkTimings } from './timings.ts';

export interface LinkFailure {
  /** The HTTP status of a rejection, or null if the connection failed or timed out. */
  readonly status: number | null;
  readonly reason: string;
}

export interface DialerOptions {
  readonly settings: LinkSettings;
  readonly peer: Address;
  readonly registry: PeerRegistry;
  readonly security: Security;
  /** A function, because the timings change with the size of the cluster. */
  readonly timings: () => LinkTimings;
  readonly random: () => number;
  /** Called once both sides have admitted each other. */
  readonly established: (channel: Channel, hello: Hello) => void;
  readonly failed: (failure: LinkFailure) => void;
}

/** `ticks` counts down while backing off or dialing, and up while connected. */
type State =
  | { readonly kind: 'backoff' | 'connected' | 'stopped'; ticks: number }
  | { readonly kind: 'dialing'; ticks: number; readonly attempt: Attempt };

/** Keeps the link to one peer open, and reconnects with exponential backoff. */
export class Dialer {
  readonly #options: DialerOptions;
  #state: State = { kind: 'backoff', ticks: 0 };
  #backoff: number;

  constructor(options: DialerOptions) {
    this.#options = options;
    this.#backoff = options.timings().minBackoff;
  }

  tick(): void {
    const state = this.#state;
    if (state.kind === 'stopped') return;
    if (state.kind === 'connected') {
      state.ticks += 1;
      // Reset the backoff only for a link that lasts, or a peer that closes every link would be redialed in a tight loop.
      const { minBackoff, maxBackoff } = this.#options.timings();
      if (state.ticks === maxBackoff) this.#backoff = minBackoff;
      return;
    }
    state.ticks -= 1;
    if (state.ticks > 0) return;
    if (state.kind === 'dialing') state.attempt.abort('timed out');
    else this.#dial();
  }

  /** Call this when the established link goes down. */
  lost(): void {
    if (this.#state.kind === 'connected') this.#backOff();
  }

  stop(): void {
    const state = this.#state;
    this.#state = { kind: 'stopped', ticks: 0 };
    if (state.kind === 'dialing') state.attempt.abort('stopped');
  }

  #dial(): void {
    const timings = this.#options.timings();
    const attempt = new Attempt({
      ...this.#options,
      progressed: () => {
        if (this.#state.kind === 'dialing') this.#state.ticks = timings.handshakeTimeout;
      },
      established: (channel, theirs) => {
        this.#state = { kind: 'connected', ticks: 0 };
        this.#options.established(channel, theirs);
      },
      failed: (failure) => {
        if (this.#state.kind !== 'dialing') return;
        this.#options.failed(failure);
        this.#backOff();
      },
    });
    this.#state = { kind: 'dialing', ticks: timings.connectTimeout, attempt };
  }

  #backOff(): void {
    const { random, timings } = this.#options;
    // Jitter keeps nodes that lost their links together from all dialing at the same moment.
    this.#state = { kind: 'backoff', ticks: Math.ceil(this.#backoff * (0.5 + random() / 2)) };
    this.#backoff = Math.min(this.#backoff * 2, timings().maxBackoff);
  }
}

interface AttemptOptions extends DialerOptions {
  /** Called when TCP connects, and again after the TLS handshake and after the challenge-response. */
  readonly progressed: () => void;
}

/** One attempt to open a link. It calls either `established` or `failed`, once, and never from the constructor. */
class Attempt {
  readonly #options: AttemptOptions;
  readonly #hello: Hello;
  readonly #connecting = new AbortController();
  #isSettled = false;
  #socket: Socket | null = null;
  #request: Request | null = null;

  constructor(options: AttemptOptions) {
    this.#options = options;
    const { settings, peer, registry, security, progressed } = options;
    this.#hello = hello(settings, peer, registry.known(peer, null));
    const { host, port } = nodeEndpoint(peer);
    // Dial from this node's own address, so that peers recognize it on a multihomed machine. Behind NAT, it isn't local.
    const { host: localAddress } = nodeEndpoint(settings.self);
    // Nagle's algorithm could hold a frame back until the peer's delayed ACK, about 40 ms later.
    const to = { host, port, noDelay: true, ...(isLocalHost(localAddress) ? { localAddress } : {}) };
    // Connect first: most attempts go to a peer that is down, and a failed connect is far cheaper than a failed request.
    security.open(to, { connected: progressed, signal: this.#connecting.signal }).then(
      (socket) => {
        this.#socket = socket;
        if (this.#isSettled) socket.destroy();
        else this.#request = this.#requestUpgrade(socket);
      },
      (error: Error) =>
        this.#fail({ status: error instanceof PeerAuthError ? FORBIDDEN : null, reason: error.message }),
    );
  }

  abort(reason: string): void {
    this.#fail({ status: null, reason });
  }

  #fail(failure: LinkFailure): void {
    if (this.#isSettled) return;
    this.#isSettled = true;
    this.#connecting.abort();
    this.#request?.destroy();
    // Otherwise the HTTP agent would keep the connection for another request.
    this.#socket?.destroy();
    this.#options.failed(failure);
  }

  #requestUpgrade(socket: Socket): Request {
    const request = got.stream(peerUrl(this.#options.peer, LINK_PATH), {
      retry: { limit: 0 },
      decompress: false,
      followRedirect: false,
      throwHttpErrors: false,
      createConnection: () => socket,
      headers: { connection: 'Upgrade', upgrade: LINK_PROTOCOL, [HELLO_HEADER]: encodeHello(this.#hello) },
    });
    request.on('request', (sent: ClientRequest) => {
      // A broken connection can emit two errors, and got listens only for the first.
      sent.on('error', (error: Error) => this.abort(error.message));
      sent.once('upgrade', (response: IncomingMessage, _, head: Buffer) => {
        if (!this.#isSettled) this.#upgraded(socket, response, head);
      });
    });
    request.on('error', (error: Error) => this.abort(error.message));
    request.on('close', () => this.abort('connection lost'));
    request.once('response', ({ statusCode: status, headers }: Pick<Response, 'statusCode' | 'headers'>) => {
      // A rejection can carry a hello too, which may reveal that the peer remembers a different store at this address.
      const theirs = decodeHello(headers[HELLO_HEADER]);
      if (!this.#isSettled && !('reason' in theirs)) this.#check(theirs);
      if (!this.#isSettled) readReason(request, (reason) => this.#fail({ status, reason }));
    });
    return request;
  }

  #upgraded(socket: Socket, { headers }: IncomingMessage, head: Buffer): void {
    const theirs = decodeHello(headers[HELLO_HEADER]);
    const result = 'reason' in theirs ? theirs : (this.#check(theirs) ?? theirs);
    if ('reason' in result) {
      this.#fail(result);
      return;
    }
    this.#isSettled = true;
    if (head.length > 0) socket.unshift(head);
    const channel = new Channel(socket, { frame: () => {}, drained: () => {}, closed: () => {} });
    // The peer waits for this first frame, which confirms that this node admits it.
    channel.write(HEARTBEAT);
    this.#options.established(channel, result);
  }

  #check(theirs: Hello): Rejection | null {
    const { settings, peer, registry } = this.#options;
    if (theirs.from !== peer)
      return { status: 409, reason: `expected ${peer}, but ${theirs.from} responded` };
    return checkHello(settings, theirs, registry.admit);
  }
}

function readReason(response: Request, done: (reason: string) => void): void {
  let text = '';
  response.on('data', (chunk: Buffer) => {
    text += chunk.toString();
    if (text.length >= MAX_REASON_LENGTH) done(text.slice(0, MAX_REASON_LENGTH));
  });
  response.on('end', () => done(text.trim()));
  response.on('close', () => done(text.trim()));
}

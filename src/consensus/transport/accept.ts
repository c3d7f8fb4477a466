/** The accepting side of a link. It responds to the dialer's hello with its own hello or with a rejection. */

import { type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Clock } from '../../base/clock.ts';
import { ERROR_HEADER, PEER_REJECTED } from '../../base/error-codes.ts';
import { endWith } from '../../base/net/sockets.ts';
import type { Security } from '../../base/security/security.ts';
import { canonicalHost, nodeEndpoint } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { HEARTBEAT } from '../codec/frame.ts';
import { Channel } from './channel.ts';
import {
  checkHello,
  decodeHello,
  dials,
  encodeHello,
  FORBIDDEN,
  HELLO_HEADER,
  type Hello,
  hello,
  LINK_PROTOCOL,
  type LinkRejection,
  type LinkSettings,
  PADDING,
  type PeerRegistry,
  UNCONFIGURED,
} from './hello.ts';
import type { LinkTimings } from './timings.ts';

/** What the acceptor needs from a node that has a configuration. */
export interface LinkHost {
  readonly settings: LinkSettings;
  readonly timings: LinkTimings;
  established(channel: Channel, hello: Hello): void;
}

/** The verdict on a hello. `ours` is this node's encoded hello, or null if it has no configuration. */
export type HelloVerdict = { readonly ours: string | null } & (
  | { readonly rejection: LinkRejection }
  | { readonly rejection: null; readonly host: LinkHost; readonly hello: Hello }
);

interface PendingLink {
  readonly from: Address;
  readonly channel: Channel;
  ticks: number;
}

export class LinkAcceptor {
  readonly #pending = new Set<PendingLink>();
  readonly #host: () => LinkHost | null;
  readonly #registry: PeerRegistry;
  readonly #security: Security;
  readonly #clock: Clock;

  /** `host` returns null while this node has no configuration. */
  constructor(host: () => LinkHost | null, registry: PeerRegistry, security: Security, clock: Clock) {
    this.#clock = clock;
    this.#host = host;
    this.#registry = registry;
    this.#security = security;
  }

  check({ headers, socket }: IncomingMessage): HelloVerdict {
    const host = this.#host();
    const theirs = decodeHello(headers[HELLO_HEADER]);
    if ('reason' in theirs) return { ours: null, rejection: theirs };
    const { admit, known } = this.#registry;
    if (host === null) return { ours: null, rejection: admit(theirs) ?? NO_CONFIG };
    const { settings } = host;
    const ours = encodeHello(hello(settings, theirs.from, known(theirs.from, theirs.id)));
    const rejection = checkHello(settings, theirs, admit);
    if (rejection !== null) return { ours, rejection };
    if (settings.nodes.includes(theirs.from)) {
      const source = canonicalHost(socket.remoteAddress ?? '');
      if (source !== null) this.#security.resolver?.seen(nodeEndpoint(theirs.from).host, source);
      return { ours, rejection, host, hello: theirs };
    }
    const reason = `${theirs.from} is not in the configuration of ${settings.self}`;
    return { ours, rejection: { status: 403, reason } };
  }

  /** Upgrades the connection to a link, or rejects it. `head` holds the bytes that arrived after the headers. */
  accept(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    // The channel handles the `close` that follows.
    socket.on('error', () => {});
    const authFailure = this.#security.rejectionReason(request.socket);
    if (authFailure !== null) {
      reject(socket, { status: FORBIDDEN, reason: authFailure }, {}, this.#clock);
      return;
    }
    const verdict = this.check(request);
    const headers = verdict.ours === null ? {} : { [HELLO_HEADER]: verdict.ours };
    if (verdict.rejection !== null) {
      reject(socket, verdict.rejection, headers, this.#clock);
      return;
    }
    const { host, hello: theirs } = verdict;
    const { self } = host.settings;
    if (!dials(theirs.from, self)) {
      const reason = `${self} dials ${theirs.from}, not the other way around`;
      reject(socket, { status: 409, reason }, headers, this.#clock);
      return;
    }
    socket.write(
      responseHead(101, { Connection: 'Upgrade', Upgrade: LINK_PROTOCOL, ...headers, ...PADDING }),
    );
    if (head.length > 0) socket.unshift(head);
    const channel = new Channel(socket, {
      // The first frame confirms that the peer admits this node.
      frame: (payload) => {
        this.#closeEarlier(pending);
        this.#pending.delete(pending);
        // Check again, because this node may have seen a different store for that peer since the hello.
        const rejection = this.#registry.admit(theirs);
        if (payload.length > 0) channel.close('protocol error: the first frame after the hello is not empty');
        else if (rejection !== null) channel.close(rejection.reason);
        else host.established(channel, theirs);
      },
      drained: () => {},
      closed: () => this.#pending.delete(pending),
    });
    const pending: PendingLink = { from: theirs.from, channel, ticks: 0 };
    this.#pending.add(pending);
  }

  tick(): void {
    const { slowHandshakeTimeout = 0, heartbeatInterval = 1 } = this.#host()?.timings ?? {};
    for (const pending of this.#pending) {
      pending.ticks += 1;
      if (pending.ticks >= slowHandshakeTimeout)
        pending.channel.close('the peer did not confirm the link in time');
      // The peer's side of the link is up a round trip before it hears from this side, which may exceed its heartbeat timeout.
      else if (pending.ticks % heartbeatInterval === 0) pending.channel.write(HEARTBEAT);
    }
  }

  /** A delayed confirmation of a connection that the peer has given up must not replace the one that it uses. */
  #closeEarlier(confirmed: PendingLink): void {
    for (const pending of this.#pending) {
      if (pending === confirmed) return;
      if (pending.from === confirmed.from) pending.channel.close('replaced by a new link');
    }
  }

  close(reason: string): void {
    for (const { channel } of this.#pending) channel.close(reason);
  }
}

type HelloHeaders = Readonly<Record<string, string>>;

const NO_CONFIG: LinkRejection = { status: UNCONFIGURED, reason: 'not configured' };

function responseHead(status: number, fields: HelloHeaders): string {
  const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join('')}\r\n`;
}

function reject(
  socket: Duplex,
  { status, reason }: LinkRejection,
  headers: HelloHeaders,
  clock: Clock,
): void {
  const text = `${reason}\n`;
  const fields = {
    Connection: 'close',
    [ERROR_HEADER]: PEER_REJECTED,
    'Content-Type': 'text/plain; charset=utf-8',
    'Content-Length': `${Buffer.byteLength(text)}`,
    ...headers,
  };
  endWith(socket, responseHead(status, fields) + text, clock);
  socket.on('finish', () => socket.destroy());
}

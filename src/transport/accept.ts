/** The accepting side of a link: answers the hello of the dialing peer with its own, or a refusal. */

import { type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';
import { ERROR_HEADER, PEER_REJECTED } from '../error-codes.ts';
import type { Security } from '../net/security.ts';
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
  type LinkSettings,
  type PeerRegistry,
  type Rejection,
  UNCONFIGURED,
} from './hello.ts';

/** The configured node that accepts links. */
export interface LinkHost {
  readonly settings: LinkSettings;
  /** Ticks that the peer has to confirm the link after this node's hello. */
  readonly handshakeTimeout: number;
  established(channel: Channel, hello: Hello): void;
}

/** The verdict on a hello. `answer` is this node's own hello, null if it has no config. */
export type Verdict = { readonly ours: string | null } & (
  | { readonly rejection: Rejection }
  | { readonly rejection: null; readonly host: LinkHost; readonly hello: Hello }
);

interface PendingLink {
  readonly channel: Channel;
  ticks: number;
}

export class LinkAcceptor {
  readonly #pending = new Set<PendingLink>();
  readonly #host: () => LinkHost | null;
  readonly #registry: PeerRegistry;
  readonly #security: Security;

  /** `host` returns null while this node has no config. */
  constructor(host: () => LinkHost | null, registry: PeerRegistry, security: Security) {
    this.#host = host;
    this.#registry = registry;
    this.#security = security;
  }

  check({ headers }: IncomingMessage): Verdict {
    const host = this.#host();
    const theirs = decodeHello(headers[HELLO_HEADER]);
    if ('reason' in theirs) return { ours: null, rejection: host === null ? NO_CONFIG : theirs };
    const { admit, known } = this.#registry;
    if (host === null) return { ours: null, rejection: admit(theirs) ?? NO_CONFIG };
    const { settings } = host;
    const ours = encodeHello(hello(settings, theirs.from, known(theirs.from, theirs.id)));
    const rejection = checkHello(settings, theirs, admit);
    if (rejection !== null) return { ours, rejection };
    if (settings.nodes.includes(theirs.from)) return { ours, rejection, host, hello: theirs };
    const reason = `${theirs.from} is not in the config of ${settings.self}`;
    return { ours, rejection: { status: 403, reason } };
  }

  /** Turns the request's connection into a link, or refuses it. `early`: bytes after the request's head. */
  accept(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    // The channel handles the `close` that follows.
    socket.on('error', () => {});
    const authFailure = this.#security.rejectionReason(request.socket);
    if (authFailure !== null) {
      reject(socket, { status: FORBIDDEN, reason: authFailure }, {});
      return;
    }
    const verdict = this.check(request);
    const headers = verdict.ours === null ? {} : { [HELLO_HEADER]: verdict.ours };
    if (verdict.rejection !== null) {
      reject(socket, verdict.rejection, headers);
      return;
    }
    const { host, hello: theirs } = verdict;
    const { self } = host.settings;
    if (!dials(theirs.from, self)) {
      reject(
        socket,
        { status: 409, reason: `${self} opens the link to ${theirs.from}, not the reverse` },
        headers,
      );
      return;
    }
    socket.write(responseHead(101, { Connection: 'Upgrade', Upgrade: LINK_PROTOCOL, ...headers }));
    if (head.length > 0) socket.unshift(head);
    const channel = new Channel(socket, {
      // The first frame confirms that the peer admits this node.
      frame: (payload) => {
        this.#pending.delete(pending);
        // Check again: since the hello, this node may have met another store of that peer.
        const rejection = this.#registry.admit(theirs);
        if (payload.length > 0) channel.close('garbled: the first frame after the hello is not empty');
        else if (rejection !== null) channel.close(rejection.reason);
        else host.established(channel, theirs);
      },
      drained: () => {},
      closed: () => this.#pending.delete(pending),
    });
    const pending: PendingLink = { channel, ticks: 0 };
    this.#pending.add(pending);
  }

  tick(): void {
    const timeout = this.#host()?.handshakeTimeout ?? 0;
    for (const pending of this.#pending) {
      pending.ticks += 1;
      if (pending.ticks >= timeout) pending.channel.close('the peer did not confirm the link in time');
    }
  }

  close(reason: string): void {
    for (const { channel } of this.#pending) channel.close(reason);
  }
}

const NO_CONFIG: Rejection = { status: UNCONFIGURED, reason: 'not configured' };

function responseHead(status: number, fields: Readonly<Record<string, string>>): string {
  const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join('')}\r\n`;
}

function reject(
  socket: Duplex,
  { status, reason }: Rejection,
  headers: Readonly<Record<string, string>>,
): void {
  const text = `${reason}\n`;
  const fields = {
    Connection: 'close',
    [ERROR_HEADER]: PEER_REJECTED,
    'Content-Type': 'text/plain; charset=utf-8',
    'Content-Length': `${Buffer.byteLength(text)}`,
    ...headers,
  };
  socket.end(responseHead(status, fields) + text);
  socket.on('finish', () => socket.destroy());
}

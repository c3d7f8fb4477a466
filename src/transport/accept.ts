/** The accepting side of a link: answers the hello of the dialing peer with its own, or a refusal. */

import { type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Address } from '../cluster/configuration.ts';
import type { RememberedInstance } from '../cluster/instance.ts';
import { ERROR_HEADER, PEER_REJECTED } from '../error-codes.ts';
import type { Security } from '../net/security.ts';
import type { NodeId } from '../paxos/ballot.ts';
import { Channel } from './channel.ts';
import {
  type Admit,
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
  type Rejection,
  UNCONFIGURED,
} from './hello.ts';

/** The configured node that accepts links. */
export interface LinkHost {
  readonly settings: LinkSettings;
  /** Ticks that the peer has to confirm the link after this node's hello. */
  readonly handshake: number;
  established(channel: Channel, hello: Hello): void;
}

/** This node's memory of its peers, with or without a config. */
export interface PeerRegistry {
  /** Called for each hello, and again before a link opens. */
  readonly admit: Admit;
  /**
   * The latest instance at that address that had a link to this node; null if there was none. `id`: which node is
   * there now, if it has said so.
   */
  readonly known: (peer: Address, id: NodeId | null) => RememberedInstance | null;
}

/** The verdict on a hello. `answer` is this node's own hello, null if it has no config. */
export type Verdict = { readonly answer: string | null } & (
  | { readonly refusal: Rejection }
  | { readonly refusal: null; readonly host: LinkHost; readonly hello: Hello }
);

interface Caller {
  readonly channel: Channel;
  ticks: number;
}

export class LinkAcceptor {
  readonly #callers = new Set<Caller>();
  readonly #host: () => LinkHost | null;
  readonly #acquaintance: PeerRegistry;
  readonly #security: Security;

  /** `host` returns null while this node has no config. */
  constructor(host: () => LinkHost | null, acquaintance: PeerRegistry, security: Security) {
    this.#host = host;
    this.#acquaintance = acquaintance;
    this.#security = security;
  }

  judge({ headers }: IncomingMessage): Verdict {
    const host = this.#host();
    const said = decodeHello(headers[HELLO_HEADER]);
    if ('reason' in said) return { answer: null, refusal: host === null ? NO_CONFIG : said };
    const { admit, known } = this.#acquaintance;
    if (host === null) return { answer: null, refusal: admit(said) ?? NO_CONFIG };
    const { settings } = host;
    const answer = encodeHello(hello(settings, said.from, known(said.from, said.id)));
    const refusal = checkHello(settings, said, admit);
    if (refusal !== null) return { answer, refusal };
    if (settings.nodes.includes(said.from)) return { answer, refusal, host, hello: said };
    const reason = `${said.from} is not in the config of ${settings.self}`;
    return { answer, refusal: { status: 403, reason } };
  }

  /** Turns the request's connection into a link, or refuses it. `early`: bytes after the request's head. */
  accept(request: IncomingMessage, socket: Duplex, early: Buffer): void {
    // The channel handles the `close` that follows.
    socket.on('error', () => {});
    const stranger = this.#security.rejectionReason(request.socket);
    if (stranger !== null) {
      refuse(socket, { status: FORBIDDEN, reason: stranger }, {});
      return;
    }
    const judgement = this.judge(request);
    const answer: Record<string, string> = {};
    if (judgement.answer !== null) answer[HELLO_HEADER] = judgement.answer;
    if (judgement.refusal !== null) {
      refuse(socket, judgement.refusal, answer);
      return;
    }
    const { host, hello: said } = judgement;
    const { self } = host.settings;
    if (!dials(said.from, self)) {
      refuse(
        socket,
        { status: 409, reason: `${self} opens the link to ${said.from}, not the reverse` },
        answer,
      );
      return;
    }
    socket.write(headOf(101, { Connection: 'Upgrade', Upgrade: LINK_PROTOCOL, ...answer }));
    if (early.length > 0) socket.unshift(early);
    const channel = new Channel(socket, {
      // The first frame confirms that the peer admits this node.
      frame: (payload) => {
        this.#callers.delete(caller);
        // Check again: since the hello, this node may have met another store of that peer.
        const refusal = this.#acquaintance.admit(said);
        if (payload.length > 0) channel.close('garbled: the first frame after the hello is not empty');
        else if (refusal !== null) channel.close(refusal.reason);
        else host.established(channel, said);
      },
      drained: () => {},
      closed: () => this.#callers.delete(caller),
    });
    const caller: Caller = { channel, ticks: 0 };
    this.#callers.add(caller);
  }

  tick(): void {
    const timeout = this.#host()?.handshake ?? 0;
    for (const caller of this.#callers) {
      caller.ticks += 1;
      if (caller.ticks >= timeout) caller.channel.close('the peer did not confirm the link in time');
    }
  }

  close(reason: string): void {
    for (const { channel } of this.#callers) channel.close(reason);
  }
}

const NO_CONFIG: Rejection = { status: UNCONFIGURED, reason: 'not configured' };

function headOf(status: number, fields: Readonly<Record<string, string>>): string {
  const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join('')}\r\n`;
}

function refuse(
  socket: Duplex,
  { status, reason }: Rejection,
  answer: Readonly<Record<string, string>>,
): void {
  const text = `${reason}\n`;
  const fields = {
    Connection: 'close',
    [ERROR_HEADER]: PEER_REJECTED,
    'Content-Type': 'text/plain; charset=utf-8',
    'Content-Length': `${Buffer.byteLength(text)}`,
    ...answer,
  };
  socket.end(headOf(status, fields) + text);
  socket.on('finish', () => socket.destroy());
}

/** Exchanges hellos without opening a link: before a node joins its cluster, and while a link is down. */

import type { Address } from '../cluster/configuration.ts';
import type { PeerRegistry } from './accept.ts';
import {
  type Admit,
  decodeHello,
  encodeHello,
  FORBIDDEN,
  hello,
  type LinkSettings,
  type Rejection,
  TOO_EARLY,
  UNCONFIGURED,
} from './hello.ts';
import type { RequestPeer } from './peer-client.ts';

/** A peer's answer to a hello. */
export type HelloResult = 'admitted' | 'unconfigured' | Rejection;
/** `silent`: no answer in time, or not from a node of Quorate. */
export type HelloOutcome = HelloResult | 'silent';

export type SendHello = (peer: Address) => Promise<HelloOutcome>;

export interface HelloSenderOptions {
  readonly settings: LinkSettings;
  readonly requestPeer: RequestPeer;
  readonly admit: Admit;
  readonly known: PeerRegistry['known'];
  /** Receives each peer's latest answer. */
  readonly helloResults: Map<Address, HelloResult>;
}

export const HELLO_PATH = '/peer/hello';

/** Characters of a refusal that are kept. */
const MAX_REASON = 512;

export function helloSender({
  settings,
  requestPeer,
  admit,
  known,
  helloResults: greetings,
}: HelloSenderOptions): SendHello {
  return async (peer) => {
    const answer = await requestPeer(peer, HELLO_PATH, {
      hello: encodeHello(hello(settings, peer, known(peer, null))),
    });
    if (answer === null) return 'silent';
    const { status } = answer;
    const said = decodeHello(answer.hello);
    // A node without a config answers without a hello, and refuses no peer.
    const isMember = !('reason' in said) && said.from === peer;
    if (isMember) admit(said);
    const greeting = greetingOf(status, answer.body);
    if (status === TOO_EARLY) return greeting;
    if (isMember || greeting === 'unconfigured' || status === FORBIDDEN) greetings.set(peer, greeting);
    else greetings.delete(peer);
    return isMember || greeting !== 'admitted' ? greeting : 'silent';
  };
}

function greetingOf(status: number, body: string): HelloResult {
  if (status < 400) return 'admitted';
  return status === UNCONFIGURED ? 'unconfigured' : { status, reason: body.slice(0, MAX_REASON).trim() };
}

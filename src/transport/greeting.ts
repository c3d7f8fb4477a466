/** Exchanges hellos without opening a link: before a node joins its cluster, and while a link is down. */

import type { Address } from '../cluster/configuration.ts';
import type { Acquaintance } from './accept.ts';
import {
  type Admit,
  decodeHello,
  encodeHello,
  FORBIDDEN,
  hello,
  type LinkSettings,
  type Refusal,
  TOO_EARLY,
  UNCONFIGURED,
} from './hello.ts';
import type { Inquire } from './inquiry.ts';

/** A peer's answer to a hello. */
export type GreetingResult = 'admitted' | 'unconfigured' | Refusal;
/** `silent`: no answer in time, or not from a node of Quorate. */
export type Greeting = GreetingResult | 'silent';

export type Greet = (peer: Address) => Promise<Greeting>;

export interface GreetingOptions {
  readonly settings: LinkSettings;
  readonly inquire: Inquire;
  readonly admit: Admit;
  readonly known: Acquaintance['known'];
  /** Receives each peer's latest answer. */
  readonly greetings: Map<Address, GreetingResult>;
}

export const HELLO_PATH = '/peer/hello';

/** Characters of a refusal that are kept. */
const MAX_REASON = 512;

export function greeter({ settings, inquire, admit, known, greetings }: GreetingOptions): Greet {
  return async (peer) => {
    const answer = await inquire(peer, HELLO_PATH, {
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

function greetingOf(status: number, body: string): GreetingResult {
  if (status < 400) return 'admitted';
  return status === UNCONFIGURED ? 'unconfigured' : { status, reason: body.slice(0, MAX_REASON).trim() };
}

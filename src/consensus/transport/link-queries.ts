/** Queries over the links, which save the connection that each HTTP request to a peer opens. */
import type { Clock } from '../../base/clock.ts';
import type { LinkQuery } from '../cluster/messages.ts';
import { AwakeTimer } from './awake-timer.ts';
import type { Link } from './link.ts';

export class LinkQueries {
  readonly #clock: Clock;
  readonly #respond: (query: string) => Promise<string>;
  readonly #pending = new Map<number, { readonly link: Link; settle(reply: string | null): void }>();
  #lastNumber = 0;

  /** `respond` must not reject. */
  constructor(clock: Clock, respond: (query: string) => Promise<string>) {
    this.#clock = clock;
    this.#respond = respond;
  }

  /** Resolves with null if the link has a backlog or closes, or if no reply arrives in time. */
  send(link: Link, query: string, timeoutMs: number): Promise<string | null> {
    if (link.bufferedBytes > 0) return Promise.resolve(null);
    const number = ++this.#lastNumber;
    return new Promise((resolve) => {
      const settle = (reply: string | null) => {
        timer.cancel();
        this.#pending.delete(number);
        resolve(reply);
      };
      const timer = new AwakeTimer(this.#clock, timeoutMs, () => settle(null));
      this.#pending.set(number, { link, settle });
      link.sendMesh({ type: 'query', isReply: false, number, payload: Buffer.from(query) });
    });
  }

  receive(link: Link, { isReply, number, payload }: LinkQuery): void {
    const pending = this.#pending.get(number);
    if (!isReply)
      void this.#respond(payload.toString()).then((reply) =>
        link.sendMesh({ type: 'query', isReply: true, number, payload: Buffer.from(reply) }),
      );
    else if (pending?.link === link) pending.settle(payload.toString());
  }

  linkClosed(link: Link): void {
    for (const pending of this.#pending.values()) if (pending.link === link) pending.settle(null);
  }
}

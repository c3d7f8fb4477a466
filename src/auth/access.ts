/** The rights and limits of clients. Each protocol checks them before it calls the service. */

import type { CounterService } from '../api/service.ts';
import { compareNames } from '../counter/name-order.ts';
import { limited } from './quotas.ts';

export interface Permissions {
  /** Prefixes of the counters that the client may read. The empty prefix matches all names. */
  readonly read: readonly string[];
  /** Prefixes of the counters that the client may change. The answer tells the value, even without a right to read. */
  readonly add: readonly string[];
  /** Allows everything, including imports and changes of the nodes. */
  readonly admin: boolean;
  /** How many new counters the client may begin at this node in a minute. Not given: any number. */
  readonly newCounters?: number | undefined;
}

/** All callers that show the same token, or all callers if the node has no tokens. */
export class Client {
  /** The name of the token. */
  readonly name: string;
  /** Null once the token is removed. The rights can change while connections and streams use this client. */
  rights: Permissions | null;
  /** Lists and sums under way. */
  lists = 0;
  /** What it has at this node, by all protocols together. `begun`: new counters `since` then, by `performance.now()`. */
  readonly taken = { requests: 0, streams: 0, begun: new Set<string>(), since: -Infinity };
  readonly #services = new WeakMap<CounterService, CounterService>();

  constructor(name: string, rights: Permissions) {
    this.name = name;
    this.rights = rights;
  }

  /** `names`: the name of a counter, or the beginning of all names that are asked for. */
  may(right: 'read' | 'add', names: string): boolean {
    const { rights } = this;
    if (rights === null) return false;
    return rights.admin || rights[right].some((beginning) => names.startsWith(beginning));
  }

  /** The prefixes of all names that the client may read, in byte order. None of them starts with another. */
  readablePrefixes(): string[] {
    if (this.may('read', '')) return [''];
    const prefixes: string[] = [];
    for (const prefix of this.rights?.read.toSorted(compareNames) ?? []) {
      const last = prefixes.at(-1);
      if (prefix.isWellFormed() && (last === undefined || !prefix.startsWith(last))) prefixes.push(prefix);
    }
    return prefixes;
  }

  /** The service, with this client's limits, so that it leaves room for other clients. */
  use(service: CounterService): CounterService {
    if (this === anybody) return service;
    let own = this.#services.get(service);
    if (own === undefined) {
      own = limited(service, this);
      this.#services.set(service, own);
    }
    return own;
  }
}

export interface Access {
  /** The client for requests without a token. Null if a token is required. */
  readonly anybody: Client | null;
  /** Null if there is no such token, or it has another name. `name`: null if the client tells none. */
  clientWith(secret: string, name: string | null): Client | null;
}

const anybody = new Client('', { read: [], add: [], admin: true });

/** A node without tokens. */
export const NO_TOKENS: Access = { anybody, clientWith: (_, name) => (name === null ? anybody : null) };

/** Who may do what, and how much at a time. Each protocol asks here before it asks the service. */
import { limited } from './limited.ts';
import type { CounterService } from './service.ts';

export interface Rights {
  /** Beginnings of the names of counters that may be read. An empty one is that of all names. */
  readonly read: readonly string[];
  /** The same for every change of a counter. The answer tells the value, also without a right to read. */
  readonly add: readonly string[];
  /** Everything, also imports and changes of the nodes. */
  readonly admin: boolean;
  /** How many new counters the client may begin at this node in a minute. Not given: any number. */
  readonly newCounters?: number | undefined;
}

/** All who show the same token, or everybody if none is asked for. */
export class Client {
  /** Of the token. */
  readonly name: string;
  /** Null once the token is gone. They can change while connections and streams have this client. */
  rights: Rights | null;
  /** Lists and sums under way. */
  lists = 0;
  readonly #services = new WeakMap<CounterService, CounterService>();

  constructor(name: string, rights: Rights) {
    this.name = name;
    this.rights = rights;
  }

  /** `names`: the name of a counter, or the beginning of all names that are asked for. */
  may(right: 'read' | 'add', names: string): boolean {
    const { rights } = this;
    if (rights === null) return false;
    return rights.admin || rights[right].some((beginning) => names.startsWith(beginning));
  }

  /** The service, with something left for other clients. */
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
  /** Who shows no token. Null: one is needed. */
  readonly anybody: Client | null;
  /** Null if there is no such token, or it has another name. `name`: null if the client tells none. */
  clientWith(secret: string, name: string | null): Client | null;
}

const anybody = new Client('', { read: [], add: [], admin: true });

/** A node without tokens. */
export const NO_TOKENS: Access = { anybody, clientWith: (_, name) => (name === null ? anybody : null) };

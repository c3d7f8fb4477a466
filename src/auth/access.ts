/** Client permissions and allowances. Each protocol checks permissions before it calls `execute`, which checks `assign`. */

import { isWrite } from '../api/creations.ts';
import type { Execute, Request, Result, Unavailable } from '../api/execute.ts';
import { unavailable } from '../api/reasons.ts';
import type { Api, NodeService, Watcher } from '../api/service.ts';
import { compareNames } from '../counter/name-order.ts';
import { MAX_WAITING_PER_TOKEN, MAX_WATCHERS_PER_TOKEN } from '../limits.ts';
import { quote } from '../observe/quote.ts';
import { type Allowance, CreationAllowances } from './allowances.ts';

export interface Permissions extends Allowance {
  /** Prefixes of the counters that the client may read. The empty prefix matches all names. */
  readonly read: readonly string[];
  /** Prefixes of the counters that the client may write. The response reveals the value, even without `read`. */
  readonly add: readonly string[];
  /** Prefixes of the counters whose plan the client may change, and whose usage under a policy it may lower. */
  readonly assign?: readonly string[] | undefined;
  /** Allows everything, including imports and membership changes. */
  readonly admin: boolean;
}

/** All callers that use the same token, or all callers if the node has no tokens. */
export class Client {
  /** The name of the token. */
  readonly name: string;
  /** Null once the token is revoked. Permissions can change while connections and streams are using this client. */
  permissions: Permissions | null;
  /** List and sum requests in flight. */
  lists = 0;
  /** This token's usage on this node, across protocols. */
  #requests = 0;
  #watches = 0;
  readonly #creations = new CreationAllowances((limit) => ({
    ...this.#exceeded(limit),
    isOverAllowance: true,
  }));

  constructor(name: string, permissions: Permissions) {
    this.name = name;
    this.permissions = permissions;
  }

  /** `names` is a counter name, or the common prefix of all requested names. */
  may(right: 'read' | 'add' | 'assign' | 'admin', names: string): boolean {
    const { permissions } = this;
    if (permissions === null) return false;
    return (
      permissions.admin ||
      (right !== 'admin' && permissions[right]?.some((prefix) => names.startsWith(prefix)) === true)
    );
  }

  /** The prefixes of all names that the client may read, in byte order. None of them starts with another. */
  readablePrefixes(): string[] {
    if (this.may('read', '')) return [''];
    const prefixes: string[] = [];
    for (const prefix of this.permissions?.read.toSorted(compareNames) ?? []) {
      const last = prefixes.at(-1);
      if (prefix.isWellFormed() && (last === undefined || !prefix.startsWith(last))) prefixes.push(prefix);
    }
    return prefixes;
  }

  /** Whether the client may read or write any counter at all. */
  get hasCounters(): boolean {
    const { permissions } = this;
    return (
      permissions !== null && (permissions.admin || permissions.read.length + permissions.add.length > 0)
    );
  }

  /** Counts `count` more requests as in flight until they are released, or returns the rejection if that is too many. */
  acquire(count: number): Unavailable | null {
    if (this !== anonymous && this.#requests + count > MAX_WAITING_PER_TOKEN)
      return this.#exceeded(`${MAX_WAITING_PER_TOKEN} concurrent requests`);
    this.#requests += count;
    return null;
  }

  release(count: number): void {
    this.#requests -= count;
  }

  /** Wraps `execute` in this token's allowances, so that its clients cannot exhaust the node. */
  limit(api: Api): Execute {
    const { execute } = api;
    if (this === anonymous) return execute;
    return (request, done) => {
      if (request.type === 'local read') return execute(request, done);
      const count = operationsIn(request);
      const rejection = this.acquire(count);
      if (rejection !== null) return done(rejection);
      this.executeAcquired(api, request, (result) => {
        this.release(count);
        done(result);
      });
    };
  }

  /** Executes a request that `acquire` has counted, within this token's allowances of new counters and keys. */
  executeAcquired<R extends Request>(api: Api, request: R, done: (result: Result<R['type']>) => void): void {
    const { permissions } = this;
    const hasAllowance = permissions?.newCounters !== undefined || permissions?.newKeys !== undefined;
    if (hasAllowance && isWrite(request)) {
      const own: Api = { service: api.service, execute: (one, respond) => api.execute(one, respond, this) };
      this.#creations.execute(own, permissions, request, done as (result: Result) => void);
    } else api.execute(request, done, this);
  }

  /** `service.watch` within this token's allowance. */
  watch(service: NodeService, counter: string, watcher: Watcher): () => void {
    if (this !== anonymous && this.#watches >= MAX_WATCHERS_PER_TOKEN) {
      watcher(this.#exceeded(`${MAX_WATCHERS_PER_TOKEN} event streams`));
      return () => {};
    }
    this.#watches += 1;
    const stop = service.watch(counter, watcher);
    return () => {
      this.#watches -= 1;
      stop();
    };
  }

  #exceeded(limit: string): Unavailable {
    return unavailable(`token ${quote(this.name)} reached its limit of ${limit} on this node; retry later`);
  }
}

function operationsIn(request: Request): number {
  if (request.type === 'operations') return request.operations.length;
  return request.type === 'all or nothing' ? request.parts.length : 1;
}

export interface FailedAuthentication {
  readonly protocol: 'http' | 'redis' | 'grpc';
  /** The client's IP address. */
  readonly from: string | undefined;
  /** Empty if the client sent none. */
  readonly secret: string;
  readonly name: string | null;
}

export interface Access {
  /** The client for requests without a token. Null if a token is required. */
  readonly anonymous: Client | null;
  /** Null if the secret is unknown, or belongs to a token with another name. A null `name` matches any token. */
  authenticate(secret: string, name: string | null): Client | null;
  /** Adds a rejected request to the audit trail. */
  reportFailure(attempt: FailedAuthentication): void;
}

const anonymous = new Client('', { read: [], add: [], admin: true });

/** Access control for a node without tokens: everything is allowed. */
export const NO_TOKENS: Access = {
  anonymous,
  authenticate: (_, name) => (name === null ? anonymous : null),
  reportFailure() {},
};

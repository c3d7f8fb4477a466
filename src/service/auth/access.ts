/** Client permissions and allowances. Each protocol checks permissions before it calls `execute`, which checks `assign`. */

import type { Clock } from '../../base/clock.ts';
import { MAX_CONCURRENT_LISTS, MAX_WATCHERS, RANKS, sharesOf, URGENT_HEADROOM } from '../../base/limits.ts';
import { quote } from '../../base/observe/quote.ts';
import { type Holder, Pool, type Rank } from '../../base/overload/pool.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import { compareNames } from '../../consensus/index.ts';
import { isUrgent } from '../../counter/operation.ts';
import { withExistingKey } from '../api/creations.ts';
import type { Execute, Request, Result, Unavailable, WriteRequest } from '../api/execute.ts';
import { overloaded, unavailable } from '../api/reasons.ts';
import type { Api, NodeService, Watcher } from '../api/service.ts';
import { type Allowance, Charges, CreationAllowances } from './allowances.ts';

/** The fraction of --max-keys beyond which only tokens that may change plans get new keys, so that they can still correct a customer's usage. */
export const UNRESERVED_KEYS = 0.99;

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

const VERBS = {
  read: 'read',
  add: 'change',
  assign: 'change the plan, the credits or the billed usage of',
  admin: 'change',
};

/** What the tokens of one node share, across protocols. A node without tokens enforces only the totals. */
export class Pools {
  readonly requests = new Pool('concurrent requests', sharesOf(MEMORY.requests));
  /** For urgent operations that don't fit in `requests`. */
  readonly urgent = new Pool('urgent requests', sharesOf(URGENT_HEADROOM * MEMORY.requests));
  readonly watches = new Pool('event streams', sharesOf(MAX_WATCHERS));
  readonly entryLists = new Pool(
    'concurrent lists of holds, grants and activity',
    sharesOf(MAX_CONCURRENT_LISTS),
  );
}

/** All callers that use the same token, or all callers if the node has no tokens. */
export class Client implements Holder {
  /** The name of the token. */
  readonly name: string;
  /** Null once the token is revoked. Permissions can change while connections and streams are using this client. */
  permissions: Permissions | null;
  /** It depends on the other tokens, so a reload can change it. */
  rank: Rank = RANKS.global;
  readonly #pools: Pools;
  readonly #shadows = new Charges();
  readonly #creations = new CreationAllowances(this, (limit) => ({
    ...this.#exceeded(limit),
    isOverAllowance: true,
  }));

  constructor(name: string, permissions: Permissions, pools = new Pools()) {
    this.#pools = pools;
    this.name = name;
    this.permissions = permissions;
  }

  /** `names` is a counter name, or the common prefix of all requested names. */
  may(right: keyof typeof VERBS, names: string): boolean {
    const { permissions } = this;
    if (permissions === null) return false;
    return (
      permissions.admin ||
      (right !== 'admin' && permissions[right]?.some((prefix) => names.startsWith(prefix)) === true)
    );
  }

  /** Names what is missing, if `may` is false. */
  denial(right: keyof typeof VERBS, names: string): string {
    const what = names === '' ? 'all counters' : quote(names);
    const prefixes = right === 'admin' ? '' : (this.permissions?.[right]?.map(quote).join(' or ') ?? '');
    const others = prefixes === '' ? '' : `, and has it only for names that start with ${prefixes}`;
    return `the token ${quote(this.name)} needs the ${right} permission to ${VERBS[right]} ${what}${others}`;
  }

  /** The prefixes of all names that the client may read, in byte order. None of them starts with another. */
  readablePrefixes(): string[] {
    if (this.may('read', '')) return [''];
    return outermost(this.permissions?.read ?? []);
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
    return this === anonymous ? null : this.take(this.#pools.requests, count);
  }

  release(count: number): void {
    if (this !== anonymous) this.#pools.requests.release(this, count);
  }

  /** Takes `count` units of `pool`, or returns the rejection. */
  take(pool: Pool, count = 1): Unavailable | null {
    const refusal = pool.acquire(this, count);
    return refusal && (pool === this.#pools.requests ? overloaded : unavailable)(refusal.reason);
  }

  /** `execute` on behalf of this client, and so within its token's limits. */
  limit({ execute }: Api): Execute {
    return (request, done) => execute(request, done, this);
  }

  /** Counts `request` as in flight. Returns the pool to `leave` when it ends, null if it needs none, or the rejection. */
  enter(request: Request): Pool | Unavailable | null {
    if (this === anonymous || request.type === 'local read') return null;
    if (request.type === 'operations' && request.isAcquired) return null;
    const { entryLists, requests, urgent } = this.#pools;
    const pool = request.type === 'entries' ? entryLists : requests;
    const count = operationsIn(request);
    const rejection = this.take(pool, count);
    if (rejection === null) return pool;
    const hasHeadroom = request.type === 'operations' && request.operations.every(isUrgent);
    return hasHeadroom && urgent.acquire(this, count) === null ? urgent : rejection;
  }

  leave(pool: Pool, request: Request): void {
    pool.release(this, operationsIn(request));
  }

  /** `request`, which may not store a new key if the rest of --max-keys is reserved for other tokens. */
  withinKeyReserve(request: WriteRequest, service: Pick<NodeService, 'keyUsage'>): WriteRequest {
    const { permissions } = this;
    const mayUseReserve = permissions?.admin || permissions?.assign?.length;
    return !mayUseReserve && service.keyUsage >= UNRESERVED_KEYS ? withExistingKey(request) : request;
  }

  /** Whether the token limits its new counters or keys. */
  get hasAllowances(): boolean {
    return this.permissions?.newCounters !== undefined || this.permissions?.newKeys !== undefined;
  }

  /** Executes `request` with `api`, unless it would create more counters or keys than the token has left. */
  withinAllowances(api: Api, request: WriteRequest, done: (result: Result) => void): void {
    this.#creations.execute(api, this.permissions ?? {}, request, done);
  }

  /** Charges a shadow counter that has no real one. These are counted apart, so that they never use up `newCounters`. */
  mayCreateShadow(counter: string, clock: Clock): boolean {
    const allowance = this.permissions?.newCounters;
    return allowance === undefined || this.#shadows.add([counter], allowance, clock);
  }

  /** `service.watch` within this token's allowance. */
  watch(service: NodeService, counter: string, watcher: Watcher): () => void {
    if (this === anonymous) return service.watch(counter, watcher);
    const rejection = this.take(this.#pools.watches);
    if (rejection !== null) {
      watcher(rejection);
      return () => {};
    }
    const stop = service.watch(counter, watcher);
    return () => {
      this.#pools.watches.release(this);
      stop();
    };
  }

  #exceeded(limit: string): Unavailable {
    return unavailable(`token ${quote(this.name)} reached its limit of ${limit} on this node; retry later`);
  }
}

/** Those of `prefixes` that start with no other, in byte order. */
export function outermost(prefixes: readonly string[]): string[] {
  const found: string[] = [];
  for (const prefix of prefixes.toSorted(compareNames)) {
    const last = found.at(-1);
    if (prefix.isWellFormed() && (last === undefined || !prefix.startsWith(last))) found.push(prefix);
  }
  return found;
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
  /** The name of the token that the connection had authenticated with, if that has been revoked since. */
  readonly revoked?: string | undefined;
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

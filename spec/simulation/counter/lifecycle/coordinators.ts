import { isDeepStrictEqual } from 'node:util';
import type { Snapshot } from '../../../../src/consensus/store/store.ts';
import type { BatchedOperation } from '../../../../src/counter/operation.ts';
import { allOrNothing } from '../../../../src/service/api/all-or-nothing.ts';
import type {
  AllOrNothing,
  AllOrNothingResult,
  Execute,
  Result,
  WriteRequest,
} from '../../../../src/service/api/execute.ts';
import { withKey } from '../../../../src/service/api/keys.ts';
import { type Reasons, resultOf } from '../../../../src/service/api/reasons.ts';
import { backupOf } from '../../../../src/service/backup/export.ts';
import { isEntry } from '../../../../src/service/backup/records.ts';
import type { SeededRandom } from '../../../../testbed/random.ts';
import { viewOf } from '../../../service/api/cluster.ts';
import { Violation } from '../../violation.ts';
import type { CounterCluster, CounterHost } from '../cluster.ts';
import type { Clients, LifecycleWorld } from './clients.ts';
import { asOf, type Hold, isUnfinished } from './model.ts';
import { DAY_MS } from './plan.ts';

interface Request extends AllOrNothing {
  readonly name: string;
  /** What its coordinators have responded. */
  readonly results: Set<AllOrNothingResult['type']>;
  isAnswered: boolean;
  /** Whether its attempts differ in their bounds or TTL. If so, a mismatch speaks only for its own attempt. */
  hasVariants: boolean;
}

/** The most by which an operation arrives after its coordinator has timed out, in milliseconds. */
export const MAX_LATENESS_MS = 500;

export const REASONS: Reasons = { addressOf: (node) => node, doubts: () => '', rejection: () => null };
const COMMIT = { type: 'commit-hold', amount: null, force: true } as const;

/**
 * Runs all-or-nothing requests with the real coordinator, and checks its guarantees (docs/internals/state-machine.md, "Several counters").
 * Coordinators die between any two operations, time out, and work on the same key at once.
 */
export class Coordinators {
  readonly #world: LifecycleWorld;
  readonly #cluster: CounterCluster;
  readonly #clients: Clients;
  readonly #random: SeededRandom;
  /** By their key, names and amounts. */
  readonly #requests = new Map<string, Request>();
  readonly #senders = new WeakMap<object, Request>();

  constructor(world: LifecycleWorld, cluster: CounterCluster, clients: Clients) {
    this.#world = world;
    this.#cluster = cluster;
    this.#clients = clients;
    this.#random = world.rng('coordinators');
  }

  /** Starts one more coordinator for the request. */
  attempt(host: CounterHost, content: AllOrNothing): void {
    const id = `${content.key.id} ${content.parts.map(({ name, amount }) => `${name} ${amount}`)}`;
    const name = `all-or-nothing request ${this.#requests.size + 1}`;
    const request = this.#requests.get(id) ?? {
      ...content,
      name,
      results: new Set(),
      isAnswered: false,
      hasVariants: false,
    };
    this.#requests.set(id, request);
    request.hasVariants ||=
      content.holdTtl !== request.holdTtl || !isDeepStrictEqual(content.parts, request.parts);
    this.#coordinate(host, request, content);
  }

  get unanswered(): string | null {
    const request = [...this.#requests.values()].find(({ isAnswered }) => !isAnswered);
    return request === undefined ? null : `${request.name} ends in neither all nor none`;
  }

  /** Describes a hold that recovery has yet to finish, if there is one. */
  get unfinished(): string | null {
    for (const { name, parts, key } of this.#requests.values())
      for (const part of parts) {
        const model = this.#world.history.modelOf(part.name);
        const { content: hold, expiresAt = 0 } = model.entries.get(key.id) ?? {};
        // Below the horizon, a hold on an erased counter needs no recovery.
        const isKept = this.#cluster.members.every(
          (node) => this.#cluster.host(node).disk.shared.acks.horizon < expiresAt,
        );
        if (
          hold?.type === 'hold' &&
          isUnfinished(hold) &&
          (isKept || model.usage.holds.has(hold.reservation))
        )
          return `${name} stays unfinished at ${part.name}`;
      }
    return null;
  }

  /** Retries only a few at a time. Each renews its entries, so all at once could overload a state that has space for one. */
  retryUnanswered(anyHost: () => CounterHost): void {
    const unanswered = [...this.#requests.values()].filter(({ isAnswered }) => !isAnswered);
    for (const request of unanswered.slice(0, 8)) this.#coordinate(anyHost(), request);
  }

  /** Every response so far must still be true. */
  check(): void {
    for (const request of this.#requests.values()) this.#check(request);
  }

  #coordinate(host: CounterHost, request: Request, content: AllOrNothing = request): void {
    const { history } = this.#world;
    const parts = content.parts.map((part) => asOf(part, host.time));
    const done = (result: AllOrNothingResult) => {
      history.count(`coordinator: ${result.type}`);
      const isMismatch = result.type === 'none' && result.cause.result.type === 'hold mismatch';
      if (!(isMismatch && request.hasVariants)) request.results.add(result.type);
      request.isAnswered ||= result.type === 'all' || result.type === 'none' || result.type === 'ended';
      this.#check(request);
      if (result.type === 'all' && request.holdTtl !== null && this.#random.chance(0.5))
        for (const { name } of parts) this.#clients.apply(host, name, withKey(COMMIT, request.key));
    };
    if (host.proc === null) return;
    allOrNothing(this.#executeAt(host, request), { ...content, parts }, done, viewOf(host.proc.core, host));
    if (!this.#cluster.isHealed && this.#random.chance(0.2)) {
      const exporter = this.#cluster.host(this.#random.pick(this.#cluster.members));
      this.#clients.list(exporter, (snapshot) => this.#checkBackup(snapshot, exporter.time));
    }
  }

  /** Until the faults stop, a coordinator may die after any operation, and may time out before an operation arrives. */
  #executeAt(host: CounterHost, request: Request): Execute {
    const random = this.#random;
    let life = random.chance(0.3) ? 1 + random.below(2 * request.parts.length) : Infinity;
    const execute = (write: WriteRequest & { type: 'operations' }, done: (result: Result) => void) => {
      const { isHealed } = this.#cluster;
      life -= 1;
      if (life < 0 && !isHealed) return;
      const operation = write.operations[0] as BatchedOperation;
      this.#senders.set(operation, request);
      if (!isHealed && random.chance(0.05)) {
        this.#world.agenda.after(random.between(0, MAX_LATENESS_MS), () =>
          this.#clients.apply(host, write.counter, operation),
        );
        done({ type: 'unknown' });
        return;
      }
      this.#clients.apply(host, write.counter, operation, (reply) => {
        // A full cluster may never finish the request.
        request.isAnswered ||= reply.type === 'key error' && reply.error === 'too many keys';
        done(resultOf(reply, REASONS));
      });
    };
    return execute as Execute;
  }

  #check(request: Request): void {
    const { name, results, holdTtl } = request;
    // With a TTL, the client commits each hold by itself, and a hold may expire.
    if (holdTtl === null) this.#checkUses(request);
    // A response is true only until the key expires.
    if (request.key.retention < DAY_MS) return;
    const statuses = this.#statuses(request);
    const admitted = statuses.filter((status) => status === 'held' || status === 'committed');
    const isAll =
      holdTtl === null
        ? statuses.every((status) => status === 'committed')
        : admitted.length === statuses.length;
    const broken =
      results.has('all') && !isAll ? 'all' : results.has('none') && admitted.length > 0 ? 'none' : null;
    if (broken !== null)
      throw new Violation('all or nothing', `${name} got "${broken}", but its parts are ${statuses}`);
    if (statuses.includes('committed') && admitted.length < statuses.length)
      throw new Violation('all or nothing', `${name} can never finish, because its parts are ${statuses}`);
  }

  /** Each use of the key counts on all counters or on none. */
  #checkUses(request: Request): void {
    const count = (...statuses: Hold['status'][]) =>
      request.parts.map(
        ({ name }) =>
          [...this.#world.history.modelOf(name).outcomes].filter(
            ([hold, status]) => this.#senders.get(hold) === request && statuses.includes(status),
          ).length,
      );
    const commits = count('committed');
    if (Math.max(...commits) > Math.min(...count('committed', 'held')))
      throw new Violation('all or nothing', `the parts of ${request.name} count ${commits} times`);
  }

  #checkBackup(snapshot: Snapshot, now: number): void {
    const records = [...backupOf(snapshot, { self: null, now, isSynchronized: true }).records];
    const entries = records.filter((record) => record !== null).filter(isEntry);
    if (snapshot.unfinished.length > 0) this.#world.history.count('request finished in a backup');
    for (const request of this.#requests.values()) {
      const { name, parts, key, holdTtl } = request;
      const own = this.#statuses(request);
      if (holdTtl !== null || key.retention < DAY_MS) continue;
      const statuses = parts.map((part, at) =>
        own[at] === 'absent'
          ? undefined
          : entries.find((one) => one.name === part.name && one.id === key.id)?.hold?.status,
      );
      const isAll = statuses.every((status) => status === 'committed');
      if (statuses.includes('held') || (statuses.includes('committed') && !isAll))
        throw new Violation('backup', `the parts of ${name} are ${statuses}`);
    }
  }

  /** The status of the request's own hold at each of its counters, according to the model. */
  #statuses(request: Request): (Hold['status'] | 'absent')[] {
    return request.parts.map(({ name }) => {
      const hold = this.#world.history.modelOf(name).entries.get(request.key.id)?.content;
      const isOwn =
        hold?.type === 'hold' && hold.placedBy !== null && this.#senders.get(hold.placedBy) === request;
      return isOwn ? hold.status : 'absent';
    });
  }
}

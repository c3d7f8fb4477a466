import { isSameRequest } from '../../../../src/counter/entries/digest.ts';
import { type Bounds, UNBOUNDED } from '../../../../src/counter/limits/bounds.ts';
import type { Limit } from '../../../../src/counter/limits/meters.ts';
import type { AnyOperation, EntryOperation, Operation } from '../../../../src/counter/operation.ts';
import { DELETE } from '../../../../src/counter/ops/delete.ts';
import { ERASE } from '../../../../src/counter/ops/erase.ts';
import { GET } from '../../../../src/counter/ops/get.ts';
import {
  digestOf,
  holdKey,
  type KeyName,
  parseSequence,
  plainKey,
  withKey,
} from '../../../../src/service/api/keys.ts';
import type { SeededRandom } from '../../../../testbed/random.ts';
import { uuidAt } from '../../../../testbed/uuids.ts';
import { Violation } from '../../violation.ts';
import type { CounterCluster, CounterHost } from '../cluster.ts';
import type { Clients, LifecycleWorld } from './clients.ts';
import { Coordinators } from './coordinators.ts';
import { asOf, CALENDAR, HOUR_MS } from './model.ts';
import { DAY_MS, type EntryWorkload } from './plan.ts';

/** A request with a key, which its client may send any number of times. */
interface Keyed {
  readonly counter: string;
  readonly key: KeyName;
  readonly operation: AnyOperation;
  isAnswered: boolean;
}

const LIMITS: readonly Limit[] = [
  { type: 'window', max: 12n, length: 2_000 },
  { type: 'window', max: 25n, length: 90_000 },
  { type: 'calendar', max: 40n, calendar: CALENDAR, ends: [0, 0] },
  { type: 'bucket', max: 10n, length: 700, count: 3n },
];

const AMOUNTS = [1n, 2n, 3n, 5n, 7n, -2n, -4n];
const RETENTIONS = [120_000, 120_000, 600_000, DAY_MS];
const HOLD_TTLS = [1_000, 1_000, 60_000, 300_000, 3_600_000];

/**
 * Clients with idempotency keys, sequences and holds. They don't wait for a response before their next step, and retry at
 * any node and at any time. `Clients` checks each response against the ledger.
 */
export class EntryClients {
  readonly random: SeededRandom;
  readonly #world: LifecycleWorld;
  readonly #cluster: CounterCluster;
  readonly #clients: Clients;
  readonly #coordinators: Coordinators;
  readonly #workload: EntryWorkload;
  /** The bounds that most requests to each counter have. */
  readonly #policies: ReadonlyMap<string, Bounds>;
  readonly #sent: Keyed[] = [];
  readonly #sequences: { readonly counter: string; readonly uuid: string; number: number }[] = [];
  /** The IDs that holds are placed with, by their entries. Null in the runs whose holds have none, like some imported ones. */
  readonly #holdIds: Map<string, string> | null;
  #ids = 0;

  constructor(
    world: LifecycleWorld,
    cluster: CounterCluster,
    clients: Clients,
    workload: EntryWorkload,
    hasIds: boolean,
  ) {
    this.#holdIds = hasIds ? new Map() : null;
    this.#world = world;
    this.#cluster = cluster;
    this.#clients = clients;
    this.#coordinators = new Coordinators(world, cluster, clients);
    this.#workload = workload;
    this.random = world.rng('entries');
    this.#policies = new Map(workload.counters.map((counter) => [counter, drawBounds(this.random)]));
  }

  /** Starts a random kind of request, or a burst of them at one node. */
  request(): void {
    const { random } = this;
    const { counters, kinds, bursts } = this.#workload;
    const [host, counter] = [this.#anyHost(), random.pick(counters)];
    for (let left = random.chance(bursts) ? 4 : 1; left > 0; left -= 1) {
      const kind = random.pick(kinds);
      if (kind === 'key') this.#send(host, counter, this.#plainKey(), this.#operation(counter));
      else if (kind === 'sequence') this.#continueSequence(host, counter);
      else if (kind === 'hold') this.#hold(host, counter);
      else if (kind === 'resize') this.#resize(host, counter);
      else if (kind === 'several') this.#several(host);
      else if (kind === 'no key')
        this.#clients.apply(host, counter, this.#asOfNow(host, this.#operation(counter)));
      else if (kind === 'delete') this.#clients.apply(host, counter, this.#removal());
      else if (this.#sent.length > 0) this.#attempt(host, random.pick(this.#sent));
    }
  }

  /** Only an erase ends unfinished holds. */
  #removal(): Operation {
    return this.random.chance(0.5) ? ERASE : DELETE;
  }

  /** Describes a request that has never been answered, if there is one. */
  get unanswered(): string | null {
    const { counter, operation } = this.#sent.find(({ isAnswered }) => !isAnswered) ?? {};
    return operation === undefined
      ? this.#coordinators.unanswered
      : `${operation.type} of ${counter} gets no answer`;
  }

  get unfinished(): string | null {
    return this.#coordinators.unfinished;
  }

  retryUnanswered(): void {
    for (const keyed of this.#sent) if (!keyed.isAnswered) this.#attempt(this.#anyHost(), keyed);
    this.#coordinators.retryUnanswered(() => this.#anyHost());
  }

  check(): void {
    this.#coordinators.check();
  }

  /** Call this once all holds have expired. */
  checkNothingHeld(): void {
    for (const counter of this.#workload.counters)
      this.#clients.apply(this.#anyHost(), counter, withKey(GET, plainKey('last', DAY_MS)), (reply) => {
        if (reply.type === 'applied' && reply.result.value.holds !== null)
          throw new Violation('released', `${counter} keeps a hold that was abandoned`);
      });
  }

  /** Some keys are used for a second request by mistake. */
  #plainKey(retention = this.random.pick(RETENTIONS)): KeyName {
    return plainKey(this.#name(), retention);
  }

  #holdKey(id: string, retention: number): KeyName {
    const key = holdKey(id, retention);
    this.#holdIds?.set(key.id, id);
    return key;
  }

  #name(): string {
    if (!this.random.chance(0.15)) this.#ids += 1;
    return `order ${this.#ids}`;
  }

  #operation(counter: string): Operation {
    const { random } = this;
    if (random.chance(0.05)) return { type: 'set', total: 8n, expiry: null, only: [] };
    return { type: 'add', ...this.#charge(counter), saturates: random.chance(0.1), only: [] };
  }

  #charge(counter: string): Bounds & { readonly amount: bigint } {
    const { random } = this;
    const bounds = random.chance(0.1) ? drawBounds(random) : (this.#policies.get(counter) as Bounds);
    const amount = random.pick(AMOUNTS);
    return amount > 0n ? { ...bounds, amount } : { ...bounds, amount, min: -10n, limits: [] };
  }

  #continueSequence(host: CounterHost, counter: string): void {
    let sequence = this.#sequences.findLast((one) => one.counter === counter);
    if (sequence === undefined || this.random.chance(0.1)) {
      const uuid = uuidAt(Math.floor(this.#world.clusterTime()), this.#sequences.length);
      sequence = { counter, uuid, number: 0 };
      this.#sequences.push(sequence);
    }
    sequence.number += 1;
    const key = parseSequence(`${sequence.uuid}/${sequence.number}`, Infinity) as KeyName;
    this.#send(host, counter, key, this.#operation(counter));
  }

  /** A hold with no further step is abandoned. */
  #hold(host: CounterHost, counter: string): { readonly key: KeyName; readonly amount: bigint } {
    const { random } = this;
    const key = this.#holdKey(this.#name(), random.pick(RETENTIONS));
    const hold = {
      type: 'hold',
      ...this.#charge(counter),
      ttl: random.pick(HOLD_TTLS),
      scope: 'single',
    } as const;
    this.#send(host, counter, key, hold);
    for (let steps = random.below(4); steps > 0; steps -= 1) {
      const amounts = [null, null, 0n, hold.amount / 2n, 2n * hold.amount, 4n * hold.amount, -hold.amount];
      const commit = {
        type: 'commit-hold',
        amount: random.pick(amounts),
        force: random.chance(0.2),
      } as const;
      const step = random.pick<EntryOperation>([
        ...[commit, commit, commit],
        { type: 'void-hold', isAbort: false },
        { type: 'extend-hold', ttl: random.pick(HOLD_TTLS) },
        { type: 'get-hold' },
      ]);
      this.#later(random.pick([200, 2_000]), () => this.#send(this.#anyHost(), counter, key, step));
    }
    return { key, amount: hold.amount };
  }

  /** The resizes race with the hold's other steps, and some share a revision. */
  #resize(host: CounterHost, counter: string): void {
    const { random } = this;
    const { key, amount: placed } = this.#hold(host, counter);
    for (let step = 1; step <= 4; step += 1) {
      const amount = random.pick([1n, 2n, 4n, 6n, 9n, 15n, 30n, -1n]) * (placed > 0n ? 1n : -1n);
      const resize = {
        type: 'resize-hold',
        amount,
        revision: step + Number(random.chance(0.2)),
        ...UNBOUNDED,
      } as const;
      this.#world.agenda.after(100 * step, () =>
        this.#later(300 * step, () => this.#send(this.#anyHost(), counter, key, resize)),
      );
    }
  }

  #several(host: CounterHost): void {
    const { random } = this;
    const { counters } = this.#workload;
    const spared = counters.length > 2 && random.chance(0.5) ? random.pick(counters) : null;
    const parts = counters.filter((name) => name !== spared).map((name) => ({ name, ...this.#charge(name) }));
    const holdTtl = random.chance(0.3) ? random.pick(HOLD_TTLS) : null;
    // The ID of a hold is never shared with a single hold, whose client would commit or void it.
    const key =
      holdTtl === null
        ? this.#plainKey(this.#workload.retention)
        : this.#holdKey(`all of ${this.#name()}`, DAY_MS);
    const holdId = this.#holdIds?.get(key.id);
    const attempt = (at: CounterHost) =>
      this.#coordinators.attempt(at, {
        parts: parts.map((part) => this.#replanned(part)),
        key,
        holdTtl,
        ...(holdId && { holdId }),
      });
    attempt(host);
    for (const most of [10, 100, 3_000])
      if (random.chance(0.4)) this.#later(most, () => attempt(this.#anyHost()));
  }

  #send(host: CounterHost, counter: string, key: KeyName, operation: AnyOperation): void {
    const keyed = { counter, key, operation, isAnswered: false };
    this.#sent.push(keyed);
    this.#attempt(host, keyed);
    for (const most of [100, 3_000])
      if (this.random.chance(0.3)) this.#later(most, () => this.#attempt(this.#anyHost(), keyed));
  }

  #attempt(host: CounterHost, keyed: Keyed): void {
    const { counter, key } = keyed;
    const operation = 'limits' in keyed.operation ? this.#replanned(keyed.operation) : keyed.operation;
    if (!isSameRequest(digestOf(operation), digestOf(keyed.operation)))
      throw new Violation('digest', `a retry of ${operation.type} with other bounds is another request`);
    const sent = withKey(this.#asOfNow(host, operation), key);
    if (sent.key.digest !== withKey(operation, key).key.digest)
      throw new Violation('digest', `a retry of ${operation.type} in a later period has another digest`);
    const id = this.#holdIds?.get(key.id);
    this.#clients.apply(host, counter, sent.type === 'hold' && id ? { ...sent, id } : sent, ({ type }) => {
      keyed.isAnswered ||= type === 'applied' || type === 'key error';
    });
  }

  /** Sometimes the customer's plan changes between two attempts. */
  #replanned<C extends Bounds & { readonly amount: bigint }>(charge: C): C {
    return charge.amount > 0n && this.random.chance(0.1) ? { ...charge, ...drawBounds(this.random) } : charge;
  }

  #asOfNow<O extends AnyOperation>(host: CounterHost, operation: O): O {
    // Few runs cross the end of a period, so some requests act as if it had ended on their way to the proposer.
    const time = host.time % 4 === 0 ? host.time - HOUR_MS : host.time;
    return 'limits' in operation ? asOf(operation as O & Bounds, time) : operation;
  }

  #later(most: number, act: () => void): void {
    this.#world.agenda.after(this.random.between(0, most), () => this.#cluster.isHealed || act());
  }

  #anyHost(): CounterHost {
    return this.#cluster.host(this.random.pick(this.#cluster.members));
  }
}

function drawBounds(random: SeededRandom): Bounds {
  // This alone makes a new counter a pure token bucket.
  const rate = { type: 'bucket', max: 8n, length: 700, count: 1n } as const;
  if (random.chance(0.1)) return { min: null, max: null, limits: [rate], expiry: null };
  const time = random.pick([1_500, 100_000]);
  const idle = { type: 'idle', time, ...(time > 1_500 && { isDefault: true as const }) } as const;
  const expiry = random.pick([null, null, { type: 'lifetime', time }, idle] as const);
  return {
    min: -10n,
    max: random.pick([20n, 60n, null]),
    limits: LIMITS.filter(() => random.chance(0.3)),
    expiry,
  };
}

import { restoreOperation } from '../../src/api/backup.ts';
import { type Configuration, formerNode, type Member, nameOf } from '../../src/cluster/configuration.ts';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import type { Key } from '../../src/counter/keys.ts';
import type { OperationResult } from '../../src/counter/kind.ts';
import type { Operation as Step } from '../../src/counter/operation.ts';
import type { Add } from '../../src/counter/ops/add.ts';
import { GET } from '../../src/counter/ops/get.ts';
import { Origins } from '../../src/counter/state.ts';
import type { Expiry } from '../../src/counter/value.ts';
import type { CoreReply } from '../../src/engine/requests.ts';
import { MAX_WINDOW_MS } from '../../src/limits.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { PageReply } from '../../src/sync/page-reader.ts';
import { keyBorn } from '../counter/born.ts';
import { describe, type Operation } from '../history/operation.ts';
import type { MemoryDisk } from '../store/memory-store.ts';
import { Host, type HostOptions, type Life } from './host.ts';
import { caughtUp } from './invariants/caught-up.ts';
import { covered } from './invariants/covered.ts';
import { durable } from './invariants/durable.ts';
import { learned } from './invariants/learned.ts';
import { promised } from './invariants/promised.ts';
import { Network } from './network.ts';
import type { Sending } from './sending.ts';
import { must, Violation } from './violation.ts';
import type { World } from './world.ts';

/** The invariants that are checked for every message that leaves. */
const WATCHED: readonly (readonly [string, (sending: Sending) => void])[] = [
  ['durable', durable],
  ['promised', promised],
  ['learned', learned],
  ['covered', covered],
];

/** Milliseconds after which a client that was not served tries another node. */
const RETRY_DELAY_MS = 20;
const INVITE_INTERVAL_MS = 100;
/** More than the counters of a run. */
const PAGE = 100;

/** A list that a driver was asked for. */
interface Asked {
  readonly driver: NodeId;
  readonly epoch: number;
  readonly nodes: readonly NodeId[];
}

export interface ClusterOptions extends Pick<HostOptions, 'minority' | 'hotCounters' | 'pageSize'> {
  /** These are not started, or not told of the cluster, before their step `configure`. */
  readonly late: ReadonlySet<NodeId>;
  /** Consistent reads ask for all counters at once, as an export does. */
  readonly readsPages?: boolean;
}

/** A whole cluster in one process, from the loop and the roles of production, in a world that a seed decides. */
export class Cluster {
  readonly network: Network;
  readonly #world: World;
  readonly #hosts = new Map<NodeId, Host>();
  readonly #late: Set<NodeId>;
  readonly #asked: Asked[] = [];
  /** The machines that took the places of those that have lost their disks. */
  readonly #replaced = new Map<NodeId, Host>();
  /** For each request with a key: the repeat that its client sends if it is not served. */
  readonly #repeats = new Map<Operation, () => void>();
  readonly #repeated = new Set<Operation>();
  readonly #retries = new Map<Operation, () => void>();
  isHealed = false;

  readonly #readsPages: boolean;

  constructor(world: World, { late, readsPages = false, ...options }: ClusterOptions) {
    this.#world = world;
    this.#late = new Set(late);
    this.#readsPages = readsPages;
    for (const node of [...world.nodes, ...world.spares]) {
      const host = new Host(node, world, {
        ...options,
        send: (from, life, to, messages) => this.#send(from, life, to, messages),
        sendClock: (from, to, message) => this.network.carryClock(from.node, to, message),
        ended: (operations) => {
          for (const operation of operations) this.#end(operation, 'lost');
          if (this.#askedNow.some(({ driver }) => driver === node)) world.history.count('driver stopped');
        },
        inEpoch: (first, configuration) => this.#inEpoch(first, configuration),
        remembered: ({ disk }) => must('caught up', () => caughtUp(node, disk, this.#disks())),
        changed: (changed, atOnce) => this.network.hostChanged(changed, atOnce),
      });
      this.#hosts.set(node, host);
    }
    this.network = new Network(world, this.#hosts);
    for (const host of this.#hosts.values()) if (!late.has(host.node)) host.start();
    if (world.spares.length > 0) this.#invite();
  }

  /** The voters that have not lost their disk: the others are kept out for good. */
  get members(): readonly NodeId[] {
    return this.voters.filter((node) => !this.host(node).isWiped);
  }

  /** The nodes of the latest configuration. */
  get voters(): readonly NodeId[] {
    const { nodes, history } = this.#world;
    return history.latest?.voters.flatMap(({ id }) => id ?? []) ?? nodes;
  }

  get epoch(): number {
    return this.#world.history.latest?.epoch ?? 1;
  }

  /** The requested lists that may still be decided. */
  get #askedNow(): readonly Asked[] {
    return this.#asked.filter(({ epoch }) => epoch >= this.epoch);
  }

  /**
   * Lets `driver` ask for other nodes. The history shows the result. With `forgets`, it gives up the removed nodes that
   * do not run.
   */
  change(driver: NodeId, voters: readonly NodeId[], forgets: boolean): void {
    const { history } = this.#world;
    const host = this.host(driver);
    // The driver asks each machine for its store.
    const hosts = new Set(voters.map((node) => this.#storeAt(this.host(node))).filter((one) => !one.isWiped));
    const members = [...hosts].map(({ node, address }) => ({ address, id: node }));
    if (members.length === 0 || host.life === null) return;
    const asked = { driver, epoch: this.epoch, nodes: members.map(({ id }) => id) };
    if (this.#askedNow.some(({ nodes }) => String(nodes) !== String(asked.nodes))) history.count('rivals');
    this.#asked.push(asked);
    host.run(host.life, ({ core }) => {
      const { configuration, stores } = core.members.membership;
      const former = [...configuration.leavers, ...configuration.voters].map((one) => nameOf(one, stores));
      const isLost = (node: NodeId) => this.#hosts.get(node)?.life === null && !asked.nodes.includes(node);
      const change = { voters: members, drained: forgets ? former.filter(isLost) : [] };
      if (formerNode(configuration, change) !== null) return;
      for (const node of change.drained) history.forgotten.add(node);
      // It may have heard of a later epoch than any node is in.
      this.#asked.push({ ...asked, epoch: configuration.epoch });
      core.propose(change);
    });
  }

  /** A voter of the first epoch may have no id: then it is the first machine that had the address. */
  #nodesOf(members: readonly Member[]): NodeId[] {
    return members.flatMap(({ id, address }) => id ?? this.#nodesAt(address).slice(0, 1));
  }

  /** The nodes of its epoch that a reader names, and all that are in none of its lists. */
  #unheard(reader: NodeId, named: readonly string[]): NodeId[] {
    const { nodes, history } = this.#world;
    const configuration = history.configuration(this.host(reader).epoch);
    const listed =
      configuration === null ? nodes : this.#nodesOf([...configuration.voters, ...configuration.leavers]);
    const nonMembers = [...this.#hosts.keys()].filter((node) => !listed.includes(node));
    return [...nonMembers, ...named.flatMap((name) => this.#nodesAt(name))];
  }

  /** The nodes that a name can mean: an id, or the address of a node that was never met. */
  #nodesAt(name: string): NodeId[] {
    const found = [...this.#hosts.values()].filter(({ node, address }) => node === name || address === name);
    return found.map(({ node }) => node);
  }

  /** The machine itself; or, once its disk is lost, one that is new, at the same address. */
  #storeAt(host: Host): Host {
    if (!host.isWiped || this.#world.spares.length === 0) return host;
    const isFree = ({ node, disk }: Host) =>
      disk.membership === null && !this.#asked.some(({ nodes }) => nodes.includes(node));
    const spares = this.#world.spares.map((node) => this.host(node));
    const other = this.#replaced.get(host.node) ?? spares.findLast(isFree);
    if (other === undefined) return host;
    if (!this.#replaced.has(host.node)) this.#world.history.count('disk replaced');
    this.#replaced.set(host.node, other);
    other.address = host.address;
    return this.#storeAt(other);
  }

  #inEpoch({ node, disk }: Host, configuration: Configuration): void {
    const { history } = this.#world;
    // After a crash it would be back in the epoch that it has closed.
    if ((disk.membership?.configuration.epoch ?? 0) < configuration.epoch)
      throw new Violation('durable', `${node} is in epoch ${configuration.epoch} before that is durable`);
    if (!history.enter(configuration)) return;
    history.count('epoch');
    const before = this.#nodesOf(configuration.before).map((one) => this.host(one));
    const isAway = (other: Host) =>
      !other.isAwake || (other.node !== node && !this.network.reaches(node, other.node));
    if (before.some(isAway)) history.count('epoch without a node');
    if (configuration.leavers.some(({ id }) => id === null)) history.count('removed unmet');
    for (const gone of configuration.gone.filter((one) => history.isGivenUp(one))) {
      history.count('given up');
      history.release(gone);
    }
  }

  /** The node gets its config, or can be told of the cluster from now on. */
  configure(node: NodeId): void {
    this.#late.delete(node);
    this.host(node).start();
  }

  /** Nodes tell each machine that belongs to their cluster, and does not know it yet. */
  #invite(): void {
    for (const host of this.#hosts.values()) {
      if (!host.isAwake) continue;
      const news = host.life?.core.members.membership;
      for (const { id } of news?.configuration.voters ?? []) {
        if (id === null || news === undefined || this.#late.has(id)) continue;
        if (!this.network.reaches(host.node, id)) continue;
        this.host(id).join(news);
      }
    }
    this.#world.agenda.after(INVITE_INTERVAL_MS, () => this.#invite());
  }

  get hosts(): Iterable<Host> {
    return this.#hosts.values();
  }

  host(node: NodeId): Host {
    const host = this.#hosts.get(node);
    if (host === undefined) throw new RangeError(`there is no ${node}`);
    return host;
  }

  /**
   * `node` loses its disk, if the cluster is made for that fault: a majority stays, and the others know the store. They
   * cannot miss a store that they never heard of. The node's pending increments are lost with the disk.
   */
  wipe(node: NodeId): void {
    const { history } = this.#world;
    const host = this.host(node);
    const nodes = this.voters;
    const before = this.#nodesOf(history.latest?.before ?? []);
    const isLeft = (all: readonly NodeId[]) =>
      all.length === 0 ||
      2 * all.filter((other) => other !== node && this.#holdsData(other)).length > all.length;
    const isKnown = nodes.every((other) => {
      const peers = this.host(other).disk.membership?.peers ?? {};
      return other === node || peers[node]?.identity === host.disk.identity;
    });
    if (
      host.isWiped ||
      !nodes.includes(node) ||
      !isKnown ||
      ![nodes, before, ...this.#askedNow.map((one) => one.nodes)].every(isLeft)
    )
      return;
    host.wipe();
    history.release(node);
  }

  /** Some are listed but were never told, and have nothing that could be carried over. */
  #holdsData(node: NodeId): boolean {
    const { isWiped, disk } = this.host(node);
    return !isWiped && disk.membership !== null;
  }

  /** Stops all faults, also those of the network. */
  heal(): void {
    this.isHealed = true;
    this.#late.clear();
    this.#world.journal?.note('all faults stop');
    this.#world.faultRates = { loss: 0, duplication: 0, delay: 2, flush: 2 };
    this.network.heal();
    for (const host of this.#hosts.values()) host.heal();
  }

  /** `again`: where the client asks next if it is not served; as a new increment, or with the key of the first one. */
  increment(node: NodeId, counter: string, again: NodeId | null): void {
    const amount = this.#world.history.nextAmount(counter);
    const bounds = this.isHealed || !this.#world.areBounded ? null : boundsOf(amount);
    const key = again === null || bounds === null ? null : keyOf(amount, this.#world.agenda.now);
    const ask = ({ core }: Life, answer: (reply: CoreReply) => void) => {
      if (bounds === null) core.increment(counter, amount, answer);
      else if (key !== null || placeOf(amount) % 3 !== 0)
        core.apply(counter, { ...operationOf(amount, bounds), ...(key && { key }) }, answer);
      else
        core.transact(counter, [GET, operationOf(amount, bounds), GET], (replies) => answer(atomic(replies)));
    };
    this.#operate(
      'increment',
      node,
      counter,
      amount,
      again === null || key !== null ? null : () => this.increment(again, counter, null),
      (life, operation) => {
        if (key !== null) this.#repeats.set(operation, () => this.#repeat(operation, again ?? node, ask));
        ask(life, this.#answering(operation, node));
      },
    );
  }

  /** The client asks another node with the same key. That answer is the outcome of both requests. */
  #repeat(
    operation: Operation,
    node: NodeId,
    ask: (life: Life, answer: (reply: CoreReply) => void) => void,
  ): void {
    const host = this.host(node);
    this.#world.history.count('repeated with a key');
    this.#repeated.add(operation);
    host.life?.operations.add(operation);
    if (host.life === null) this.#end(operation, 'unknown');
    else host.run(host.life, (life) => ask(life, this.#answering(operation, node)));
  }

  read(node: NodeId, counter: string, all: boolean): void {
    this.#operate('read', node, counter, 0n, null, ({ core }, operation) => {
      const answer = this.#answering(operation);
      if (all || !this.#readsPages) core.read(counter, all, answer);
      else
        core.readPage(null, PAGE, (reply) => answer(reply.type === 'page' ? readOf(reply, counter) : reply));
    });
  }

  value(node: NodeId, counter: string): void {
    this.#operate('value', node, counter, 0n, null, (life, operation) =>
      life.core.value(counter, (reply) => {
        if (this.host(node).life !== life) return;
        const { epoch } = this.host(node);
        if (reply.type === 'read' && reply.vote === null) this.#world.history.isNew(node, counter, epoch);
        if (reply.type === 'read') operation.value = reply.vote?.state.total ?? 0n;
        this.#end(operation, reply.type === 'read' ? 'read' : 'refused');
      }),
    );
  }

  #operate(
    kind: Operation['kind'],
    node: NodeId,
    counter: string,
    amount: bigint,
    again: (() => void) | null,
    act: (life: Life, operation: Operation) => void,
  ): void {
    const host = this.host(node);
    if (host.isWiped) return;
    const operation = this.#world.history.begin(kind, node, counter, amount, this.#world.agenda.now);
    if (again !== null) this.#retries.set(operation, again);
    host.life?.operations.add(operation);
    if (host.life === null) this.#end(operation, 'refused');
    else host.run(host.life, (life) => act(life, operation));
  }

  /** Takes answers until the process that was asked has ended. */
  #answering(operation: Operation, node = operation.node): (reply: CoreReply) => void {
    const host = this.host(node);
    const { life } = host;
    return (reply) => {
      if (host.life === life) this.#told(operation, reply);
    };
  }

  #told(operation: Operation, reply: CoreReply): void {
    switch (reply.type) {
      case 'counted':
        operation.value = reply.value;
        this.#end(operation, 'counted');
        break;
      case 'read':
        operation.value = reply.vote?.state.total ?? 0n;
        operation.unheard = this.#unheard(operation.node, reply.unheard);
        this.#end(operation, 'read');
        break;
      case 'applied':
        this.#stepped(operation, reply.result);
        break;
      case 'recorded':
      case 'unknown':
      case 'refused':
        this.#end(operation, reply.type);
        break;
      case 'operation unknown':
      case 'key error':
        this.#end(operation, 'unknown');
        break;
      case 'operation rejected':
        this.#end(operation, 'refused');
        break;
      case 'interrupted':
        this.#end(operation, operation.kind === 'increment' ? 'unknown' : 'refused');
        break;
      case 'no majority':
      case 'no time':
      case 'overloaded':
      case 'removed':
      case 'failed':
        this.#end(operation, 'refused');
        break;
    }
  }

  #stepped(operation: Operation, { type, before, value: { total } }: OperationResult): void {
    if (type === 'too large') {
      // A key does not keep the total that was too large.
      this.#end(operation, 'refused');
      return;
    }
    const { amount } = operation;
    const { max = null, only = [] } = boundsOf(amount) ?? {};
    const last = type === 'counted' ? total - amount : total;
    // Nothing is deleted, and each amount is above 0.
    const exists = last > 0n;
    const isMet = only.every((condition) => (condition === 'existing') === exists);
    const isWithin = isMet && (max === null || last + amount <= max);
    if (isWithin !== (type === 'counted') || exists !== (before !== null))
      throw new Violation(
        'bounds',
        `${describe(operation)}: ${type} after ${before}, though the bound is ${max}, only ${only}`,
      );
    operation.value = total;
    this.#end(operation, type === 'counted' ? type : 'out of bounds');
  }

  #end(operation: Operation, told: Operation['outcome']): void {
    const { agenda, history, journal } = this.#world;
    for (const { life } of this.#hosts.values()) life?.operations.delete(operation);
    const repeat = this.#repeats.get(operation);
    this.#repeats.delete(operation);
    const isServed = told === 'counted' || told === 'out of bounds';
    if (repeat !== undefined && !isServed) {
      agenda.after(RETRY_DELAY_MS, repeat);
      return;
    }
    // The first request may still be counted.
    const outcome = this.#repeated.has(operation) && !isServed ? 'unknown' : told;
    if (operation.outcome !== 'pending')
      throw new Violation('answered once', `${describe(operation)}, and again ${outcome}`);
    operation.outcome = outcome === 'recorded' && history.isGivenUp(operation.node) ? 'unknown' : outcome;
    operation.end = agenda.now;
    if (outcome === 'recorded') history.recorded.push(operation);
    journal?.note(describe(operation));
    const again = this.#retries.get(operation);
    this.#retries.delete(operation);
    if (again !== undefined && (outcome === 'lost' || outcome === 'refused' || outcome === 'unknown'))
      agenda.after(RETRY_DELAY_MS, () => !this.isHealed && again());
  }

  #disks(): Map<NodeId, MemoryDisk> {
    return new Map([...this.#hosts].map(([node, { disk }]) => [node, disk]));
  }

  #send(from: Host, life: Life, to: NodeId, messages: readonly PeerMessage[]): void {
    for (const message of messages) {
      // Something may have happened to it in the midst of the frame.
      if (from.life !== life) return;
      // A lost message still shows what its sender did: that it accepted a vote, durably.
      if (message.type === 'counter') this.#watch(from, message);
      if (!this.network.isUp(from.node, to)) continue;
      this.network.carry(from.node, to, message);
      if (message.type === 'counter') from.reach(`sends ${message.message.type}`);
    }
  }

  #watch(from: Host, { counter, message }: PeerMessage & { readonly type: 'counter' }): void {
    const { history, agenda } = this.#world;
    const sending: Sending = {
      from: from.node,
      counter,
      message,
      durable: from.disk.counters.get(counter)?.register ?? null,
      history,
      now: agenda.now,
    };
    must('one state per vote', () => history.sent(from.node, counter, message));
    for (const [invariant, watch] of WATCHED) must(invariant, () => watch(sending));
  }
}

const ADD = { type: 'add', min: 0n, saturates: false, limits: [] } as const;

/** Checks the replies to a change between two reads in one transaction, and returns that of the change. */
function atomic(replies: readonly CoreReply[]): CoreReply {
  const [first, change, last] = replies as [CoreReply, CoreReply, CoreReply];
  const isAtomic =
    first.type === 'applied' && change.type === 'applied' && last.type === 'applied'
      ? first.result.before === change.result.before && last.result.value.total === change.result.value.total
      : first.type === change.type && last.type === change.type;
  if (!isAtomic)
    throw new Violation('atomic', `a transaction got ${replies.map(({ type }) => type).join(', ')}`);
  return change;
}

/** Longer than any run. */
const YEARS: Expiry = { type: 'in', time: MAX_WINDOW_MS, keepsFirst: false };

/** The exponent of a power of 8. */
function placeOf(amount: bigint): number {
  return amount.toString(8).length - 1;
}

function keyOf(amount: bigint, now: number): Key | null {
  const place = placeOf(amount);
  return place % 4 === 1 ? { id: keyBorn(Math.floor(now) + 1, place), number: 1 } : null;
}

/**
 * Every other increment has bounds. Amounts are powers of 8, so the sum of all earlier ones is below `amount`: a bound of twice the
 * amount is in the way only of those that were overtaken.
 */
function boundsOf(amount: bigint): (Pick<Add, 'only' | 'expiry'> & { readonly max: bigint | null }) | null {
  const place = placeOf(amount);
  // The total is too large for bounds soon.
  if (place > 30) return null;
  const max = 2n * amount - 1n;
  if (place % 13 === 12) return { max: amount - 1n, expiry: null, only: [] };
  if (place % 13 === 4) return { max, expiry: { type: 'never' }, only: ['new'] };
  if (place % 6 === 1) return { max: null, expiry: YEARS, only: [] };
  return place % 2 === 1 ? { max, expiry: null, only: ['existing'] } : null;
}

/** An increment that requires a new counter is sent as a restore, which has the same effect on the total. */
function operationOf(amount: bigint, bounds: NonNullable<ReturnType<typeof boundsOf>>): Step {
  if (!bounds.only.includes('new')) return { ...ADD, amount, ...bounds };
  const limits = [{ window: MAX_WINDOW_MS, used: '1', resetsAt: MAX_WINDOW_MS }];
  return restoreOperation({ name: '', value: `${amount}`, limits }, false, 0);
}

/** The reply that a read of `counter` alone would have got. */
function readOf({ values, unheard }: PageReply & { readonly type: 'page' }, counter: string): CoreReply {
  const total = values.find(([name]) => name === counter)?.[1].total;
  const state = { total: total ?? 0n, origins: new Origins() };
  const vote = total === undefined ? null : { ballot: { round: 0, node: '' }, slot: 0, state };
  return { type: 'read', vote, time: 0, isSynchronized: true, unheard, began: null };
}

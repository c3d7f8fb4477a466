/** Some nodes with one counter. The test moves time, network and disks, and every event is written down. */
import { Counter, type CounterEffect, type CounterInput } from '../../src/counter/counter.ts';
import type { CounterShape } from '../../src/counter/machine.ts';
import type { Pending } from '../../src/counter/sum-batcher.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { Message, Register } from '../../src/paxos/message.ts';
import { answerWords, counting, pendingWords } from '../counter/words.ts';
import { type World, worldOf } from '../paxos/notes.ts';
import { ballotWords, messageWords, voteWords } from '../paxos/words.ts';

export type Leaving = Exclude<CounterEffect, { type: 'persist' | 'observe' }>;

export interface InFlight {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: Message<CounterShape>;
}

interface Life {
  readonly world: World;
  readonly counter: Counter;
  /** The effects that leave when all earlier writes are durable. */
  held: Leaving[];
  hasToFlush: boolean;
}

interface Host {
  readonly register: Register<CounterShape>;
  readonly pending: Pending | null;
  readonly incarnation: number;
  readonly life: Life | null;
}

export interface BenchOptions {
  readonly minority: 'accept' | 'refuse';
  readonly note: (line: string) => void;
  /** Hears of every message that leaves a node, and of every answer. */
  readonly left?: (from: NodeId, effect: Leaving) => void;
}

/** Ticks. */
const COMMIT_TIMEOUT = 100;
const READ_TIMEOUT = 300;

export class Bench {
  readonly nodes: readonly NodeId[];
  inFlight: InFlight[] = [];
  readonly #options: BenchOptions;
  readonly #hosts = new Map<NodeId, Host>();
  readonly #cuts = new Set<string>();
  #requests = 0;

  constructor(nodes: readonly NodeId[], options: BenchOptions) {
    this.nodes = nodes;
    this.#options = options;
    const register = { promise: null, vote: null, chosen: null };
    for (const node of nodes) {
      this.#hosts.set(node, { register, pending: null, incarnation: 0, life: null });
      this.restart(node);
    }
  }

  isRunning(node: NodeId): boolean {
    return this.#host(node).life !== null;
  }

  /** The number that the next increment or read has in its answer. */
  get nextRequest(): number {
    return this.#requests + 1;
  }

  /** Increments that arrive in one turn. */
  increment(node: NodeId, amounts: readonly bigint[]): void {
    const inputs = amounts.map((amount): CounterInput => {
      this.#requests += 1;
      return { type: 'increment', request: this.#requests, amount };
    });
    this.#run(node, ...inputs);
  }

  read(node: NodeId, all: boolean): void {
    this.#requests += 1;
    const deadline = this.#life(node).world.now + READ_TIMEOUT;
    this.#run(node, { type: 'read', request: this.#requests, all, deadline });
  }

  flush(node: NodeId): void {
    const life = this.#life(node);
    const { register, pending } = life.counter;
    this.#hosts.set(node, { ...this.#host(node), register, pending });
    life.hasToFlush = false;
    const inputs = life.held.splice(0).flatMap((effect) => this.#carryOut(node, effect));
    this.#run(node, ...inputs);
  }

  /** Takes messages out of the network; the receiver hears them, unless it is down. */
  deliver(messages: readonly InFlight[]): void {
    this.#remove(messages);
    for (const { from, to, message } of messages) {
      this.#options.note(`${to} <- ${from}: ${messageWords(message, counting)}`);
      if (this.isRunning(to)) this.#run(to, { type: 'message', from, message });
      else this.#options.note(`${to} is down`);
    }
  }

  drop(messages: readonly InFlight[]): void {
    this.#remove(messages);
    for (const message of messages) this.#options.note(`lost: ${wayOf(message)}`);
  }

  /** The copies follow all messages that are under way. */
  duplicate(messages: readonly InFlight[]): void {
    this.inFlight.push(...messages.map((message) => ({ ...message })));
    for (const message of messages) this.#options.note(`doubled: ${wayOf(message)}`);
  }

  /** Lets time pass at all nodes, tick by tick. */
  tick(ticks: number): void {
    for (let i = 0; i < ticks; i += 1) {
      for (const node of this.nodes) {
        const { life } = this.#host(node);
        if (life === null) continue;
        life.world.now += 1;
        const { alarm } = life.counter;
        if (alarm !== null && alarm <= life.world.now) this.#run(node, { type: 'tick' });
      }
    }
  }

  /** Both suspect each other, and the messages under way between them are lost. */
  cut(a: NodeId, b: NodeId): void {
    this.#cuts.add([a, b].sort().join(' '));
    this.drop(this.inFlight.filter(({ from, to }) => this.#isCut(from, to)));
    this.#reviewLiveness();
  }

  mend(a: NodeId, b: NodeId): void {
    this.#cuts.delete([a, b].sort().join(' '));
    this.#reviewLiveness();
  }

  crash(node: NodeId): void {
    this.#hosts.set(node, { ...this.#host(node), life: null });
    this.#reviewLiveness();
  }

  /** Starts a new life from the durable state of the last one. */
  restart(node: NodeId): void {
    const { register, pending, incarnation } = this.#host(node);
    const world = Object.assign(worldOf(node, ...this.nodes), {
      incarnation: incarnation + 1,
      minority: this.#options.minority,
      commitTimeout: COMMIT_TIMEOUT,
    });
    const durable = () => this.#host(node);
    const counter = new Counter(world, register, pending, durable);
    const life = { world, counter, held: [], hasToFlush: false };
    this.#hosts.set(node, { register, pending, incarnation: world.incarnation, life });
    this.#reviewLiveness(node);
  }

  show(node: NodeId): string {
    const { counter } = this.#life(node);
    const { promise, vote, chosen } = counter.register;
    const votes = [vote, chosen].map((each) => voteWords(each, counting));
    const records = pendingWords(counter.pending);
    const leader = counter.leader ?? 'unknown';
    return `${node}: promise ${ballotWords(promise)}, vote ${votes[0]}, chosen ${votes[1]}, leader ${leader}, records ${records}`;
  }

  #remove(messages: readonly InFlight[]): void {
    const gone = new Set(messages);
    this.inFlight = this.inFlight.filter((message) => !gone.has(message));
  }

  #run(node: NodeId, ...inputs: CounterInput[]): void {
    const { counter } = this.#life(node);
    const inbox = [...inputs];
    for (;;) {
      const input = inbox.shift();
      const effects = counter.step(input ?? { type: 'turn' });
      for (const effect of effects) inbox.push(...this.#take(node, effect));
      if (input === undefined && inbox.length === 0) return;
    }
  }

  /** Returns the node's messages to itself. */
  #take(node: NodeId, effect: CounterEffect): CounterInput[] {
    const life = this.#life(node);
    if (effect.type === 'observe') return [];
    if (effect.type === 'persist') {
      this.#options.note(`${node}: persist ${effect.what} ${effect.when}`);
      if (effect.when !== 'later') life.hasToFlush = true;
    } else if (effect.release === 'after flush' && life.hasToFlush) {
      life.held.push(effect);
    } else return this.#carryOut(node, effect);
    return [];
  }

  #carryOut(from: NodeId, effect: Leaving): CounterInput[] {
    const { note, left } = this.#options;
    left?.(from, effect);
    if (effect.type === 'reply') {
      note(`${from}: reply ${effect.request}: ${answerWords(effect.reply)}`);
      return [];
    }
    const { to, message } = effect;
    const isLost = this.#isCut(from, to);
    note(`${isLost ? 'lost: ' : ''}${wayOf({ from, to, message })}`);
    if (to === from) return [{ type: 'message', from, message }];
    if (!isLost) this.inFlight.push({ from, to, message });
    return [];
  }

  /** Updates which nodes are alive: a link that is cut, or closed by a crash, is suspicion at once. */
  #reviewLiveness(restarted: NodeId | null = null): void {
    for (const [node, { life }] of this.#hosts) {
      if (life === null) continue;
      const alive = this.nodes.filter(
        (other) => other === node || (!this.#isCut(node, other) && this.#hosts.get(other)?.life !== null),
      );
      const { world, counter } = life;
      const isSame = alive.length === world.alive.size && alive.every((other) => world.alive.has(other));
      world.alive = new Set(alive);
      if ((!isSame || node === restarted) && counter.isBusy) this.#run(node, { type: 'liveness' });
    }
  }

  #isCut(a: NodeId, b: NodeId): boolean {
    return this.#cuts.has([a, b].sort().join(' '));
  }

  #life(node: NodeId): Life {
    const { life } = this.#host(node);
    if (life === null) throw new Error(`${node} is down`);
    return life;
  }

  #host(node: NodeId): Host {
    const host = this.#hosts.get(node);
    if (host === undefined) throw new RangeError(`there is no ${node}`);
    return host;
  }
}

function wayOf({ from, to, message }: InFlight): string {
  return `${from} -> ${to}: ${messageWords(message, counting)}`;
}

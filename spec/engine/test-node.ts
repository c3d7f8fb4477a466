/** One loop, with a disk, a network and a clock that move by hand. */

import type { Instance } from '../../src/cluster/instance.ts';
import type { Membership } from '../../src/cluster/membership.ts';
import type { PeerMessage } from '../../src/cluster/messages.ts';
import type { CoreReply } from '../../src/engine/requests.ts';
import { GROUP_COMMIT_SIZE } from '../../src/limits.ts';
import { Core } from '../../src/node/core.ts';
import type { NodeId } from '../../src/paxos/ballot.ts';
import type { StoreWrite } from '../../src/store/store.ts';
import { synchronizedClock } from '../clock.ts';
import { answerWords, counting } from '../counter/words.ts';
import { membershipOf } from '../membership.ts';
import { messageWords } from '../paxos/words.ts';
import { MemoryDisk, MemoryStore } from '../store/memory-store.ts';

/** Ticks. */
export const READ_TIMEOUT = 300;

export interface TestNodeOptions {
  readonly self?: NodeId;
  readonly nodes?: readonly NodeId[];
  /** By default that of a node in the first configuration. */
  readonly membership?: Membership;
  /** The disk of an earlier start. */
  readonly disk?: MemoryDisk;
  readonly minority?: 'accept' | 'reject';
  readonly hotCounters?: number;
  readonly pageSize?: number;
  readonly flushGroup?: number;
}

export interface Frame {
  readonly to: NodeId;
  readonly messages: readonly PeerMessage[];
}

interface UnderWay {
  readonly finish: () => void;
  readonly fail: (error: Error) => void;
}

export class TestNode {
  readonly disk: MemoryDisk;
  readonly store: MemoryStore;
  readonly core: Core;
  readonly writes: StoreWrite[] = [];
  readonly failures: Error[] = [];
  readonly answers: string[] = [];
  frames: Frame[] = [];
  /** Cluster time at this node, in milliseconds since 1970. */
  time = 0;
  readonly clock = synchronizedClock(() => this.time);
  #scheduled: (() => void)[] = [];
  #delayed: (() => void)[] = [];
  #underWay: UnderWay | null = null;
  #asked = 0;

  constructor(options: TestNodeOptions = {}) {
    const {
      self = 'a',
      nodes = ['a', 'b', 'c'],
      minority = 'accept',
      hotCounters = 1_000,
      pageSize = 1_000,
      flushGroup = GROUP_COMMIT_SIZE,
    } = options;
    this.disk = options.disk ?? new MemoryDisk(`disk of ${self}`);
    this.store = new MemoryStore(this.disk, {
      complete: (finish, fail) => {
        this.#underWay = { finish, fail };
      },
    });
    const write = this.store.write.bind(this.store);
    this.store.write = (written, done) => {
      this.writes.push(written);
      write(written, done);
    };
    this.core = new Core({
      membership: this.store.membership ?? options.membership ?? membershipOf(self, nodes),
      store: this.store,
      transport: { send: (to, messages) => this.frames.push({ to, messages }) },
      random: () => 0,
      clock: this.clock,
      schedule: (run) => this.#scheduled.push(run),
      delay: (run) => this.#delayed.push(run),
      minority,
      commitTimeout: 100,
      readTimeout: READ_TIMEOUT,
      failed: (error) => this.failures.push(error),
      hotCounters,
      pageSize,
      flushGroup,
    });
  }

  get isWriting(): boolean {
    return this.#underWay !== null;
  }

  get hasWork(): boolean {
    return this.#scheduled.length > 0;
  }

  /** Links to all others come up, and nothing of it is left to write or to send. */
  connect(): this {
    for (const node of ['b', 'c']) this.core.linkUp(node, instanceOn(`disk of ${node}`), node);
    this.quiet();
    this.frames = [];
    this.writes.length = 0;
    return this;
  }

  /** Runs all scheduled turns. */
  turn(): void {
    for (const run of this.#scheduled.splice(0)) run();
  }

  /** GROUP_COMMIT_DELAY_MS pass; or, if told so, only the first `most` of those that wait for that. */
  delay(most = Infinity): void {
    for (const run of this.#delayed.splice(0, most)) run();
  }

  finish(): void {
    const write = this.#take();
    write.finish();
  }

  fail(error: Error): void {
    this.#take().fail(error);
  }

  /** Turns and writes until nothing is left. */
  quiet(): void {
    for (this.turn(); this.#underWay !== null || this.#delayed.length > 0; this.turn()) {
      if (this.#underWay !== null) this.finish();
      else this.delay();
    }
  }

  tick(times: number): void {
    for (let i = 0; i < times; i += 1) this.core.tick();
  }

  /** Asks in the name of a client; `answers` has a line for each answer. */
  increment(counter: string, amount: number | bigint): void {
    const name = this.#name();
    this.core.increment(counter, BigInt(amount), (reply) => this.#answer(name, reply));
  }

  read(counter: string, all = false): void {
    const name = this.#name();
    this.core.read(counter, all, (reply) => this.#answer(name, reply));
  }

  value(counter: string): void {
    const name = this.#name();
    this.core.value(counter, (reply) => {
      const shown = reply.type === 'read' ? reply.vote : null;
      const words = shown === null ? 'nothing' : counting.state(shown.state);
      this.answers.push(`${name}: ${reply.type === 'failed' ? 'failed' : words}`);
    });
  }

  /** The frames that have left since the last call, one line each. */
  sent(): string[] {
    const lines = this.frames.map(({ to, messages }) => `${to}: ${messages.map(peerWords).join('; ')}`);
    this.frames = [];
    return lines;
  }

  #answer(name: string, reply: CoreReply): void {
    const { type } = reply;
    const words =
      type === 'overloaded' ||
      type === 'no time' ||
      type === 'removed' ||
      type === 'failed' ||
      type === 'interrupted'
        ? type
        : answerWords(reply);
    this.answers.push(`${name}: ${words}`);
  }

  #name(): string {
    this.#asked += 1;
    return String(this.#asked);
  }

  #take(): UnderWay {
    const write = this.#underWay;
    if (write === null) throw new Error('no write is under way');
    this.#underWay = null;
    return write;
  }
}

/** The first instance on that store. */
export function instanceOn(identity: string): Instance {
  return { identity, incarnation: 1, boot: `first boot on ${identity}` };
}

export function peerWords(message: PeerMessage): string {
  switch (message.type) {
    case 'counter':
      return `${message.counter} ${messageWords(message.message, counting)}`;
    case 'changes':
      return `changes since ${message.since}`;
    case 'changed':
      return `changed until ${message.until}: ${message.changes.length}${message.more ? ' and more' : ''}`;
    default:
      return message.type;
  }
}

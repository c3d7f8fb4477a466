/** A single core whose disk, network and clock are driven by the test. */

import { DEFAULT_MAX_ENTRIES } from '../../../src/base/limits.ts';
import type { Instance } from '../../../src/consensus/cluster/instance.ts';
import type { Membership } from '../../../src/consensus/cluster/membership.ts';
import type { PeerMessage, Transport } from '../../../src/consensus/cluster/messages.ts';
import type { NetworkHealth } from '../../../src/consensus/cluster/network-health.ts';
import { GROUP_COMMIT_SIZE } from '../../../src/consensus/engine/group-commit.ts';
import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import type { Acks } from '../../../src/consensus/register/acks.ts';
import type { Store, StoreWrite } from '../../../src/consensus/store/store.ts';
import { ABSENT_VOTER_TIMEOUT_MS } from '../../../src/consensus/sync/purge.ts';
import { COUNTER_MACHINE } from '../../../src/counter/machine.ts';
import type { CounterTypes } from '../../../src/counter/state/state.ts';
import type { CounterCoreReply } from '../../../src/service/api/replies.ts';
import { CounterCore } from '../../../src/service/counter-core.ts';
import type { TraceRecorder } from '../../../src/service/trace/recorder.ts';
import { answerWords, counting } from '../../counter/words.ts';
import { synchronizedClock } from '../cluster/clock.ts';
import { membershipOf } from '../cluster/membership.ts';
import { idWords, messageWords } from '../paxos/words.ts';
import { MemoryDisk, MemoryStore } from '../store/memory-store.ts';

/** In ticks. */
export const READ_TIMEOUT = 300;

export interface TestNodeOptions {
  readonly self?: NodeId;
  readonly nodes?: readonly NodeId[];
  /** Defaults to the membership of a freshly bootstrapped node. */
  readonly membership?: Membership;
  /** The disk of a previous run. */
  readonly disk?: MemoryDisk<CounterTypes>;
  /** Replaces `TestNode.time` as the source of cluster time. */
  readonly clock?: { readonly now: number };
  readonly minority?: 'accept' | 'reject';
  /** In milliseconds. */
  readonly absentVoterTimeout?: number;
  /** In ticks. Null for the server's default, which follows the distances. */
  readonly commitTimeout?: number | null;
  readonly pageSize?: number;
  readonly network?: NetworkHealth;
  readonly flushGroup?: number;
  readonly maxEntries?: number;
  /** Creates a trace recorder for each run of a node. */
  readonly tracing?: (node: NodeId, store: Store) => TraceRecorder;
}

export interface Frame {
  readonly to: NodeId;
  readonly messages: readonly PeerMessage[];
  readonly acks: Acks;
}

interface InFlightWrite {
  readonly finish: () => void;
  readonly fail: (error: Error) => void;
}

export class TestNode {
  readonly disk: MemoryDisk<CounterTypes>;
  readonly store: MemoryStore;
  readonly core: CounterCore;
  readonly writes: StoreWrite[] = [];
  readonly failures: Error[] = [];
  readonly answers: string[] = [];
  frames: Frame[] = [];
  /** Cluster time at this node, in milliseconds since the Unix epoch. */
  time = 0;
  /** Whether the node is down to its disk reserve. */
  isDiskFull = false;
  readonly clock: ReturnType<typeof synchronizedClock>;
  #scheduled: (() => void)[] = [];
  #delayed: (() => void)[] = [];
  #inFlight: InFlightWrite | null = null;
  #asked = 0;

  constructor(options: TestNodeOptions = {}) {
    const {
      self = 'a',
      nodes = ['a', 'b', 'c'],
      minority = 'accept',
      absentVoterTimeout = ABSENT_VOTER_TIMEOUT_MS,
      commitTimeout = 100,
      pageSize = 1_000,
      flushGroup = GROUP_COMMIT_SIZE,
      maxEntries = DEFAULT_MAX_ENTRIES,
    } = options;
    this.clock = synchronizedClock(() => options.clock?.now ?? this.time);
    this.disk = options.disk ?? new MemoryDisk(COUNTER_MACHINE, `disk of ${self}`);
    this.store = new MemoryStore(this.disk, {
      complete: (finish, fail) => {
        this.#inFlight = { finish, fail };
      },
    });
    const write = this.store.write.bind(this.store);
    this.store.write = (written, done) => {
      this.writes.push(written);
      write(written, done);
    };
    const tracing = options.tracing?.(self, this.store);
    const transport: Transport = { send: (to, messages, acks) => this.frames.push({ to, messages, acks }) };
    this.core = new CounterCore({
      membership: this.store.membership ?? options.membership ?? membershipOf(self, nodes),
      store: tracing?.store(this.store) ?? this.store,
      transport: tracing?.transport(transport) ?? transport,
      tracing,
      random: () => 0,
      clock: this.clock,
      schedule: (run) => this.#scheduled.push(run),
      delay: (run) => this.#delayed.push(run),
      minority,
      commitTimeout: commitTimeout ?? undefined,
      readTimeout: READ_TIMEOUT,
      failed: (error) => this.failures.push(error),
      absentVoterTimeout,
      pageSize,
      network: options.network,
      flushGroup,
      maxEntries,
      isDiskFull: () => this.isDiskFull,
    });
  }

  get isWriting(): boolean {
    return this.#inFlight !== null;
  }

  get hasWork(): boolean {
    return this.#scheduled.length > 0;
  }

  /** Brings up the links to b and c, and discards the resulting writes and frames. */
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

  /** Fires the pending group commit timers, or only the first `most` of them. */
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

  /** Runs turns and completes writes until the node is idle. */
  quiet(): void {
    for (this.turn(); this.#inFlight !== null || this.#delayed.length > 0; this.turn()) {
      if (this.#inFlight !== null) this.finish();
      else this.delay();
    }
  }

  tick(times: number): void {
    for (let i = 0; i < times; i += 1) this.core.tick();
  }

  /** Like `tick`, but runs until the node is idle after each one. */
  run(ticks: number): void {
    for (let i = 0; i < ticks; i += 1) {
      this.core.tick();
      this.quiet();
    }
  }

  /** Sends a client request. Each reply adds a line to `answers`. */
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

  /** The frames sent since the last call, one line each, without heartbeats. */
  sent(): string[] {
    return this.frames.splice(0).flatMap(({ to, messages }) => {
      const words = messages.filter(({ type }) => type !== 'heartbeat').map(peerWords);
      return words.length === 0 ? [] : `${to}: ${words.join('; ')}`;
    });
  }

  #answer(name: string, reply: CounterCoreReply): void {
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

  #take(): InFlightWrite {
    const write = this.#inFlight;
    if (write === null) throw new Error('no write is in flight');
    this.#inFlight = null;
    return write;
  }
}

/** The first incarnation of the store with this identity. */
export function instanceOn(identity: string): Instance {
  return { identity, incarnation: 1, boot: `first boot on ${identity}` };
}

export function peerWords(message: PeerMessage): string {
  switch (message.type) {
    case 'counter':
      return `${message.counter} ${messageWords(message.message, counting)}`;
    case 'run':
    case 'advance':
    case 'acceptedSlots':
      return `${message.type} ${message.from} to ${message.to}`;
    case 'catchUp':
      return `catchUp from ${idWords(message.start)}`;
    default:
      return message.type;
  }
}

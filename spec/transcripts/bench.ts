/**
 * A few real cores whose clocks, disks and messages the test controls one by one. Heartbeats and membership gossip are the
 * exception: they arrive immediately, and are not reported.
 */

import type { PeerMessage } from '../../src/consensus/cluster/messages.ts';
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import type { Acks } from '../../src/consensus/register/acks.ts';
import { COUNTER_MACHINE } from '../../src/counter/machine.ts';
import type { CounterTypes } from '../../src/counter/state/state.ts';
import type { CounterCoreReply } from '../../src/service/api/replies.ts';
import type { CounterCore } from '../../src/service/counter-core.ts';
import { TestNode } from '../consensus/engine/test-node.ts';
import { MemoryDisk } from '../consensus/store/memory-store.ts';

export interface InFlight {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: PeerMessage;
  readonly acks: Acks;
}

export type Request = (core: CounterCore, done: (reply: CounterCoreReply) => void) => void;

export interface BenchObserver {
  sent(sent: InFlight): void;
  replied(node: NodeId, request: number, reply: CounterCoreReply): void;
  flushed?(node: NodeId, disk: MemoryDisk<CounterTypes>): void;
}

export class Bench {
  inFlight: InFlight[] = [];
  /** The number that the next request will get. */
  nextRequest = 1;
  readonly #observer: BenchObserver;
  readonly #disks: ReadonlyMap<NodeId, MemoryDisk<CounterTypes>>;
  readonly #running = new Map<NodeId, TestNode>();
  readonly #cuts = new Set<string>();
  readonly #links = new Set<string>();

  constructor(nodes: readonly NodeId[], observer: BenchObserver) {
    this.#observer = observer;
    this.#disks = new Map(nodes.map((node) => [node, new MemoryDisk(COUNTER_MACHINE, `disk of ${node}`)]));
    for (const node of nodes) this.#start(node);
    this.#updateLinks();
    this.settle();
  }

  isRunning(node: NodeId): boolean {
    return this.#running.has(node);
  }

  disk(node: NodeId): MemoryDisk<CounterTypes> {
    const disk = this.#disks.get(node);
    if (disk === undefined) throw new RangeError(`unknown node ${node}`);
    return disk;
  }

  /** Sends client requests that arrive in one turn. */
  request(node: NodeId, ...requests: Request[]): void {
    for (const send of requests) {
      const number = this.nextRequest++;
      send(this.#node(node).core, (reply) => this.#observer.replied(node, number, reply));
    }
    this.#run();
  }

  deliver(messages: readonly InFlight[]): void {
    this.drop(messages);
    for (const { from, to, message, acks } of messages)
      this.#running.get(to)?.core.receive(from, [message], acks);
    this.#run();
  }

  drop(messages: readonly InFlight[]): void {
    this.inFlight = this.inFlight.filter((message) => !messages.includes(message));
  }

  /** The copies are queued behind all messages in flight. */
  duplicate(messages: readonly InFlight[]): void {
    this.inFlight.push(...messages.map((message) => ({ ...message })));
  }

  /** Completes the write in flight, and the one that is waiting for it or for its timer. */
  flush(name: NodeId): void {
    const node = this.#node(name);
    const finish = () => {
      if (!node.isWriting) return;
      node.finish();
      this.#observer.flushed?.(name, node.disk);
    };
    finish();
    node.delay();
    finish();
    this.#run();
  }

  /** Delivers and flushes until nothing is left to do. */
  settle(): void {
    do {
      this.deliver(this.inFlight);
      for (const node of this.#running.keys()) this.flush(node);
    } while (this.inFlight.length > 0 || [...this.#running.values()].some((node) => node.isWriting));
  }

  tick(ticks: number): void {
    for (let left = ticks; left > 0; left -= 1) {
      for (const node of this.#running.values()) node.tick(1);
      this.#run();
    }
  }

  /** The messages in flight on these links are lost. */
  cut(node: NodeId, peers: readonly NodeId[]): void {
    for (const peer of peers) this.#cuts.add(`${node} ${peer}`).add(`${peer} ${node}`);
    this.drop(this.inFlight.filter(({ from, to }) => this.#cuts.has(`${from} ${to}`)));
    this.#updateLinks();
  }

  heal(node: NodeId, peers: readonly NodeId[]): void {
    for (const peer of peers)
      for (const way of [`${node} ${peer}`, `${peer} ${node}`]) this.#cuts.delete(way);
    this.#updateLinks();
  }

  /** Its unflushed writes are lost, but its messages stay in flight. */
  crash(node: NodeId): void {
    this.#node(node).store.kill();
    this.#running.delete(node);
    this.#updateLinks();
  }

  restart(node: NodeId): void {
    if (this.isRunning(node)) this.crash(node);
    this.#start(node);
    this.#updateLinks();
  }

  #start(self: NodeId): void {
    this.#running.set(self, new TestNode({ self, nodes: [...this.#disks.keys()], disk: this.disk(self) }));
  }

  /** A node notices at once that a link has opened or closed. */
  #updateLinks(): void {
    for (const self of this.#disks.keys())
      for (const [peer, { identity, incarnation }] of this.#disks) {
        const [way, core] = [`${self} ${peer}`, this.#running.get(self)?.core];
        if (core === undefined || !this.isRunning(peer) || this.#cuts.has(way)) {
          if (this.#links.delete(way)) core?.linkDown(peer);
        } else if (peer !== self && !this.#links.has(way)) {
          this.#links.add(way);
          core.linkUp(peer, { identity, incarnation, boot: String(incarnation) }, peer);
        }
      }
    this.#run();
  }

  /** Runs all scheduled turns, and sends their messages. */
  #run(): void {
    do {
      for (const [from, node] of this.#running) {
        node.turn();
        if (node.failures.length > 0) throw node.failures[0];
        for (const { to, messages, acks } of node.frames.splice(0))
          for (const message of messages) this.#send({ from, to, message, acks });
      }
    } while ([...this.#running.values()].some((node) => node.hasWork));
  }

  #send(sent: InFlight): void {
    const { from, to, message, acks } = sent;
    if (!this.#links.has(`${from} ${to}`)) return;
    if (message.type === 'heartbeat' || message.type === 'configuration')
      this.#node(to).core.receive(from, [message], acks);
    else {
      this.inFlight.push(sent);
      this.#observer.sent(sent);
    }
  }

  #node(name: NodeId): TestNode {
    const node = this.#running.get(name);
    if (node === undefined) throw new RangeError(`${name} is not running`);
    return node;
  }
}

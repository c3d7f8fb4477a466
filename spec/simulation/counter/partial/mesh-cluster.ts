/** Simulated nodes that also run the real mesh, links and wire format, over ordered connections with a bandwidth. */

import { submitRead } from '../../../../src/app/node/reads.ts';
import { submitWrite } from '../../../../src/app/node/write.ts';
import { peerTimeouts } from '../../../../src/consensus/cluster/peer-timeouts.ts';
import { HEADER_BYTES } from '../../../../src/consensus/codec/frame.ts';
import { readinessOf } from '../../../../src/consensus/membership/report.ts';
import type { NodeId } from '../../../../src/consensus/paxos/ballot.ts';
import type { ChannelHandler, Connection } from '../../../../src/consensus/transport/channel.ts';
import {
  dials,
  hello,
  type LinkSettings,
  type PeerRegistry,
} from '../../../../src/consensus/transport/hello.ts';
import { Mesh } from '../../../../src/consensus/transport/mesh.ts';
import {
  HANDSHAKE_TIMEOUT_MS,
  linkTimings,
  MAX_DIAL_BACKOFF_MS,
} from '../../../../src/consensus/transport/timings.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { allOrNothing } from '../../../../src/service/api/all-or-nothing.ts';
import type { CounterRead, Execute, Result } from '../../../../src/service/api/execute.ts';
import { CounterCore } from '../../../../src/service/counter-core.ts';
import { REASONS } from '../../../service/api/cluster.ts';
import { EventQueue } from '../../agenda.ts';
import { History } from '../../history.ts';
import { Host } from '../../host.ts';
import { describeValue, Journal, type Log } from '../../journal.ts';
import { typeOf, watch } from '../../sending.ts';
import { Violation } from '../../violation.ts';
import { rng } from '../../world.ts';
import type { CounterHost, CounterProcess, CounterWorld } from '../cluster.ts';

/** One direction of the network between two nodes. */
export interface Wire {
  /** Longer frames are lost, which blocks the connection. A cut is 0. */
  maxBytes: number;
  bytesPerMs: number;
  latency: number;
  /** Draws the milliseconds that one frame takes in addition, which may be negative. */
  extra?: () => number;
}

export const INTACT: Wire = { maxBytes: Infinity, bytesPerMs: Infinity, latency: 0.5 };

/** One end of a TCP connection. */
class Socket implements Connection {
  handler: ChannelHandler = { frame() {}, drained() {}, closed() {} };
  open = true;
  ticksSinceRead = 0;
  ticksSinceWrite = 0;
  readonly bufferedBytes = 0;
  other: Socket = this;
  readonly #machine: Machine;
  readonly #wire: Wire;
  #isBlocked = false;
  /** When the last byte so far arrives. */
  #arrivesAt = 0;

  constructor(machine: Machine, wire: Wire) {
    this.#machine = machine;
    this.#wire = wire;
  }

  write(frame: Buffer): void {
    if (!this.open) return;
    this.ticksSinceWrite = 0;
    this.other.#machine.receivedBytes += frame.length;
    this.#carry(frame.length, () => this.other.handler.frame(frame.subarray(HEADER_BYTES)));
  }

  tick(): void {
    const { now } = this.#machine.world.agenda;
    const isTrickling = this.other.#wire.bytesPerMs < Infinity && now < this.other.#arrivesAt;
    this.ticksSinceRead = isTrickling ? 0 : this.ticksSinceRead + 1;
    this.ticksSinceWrite += 1;
  }

  close(reason: string): void {
    if (reason.startsWith('protocol error')) throw new Violation('wire format', reason);
    if (!this.open) return;
    this.open = false;
    this.#carry(1, () => this.other.close('the peer closed the connection'));
    this.handler.closed(reason);
  }

  #carry(bytes: number, arrive: () => void): void {
    const { maxBytes, bytesPerMs, latency, extra } = this.#wire;
    const { agenda } = this.#machine.world;
    const { other } = this;
    const { host } = other.#machine;
    this.#isBlocked ||= bytes > maxBytes;
    if (this.#isBlocked) return;
    this.#arrivesAt =
      Math.max(this.#arrivesAt + 1e-6, agenda.now + latency + (extra?.() ?? 0)) + bytes / bytesPerMs;
    agenda.after(this.#arrivesAt - agenda.now, () =>
      host.run(host.proc, () => {
        other.ticksSinceRead = 0;
        if (other.open) arrive();
      }),
    );
  }
}

export class Machine {
  readonly node: NodeId;
  readonly world: CounterWorld;
  readonly host: CounterHost;
  mesh: Mesh;
  admit: PeerRegistry['admit'] = () => null;
  cpuTime = 0;
  receivedBytes = 0;
  /** Each vote of a run counts as an accept. */
  sentAccepts = 0;
  sentSubmits = 0;
  /** It takes effect at the next start. */
  priority = 0;
  readonly logged: string[] = [];
  /** The peers that it has a direct link to. */
  readonly linked = new Set<NodeId>();

  constructor(node: NodeId, world: CounterWorld) {
    this.node = node;
    this.world = world;
    this.mesh = this.#createMesh();
    this.host = new Host(
      node,
      world,
      {
        minority: 'accept',
        mesh: () => this.mesh,
        priorityOf: () => this.priority,
        send: (host, _, to, messages, acks) => {
          for (const message of messages) {
            watch(host, message, world.history, world.agenda.now);
            if (message.type === 'run') this.sentAccepts += message.to - message.from;
            else if (typeOf(message) === 'accept') this.sentAccepts += 1;
            else if (typeOf(message) === 'submit') this.sentSubmits += 1;
          }
          this.mesh.linkTo(to)?.send(messages, acks);
        },
        sendClock: (_, to, message) => this.mesh.linkTo(to)?.sendClock(message),
        ended() {},
        inEpoch() {},
        changed() {},
      },
      (options) => new CounterCore(options),
    );
    this.start();
  }

  get core(): CounterCore {
    return (this.host.proc as CounterProcess).core;
  }

  get readiness() {
    return readinessOf(this.core, '');
  }

  get settings(): LinkSettings {
    const [{ node }, { nodes }, { identity, incarnation }] = [this, this.world, this.host.disk];
    const instance = { identity, incarnation, boot: String(incarnation) };
    return { self: node, id: node, initialAddress: node, nodes, cluster: nodes, ...instance };
  }

  start(): void {
    this.host.start();
    this.mesh.configure(this.settings, '');
  }

  crash(): void {
    this.host.crash();
    this.mesh.configure(null, 'crashed');
    this.mesh = this.#createMesh();
  }

  readonly execute: Execute = (request, done) => {
    const respond = done as (result: Result) => void;
    this.host.run(this.host.proc, ({ core }) => {
      if (request.type === 'all or nothing') allOrNothing(this.execute, request, respond);
      else if (request.type === 'sum' || request.type === 'operations')
        submitWrite(core, request, REASONS, respond);
      else submitRead(core, request as CounterRead, REASONS, respond);
    });
  };

  #createMesh(): Mesh {
    const { agenda, nodes, journal } = this.world;
    const timings = linkTimings(nodes.length);
    return new Mesh({
      machine: COUNTER_MACHINE,
      log: (_, event, fields) => {
        this.logged.push(event);
        journal?.note(`${this.node} logs ${event} ${describeValue(fields)}`);
      },
      random: this.world.rng(`mesh of ${this.node} at ${agenda.now}`).next,
      gauges: {
        monotonic: () => agenda.now,
        cpuTime: () => this.cpuTime,
        flushTime: () => this.core.status.flushTime,
        inboxAge: () => this.core.status.inboxAge,
      },
      timeouts: peerTimeouts(),
      timings: () => timings,
      listener: {
        up: (peer, theirs) => {
          this.core.linkUp(peer, theirs, theirs.initialAddress);
          this.host.proc?.clock?.peersChanged();
        },
        down: (peer) => {
          this.host.proc?.core.linkDown(peer);
          this.host.proc?.clock?.peersChanged();
        },
        receive: (from, messages, ...rest) => {
          for (const message of messages) journal?.arrived(from, this.node, message);
          this.core.receive(from, messages, ...rest);
        },
        receiveClock: (...frame) => this.host.proc?.clock?.receive(...frame),
        admit: (theirs) => this.admit(theirs),
        known: () => null,
      },
    });
  }
}

export class MeshCluster {
  readonly world: CounterWorld;
  readonly agenda = new EventQueue();
  readonly machines: readonly Machine[];
  readonly #wires = new Map<string, Wire>();

  constructor(seed: number, size: number, log?: Log) {
    this.world = {
      nodes: Array.from({ length: size }, (_, index) => `10.0.0.${index + 1}:1`),
      spares: [],
      knowsOnlyAddresses: false,
      hasWallClocks: true,
      agenda: this.agenda,
      history: new History(COUNTER_MACHINE, size),
      journal: log === undefined ? null : new Journal(this.agenda, log),
      faultRates: { loss: 0, duplication: 0, delay: 0, flush: 2 },
      rng: (purpose) => rng(seed, purpose),
    };
    this.machines = this.world.nodes.map((node) => new Machine(node, this.world));
    for (const [a, b] of this.pairs) {
      const random = rng(seed, `${a.node} dials ${b.node}`);
      this.every(
        () => random.between(0, MAX_DIAL_BACKOFF_MS),
        // The kernel accepts a connection for a stopped process.
        () =>
          (a.linked.has(b.node) && b.linked.has(a.node)) ||
          a.host.run(a.host.proc, () => b.host.run(b.host.proc, () => this.#dial(a, b))),
      );
    }
  }

  get pairs(): (readonly [Machine, Machine])[] {
    return this.machines.flatMap((a) =>
      this.machines.filter((b) => dials(a.node, b.node)).map((b) => [a, b] as const),
    );
  }

  /** The running node that leads the highest term. */
  get leader(): Machine {
    const leaders = this.machines.filter(({ host }) => host.proc?.core.stats.isLeader);
    const [leader] = leaders.sort((a, b) => b.core.stats.term - a.core.stats.term);
    if (leader === undefined) throw new Violation('leader', `there is none at ${this.agenda.now} ms`);
    return leader;
  }

  wire(from: Machine, to: Machine): Wire {
    const key = `${from.node} ${to.node}`;
    const wire = this.#wires.get(key) ?? { ...INTACT };
    this.#wires.set(key, wire);
    return wire;
  }

  /** Changes both directions. */
  shape(a: Machine, b: Machine, change: Partial<Wire>): void {
    for (const wire of [this.wire(a, b), this.wire(b, a)]) Object.assign(wire, change);
  }

  every(interval: () => number, act: () => void): void {
    this.agenda.after(interval(), () => {
      act();
      this.every(interval, act);
    });
  }

  runFor(milliseconds: number): void {
    this.agenda.runUntil(this.agenda.now + milliseconds);
  }

  #dial(a: Machine, b: Machine): void {
    if (a.linked.has(b.node) || !a.host.isAwake || !b.host.isAwake) return;
    const wires = [this.wire(a, b), this.wire(b, a)] as const;
    // Hellos are padded to a full packet.
    if (wires.some(({ maxBytes, latency }) => maxBytes < Infinity || latency > HANDSHAKE_TIMEOUT_MS)) return;
    const [near, far] = [new Socket(a, wires[0]), new Socket(b, wires[1])];
    [near.other, far.other] = [far, near];
    const connect = (at: Machine, socket: Socket, { node, settings }: Machine) =>
      at.mesh.connect(socket, hello(settings, at.node, null), {
        linkUp: () => at.linked.add(node),
        linkDown: () => at.linked.delete(node),
      });
    connect(a, near, b);
    connect(b, far, a);
  }
}

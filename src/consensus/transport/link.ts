/** An established link between two nodes. It sends heartbeats while idle, and closes if the peer goes silent. */

import { MalformedError } from '../../base/bytes.ts';
import { FRAME_TARGET_BYTES } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import type { ClockMessage } from '../cluster/clocks.ts';
import type { Address } from '../cluster/configuration.ts';
import type { ApplicationMessage, MeshMessage, PeerMessage } from '../cluster/messages.ts';
import { HEARTBEAT } from '../codec/frame.ts';
import { ProbeCodec } from '../codec/mesh-messages.ts';
import {
  applicationFrame,
  clockFrame,
  decodeFrame,
  decodeMeshFrame,
  encodeFrame,
  encodeOne,
  type FrameListener,
  joinFrame,
  meshFrame,
  overloadFrame,
  type Preamble,
} from '../codec/messages.ts';
import { NodeTable } from '../codec/node-table.ts';
import { type Acks, mergeAcks, NO_ACKS } from '../register/acks.ts';
import type { StateMachine } from '../register/machine.ts';
import type { Connection } from './channel.ts';
import { MAX_FRAME_BYTES } from './channel.ts';
import { MAX_OUTBOX_BYTES, Outbox } from './outbox.ts';
import type { LinkTimings } from './timings.ts';

/** When a link's socket has this much unsent data, further messages wait in the outbox. */
export const CONGESTED_BYTES = 1_048_576;

/** The Lamport clock of a node that writes a trace. Every frame carries it. */
export interface LamportClock {
  readonly now: number;
  observe(clock: number): void;
}

const OVERFLOW_ADVICE =
  'The link to this peer cannot keep up with the load. Dropped messages are retransmitted, so no data is lost.';
const TOO_LONG_ADVICE = 'The message was not sent. This is a bug; please report it with this log line.';

export interface LinkOptions {
  readonly machine: StateMachine;
  readonly peer: Address;
  readonly channel: Connection;
  /** A function, because the timings change with the size of the cluster. */
  readonly timings: () => LinkTimings;
  readonly log: Log;
  readonly lamport?: LamportClock | undefined;
  readonly receiveClock: (message: ClockMessage) => void;
  readonly receiveApplicationMessage?: (message: ApplicationMessage) => void;
  readonly receiveOverload?: () => void;
  readonly receiveMesh?: (message: MeshMessage) => void;
  readonly receive: (messages: readonly PeerMessage[], acks: Acks) => void;
  readonly closed: (reason: string) => void;
}

export class Link {
  readonly #options: LinkOptions;
  readonly #channel: Connection;
  readonly #outbox = new Outbox();
  readonly #nodeTable: NodeTable;
  readonly #probeCodec = new ProbeCodec();
  readonly #listener: FrameListener;
  /** This node's latest ack numbers. They bypass the outbox, so that dropping a message never drops them. */
  #acks = NO_ACKS;
  #sentAcks = NO_ACKS;
  /** Frames carry only changes. Merging them here means that the receiver can ignore a frame without missing any. */
  #receivedAcks = NO_ACKS;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#nodeTable = new NodeTable(options.machine);
    this.#channel = options.channel;
    this.#listener = {
      clock: (clock) => options.lamport?.observe(clock),
      acks: (acks) => {
        this.#receivedAcks = mergeAcks(this.#receivedAcks, acks);
      },
      time: options.receiveClock,
      overload: options.receiveOverload,
      application: options.receiveApplicationMessage,
    };
    this.#channel.handler = {
      frame: (payload) => this.#receive(payload),
      drained: () => this.#flush(),
      closed: options.closed,
    };
  }

  get peer(): Address {
    return this.#options.peer;
  }

  get isCongested(): boolean {
    return this.#outbox.length > 0;
  }

  get bufferedBytes(): number {
    return this.#channel.bufferedBytes;
  }

  /** `acks` must not be lower than in any earlier call. */
  send(messages: readonly PeerMessage[], acks: Acks): void {
    this.#acks = acks;
    let rest = messages;
    while (rest.length > 0 && this.#outbox.length === 0 && this.#isWritable) {
      const { frame, count } = encodeFrame(rest, this.#nodeTable, this.#preamble());
      if (frame.length > MAX_FRAME_BYTES) {
        this.#nodeTable.forget();
        break;
      }
      this.#write(frame);
      rest = rest.slice(count);
    }
    if (rest.length === 0 || !this.#channel.open) return;
    for (const message of rest) this.#enqueue(message);
    this.#flush();
  }

  /** Bypasses the outbox, because any delay makes the clock sample less precise. */
  sendClock(message: ClockMessage): void {
    if (this.#channel.bufferedBytes <= MAX_OUTBOX_BYTES) this.#channel.write(clockFrame(message));
  }

  /** Bypasses the outbox, which is longest under overload. */
  sendOverload(): void {
    if (this.#channel.bufferedBytes <= MAX_OUTBOX_BYTES) this.#channel.write(overloadFrame());
  }

  /** Dropped if the link is congested, so that it never pushes replication messages out of the outbox. */
  sendApplicationMessage(message: ApplicationMessage): void {
    if (this.#isWritable) this.#channel.write(applicationFrame(message));
  }

  /** Bypasses the outbox. Returns false if the message is dropped, because the peer is far behind with reading. */
  sendMesh(message: MeshMessage): boolean {
    const hasRoom = this.#channel.bufferedBytes <= MAX_OUTBOX_BYTES;
    if (hasRoom) this.#channel.write(meshFrame(message, this.#probeCodec));
    return hasRoom;
  }

  tick(): void {
    const { heartbeatTimeout, heartbeatInterval } = this.#options.timings();
    this.#channel.tick();
    if (this.#channel.ticksSinceRead >= heartbeatTimeout) {
      this.#channel.close('heartbeat timeout');
    } else if (this.#channel.ticksSinceWrite >= heartbeatInterval) {
      this.#channel.write(HEARTBEAT);
    }
  }

  close(reason: string): void {
    this.#channel.close(reason);
  }

  get #isWritable(): boolean {
    return this.#channel.open && this.#channel.bufferedBytes <= CONGESTED_BYTES;
  }

  #preamble(): Preamble {
    return { clock: this.#options.lamport?.now, acks: changedAcks(this.#sentAcks, this.#acks) };
  }

  /** Sends a frame that starts with the current preamble. */
  #write(frame: Buffer): void {
    this.#sentAcks = this.#acks;
    this.#channel.write(frame);
  }

  #enqueue(message: PeerMessage): void {
    const { log, peer } = this.#options;
    const encoded = encodeOne(message, this.#options.machine);
    if (encoded.length > MAX_OUTBOX_BYTES) {
      log('error', 'message too long', {
        peer,
        type: message.type,
        bytes: encoded.length,
        advice: TOO_LONG_ADVICE,
      });
      return;
    }
    const first = this.#outbox.dropped === 0;
    this.#outbox.put(encoded);
    if (first && this.#outbox.dropped > 0) {
      const { length: messages, bytes } = this.#outbox;
      log('warn', 'outbox full', { peer, messages, bytes, advice: OVERFLOW_ADVICE });
    }
  }

  #flush(): void {
    while (this.#outbox.length > 0 && this.#isWritable) {
      const { dropped } = this.#outbox;
      const taken = this.#outbox.take(FRAME_TARGET_BYTES);
      if (this.#outbox.length === 0 && dropped > 0) {
        this.#options.log('warn', 'outbox drained', { peer: this.#options.peer, dropped });
      }
      this.#write(joinFrame(taken, this.#nodeTable, this.#preamble()));
    }
  }

  #receive(payload: Buffer): void {
    if (payload.length === 0) return;
    const decoded = this.#decode(payload);
    if (Array.isArray(decoded)) this.#options.receive(decoded, this.#receivedAcks);
    else if (decoded !== null) this.#options.receiveMesh?.(decoded);
  }

  #decode(payload: Buffer): PeerMessage[] | MeshMessage | null {
    try {
      return (
        decodeMeshFrame(payload, this.#probeCodec) ?? decodeFrame(payload, this.#nodeTable, this.#listener)
      );
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#channel.close(`protocol error: ${error.message}`);
      return null;
    }
  }
}

/** What `acks` adds to `sent`, or undefined if they are the same object. An unchanged entry keeps its position and identity. */
function changedAcks(sent: Acks, acks: Acks): Acks | undefined {
  if (acks === sent) return undefined;
  const origins = acks.origins.filter((ack, at) => ack !== sent.origins[at]);
  const floor = acks.floor === sent.floor ? null : acks.floor;
  const horizon = acks.horizon > sent.horizon ? acks.horizon : 0;
  const closed = acks.closed === sent.closed ? NO_ACKS.closed : acks.closed;
  return { origins, horizon, floor, closed };
}

import type { PeerMessage, Transport } from '../cluster/messages.ts';
import { compareBallots, type NodeId, type VoteId } from '../paxos/ballot.ts';
import type { Acks } from '../register/acks.ts';

/** The messages that will make up the next frame to one peer. */
interface Frame {
  messages: PeerMessage[];
  canWait: boolean;
  /** The frame's latest `acceptedSlots` message, which grows for as long as the slots are consecutive. */
  accepted: (Omit<PeerMessage & { type: 'acceptedSlots' }, 'to'> & { to: number }) | null;
}

/** Buffers outgoing messages in order, so that each peer gets at most one frame per turn. */
export class Outgoing {
  readonly #transport: Transport;
  readonly #frames = new Map<NodeId, Frame>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Queues a message. If it `canWait`, it is sent along with the next urgent one, or by the next `send('all')`. */
  put(to: NodeId, message: PeerMessage, canWait: boolean): void {
    const frame = this.#frameTo(to);
    // The leader builds its next vote as soon as it reads an acknowledgment, and evicts only what it knows to be durable.
    if (message.type === 'durable') frame.messages.unshift(message);
    else frame.messages.push(message);
    frame.canWait &&= canWait;
  }

  /** Acknowledges a vote in a term ballot. One message covers a whole run of slots. */
  putAccepted(to: NodeId, { ballot, slot }: VoteId): void {
    const frame = this.#frameTo(to);
    const run = frame.accepted;
    if (run?.to === slot - 1 && compareBallots(run.ballot, ballot) === 0) run.to = slot;
    else {
      frame.accepted = { type: 'acceptedSlots', ballot, from: slot - 1, to: slot };
      this.put(to, frame.accepted, false);
    }
  }

  send(which: 'urgent' | 'all', acks: Acks): void {
    for (const [to, frame] of this.#frames) {
      const { messages, canWait } = frame;
      if (messages.length === 0 || (which === 'urgent' && canWait)) continue;
      frame.messages = [];
      frame.canWait = true;
      frame.accepted = null;
      this.#transport.send(to, messages, acks);
    }
  }

  clear(): void {
    this.#frames.clear();
  }

  #frameTo(to: NodeId): Frame {
    let frame = this.#frames.get(to);
    if (frame === undefined) {
      frame = { messages: [], canWait: true, accepted: null };
      this.#frames.set(to, frame);
    }
    return frame;
  }
}

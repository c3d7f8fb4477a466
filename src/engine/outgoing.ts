import type { PeerMessage, Transport } from '../cluster/messages.ts';
import type { NodeId } from '../paxos/ballot.ts';

/** The messages of the next frame to one peer. */
interface Frame {
  messages: PeerMessage[];
  canWait: boolean;
}

/** The messages to other nodes, in order. Each peer gets one frame per turn. */
export class Outgoing {
  readonly #transport: Transport;
  readonly #frames = new Map<NodeId, Frame>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Queues a message. One that `canWait` leaves with the next urgent one, or with the next `send('all')`. */
  put(to: NodeId, message: PeerMessage, canWait: boolean): void {
    const frame = this.#frameTo(to);
    frame.messages.push(message);
    frame.canWait &&= canWait;
  }

  send(which: 'urgent' | 'all'): void {
    for (const [to, frame] of this.#frames) {
      const { messages, canWait } = frame;
      if (messages.length === 0 || (which === 'urgent' && canWait)) continue;
      frame.messages = [];
      frame.canWait = true;
      this.#transport.send(to, messages);
    }
  }

  clear(): void {
    this.#frames.clear();
  }

  #frameTo(to: NodeId): Frame {
    const known = this.#frames.get(to);
    if (known !== undefined) return known;
    const frame = { messages: [], canWait: true };
    this.#frames.set(to, frame);
    return frame;
  }
}

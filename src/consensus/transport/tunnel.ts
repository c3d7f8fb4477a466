/** A connection to a peer through the links of a third node, which keeps no state for it. */
import type { Address } from '../cluster/configuration.ts';
import { NO_PAYLOAD, type Segment } from '../cluster/messages.ts';
import { HEADER_BYTES } from '../codec/frame.ts';
import type { ChannelHandler, Connection } from './channel.ts';
import { decodeHello, type Hello } from './hello.ts';
import type { Link } from './link.ts';

interface TunnelOptions {
  /** A random number that the opening end chooses. */
  readonly id: number;
  readonly peer: Address;
  /** The direct link to the relay. */
  readonly carrier: Link;
  /** Checks the peer's hello exactly as a direct link would. */
  readonly admits: (theirs: Hello) => boolean;
  /** Called once both ends have admitted each other. */
  readonly established: (tunnel: Tunnel, theirs: Hello) => void;
}

/** The handshake is that of a direct link: a hello in each direction, and an empty frame from the opening end. */
export class Tunnel implements Connection {
  readonly id: number;
  readonly carrier: Link;
  handler: ChannelHandler = { frame() {}, drained() {}, closed() {} };
  open = true;
  /** A tunnel lasts as long as both of its hops. A timeout of its own would expire while the relay receives a long frame. */
  readonly ticksSinceRead = 0;
  readonly ticksSinceWrite = 0;
  readonly #options: TunnelOptions;
  #sent = 0;
  #received = 0;

  constructor(options: TunnelOptions) {
    this.#options = options;
    this.id = options.id;
    this.carrier = options.carrier;
  }

  dial(ours: string): void {
    this.#send(Buffer.from(ours));
    this.handler.frame = (payload) => {
      const theirs = decodeHello(payload);
      if ('reason' in theirs) this.close(theirs.reason);
      else if (this.#admit(theirs)) {
        this.#send(NO_PAYLOAD);
        this.#options.established(this, theirs);
      }
    };
  }

  /** Responds to the hello in the first segment. Even a rejected peer gets `ours`, which may reveal that it lost its store. */
  accept(theirs: Hello, ours: string): void {
    this.#received = 1;
    this.#send(Buffer.from(ours));
    if (!this.#admit(theirs)) return;
    this.handler.frame = () => {
      // This node may have seen a different store for that peer since the hello.
      if (this.#admit(theirs)) this.#options.established(this, theirs);
    };
  }

  /** A frame relies on the node numbers and ack numbers of all earlier ones, so nothing may follow a lost segment. */
  receive({ sequence, payload }: Segment): void {
    if (sequence !== this.#received) {
      this.close('the relayed connection was lost');
      return;
    }
    this.#received += 1;
    this.handler.frame(payload);
  }

  get bufferedBytes(): number {
    return this.carrier.bufferedBytes;
  }

  write(frame: Buffer): void {
    this.#send(frame.subarray(HEADER_BYTES));
  }

  tick(): void {
    this.handler.drained();
  }

  close(reason: string): void {
    if (!this.open) return;
    this.#send(NO_PAYLOAD, null);
    this.open = false;
    this.handler.closed(reason);
  }

  #admit(theirs: Hello): boolean {
    if (!this.#options.admits(theirs)) this.close('rejected');
    return this.open;
  }

  #send(payload: Buffer, sequence: number | null = this.#sent): void {
    if (!this.open) return;
    const { id: tunnel, peer } = this.#options;
    this.#sent += 1;
    this.carrier.sendMesh({ type: 'segment', isForwarded: false, peer, tunnel, sequence, payload });
  }
}

/** Tells the sender of `segment` that its tunnel is gone, like a TCP reset. */
export function reset(link: Link, segment: Segment): void {
  if (segment.sequence !== null)
    link.sendMesh({ ...segment, isForwarded: !segment.isForwarded, sequence: null, payload: NO_PAYLOAD });
}

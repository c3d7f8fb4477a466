/** The wire format of the messages that measure links, relay around them and query peers. */

import { type ByteReader, type ByteWriter, MalformedError } from '../../base/bytes.ts';
import { MAX_NODES } from '../../base/limits.ts';
import type { Address } from '../cluster/configuration.ts';
import type { LinkQuery, Probe, Segment } from '../cluster/messages.ts';
import type { LinkState } from '../cluster/topology.ts';
import type { NodeCodec } from '../register/node-id.ts';
import type { Codec } from './protocol.ts';

/** A host name and a port. */
const MAX_ADDRESS_BYTES = 261;
/** Departing nodes have links too. */
const MAX_LINKS = 4 * MAX_NODES;
/** Thousands of years of uptime, and low enough that differences of times stay exact. */
const MAX_PROBE_TIME = 2 ** 48;

/** What the probes in one direction have said so far. */
class ProbeBaseline {
  sentAt = 0;
  /** The latest echo minus its probe's `sentAt`. It is nearly constant. */
  offset = 0;
  state: LinkState = new Map();

  /** Both ends apply the same changes, so their entries have the same order. Null removes a link. */
  apply(changes: readonly (readonly [Address, number | null])[]): LinkState {
    const state = new Map(this.state);
    for (const [peer, delay] of changes)
      if (delay === null) state.delete(peer);
      else state.set(peer, delay);
    this.state = state;
    return state;
  }
}

/**
 * Encodes how a probe differs from the previous one, which usually takes five bytes. A change to the link state names its peer
 * by its position in the previous state, or by the position after the last and an address. In the place of an optional
 * number, 0 is null and n + 1 is n. Each link has its own, which must see exactly the probes on that link, in order.
 */
export class ProbeCodec implements Codec<Omit<Probe, 'payload'>, NodeCodec> {
  readonly #sent = new ProbeBaseline();
  readonly #received = new ProbeBaseline();

  encode(to: ByteWriter, { sentAt, echo, work, state }: Omit<Probe, 'payload'>): void {
    const last = this.#sent;
    to.natural(sentAt - last.sentAt);
    last.sentAt = sentAt;
    to.natural(echo === null ? 0 : 1 + zigzag(echo - sentAt - last.offset));
    if (echo !== null) last.offset = echo - sentAt;
    to.natural(work);
    if (state === null) {
      to.natural(0);
      return;
    }
    const peers = [...last.state.keys()];
    const changes = [...new Set([...peers, ...state.keys()])]
      .filter((peer) => state.get(peer) !== last.state.get(peer))
      .map((peer) => [peer, state.get(peer) ?? null] as const);
    to.natural(1 + changes.length);
    for (const [peer, delay] of changes) {
      const position = peers.indexOf(peer);
      to.natural(position < 0 ? peers.length : position);
      if (position < 0) to.text(peer);
      to.natural(delay === null ? 0 : 1 + delay);
    }
    last.apply(changes);
  }

  decode(from: ByteReader): Omit<Probe, 'payload'> {
    const last = this.#received;
    const sentAt = probeTime(last.sentAt + from.natural('probe time'), 'probe time');
    last.sentAt = sentAt;
    const change = from.natural('echo');
    if (change > 0) last.offset += unzigzag(change - 1);
    const echo = change === 0 ? null : probeTime(sentAt + last.offset, 'echo');
    return { type: 'linkProbe', sentAt, echo, work: from.natural('work'), state: this.#decodeState(from) };
  }

  #decodeState(from: ByteReader): LinkState | null {
    // Every link may be replaced at once.
    const length = from.choice(2 * MAX_LINKS + 2, 'link state') - 1;
    if (length < 0) return null;
    const peers = [...this.#received.state.keys()];
    const changes = Array.from({ length }, () => {
      const peer = peers[from.choice(peers.length + 1, 'peer')] ?? from.text('peer', MAX_ADDRESS_BYTES);
      const delay = from.natural('link delay');
      return [peer, delay === 0 ? null : delay - 1] as const;
    });
    const state = this.#received.apply(changes);
    if (state.size > MAX_LINKS)
      throw new MalformedError('link state', `at most ${MAX_LINKS} links`, state.size);
    return state;
  }
}

function probeTime(time: number, what: string): number {
  if (time >= 0 && time < MAX_PROBE_TIME) return time;
  throw new MalformedError(what, `0 to ${MAX_PROBE_TIME - 1}`, time);
}

/** Maps 0, -1, 1, -2, … to 0, 1, 2, 3, …, as Protocol Buffers do. */
function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}

function unzigzag(value: number): number {
  return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
}

export const segmentCodec: Codec<Omit<Segment, 'payload'>, NodeCodec> = {
  encode(to, { isForwarded, peer, tunnel, sequence }) {
    to.natural(Number(isForwarded));
    to.text(peer);
    to.natural(tunnel);
    to.optional(sequence, (number) => to.natural(number));
  },
  decode: (from) => ({
    type: 'segment',
    isForwarded: from.choice(2, 'isForwarded') === 1,
    peer: from.text('peer', MAX_ADDRESS_BYTES),
    tunnel: from.natural('tunnel'),
    sequence: from.optional('segment number', () => from.natural('segment number')),
  }),
};

export const queryCodec: Codec<Omit<LinkQuery, 'payload'>, NodeCodec> = {
  encode(to, { isReply, number }) {
    to.natural(Number(isReply));
    to.natural(number);
  },
  decode: (from) => ({
    type: 'query',
    isReply: from.choice(2, 'isReply') === 1,
    number: from.natural('query number'),
  }),
};

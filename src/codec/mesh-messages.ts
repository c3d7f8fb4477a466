/** The wire format of the messages that measure links and relay around them. */
import { MalformedError } from '../bytes.ts';
import type { Probe, Segment } from '../cluster/messages.ts';
import { MAX_NODES } from '../limits.ts';
import type { Codec } from './protocol.ts';

/** A host name and a port. */
const MAX_ADDRESS_BYTES = 261;
/** Departing nodes have links too. */
const MAX_LINKS = 4 * MAX_NODES;

export const probeCodec: Codec<Omit<Probe, 'payload'>> = {
  encode(to, { sentAt, echo, work, state }) {
    to.natural(sentAt);
    to.optional(echo, (time) => to.natural(time));
    to.natural(work);
    to.optional(state, (links) =>
      to.list([...links], ([peer, delay]) => {
        to.text(peer);
        to.natural(delay);
      }),
    );
  },
  decode: (from) => ({
    type: 'linkProbe',
    sentAt: from.natural('probe time'),
    echo: from.optional('echo', () => from.natural('echo')),
    work: from.natural('work'),
    state: from.optional('link state', () => {
      const length = from.length('link state');
      if (length > MAX_LINKS) throw new MalformedError('link state', `at most ${MAX_LINKS} links`, length);
      const link = () => [from.text('peer', MAX_ADDRESS_BYTES), from.natural('link delay')] as const;
      return new Map(Array.from({ length }, link));
    }),
  }),
};

export const segmentCodec: Codec<Omit<Segment, 'payload'>> = {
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

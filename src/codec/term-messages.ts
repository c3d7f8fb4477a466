/** The wire format of the messages that elect a leader and move commit points. */
import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import type { SlotRange, TermMessage } from '../cluster/messages.ts';
import { MAX_SLOTS_PER_RANGE } from '../limits.ts';
import { decodePageEnd, decodePageStart, decodeVotes, encodePageEnd, encodeVotes } from './page-messages.ts';
import {
  type Codecs,
  decodeCommitPoint,
  decodeCounter,
  decodeOptionalBallot,
  decodeOptionalId,
  decodeRows,
  decodeTermBallot,
  decodeVoteId,
  encodeBallot,
  encodeOptionalBallot,
  encodeOptionalId,
  encodeRows,
  encodeVoteId,
} from './protocol.ts';

const [IS_CANDIDATE, IS_DISK_FULL] = [1, 2];

function heartbeatFlags(flags: number) {
  const isCandidate = (flags & IS_CANDIDATE) !== 0;
  return flags & IS_DISK_FULL ? { isCandidate, isDiskFull: true as const } : { isCandidate };
}

export const termCodecs: Codecs<TermMessage> = {
  heartbeat: {
    encode(to, { epoch, commitPoint, highest, leader, isCandidate, isDiskFull, position }, nodes) {
      to.natural(epoch);
      encodeOptionalId(to, commitPoint, nodes);
      encodeOptionalBallot(to, highest, nodes);
      encodeOptionalBallot(to, leader, nodes);
      to.natural((isCandidate ? IS_CANDIDATE : 0) + (isDiskFull ? IS_DISK_FULL : 0));
      to.natural(position);
    },
    decode: (from, nodes) => ({
      type: 'heartbeat',
      epoch: from.natural('epoch'),
      commitPoint: decodeCommitPoint(from, nodes),
      highest: decodeOptionalBallot(from, nodes, 'highest ballot'),
      leader: from.optional('leader', () => decodeTermBallot(from, nodes, 'leader')),
      ...heartbeatFlags(from.choice(2 * IS_DISK_FULL, 'heartbeat flags')),
      position: from.natural('store position'),
    }),
  },
  advance: {
    encode(to, advance, nodes) {
      encodeBallot(to, advance.ballot, nodes);
      encodeRange(to, advance);
      to.list(advance.asSent, (range) => encodeRange(to, range));
      encodeVotes(to, advance.votes, nodes);
      encodeRows(to, advance.entries, nodes);
    },
    decode(from, nodes) {
      const ballot = decodeTermBallot(from, nodes, 'advance ballot');
      const range = decodeRange(from, 'advance');
      const asSent = decodeAsSent(from, range);
      return {
        type: 'advance',
        ballot,
        from: range.from,
        to: range.to,
        asSent,
        votes: decodeVotes(from, nodes),
        entries: decodeRows(from, nodes),
      };
    },
  },
  durable: {
    encode: (to, { commitPoint }, nodes) => encodeOptionalId(to, commitPoint, nodes),
    decode: (from, nodes) => ({ type: 'durable', commitPoint: decodeCommitPoint(from, nodes) }),
  },
  acceptedSlots: {
    encode(to, accepted, nodes) {
      encodeBallot(to, accepted.ballot, nodes);
      encodeRange(to, accepted);
    },
    decode(from, nodes) {
      const ballot = decodeTermBallot(from, nodes, 'accepted ballot');
      const range = decodeRange(from, 'accepted slots');
      return { type: 'acceptedSlots', ballot, from: range.from, to: range.to };
    },
  },
  prepareAll: {
    encode(to, { ballot, after, above }, nodes) {
      encodeBallot(to, ballot, nodes);
      to.text(after);
      encodeOptionalId(to, above, nodes);
    },
    decode: (from, nodes) => ({
      type: 'prepareAll',
      ballot: decodeTermBallot(from, nodes, 'prepared ballot'),
      after: decodePageStart(from),
      above: decodeOptionalId(from, nodes, "leader's commit point"),
    }),
  },
  promiseAll: {
    encode(to, { ballot, after, until, commitPoint, votes }, nodes) {
      encodeBallot(to, ballot, nodes);
      to.text(after);
      encodePageEnd(to, until);
      encodeOptionalId(to, commitPoint, nodes);
      to.list(votes, ({ counter, vote }) => {
        to.text(counter);
        encodeVoteId(to, vote, nodes);
      });
    },
    decode: (from, nodes) => ({
      type: 'promiseAll',
      ballot: decodeTermBallot(from, nodes, 'promised ballot'),
      after: decodePageStart(from),
      until: decodePageEnd(from),
      commitPoint: decodeCommitPoint(from, nodes),
      votes: from.list('votes', () => ({ counter: decodeCounter(from), vote: decodeVoteId(from, nodes) })),
    }),
  },
};

function encodeRange(to: ByteWriter, range: SlotRange): void {
  to.natural(range.from);
  to.natural(range.to);
}

function decodeRange(reader: ByteReader, what: string): SlotRange {
  const from = reader.natural(what);
  const to = reader.natural(what);
  if (to < from || to - from > MAX_SLOTS_PER_RANGE)
    throw new MalformedError(what, `a range of 0 to ${MAX_SLOTS_PER_RANGE} slots`, `${from} to ${to}`);
  return { from, to };
}

function decodeAsSent(reader: ByteReader, advance: SlotRange): SlotRange[] {
  const what = 'slots chosen as sent';
  let lowest = advance.from;
  return reader.list(what, () => {
    const range = decodeRange(reader, what);
    if (range.from < lowest || range.to > advance.to)
      throw new MalformedError(
        what,
        `a range within ${lowest} to ${advance.to}`,
        `${range.from} to ${range.to}`,
      );
    lowest = range.to;
    return range;
  });
}

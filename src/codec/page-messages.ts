/** Encodes the messages that read many counters at once, each behind its code. codec.ts has the others. */

import type { ByteReader, ByteWriter } from '../bytes.ts';
import type { CounterAnswer, PageMessage } from '../cluster/messages.ts';
import { MAX_NAME_BYTES } from '../limits.ts';
import { compareVotes } from '../paxos/ballot.ts';
import type { NodeCodec } from './node-names.ts';
import { decodeNumber, encodeNumber } from './number.ts';
import { decodeCounter, decodeVoteId, encodeVoteId } from './protocol.ts';

export const READ_PAGE = 38;
export const READ_PAGE_REPLY = 39;

/** Flags of a counter. IS_SAME: the vote is known to be chosen. */
const [HAS_VOTE, HAS_CHOSEN, IS_SAME, HAS_WATERMARK] = [1, 2, 4, 8];

export function encodePage(to: ByteWriter, message: PageMessage, nodes: NodeCodec): void {
  if (message.type === 'readPage') {
    to.natural(READ_PAGE);
    to.natural(message.epoch);
    encodeNumber(to, message.round);
    to.text(message.after);
    to.natural(message.limit);
    return;
  }
  to.natural(READ_PAGE_REPLY);
  encodeNumber(to, message.round);
  to.optional(message.until, (name) => to.text(name));
  to.list(message.counters, (answer) => encodeAnswer(to, answer, nodes));
}

/** Counters go by name: a page would push the busy ones out of the link's name table. */
function encodeAnswer(
  to: ByteWriter,
  { counter, vote, chosen, watermark }: CounterAnswer,
  nodes: NodeCodec,
): void {
  const isSame = vote !== null && compareVotes(vote, chosen) === 0;
  const hasChosen = chosen !== null && !isSame;
  to.text(counter);
  to.natural(
    (vote === null ? 0 : HAS_VOTE) +
      (hasChosen ? HAS_CHOSEN : 0) +
      (isSame ? IS_SAME : 0) +
      (watermark === null ? 0 : HAS_WATERMARK),
  );
  if (vote !== null) encodeVoteId(to, vote, nodes);
  if (hasChosen) encodeVoteId(to, chosen, nodes);
  if (watermark !== null) encodeNumber(to, watermark);
}

export function decodePage(
  code: typeof READ_PAGE | typeof READ_PAGE_REPLY,
  from: ByteReader,
  nodes: NodeCodec,
): PageMessage {
  if (code === READ_PAGE) {
    return {
      type: 'readPage',
      epoch: from.natural('epoch'),
      round: decodeNumber(from),
      after: from.text('start of a page', MAX_NAME_BYTES),
      limit: from.natural('length of a page'),
    };
  }
  return {
    type: 'readPageReply',
    round: decodeNumber(from),
    until: from.optional('end of a page', () => decodeCounter(from)),
    counters: from.list('counters of a page', () => decodeAnswer(from, nodes)),
  };
}

function decodeAnswer(from: ByteReader, nodes: NodeCodec): CounterAnswer {
  const counter = decodeCounter(from);
  const flags = from.choice(16, 'flags of a counter');
  const has = (flag: number) => (flags & flag) !== 0;
  const vote = has(HAS_VOTE) ? decodeVoteId(from, nodes) : null;
  const chosen = has(HAS_CHOSEN) ? decodeVoteId(from, nodes) : has(IS_SAME) ? vote : null;
  return { counter, vote, chosen, watermark: has(HAS_WATERMARK) ? decodeNumber(from) : null };
}

/** Encodes the messages about the nodes of the cluster, each behind its code. codec.ts has the others. */
import * as z from 'zod';
import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import type { MemberMessage } from '../cluster/messages.ts';
import { MAX_EPOCH, MAX_INTERNED_NAME_LENGTH, MAX_NAME_BYTES } from '../limits.ts';
import { configurationSchema, factsSchema, idSchema, parseJson } from './configuration.ts';
import type { NodeCodec } from './node-names.ts';
import { decodeCounter, decodeState, decodeVoteId, encodeState, encodeVoteId } from './protocol.ts';

type TransferPage = Extract<MemberMessage, { readonly type: 'transferPage' }>;
type TransferredCounter = TransferPage['counters'][number];

/** Rare and with many parts, so that JSON serves best: all messages but those below. */
const AS_JSON = 35;
const SWEEP = 36;
const SWEPT = 37;

/** Flags of a swept counter. */
const [HAS_STATE, IS_CHOSEN] = [1, 2];

const natural = z.int().min(0);
const epoch = natural.max(MAX_EPOCH);
/** The first ballot of an epoch belongs to no node: its name is empty. */
const ballot = z.object({ round: natural, node: z.string().max(MAX_INTERNED_NAME_LENGTH) });
const voteId = z.object({ ballot, slot: natural });
const vote = voteId.extend({ state: configurationSchema.nullable() });
const round = z.object({ incarnation: natural, sequence: natural });
const command = z.object({ origin: idSchema, configuration: configurationSchema });

function about<T extends string, F extends z.ZodRawShape>(type: T, fields: F) {
  return z.object({ type: z.literal(type), ...fields });
}

/** Messages of the register in which the next configuration is decided. */
const nextConfiguration = z.discriminatedUnion('type', [
  about('prepare', { ballot }),
  about('promise', { ballot, vote: vote.nullable(), chosen: vote.nullable() }),
  about('accept', { vote }),
  about('accepted', voteId.shape),
  about('nack', { ballot, promised: ballot }),
  about('chosen', voteId.shape),
  about('fetch', voteId.shape),
  about('learn', { chosen: vote }),
  about('submit', { leader: ballot.nullable(), command }),
  about('counted', { slot: natural, outcome: configurationSchema }),
  about('piggybackedRead', { leader: ballot.nullable(), reader: idSchema, round, highest: voteId }),
  about('piggybackedReply', { round, vote }),
  about('read', { epoch, round }),
  about('readReply', {
    round,
    promised: ballot.nullable(),
    vote: vote.nullable(),
    chosen: voteId.nullable(),
    watermark: z.null(),
  }),
  about('flushPending', { watermark: z.null() }),
  about('transfer', { epoch }),
  about('transferReply', {
    epoch,
    vote: vote.nullable(),
    chosen: vote.nullable(),
    isTransferred: z.boolean(),
  }),
]);

const schema = z.discriminatedUnion('type', [
  about('configuration', {
    configuration: configurationSchema,
    ...factsSchema.shape,
  }),
  about('status', { epoch, carriedOver: z.number().min(0).max(1) }),
  about('nextConfiguration', { epoch, message: nextConfiguration }),
]);

export function encodeMember(to: ByteWriter, message: MemberMessage, nodes: NodeCodec): void {
  switch (message.type) {
    case 'transferRequest':
      to.natural(SWEEP);
      to.natural(message.epoch);
      to.text(message.after);
      to.natural(message.withStates ? 1 : 0);
      return;
    case 'transferPage':
      to.natural(SWEPT);
      to.natural(message.epoch);
      to.text(message.after);
      to.optional(message.until, (name) => to.text(name));
      to.natural(message.isTransferred ? 1 : 0);
      to.natural(message.size);
      to.list(message.counters, (counter) => encodeTransferred(to, counter, nodes));
      return;
    default:
      to.natural(AS_JSON);
      to.text(JSON.stringify(message));
  }
}

/** Counters go by name: a page would push the busy ones out of the link's name table. */
function encodeTransferred(
  to: ByteWriter,
  { counter, vote, state, isChosen }: TransferredCounter,
  nodes: NodeCodec,
): void {
  to.text(counter);
  encodeVoteId(to, vote, nodes);
  to.natural((state === null ? 0 : HAS_STATE) + (isChosen ? IS_CHOSEN : 0));
  if (state !== null) encodeState(to, state, nodes);
}

export function decodeMember(code: number, from: ByteReader, nodes: NodeCodec): MemberMessage {
  switch (code) {
    case AS_JSON:
      return parseJson(schema, 'message about the nodes', from.text('message about the nodes'));
    case SWEEP:
      return {
        type: 'transferRequest',
        epoch: from.natural('epoch'),
        after: decodeStart(from),
        withStates: from.choice(2, 'whether states are wanted') === 1,
      };
    case SWEPT:
      return {
        type: 'transferPage',
        epoch: from.natural('epoch'),
        after: decodeStart(from),
        until: from.optional('end of a page', () => decodeCounter(from)),
        isTransferred: from.choice(2, 'whether a page is carried over') === 1,
        size: from.natural('number of counters'),
        counters: from.list('counters of a page', () => decodeTransferred(from, nodes)),
      };
    default:
      throw new MalformedError('code of a message', 'a known one', code);
  }
}

function decodeTransferred(from: ByteReader, nodes: NodeCodec): TransferredCounter {
  const counter = decodeCounter(from);
  const vote = decodeVoteId(from, nodes);
  const flags = from.choice(4, 'flags of a counter');
  const state = (flags & HAS_STATE) === 0 ? null : decodeState(from, nodes);
  return { counter, vote, state, isChosen: (flags & IS_CHOSEN) !== 0 };
}

/** The first page begins after the empty name. */
function decodeStart(from: ByteReader): string {
  return from.text('start of a page', MAX_NAME_BYTES);
}

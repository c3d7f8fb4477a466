/** Encodes ballots, votes, batches and ack numbers, for both records and messages. Decoders throw a MalformedError. */

import { type ByteReader, type ByteWriter, MalformedError } from '../../base/bytes.ts';
import {
  KEYS_PER_BATCH,
  MAX_ASSIGNMENT_BYTES,
  MAX_ENTRY_BYTES,
  MAX_NAME_BYTES,
  MAX_RETENTION_MS,
  MAX_TIME_MS,
  OPERATIONS_PER_BATCH,
} from '../../base/limits.ts';
import { DIGEST_LENGTH } from '../../counter/entries/digest.ts';
import { ID_LENGTH, type Key } from '../../counter/entries/entry.ts';
import {
  decodeOperation,
  encodeOperation,
  isEntryOperation,
  type KeyedOperation,
  type Operation,
} from '../../counter/operation.ts';
import type { BatchNumber, Command, CounterState, OperationBatch } from '../../counter/state/state.ts';
import {
  type Ballot,
  compareVotes,
  isTermBallot,
  type NodeId,
  startOf,
  type Vote,
  type VoteId,
} from '../paxos/ballot.ts';
import type { Acks } from '../register/acks.ts';
import { type EntryRow, skipEntryId } from '../register/recent-entries.ts';
import { LATEST_VERSION } from '../register/version.ts';
import { encodedState, readVote } from '../register/vote.ts';

export interface Codec<M> {
  encode(to: ByteWriter, message: M, nodes: NodeCodec): void;
  decode(from: ByteReader, nodes: NodeCodec): M;
}

/** One codec per message type, so that the compiler reports a missing one. */
export type Codecs<M extends { readonly type: string }> = {
  readonly [T in M['type']]: Codec<Extract<M, { readonly type: T }>>;
};

/** Decodes a counter name. It must not be empty, because the store has no empty keys. */
export function decodeCounter(from: ByteReader): string {
  const name = from.text('counter', MAX_NAME_BYTES);
  if (name === '') throw new MalformedError('counter', 'at least 1 byte', name);
  return name;
}

export function encodeBallot(to: ByteWriter, { epoch, term, round, node }: Ballot, nodes: NodeCodec): void {
  to.natural(epoch);
  to.natural(term);
  to.natural(round);
  nodes.encode(to, node);
}

let lastBallot = startOf(0);

/** Most counters have the same ballot. Sharing one object saves memory and allows comparison by identity. */
export function decodeBallot(from: ByteReader, nodes: NodeCodec): Ballot {
  const epoch = from.natural('ballot epoch');
  const term = from.natural('ballot term');
  const round = from.natural('ballot round');
  const node = nodes.decode(from, 'ballot node');
  const last = lastBallot;
  if (epoch !== last.epoch || term !== last.term || round !== last.round || node !== last.node)
    lastBallot = { epoch, term, round, node };
  return lastBallot;
}

/** Rejects a per-register ballot. */
export function decodeTermBallot(from: ByteReader, nodes: NodeCodec, what: string): Ballot {
  const ballot = decodeBallot(from, nodes);
  if (!isTermBallot(ballot)) throw new MalformedError(what, 'round 0', ballot.round);
  return ballot;
}

export function encodeOptionalBallot(to: ByteWriter, ballot: Ballot | null, nodes: NodeCodec): void {
  to.optional(ballot, (one) => encodeBallot(to, one, nodes));
}

export function decodeOptionalBallot(from: ByteReader, nodes: NodeCodec, what: string): Ballot | null {
  return from.optional(what, () => decodeBallot(from, nodes));
}

export function encodeVoteId(to: ByteWriter, { ballot, slot }: VoteId, nodes: NodeCodec): void {
  encodeBallot(to, ballot, nodes);
  to.natural(slot);
}

export function decodeVoteId(from: ByteReader, nodes: NodeCodec): VoteId {
  return { ballot: decodeBallot(from, nodes), slot: from.natural('vote slot') };
}

export function encodeOptionalId(to: ByteWriter, id: VoteId | null, nodes: NodeCodec): void {
  to.optional(id, (one) => encodeVoteId(to, one, nodes));
}

export function decodeOptionalId(from: ByteReader, nodes: NodeCodec, what: string): VoteId | null {
  return from.optional(what, () => decodeVoteId(from, nodes));
}

/** Reads an optional vote ID, which must be in a term ballot. */
export function decodeCommitPoint(from: ByteReader, nodes: NodeCodec): VoteId | null {
  const what = 'commit point';
  return from.optional(what, () => ({
    ballot: decodeTermBallot(from, nodes, what),
    slot: from.natural(what),
  }));
}

export function encodeVote(to: ByteWriter, vote: Vote<CounterState>, nodes: NodeCodec): void {
  encodeVoteId(to, vote, nodes);
  to.characters(encodedState(vote));
}

/** Validates the state, but decodes it only when it is first used. */
export function decodeVote(from: ByteReader, nodes: NodeCodec): Vote<CounterState> {
  return readVote(from, decodeBallot(from, nodes), from.natural('vote slot'));
}

/** Tags an optional field. SAME_AS_VOTE means that it equals the preceding vote, or its ballot, and is not repeated. */
export const [NONE, SAME_AS_VOTE, OTHER] = [0, 1, 2];

type OptionalVote = Vote<CounterState> | null;

export function encodeChosen(to: ByteWriter, chosen: OptionalVote, vote: OptionalVote, nodes: NodeCodec) {
  if (chosen === null) to.natural(NONE);
  else if (compareVotes(chosen, vote) === 0) to.natural(SAME_AS_VOTE);
  else {
    to.natural(OTHER);
    encodeVote(to, chosen, nodes);
  }
}

export function decodeChosen(from: ByteReader, vote: OptionalVote, nodes: NodeCodec): OptionalVote {
  return decodeOrSame(from, 'chosen vote', vote, () => decodeVote(from, nodes));
}

function decodeOrSame<T>(from: ByteReader, what: string, same: T | null, decode: () => T): T | null {
  const tag = from.choice(3, what);
  if (tag === NONE) return null;
  if (tag === OTHER) return decode();
  if (same === null) throw new MalformedError(what, 'a vote to refer to', null);
  return same;
}

export function encodeAcks(
  to: ByteWriter,
  { origins, horizon, floor, closed, version }: Acks,
  nodes: NodeCodec,
): void {
  to.natural(horizon);
  to.natural(version);
  to.optional(floor, (id) => encodeVoteId(to, id, nodes));
  to.list(closed, ({ era, time }) => {
    to.natural(era);
    to.natural(time);
  });
  to.list(origins, ({ origin, number }) => {
    nodes.encode(to, origin);
    encodeNumber(to, number);
  });
}

export function decodeAcks(from: ByteReader, nodes: NodeCodec): Acks {
  const horizon = from.natural('horizon');
  const version = from.choice(LATEST_VERSION + 1, 'cluster version');
  const floor = from.optional('entry floor', () => decodeVoteId(from, nodes));
  const closed = from.list('closed times', () => ({
    era: from.natural('era'),
    time: from.natural('closed time'),
  }));
  const seen = new Set<NodeId>();
  const origins = from.list('ack numbers', () => {
    const origin = nodes.decode(from, 'ack origin');
    if (seen.has(origin)) throw new MalformedError('ack numbers', 'each origin once', origin);
    seen.add(origin);
    return { origin, number: decodeNumber(from) };
  });
  return { origins, horizon, floor, closed, version };
}

/** A command starts with the index of its type. */
const [SUM, OPERATIONS, WITH_ASSUMPTION, WITHOUT_HISTORY, WITH_HISTORY] = [0, 1, 2, 3, 4];

function formOf({ assumed, assumesHistory }: OperationBatch): number {
  if (assumed === undefined) return OPERATIONS;
  return assumesHistory === undefined ? WITH_ASSUMPTION : assumesHistory ? WITH_HISTORY : WITHOUT_HISTORY;
}

export function encodeCommand(to: ByteWriter, command: Command, nodes: NodeCodec): void {
  to.natural(command.type === 'sum' ? SUM : formOf(command));
  nodes.encode(to, command.origin);
  encodeNumber(to, command.number);
  if (command.type === 'sum') to.integer(command.amount);
  else encodeOperations(to, command);
}

export function decodeCommand(from: ByteReader, nodes: NodeCodec): Command {
  const form = from.choice(WITH_HISTORY + 1, 'batch type');
  const origin = nodes.decode(from, 'batch origin');
  const number = decodeNumber(from);
  if (form === SUM) return { type: 'sum', origin, number, amount: from.integer('batch amount') };
  const operations = new Array<Operation>(from.choice(OPERATIONS_PER_BATCH + 1, 'operations in a batch'));
  for (let at = 0; at < operations.length; at += 1) {
    const operation = decodeOperation(from);
    if (isEntryOperation(operation)) throw new MalformedError('operation', 'a key', operation.type);
    operations[at] = operation;
  }
  const keyed = new Array<KeyedOperation>(from.choice(KEYS_PER_BATCH + 1, 'keys in a batch'));
  for (let at = 0; at < keyed.length; at += 1) keyed[at] = { ...decodeOperation(from), key: decodeKey(from) };
  const batch: OperationBatch = {
    type: 'ops',
    origin,
    number,
    operations,
    keyed,
    time: keyed.length === 0 ? 0 : from.natural('batch time'),
  };
  if (form === OPERATIONS) return batch;
  Object.assign(batch, { assumed: from.text('assignment', MAX_ASSIGNMENT_BYTES) });
  const until = from.choice(MAX_TIME_MS, 'end of a plan');
  if (until > 0) Object.assign(batch, { valid: [from.choice(MAX_TIME_MS, 'start of a plan'), until] });
  return form === WITH_ASSUMPTION ? batch : Object.assign(batch, { assumesHistory: form === WITH_HISTORY });
}

function encodeOperations(to: ByteWriter, { operations, keyed, time, assumed, valid }: OperationBatch): void {
  to.natural(operations.length);
  for (const operation of operations) encodeOperation(to, operation);
  to.natural(keyed.length);
  for (const operation of keyed) {
    encodeOperation(to, operation);
    encodeKey(to, operation.key);
  }
  if (keyed.length > 0) to.natural(time);
  if (assumed === undefined) return;
  to.text(assumed);
  to.natural(valid?.[1] ?? 0);
  if (valid !== undefined) to.natural(valid[0]);
}

const [HAS_SEQUENCE, MUST_EXIST, MUST_BE_RETRY] = [1, 2, 4];

function encodeKey(to: ByteWriter, { id, digest, retention, sequence, mustExist, mustBeRetry }: Key): void {
  to.characters(id);
  to.characters(digest);
  to.natural(retention);
  to.natural(
    (sequence === null ? 0 : HAS_SEQUENCE) + (mustExist ? MUST_EXIST : 0) + (mustBeRetry ? MUST_BE_RETRY : 0),
  );
  if (sequence === null) return;
  to.natural(sequence.createdAt);
  to.natural(sequence.number);
}

function decodeKey(from: ByteReader): Key {
  const id = decodeEntryId(from);
  const digest = from.characters(DIGEST_LENGTH, 'digest');
  const retention = from.choice(MAX_RETENTION_MS + 1, 'retention');
  const flags = from.choice(2 * MUST_BE_RETRY, 'flags of a key');
  const sequence =
    flags & HAS_SEQUENCE
      ? { createdAt: from.choice(MAX_TIME_MS, 'creation time'), number: from.natural('sequence number') }
      : null;
  let key: Key = { id, digest, retention, sequence };
  if (flags & MUST_EXIST) key = { ...key, mustExist: true };
  return flags & MUST_BE_RETRY ? { ...key, mustBeRetry: true } : key;
}

function decodeEntryId(from: ByteReader): string {
  skipEntryId(from);
  return from.last(ID_LENGTH);
}

export function encodeRows(to: ByteWriter, rows: readonly EntryRow[], nodes: NodeCodec): void {
  to.list(rows, ({ counter, id, stamp, expiresAt, content }) => {
    to.text(counter);
    to.characters(id);
    encodeVoteId(to, stamp, nodes);
    to.natural(expiresAt);
    to.bytes(content);
  });
}

export function decodeRows(from: ByteReader, nodes: NodeCodec): EntryRow[] {
  return from.list('entries', () => ({
    counter: decodeCounter(from),
    id: decodeEntryId(from),
    stamp: decodeVoteId(from, nodes),
    expiresAt: from.natural('entry expiry'),
    content: from.characters(from.choice(MAX_ENTRY_BYTES + 1, 'entry length'), 'entry content'),
  }));
}

/** How node IDs are encoded. Links and the store each replace them with small numbers. */
export interface NodeCodec {
  encode(to: ByteWriter, node: NodeId): void;
  decode(from: ByteReader, what: string): NodeId;
}

/** The number of a batch or of a read round. */
export function encodeNumber(to: ByteWriter, { incarnation, sequence }: BatchNumber): void {
  to.natural(incarnation);
  to.natural(sequence);
}

export function decodeNumber(from: ByteReader): BatchNumber {
  return { incarnation: from.natural('incarnation'), sequence: from.natural('sequence') };
}

/** Encodes ballots, votes, states, batches and outcomes, for both records and messages. Decoders throw a MalformedError. */

import { type ByteReader, type ByteWriter, MalformedError } from '../bytes.ts';
import {
  type BatchedOperation,
  decodeKeys,
  encodeKeys,
  ID_BYTES,
  KEY_ERRORS,
  type KeyVerdict,
} from '../counter/keys.ts';
import { decodeResult, encodeResult } from '../counter/kind.ts';
import { decodeOperation, encodeOperation } from '../counter/operation.ts';
import {
  type BatchNumber,
  type Command,
  type Counted,
  type CounterState,
  type OperationOutcome,
  type OperationRecords,
  Origins,
  type Outcome,
} from '../counter/state.ts';
import { decodeValue, encodeMetadata } from '../counter/value.ts';
import { KEYS_PER_BATCH, MAX_NAME_BYTES, MAX_NODES, OPERATIONS_PER_BATCH } from '../limits.ts';
import { type Ballot, compareVotes, type NodeId, type Vote, type VoteId } from '../paxos/ballot.ts';

/** Decodes a counter name. It must not be empty, because the store has no empty keys. */
export function decodeCounter(from: ByteReader): string {
  const name = from.text('counter', MAX_NAME_BYTES);
  if (name === '') throw new MalformedError('counter', 'at least 1 byte', name);
  return name;
}

export function encodeBallot(to: ByteWriter, { round, node }: Ballot, nodes: NodeCodec): void {
  to.natural(round);
  nodes.encode(to, node);
}

let lastBallot: Ballot = { round: 0, node: '' };

/** Most counters have the same ballot. Sharing one object saves memory and allows comparison by identity. */
export function decodeBallot(from: ByteReader, nodes: NodeCodec): Ballot {
  const round = from.natural('ballot round');
  const node = nodes.decode(from, 'ballot node');
  if (round !== lastBallot.round || node !== lastBallot.node) lastBallot = { round, node };
  return lastBallot;
}

export function encodeVoteId(to: ByteWriter, { ballot, slot }: VoteId, nodes: NodeCodec): void {
  encodeBallot(to, ballot, nodes);
  to.natural(slot);
}

export function decodeVoteId(from: ByteReader, nodes: NodeCodec): VoteId {
  return { ballot: decodeBallot(from, nodes), slot: from.natural('vote slot') };
}

export function encodeVote(to: ByteWriter, vote: Vote<CounterState>, nodes: NodeCodec): void {
  encodeVoteId(to, vote, nodes);
  encodeState(to, vote.state, nodes);
}

export function decodeVote(from: ByteReader, nodes: NodeCodec): Vote<CounterState> {
  return {
    ballot: decodeBallot(from, nodes),
    slot: from.natural('vote slot'),
    state: decodeState(from, nodes),
  };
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

export function decodeOrSame<T>(from: ByteReader, what: string, same: T | null, decode: () => T): T | null {
  const tag = from.choice(3, what);
  if (tag === NONE) return null;
  if (tag === OTHER) return decode();
  if (same === null) throw new MalformedError(what, 'a vote to refer to', null);
  return same;
}

/** Added to the number of origins if the operation records follow them. */
const WITH_OPERATIONS = 256;

/** Writes the total, then each origin's last applied batch, then the operation records. */
export function encodeState(to: ByteWriter, { total, origins, ops }: CounterState, nodes: NodeCodec): void {
  to.integer(total);
  to.natural(origins.size + (ops === undefined ? 0 : WITH_OPERATIONS));
  // Faster than for-of, which allocates an array per entry.
  origins.forEach((counted, origin) => {
    nodes.encode(to, origin);
    encodeCounted(to, counted);
  });
  if (ops !== undefined) encodeOperationRecords(to, ops, nodes);
}

export function decodeState(from: ByteReader, nodes: NodeCodec): CounterState {
  const total = from.integer('state total');
  const size = from.natural('state origins');
  const length = size % WITH_OPERATIONS;
  if (length > MAX_NODES || size >= 2 * WITH_OPERATIONS)
    throw new MalformedError('state origins', `at most ${MAX_NODES}`, size);
  const origins = new Array<NodeId>(length);
  const counted = new Array<Counted>(length);
  for (let at = 0; at < length; at += 1) {
    const origin = nodes.decode(from, 'state origin');
    if (origins.includes(origin)) throw new MalformedError('state origins', 'each origin once', origin);
    origins[at] = origin;
    counted[at] = decodeCounted(from);
  }
  const sums = new Origins(origins, counted);
  if (size < WITH_OPERATIONS) return { total, origins: sums };
  return { total, origins: sums, ops: decodeOperationRecords(from, nodes) };
}

function encodeCounted(to: ByteWriter, { number, total }: Counted): void {
  encodeNumber(to, number);
  to.integer(total);
}

function decodeCounted(from: ByteReader): Counted {
  return { number: decodeNumber(from), total: from.integer('total after a batch') };
}

/** Commands and their outcomes start with this tag. */
const LANES = ['sum', 'ops'] as const;

export function encodeCommand(to: ByteWriter, command: Command, nodes: NodeCodec): void {
  to.natural(command.type === 'sum' ? 0 : 1);
  nodes.encode(to, command.origin);
  encodeNumber(to, command.number);
  if (command.type === 'sum') to.integer(command.amount);
  else encodeOperations(to, command.operations);
}

export function decodeCommand(from: ByteReader, nodes: NodeCodec): Command {
  const type = from.oneOf(LANES, 'batch type');
  const origin = nodes.decode(from, 'batch origin');
  const number = decodeNumber(from);
  return type === 'sum'
    ? { type, origin, number, amount: from.integer('batch amount') }
    : { type, origin, number, operations: decodeOperations(from) };
}

export function encodeOutcome(to: ByteWriter, outcome: Outcome): void {
  to.natural(outcome.type === 'sum' ? 0 : 1);
  if (outcome.type === 'sum') encodeCounted(to, outcome);
  else encodeOperationOutcome(to, outcome);
}

export function decodeOutcome(from: ByteReader): Outcome {
  if (from.oneOf(LANES, 'batch type') === 'ops') return decodeOperationOutcome(from);
  const { number, total } = decodeCounted(from);
  return { type: 'sum', number, total };
}

function encodeOperations(to: ByteWriter, operations: readonly BatchedOperation[]): void {
  to.natural(operations.length);
  for (const operation of operations) {
    const { key } = operation;
    encodeOperation(to, operation);
    to.natural(key === undefined ? 0 : 1);
    if (key === undefined) continue;
    to.characters(key.id);
    to.natural(key.number);
  }
}

function decodeOperations(from: ByteReader): BatchedOperation[] {
  const operations = new Array<BatchedOperation>(
    from.choice(OPERATIONS_PER_BATCH + 1, 'operations in a batch'),
  );
  let keys = 0;
  for (let at = 0; at < operations.length; at += 1) {
    const operation = decodeOperation(from);
    operations[at] = operation;
    if (from.choice(2, 'key flag') === 0) continue;
    const key = { id: from.characters(ID_BYTES, 'key'), number: from.natural('key number') };
    operations[at] = { ...operation, key };
    keys += 1;
  }
  if (keys > KEYS_PER_BATCH) throw new MalformedError('keys in a batch', `at most ${KEYS_PER_BATCH}`, keys);
  return operations;
}

function encodeOperationRecords(to: ByteWriter, records: OperationRecords, nodes: NodeCodec): void {
  encodeMetadata(to, records);
  encodeKeys(to, records.keys);
  to.natural(records.batches.length);
  for (const batch of records.batches) {
    nodes.encode(to, batch.origin);
    encodeReplayInput(to, batch);
    to.integer(batch.skipped);
  }
}

function decodeOperationRecords(from: ByteReader, nodes: NodeCodec): OperationRecords {
  const { exists, period, spent } = decodeValue(from, 0n);
  const keys = decodeKeys(from);
  const batches = from.list('applied batches', () => ({
    origin: nodes.decode(from, 'batch origin'),
    number: decodeNumber(from),
    before: decodeValue(from, from.integer('total before a batch')),
    time: from.natural('time of a batch'),
    skipped: from.integer('skipped operations'),
  }));
  return { exists, period, spent, keys, batches };
}

function encodeOperationOutcome(to: ByteWriter, outcome: OperationOutcome): void {
  encodeReplayInput(to, outcome);
  to.list(outcome.skipped, ({ index, verdict }) => {
    to.natural(index);
    encodeVerdict(to, verdict);
  });
}

function decodeOperationOutcome(from: ByteReader): OperationOutcome {
  return {
    type: 'ops',
    number: decodeNumber(from),
    before: decodeValue(from, from.integer('total before a batch')),
    time: from.natural('time of a batch'),
    skipped: from.list('skipped operations', () => ({
      index: from.natural('index of an operation'),
      verdict: decodeVerdict(from),
    })),
  };
}

function encodeReplayInput(
  to: ByteWriter,
  { number, before, time }: Omit<OperationOutcome, 'type' | 'skipped'>,
): void {
  encodeNumber(to, number);
  to.integer(before.total);
  encodeMetadata(to, before);
  to.natural(time);
}

const VERDICTS = ['duplicate', ...KEY_ERRORS] as const;

function encodeVerdict(to: ByteWriter, verdict: KeyVerdict): void {
  to.natural(VERDICTS.indexOf(verdict.type));
  if (verdict.type !== 'duplicate') return;
  encodeResult(to, verdict.result);
  to.natural(verdict.time);
}

function decodeVerdict(from: ByteReader): KeyVerdict {
  const type = from.oneOf(VERDICTS, 'verdict on a key');
  return type === 'duplicate'
    ? { type, result: decodeResult(from), time: from.natural('time of a result') }
    : { type };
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

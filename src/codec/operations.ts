/** Encodes batches of operations, their records in a state, and their outcomes. Each kind of operation encodes itself. */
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
import type { OperationOutcome, OperationRecords } from '../counter/state.ts';
import { decodeValue, encodeMetadata } from '../counter/value.ts';
import { KEYS_PER_BATCH, OPERATIONS_PER_BATCH } from '../limits.ts';
import { decodeNumber, encodeNumber, type NodeCodec } from './identifiers.ts';

export function encodeOperations(to: ByteWriter, operations: readonly BatchedOperation[]): void {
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

export function decodeOperations(from: ByteReader): BatchedOperation[] {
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

export function encodeOperationRecords(to: ByteWriter, records: OperationRecords, nodes: NodeCodec): void {
  encodeMetadata(to, records);
  encodeKeys(to, records.keys);
  to.natural(records.batches.length);
  for (const batch of records.batches) {
    nodes.encode(to, batch.origin);
    encodeReplayInput(to, batch);
    to.integer(batch.skipped);
  }
}

export function decodeOperationRecords(from: ByteReader, nodes: NodeCodec): OperationRecords {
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

export function encodeOperationOutcome(to: ByteWriter, outcome: OperationOutcome): void {
  encodeReplayInput(to, outcome);
  to.list(outcome.skipped, ({ index, verdict }) => {
    to.natural(index);
    encodeVerdict(to, verdict);
  });
}

export function decodeOperationOutcome(from: ByteReader): OperationOutcome {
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

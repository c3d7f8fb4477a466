/**
 * The backup file: a header, one line per counter in byte order of the names, one line per entry in byte order of name and
 * ID, and a trailer with their counts and the SHA-256 of all bytes before it. See docs/reference/backup-format.md.
 */
import { isUtf8 } from 'node:buffer';
import { createHash } from 'node:crypto';
import * as z from 'zod';
import { present } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { compiled } from '../../base/json.ts';
import {
  BYTES_PER_PAGE,
  EXPORTED_PER_TURN,
  MAX_BACKUP_LINE_BYTES,
  MIN_PIECE_LENGTH,
} from '../../base/limits.ts';
import { quote } from '../../base/observe/quote.ts';
import { compareNames } from '../../consensus/index.ts';
import type { Backup, Export } from '../api/execute.ts';
import { slotToken } from '../api/slot.ts';
import { type Conversion, converted, type OnInvalid } from './convert.ts';
import { type BackupRow, isNoteOnly, Noted, type NotedCounter, withoutNotes } from './notes.ts';
import {
  type BackupRecord,
  CounterRecord,
  describeIssue,
  EntryRecord,
  isEntry,
  jsonLine,
  Time,
} from './records.ts';

export const BACKUP_FORMAT = 'quorate-backup';
/** The format of an incremental file. It has a name of its own, so that no version can mistake one for a whole backup. */
const INCREMENT_FORMAT = 'quorate-backup-increment';
/** Raise it when records change, and convert the earlier ones in convert.ts. */
const VERSION = 6;

const Versioned = z.looseObject({ format: z.enum([BACKUP_FORMAT, INCREMENT_FORMAT]), version: z.int() });
const BackupHeader = z.object({
  /** The two ends of `Export.taken`. In a file without `takenBy`, as from version 2.1, `createdAt` is a time after the snapshot. */
  createdAt: z.string().default(''),
  takenBy: z.string().optional(),
  /** The nodes whose pending increments may be missing. */
  unreachable: z.array(z.string()).default([]),
  consistency: z.string().default(''),
  source: z.string().default(''),
  cluster: z.array(z.string()).default([]),
  node: z.string().default(''),
  address: z.string().default(''),
  position: z.string().default(''),
  /** Set if the node had not finished its first copy of the counters, so that any of them may be missing. */
  partial: z.boolean().default(false),
  horizon: Time.default(0),
  size: z.int().default(0),
  previous: z.string().optional(),
  listing: z.string().optional(),
});
export type BackupHeader = z.infer<typeof BackupHeader>;
const Trailer = z.strictObject({
  counters: z.int(),
  entries: z.int().default(0),
  incomplete: z.int().default(0),
  damaged: z.int().default(0),
  sha256: z.string(),
});
export type Trailer = Pick<z.infer<typeof Trailer>, 'counters' | 'entries' | 'sha256'>;

export interface Provenance {
  readonly consistency: 'linearizable' | 'local';
  /** The address of a node, or a data directory. */
  readonly source: string;
  /** For a data directory: the address of its node. */
  readonly address?: string | undefined;
  /** Makes it an incremental file: the checksum of the file that it continues. */
  readonly previous?: string | undefined;
  /** In an incremental file: the `fingerprintOf` the chain's earlier files. */
  readonly listing?: string | undefined;
  /** How many times damage has been found so far. Unless it is 0, records may be missing or stale. */
  readonly damaged?: () => number;
  /** Dates a backup that doesn't say when it was taken. */
  readonly clock: Clock;
}

/**
 * Yields the file piece by piece, and returns its trailer. If the backup throws, there is no trailer, so the output never passes
 * as complete.
 *
 * @param nextTurn Is awaited after each piece, and between the rows of two turns.
 * @param rowsPerTurn Returns how many rows to read in the next turn. A turn also ends once its piece has BYTES_PER_PAGE.
 */
export async function* writeBackup(
  { damaged = () => 0, clock, ...provenance }: Provenance,
  { cluster, node, position, horizon, size, records, taken, unresponsive }: Backup & Partial<Export>,
  nextTurn: () => Promise<void>,
  rowsPerTurn = () => EXPORTED_PER_TURN,
): AsyncGenerator<string, Trailer> {
  const createdAt = new Date(taken?.from ?? clock.wall()).toISOString();
  const hash = createHash('sha256');
  const totals = { counters: 0, entries: 0 };
  let piece = jsonLine({
    format: provenance.previous === undefined ? BACKUP_FORMAT : INCREMENT_FORMAT,
    version: VERSION,
    createdAt,
    takenBy: taken && new Date(taken.to).toISOString(),
    ...provenance,
    unreachable: unresponsive?.length ? unresponsive : undefined,
    cluster,
    node,
    position: slotToken(position),
    partial: isPartial(provenance.consistency, slotToken(position)) || undefined,
    horizon,
    size,
  });
  let next = records.next();
  for (let left = rowsPerTurn(); next.done !== true; next = records.next()) {
    if (next.value !== null) {
      if (!isNoteOnly(next.value)) totals[isEntry(next.value) ? 'entries' : 'counters'] += 1;
      piece += jsonLine(next.value);
    }
    left -= 1;
    if (left > 0 && piece.length < BYTES_PER_PAGE) continue;
    if (piece.length >= MIN_PIECE_LENGTH) {
      hash.update(piece);
      yield piece;
      piece = '';
    }
    await nextTurn();
    left = rowsPerTurn();
  }
  const sha256 = hash.update(piece).digest('hex');
  const gaps = { incomplete: next.value || undefined, damaged: damaged() || undefined };
  yield piece + jsonLine({ ...totals, ...gaps, sha256 });
  return { ...totals, sha256 };
}

/** A node gets its first commit point once it has all counters. */
function isPartial(consistency: string, position: string): boolean {
  return consistency === 'local' && position === slotToken(null);
}

export type Defect = 'not-a-backup' | 'unsupported-version' | 'truncated' | 'corrupt';

export class InvalidBackup extends Error {
  override readonly name = 'InvalidBackup';
  readonly code: Defect;

  constructor(code: Defect, message: string) {
    super(message);
    this.code = code;
  }
}

const ONLY_CHANGES =
  'the file has only the changes since the previous one. Name the directory or the bucket that --backup was given instead';

const NEWLINE = 0x0a;

/** The line as it was written, before an editor or a transfer added a byte order mark or a carriage return. Null unless it is UTF-8. */
function textOf(bytes: Buffer, start = 0, end = bytes.length): string | null {
  if (end - start > MAX_BACKUP_LINE_BYTES) return null;
  const text = bytes.toString('utf8', start, end).trim();
  // Invalid UTF-8 decodes to the replacement character.
  return !text.includes('\ufffd') || isUtf8(bytes.subarray(start, end)) ? text : null;
}

/** Undefined if the line is not JSON. */
function parseLine(text: string | null): unknown {
  try {
    return JSON.parse(text ?? '');
  } catch {
    return undefined;
  }
}

/**
 * Parses a backup in constant memory. Its methods throw an InvalidBackup, possibly after the last record: read a file to
 * its end before acting on any of them.
 */
export class BackupParser {
  /** What the file has so far. See `Backup` and `Provenance`. A backup of 1.x has no `cluster` and no `position`. */
  readonly summary = {
    ...BackupHeader.parse({}),
    counters: 0,
    entries: 0,
    incomplete: 0,
    damaged: 0,
    sha256: '',
  };
  readonly #hash = createHash('sha256');
  /** The lines of the current chunk. Hashing each by itself takes several times as long. */
  #unhashed = '';
  readonly #onInvalid: OnInvalid | undefined;
  #lines = 0;
  /** Null until the header has been read. */
  #conversion: Conversion | null = null;
  /** The last counter's name, or the last entry's name and ID. */
  #lastKey = '';
  #isComplete = false;
  /** The bytes after the last newline. */
  #rest: Buffer = Buffer.alloc(0);

  constructor(onInvalid?: OnInvalid) {
    this.#onInvalid = onInvalid;
  }

  /** Yields the records of a whole file, a chunk's at a time, because awaiting each one would cost as much as parsing it. */
  async *pages(chunks: AsyncIterable<Buffer> | Iterable<Buffer>): AsyncGenerator<BackupRecord[]> {
    for await (const chunk of chunks) yield withoutNotes(this.#push(chunk));
    this.#end();
  }

  /** Yields the records one by one, with what a local export notes about its counters. */
  async *rows(chunks: AsyncIterable<Buffer>): AsyncGenerator<BackupRow> {
    for await (const chunk of chunks) yield* this.#push(chunk);
    this.#end();
  }

  /** Passes a whole file through unchanged. */
  async *verified(chunks: AsyncIterable<Buffer | string>): AsyncGenerator<Buffer | string> {
    for await (const chunk of chunks) {
      this.#push(Buffer.from(chunk));
      yield chunk;
    }
    this.#end();
  }

  #push(chunk: Buffer): BackupRow[] {
    const records: BackupRow[] = [];
    const bytes = Buffer.concat([this.#rest, chunk]);
    let start = 0;
    for (let end = bytes.indexOf(NEWLINE) + 1; end > 0; end = bytes.indexOf(NEWLINE, start) + 1) {
      const record = this.#line(textOf(bytes, start, end));
      if (record !== null) records.push(record);
      start = end;
    }
    this.#rest = bytes.subarray(start);
    // No valid line is this long, so this throws.
    if (this.#rest.length > MAX_BACKUP_LINE_BYTES) this.#line(null);
    this.#hash.update(this.#unhashed);
    this.#unhashed = '';
    return records;
  }

  /** Returns null for a blank line, the header and the trailer. */
  #line(text: string | null): BackupRow | null {
    this.#lines += 1;
    if (text === '') return null;
    if (this.#isComplete) throw this.#corrupt('data after the trailer; import one backup at a time');
    const json = parseLine(text);
    let record: BackupRow | null = null;
    if (this.#conversion === null) this.#header(json);
    else if (typeof json !== 'object' || json === null)
      throw this.#corrupt('expected a JSON object in UTF-8');
    else if ('format' in json) throw this.#corrupt('another backup starts before the trailer of this one');
    else if ('sha256' in json) this.#trailer(json);
    else if ('asOf' in json || 'pending' in json) record = this.#noted(json);
    else record = isEntry(json) ? this.#entry(json) : this.#counter(json);
    this.#unhashed += `${text}\n`;
    return record;
  }

  /** The last line may lack its newline. If it is only the start of a line, the file was cut off. */
  #end(): void {
    const text = textOf(this.#rest);
    const start = `{"format":"${BACKUP_FORMAT}"`;
    const isForeign =
      this.#conversion === null && !(text !== null && start.startsWith(text.slice(0, start.length)));
    if (this.#isComplete || isForeign || parseLine(text) !== undefined) this.#line(text);
    if (this.#isComplete) return;
    const where =
      this.#conversion === null && text === '' ? 'it is empty' : 'it ends without a complete trailer';
    throw new InvalidBackup('truncated', `the backup is truncated: ${where}`);
  }

  #header(json: unknown): void {
    const version = versionIn(json);
    const summary = Object.assign(this.summary, this.#parse(BackupHeader, json));
    // Version 2.1 didn't say so.
    summary.partial = isPartial(summary.consistency, summary.position);
    if (summary.previous !== undefined) throw new InvalidBackup('not-a-backup', ONLY_CHANGES);
    this.#conversion = { version, time: Date.parse(summary.createdAt) || 0, onInvalid: this.#onInvalid };
  }

  #converted(json: object): object {
    return converted(json, present(this.#conversion, "the backup's header"));
  }

  #counter(json: object): CounterRecord {
    const record = this.#parse(compiled(CounterRecord), this.#converted(json));
    if (this.summary.entries > 0) throw this.#corrupt('expected all counters before the first entry');
    this.#checkOrder(record.name);
    this.summary.counters += 1;
    return record;
  }

  #noted(json: object): NotedCounter {
    const { asOf, pending, ...rest } = this.#parse(Noted, json);
    if (!isNoteOnly(json)) return { name: rest.name, asOf, pending, record: this.#counter(rest) };
    this.#checkOrder(rest.name);
    return { name: rest.name, asOf, record: null };
  }

  #entry(json: object): EntryRecord {
    const record = this.#parse(compiled(EntryRecord), this.#converted(json));
    if (this.summary.entries === 0) this.#lastKey = '';
    // Converting a record can change its ID.
    this.#checkOrder(record.name + (json as EntryRecord).id, record.id);
    this.summary.entries += 1;
    return record;
  }

  /** Because records are sorted, duplicates can be detected without keeping them all in memory. */
  #checkOrder(key: string, entry?: string): void {
    const order = compareNames(key, this.#lastKey);
    this.#lastKey = key;
    if (order > 0) return;
    const label = entry === undefined ? quote(key) : `the entry ${entry}`;
    throw this.#corrupt(`${label} is ${order === 0 ? 'a duplicate' : 'out of order'}`);
  }

  #parse<T>(schema: z.ZodType<T>, json: unknown): T {
    const result = schema.safeParse(json);
    if (!result.success) throw this.#corrupt(describeIssue(result.error));
    return result.data;
  }

  #trailer(json: object): void {
    const trailer = this.#parse(Trailer, json);
    for (const kind of ['counters', 'entries'] as const) {
      const found = this.summary[kind];
      if (trailer[kind] !== found)
        throw this.#corrupt(`the trailer lists ${trailer[kind]} ${kind}, but the file has ${found}`);
    }
    Object.assign(this.summary, trailer);
    if (trailer.sha256 !== this.#hash.copy().update(this.#unhashed).digest('hex'))
      throw this.#corrupt(
        'the checksum does not match, so a line was edited or damaged. Use the file as it was exported',
      );
    this.#isComplete = true;
  }

  #corrupt(what: string): InvalidBackup {
    return new InvalidBackup('corrupt', `the backup is corrupt at line ${this.#lines}: ${what}`);
  }
}

/** Parses the first line of a file. Throws an InvalidBackup. */
export function headerIn(json: unknown): BackupHeader {
  versionIn(json);
  const { data, error } = BackupHeader.safeParse(json);
  if (data === undefined) throw new InvalidBackup('corrupt', describeIssue(error));
  return data;
}

function versionIn(json: unknown): number {
  const { version } = Versioned.safeParse(json).data ?? {};
  if (version !== undefined && version >= 1 && version <= VERSION) return version;
  if (version !== undefined) {
    const message = `the backup has format version ${version}, and this version of Quorate reads only 1 to ${VERSION}. Use the version that wrote it, or a later one`;
    throw new InvalidBackup('unsupported-version', message);
  }
  throw new InvalidBackup(
    'not-a-backup',
    'the file is not a Quorate backup, or its beginning is missing. If it is compressed, decompress it first. If it was saved as UTF-16, convert it to UTF-8',
  );
}

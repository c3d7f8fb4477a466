/**
 * The backup file: a header, one line per counter in byte order of the names, and a trailer with their count and the
 * SHA-256 of all bytes before it. See docs/backup.md, "File format".
 */
import { createHash } from 'node:crypto';
import * as z from 'zod';
import { CounterRecord, describeIssue, jsonLine } from '../api/backup.ts';
import { quote } from '../api/quote.ts';
import { compareNames } from '../counter/name-order.ts';
import { MAX_BACKUP_LINE_BYTES } from '../limits.ts';

const FORMAT = 'quorate-backup';
/** Raise this when records gain a field or a new kind of line appears. */
const VERSION = 1;

const Header = z.looseObject({ format: z.literal(FORMAT), version: z.int() });
/** The first line of an export by Quorate 0.3 or earlier. */
const Unversioned = z.union([z.object({ name: z.string() }), z.object({ consistency: z.string() })]);
const Trailer = z.strictObject({ counters: z.int(), sha256: z.string() });

export interface Provenance {
  readonly consistency: 'linearizable' | 'local';
  /** The address of a node, or a data directory. */
  readonly source: string;
}

/** Yields the file piece by piece. If `pages` throws, there is no trailer, so the output never passes as complete. */
export async function* writeBackup(
  provenance: Provenance,
  pages: AsyncIterable<{ readonly lines: string; readonly counters: number }>,
): AsyncGenerator<string> {
  const header = jsonLine({
    format: FORMAT,
    version: VERSION,
    createdAt: new Date().toISOString(),
    ...provenance,
  });
  const hash = createHash('sha256').update(header);
  // The header waits for the first page, so that an export that cannot start prints nothing.
  let unsent = header;
  let counters = 0;
  for await (const page of pages) {
    hash.update(page.lines);
    counters += page.counters;
    yield unsent + page.lines;
    unsent = '';
  }
  yield unsent + jsonLine({ counters, sha256: hash.digest('hex') });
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

/**
 * Yields the records of a backup, in constant memory. Throws an InvalidBackup, possibly after the last record: read a
 * file to its end before acting on any of them.
 */
export async function* readBackup(
  chunks: AsyncIterable<Buffer> | Iterable<Buffer>,
): AsyncGenerator<CounterRecord> {
  const parser = new Parser();
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk]);
    for (let end = rest.indexOf('\n'); end >= 0; end = rest.indexOf('\n')) {
      const record = parser.line(rest.subarray(0, end + 1));
      rest = rest.subarray(end + 1);
      if (record !== null) yield record;
    }
    // No valid line is this long, so the parser throws.
    if (rest.length > MAX_BACKUP_LINE_BYTES) parser.line(rest);
  }
  parser.end(rest);
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Undefined if the line is not JSON. */
function parseLine(bytes: Buffer): unknown {
  try {
    return bytes.length > MAX_BACKUP_LINE_BYTES ? undefined : JSON.parse(utf8.decode(bytes));
  } catch {
    return undefined;
  }
}

class Parser {
  readonly #hash = createHash('sha256');
  #lines = 0;
  #lastName = '';
  #isComplete = false;

  /** `bytes` include the newline. Returns null for the header and the trailer. */
  line(bytes: Buffer): CounterRecord | null {
    this.#lines += 1;
    if (this.#isComplete) throw this.#corrupt('data after the trailer; import one backup at a time');
    const json = parseLine(bytes);
    let record: CounterRecord | null = null;
    if (this.#lines === 1) checkHeader(json);
    else if (typeof json !== 'object' || json === null) throw this.#corrupt('expected a JSON object');
    else if ('format' in json) throw this.#corrupt('another backup starts before the trailer of this one');
    else if ('sha256' in json) this.#trailer(json);
    else record = this.#record(json);
    this.#hash.update(bytes);
    return record;
  }

  /** `rest` holds the bytes after the last newline. */
  end(rest: Buffer): void {
    if (this.#isComplete) {
      if (rest.length > 0) this.line(rest);
      return;
    }
    const start = `{"format":"${FORMAT}"`;
    if (this.#lines === 0 && !start.startsWith(rest.toString('latin1', 0, start.length))) this.line(rest);
    const where =
      this.#lines === 0 && rest.length === 0 ? 'it is empty' : 'it ends without a complete trailer';
    throw new InvalidBackup('truncated', `the backup is truncated: ${where}`);
  }

  #record(json: object): CounterRecord {
    const { data: record, error } = CounterRecord.safeParse(json);
    if (record === undefined) throw this.#corrupt(describeIssue(error));
    // Because names are sorted, duplicates can be detected without keeping them all in memory.
    const order = compareNames(record.name, this.#lastName);
    if (order <= 0)
      throw this.#corrupt(`${quote(record.name)} is ${order === 0 ? 'a duplicate' : 'out of order'}`);
    this.#lastName = record.name;
    return record;
  }

  #trailer(json: object): void {
    const { data: trailer, error } = Trailer.safeParse(json);
    if (trailer === undefined) throw this.#corrupt(describeIssue(error));
    const found = this.#lines - 2;
    if (trailer.counters !== found)
      throw this.#corrupt(`the trailer lists ${trailer.counters} counters, but the file has ${found}`);
    if (trailer.sha256 !== this.#hash.copy().digest('hex'))
      throw this.#corrupt('the checksum does not match');
    this.#isComplete = true;
  }

  #corrupt(what: string): InvalidBackup {
    return new InvalidBackup('corrupt', `the backup is corrupt at line ${this.#lines}: ${what}`);
  }
}

function checkHeader(json: unknown): void {
  const { version } = Header.safeParse(json).data ?? {};
  if (version === VERSION) return;
  if (version !== undefined) {
    const message = `the backup has format version ${version}, and this version of Quorate reads only ${VERSION}`;
    throw new InvalidBackup('unsupported-version', message);
  }
  if (Unversioned.safeParse(json).success) {
    const message =
      'the file has no header: it is an export from Quorate 0.3 or earlier, or its beginning is missing. ' +
      'To convert an old export, see docs/backup.md#edit-or-convert-a-backup';
    throw new InvalidBackup('unsupported-version', message);
  }
  throw new InvalidBackup(
    'not-a-backup',
    'the file is not a Quorate backup. If it is compressed, decompress it first',
  );
}

/** `quorate import`: verifies a backup, then restores its counters. */
import { randomUUID } from 'node:crypto';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as z from 'zod';
import { type CounterRecord, jsonLine, RestoreResult } from '../api/backup.ts';
import { quote } from '../api/quote.ts';
import type { Address } from '../cluster/configuration.ts';
import { tryParseJson } from '../codec/configuration.ts';
import { COUNTERS_PER_IMPORT } from '../limits.ts';
import { explain } from '../observe/explain.ts';
import { readBackup } from './backup-file.ts';
import { Failure } from './exit.ts';
import { formatCounters, Progress } from './output.ts';
import { expectOk, NoResponseError, requestNode, withRetries } from './request.ts';

export interface ImportOptions {
  readonly node: Address;
  readonly overwrite?: true;
  readonly listSkipped?: true;
  readonly check?: true;
  readonly json?: true;
}

/** Target size of the records in one request. nginx rejects bodies above 1 MB by default. */
const REQUEST_BYTES = 524_288;
/** The maximum number of conflicts listed in the summary. */
const CONFLICTS_SHOWN = 10;

/**
 * Rejects with a Failure of kind `unknown` if part of the backup may have been restored. Any other error means that
 * nothing was changed.
 */
export async function importCounters(file: string, options: ImportOptions): Promise<void> {
  const files = new AsyncDisposableStack();
  await run(file, options, files).finally(() => files.disposeAsync());
}

async function run(file: string, options: ImportOptions, files: AsyncDisposableStack): Promise<void> {
  const { backup, counters } = await openVerified(file, files).catch((error: unknown) => {
    throw new Error(`${file === '-' ? 'stdin' : file}: ${explain(error)}. Nothing was changed.`);
  });
  if (options.check) {
    console.error(`The backup is intact and has ${formatCounters(counters)}.`);
    if (options.json) console.log(JSON.stringify({ counters }));
    return;
  }
  const restore = new Restore(options);
  const progress = new Progress();
  let done = 0;
  try {
    for await (const records of requestsOf(readBackup(chunksOf(backup)))) {
      progress.show(formatCounters(done), done / counters);
      await restore.send(records);
      done += records.length;
    }
  } catch (error) {
    if (!restore.mayHaveWritten) throw error;
    const advice =
      'Part of the backup may have been restored. It is safe to run the command again, on any node.';
    throw new Failure(`${explain(error)}. ${advice}`, 'unknown');
  } finally {
    progress.end();
  }
  console.error(restore.summary(counters));
  if (options.json) console.log(JSON.stringify({ counters, ...restore.totals }));
}

/** Reads the whole backup once. A pipe cannot be read again, so it is copied to a temporary file on the way. */
async function openVerified(path: string, files: AsyncDisposableStack) {
  // Opening /dev/stdin fails if it is a socket.
  const file = path === '-' || path === '/dev/stdin' ? null : files.use(await open(path));
  if (file !== null && (await file.stat()).isFile())
    return { backup: file, counters: await verify(chunksOf(file)) };
  const temporary = join(tmpdir(), `quorate-import-${randomUUID()}`);
  const copy = files.use(
    await open(temporary, 'wx+', 0o600).catch((cause: unknown) => {
      throw new Error('reading a pipe needs a temporary file; set TMPDIR to a writable directory', { cause });
    }),
  );
  // Unlinking it now frees the space no matter how the process exits.
  await unlink(temporary);
  async function* copied() {
    for await (const chunk of file?.createReadStream({ autoClose: false }) ?? process.stdin) {
      await copy.appendFile(chunk);
      yield chunk;
    }
  }
  return { backup: copy, counters: await verify(copied()) };
}

function chunksOf(file: FileHandle): AsyncIterable<Buffer> {
  return file.createReadStream({ start: 0, autoClose: false });
}

async function verify(chunks: AsyncIterable<Buffer>): Promise<number> {
  let counters = 0;
  for await (const _ of readBackup(chunks)) counters += 1;
  return counters;
}

async function* requestsOf(records: AsyncIterable<CounterRecord>): AsyncGenerator<CounterRecord[]> {
  let request: CounterRecord[] = [];
  let bytes = 0;
  for await (const record of records) {
    request.push(record);
    bytes += Buffer.byteLength(JSON.stringify(record));
    if (request.length < COUNTERS_PER_IMPORT && bytes < REQUEST_BYTES) continue;
    yield request;
    [request, bytes] = [[], 0];
  }
  if (request.length > 0) yield request;
}

/** Rejects if stdout is closed or full. */
function print(text: string): Promise<void> {
  return new Promise((resolve, reject) => {
    process.stdout.once('error', reject).write(text, (error) => {
      if (error != null) return;
      process.stdout.off('error', reject);
      resolve();
    });
  });
}

const Results = z.object({ counters: z.array(RestoreResult) });

/** Null if the body is not from a node, such as the error page of a proxy. */
function resultsIn(body: string, expected: number): RestoreResult[] | null {
  const counters = tryParseJson(Results, body)?.counters;
  return counters?.length === expected ? counters : null;
}

/** Sends records until each has a final outcome, and counts the outcomes. */
class Restore {
  /** `conflicts` counts the skipped counters whose state differs from the backup. */
  readonly totals = { created: 0, overwritten: 0, skipped: 0, conflicts: 0, expired: 0 };
  readonly #options: ImportOptions;
  readonly #conflicts: string[] = [];
  /** Set if an attempt may have written counters without reporting them. The retry then sees them as existing. */
  #hasLostResults = false;

  constructor(options: ImportOptions) {
    this.#options = options;
  }

  get mayHaveWritten(): boolean {
    return this.#hasLostResults || this.totals.created + this.totals.overwritten > 0;
  }

  async send(records: readonly CounterRecord[]): Promise<void> {
    for (let left = records; left.length > 0; ) left = await withRetries(() => this.#attempt(left));
  }

  /** Returns the records that need a retry. Rejects if no record got a final outcome. */
  async #attempt(records: readonly CounterRecord[]): Promise<CounterRecord[]> {
    const { node, overwrite = false } = this.#options;
    const body = { counters: records, overwrite };
    const response = await requestNode(node, '/import', body, 'application/json').catch((error: unknown) => {
      this.#hasLostResults ||= error instanceof NoResponseError && error.mayHaveArrived;
      throw error;
    });
    const results = resultsIn(response.body, records.length);
    if (results === null) this.#hasLostResults ||= response.status >= 500 && response.status !== 503;
    const left: CounterRecord[] = [];
    for (const [at, record] of records.entries()) {
      const result = results?.[at];
      if (result === undefined || !(await this.#settle(record, result))) left.push(record);
    }
    if (left.length < records.length) return left;
    expectOk(node, response);
    throw new Error(`${node} returned an unexpected response; is it a Quorate node?`);
  }

  /** Returns whether the outcome is final. */
  async #settle(record: CounterRecord, { outcome, existing }: RestoreResult): Promise<boolean> {
    this.#hasLostResults ||= outcome === 'unknown';
    if (outcome === 'unknown' || outcome === 'unavailable') return false;
    this.totals[outcome] += 1;
    if (existing !== undefined) {
      this.totals.conflicts += 1;
      const how =
        existing.value === record.value
          ? 'has a different TTL or different rate limit windows'
          : `is ${existing.value} in the cluster but ${record.value} in the backup`;
      if (this.#conflicts.length < CONFLICTS_SHOWN) this.#conflicts.push(`  ${quote(record.name)} ${how}`);
    }
    if (outcome === 'skipped' && this.#options.listSkipped) await print(jsonLine({ ...record, existing }));
    return true;
  }

  summary(counters: number): string {
    const { created, overwritten, skipped, conflicts, expired } = this.totals;
    const existing = this.#options.overwrite
      ? `${overwritten} overwritten`
      : `${skipped} skipped (already exist)`;
    const lines = [`Read ${formatCounters(counters)}: ${created} created, ${existing}, ${expired} expired.`];
    if (this.#hasLostResults && skipped + overwritten > 0)
      lines.push(
        'Some requests were retried, so counters reported as existing may have been created by this import.',
      );
    if (skipped > 0 && conflicts === 0) lines.push('All skipped counters match the backup.');
    if (conflicts > 0) {
      lines.push(
        `Warning: the backup differs from the cluster for ${formatCounters(conflicts)} that it skipped:`,
        ...this.#conflicts,
        'If clients wrote during the restore, stop them and run the import with --overwrite. Use --list-skipped for the full list.',
      );
    }
    return lines.join('\n');
  }
}

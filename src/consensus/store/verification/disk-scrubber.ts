/**
 * Finds damage that the page cache hides. The kernel may serve a page from memory for months after its copy on the disk has gone bad,
 * so the damage would show only after a reboot, and possibly on several nodes at once. This scrub reads the disk itself, with O_DIRECT.
 *
 * A verdict takes the node out of service, so it rests only on bytes that nothing wrote to while they were being read:
 *
 * - The journal's completed entries never change until their file is reused. They are checked against their checksums.
 * - The data file changes only in the writer's transactions. Between those, the disk must have the same bytes as the page cache, in which
 *   scrubber.ts verifies the records. A direct read first writes back the dirty pages of its range, so this holds without fsync too.
 *
 * A failed read is no verdict, because an outage of shared storage would otherwise condemn all nodes at once.
 */
import { constants, statSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import type { Clock } from '../../../base/clock.ts';
import { StoreError } from '../errors.ts';
import type { Journal } from '../journal/journal.ts';
import type { Writer } from '../lmdb/writer.ts';
import { corruption } from './data-file.ts';
import { EntryVerifier } from './entry-verifier.ts';
import { PERIOD_MS, SCRUB_INTERVAL_MS } from './scrubber.ts';

/** One read. A flush of the journal may have to wait for it. It is a multiple of any block size, as O_DIRECT requires. */
const CHUNK_BYTES = 262_144;
/** A step reads more than one chunk only if the data file would otherwise need more steps than this. */
const STEPS_PER_PASS = PERIOD_MS / 4 / SCRUB_INTERVAL_MS;

/** O_DIRECT needs aligned memory. V8 maps whole pages for a resizable buffer, and takes any other from malloc. */
function alignedChunk(): Buffer {
  return Buffer.from(new ArrayBuffer(CHUNK_BYTES, { maxByteLength: CHUNK_BYTES }), 0, CHUNK_BYTES);
}

/** Yields at the end of each step. */
type Steps = AsyncGenerator<void, void>;

export interface ScrubbedFiles {
  readonly journal: Journal;
  readonly writer: Pick<Writer, 'target' | 'quietPeriod'>;
  readonly onDamage: (error: StoreError) => void;
  readonly clock: Clock;
}

export class DiskScrubber {
  /** Called when a file can't be read. That pass doesn't count as complete. */
  onUnreadable: (error: Error) => void = () => {};
  /** Called once, if O_DIRECT is missing or rejected. The scrub then sees only what the page cache shows. */
  onUnsupported: () => void = () => {};
  /** Undefined on macOS. */
  directFlag: number | undefined = constants.O_DIRECT;
  readonly #files: ScrubbedFiles;
  /** By path. A file that has taken the place of one of them says nothing about this store. */
  readonly #inodes: ReadonlyMap<string, bigint>;
  #pass: Steps | null = this.#scrub();
  #step: Promise<void> | null = null;
  #began: number;
  #verifiedAsOf: number;
  #isDirect = true;
  #isClosed = false;

  constructor(files: ScrubbedFiles) {
    this.#files = files;
    this.#began = files.clock.monotonic();
    this.#verifiedAsOf = this.#began;
    const paths = [...files.journal.paths, files.writer.target.file];
    this.#inodes = new Map(paths.map((path) => [path, statSync(path, { bigint: true }).ino]));
  }

  /** Milliseconds since the last complete pass began, or since the store was opened if there was none. */
  get age(): number {
    return this.#files.clock.monotonic() - this.#verifiedAsOf;
  }

  /** Call this every SCRUB_INTERVAL_MS. It starts nothing while a step is in flight. Resolves with whether the pass is over. */
  async step(): Promise<boolean> {
    if (this.#isClosed) return true;
    const now = this.#files.clock.monotonic();
    if (this.#pass === null && now - this.#began >= PERIOD_MS)
      [this.#pass, this.#began] = [this.#scrub(), now];
    if (this.#step !== null) return false;
    this.#step =
      this.#pass?.next().then(({ done }) => {
        if (done) this.#pass = null;
        this.#step = null;
      }) ?? null;
    await this.#step;
    return this.#pass === null;
  }

  /** Nothing is reported after this call. It doesn't wait, because a read of a failing disk may hang. */
  close(): void {
    this.#isClosed = true;
    void this.#pass?.return();
  }

  async *#scrub(): Steps {
    let isComplete = true;
    for (const part of [() => this.#scrubJournal(), () => this.#scrubDataFile()]) {
      try {
        yield* part();
      } catch (error) {
        if (this.#isClosed) return;
        isComplete = false;
        if (error instanceof StoreError) return this.#files.onDamage(error);
        this.onUnreadable(error as Error);
      }
    }
    if (isComplete) this.#verifiedAsOf = this.#began;
  }

  /** Only the current generation matters. The one before it is being checkpointed from memory, or already has been. */
  async *#scrubJournal(): Steps {
    const { journal } = this.#files;
    const verifier = new EntryVerifier(journal.location, journal.tail);
    const chunk = alignedChunk();
    for (let at = 0; !verifier.isDone; at += CHUNK_BYTES) {
      const bytes = await this.#readDisk(verifier.path, chunk, at);
      // From now on the file may be truncated or overwritten.
      if (journal.generation !== verifier.generation) return;
      verifier.push(bytes, bytes.length < CHUNK_BYTES);
      yield;
    }
  }

  async *#scrubDataFile(): Steps {
    const { writer } = this.#files;
    const { file } = writer.target;
    const [diskChunk, cacheChunk] = [alignedChunk(), Buffer.allocUnsafe(CHUNK_BYTES)];
    // Pages that are added later are left to the next pass, so that this one ends.
    const size = await this.#using(file, 0, async (_, bytes) => bytes);
    const chunksPerStep = Math.ceil(size / CHUNK_BYTES / STEPS_PER_PASS);
    for (let [at, chunks] = [0, 1]; at < size && this.#isDirect && !this.#isClosed; chunks += 1) {
      const period = writer.quietPeriod;
      const onDisk = await this.#readDisk(file, diskChunk, at);
      const cached = await this.#read(file, 0, cacheChunk, at);
      if (onDisk.equals(cached)) at += CHUNK_BYTES;
      else if (period !== null && period === writer.quietPeriod) {
        const offset = at + cached.findIndex((byte, index) => byte !== onDisk[index]);
        throw corruption(file, `the disk differs from the page cache at byte ${offset}`);
      }
      // Otherwise a transaction may have caused the difference, so the chunk is read again.
      if (chunks % chunksPerStep === 0) yield;
    }
  }

  async #readDisk(path: string, chunk: Buffer, at: number): Promise<Buffer> {
    if (this.#isDirect) {
      try {
        if (this.directFlag !== undefined) return await this.#read(path, this.directFlag, chunk, at);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EINVAL') throw error;
      }
      this.#isDirect = false;
      this.onUnsupported();
    }
    return this.#read(path, 0, chunk, at);
  }

  /** The result is shorter than `chunk` only at the end of the file. */
  #read(path: string, flags: number, chunk: Buffer, at: number): Promise<Buffer> {
    return this.#using(path, flags, async (handle, size) => {
      const { bytesRead } = await handle.read(chunk, 0, chunk.length, at);
      // A read that fails halfway returns its first part. Only a journal file that is no longer current can shrink.
      if (bytesRead < Math.min(chunk.length, size - at))
        throw new Error(`${path} cannot be read at byte ${at + bytesRead}`);
      return chunk.subarray(0, bytesRead);
    });
  }

  /** Closing a descriptor drops the process's POSIX locks on its file. Only the manifest and LMDB's lock file have any. */
  async #using<T>(
    path: string,
    flags: number,
    use: (handle: FileHandle, size: number) => Promise<T>,
  ): Promise<T> {
    const handle = await open(path, constants.O_RDONLY | flags);
    try {
      const { ino, size } = await handle.stat({ bigint: true });
      if (ino !== this.#inodes.get(path)) throw new Error(`${path} was replaced while the node was running`);
      return await use(handle, Number(size));
    } finally {
      await handle.close();
    }
  }
}

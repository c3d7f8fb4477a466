/** What a node knows of a chain that it has written, and the comparison of that with the archive. */
import { createHash } from 'node:crypto';
import { type Archive, type ArchivedFile, filesOf, pathOf } from './archive/archive.ts';

/** Hashing this much takes about a millisecond. */
const RANGE_BYTES = 1_048_576;

export interface StoredFile extends Pick<ArchivedFile, 'time' | 'size'> {
  /** The SHA-256 of its compressed bytes. */
  readonly digest: string;
  /** Its tag when it was last read back, or null if it hasn't been yet. */
  tag: string | null;
  /** `time` on the monotonic clock. */
  readonly at: number;
}

export class StoredChain {
  readonly store: string;
  /** Oldest first. `check` drops those that can no longer be restored. */
  readonly files: StoredFile[];
  /** Whether the archive has the chain's files and no others, as far as the last check could tell. Otherwise, it can't be continued. */
  isWhole = true;

  constructor(store: string, files: StoredFile[] = []) {
    this.store = store;
    this.files = files;
  }

  /** The latest file that has been read back. */
  get latest(): StoredFile | undefined {
    return this.files.findLast(({ tag }) => tag !== null);
  }

  pathAt(time: number): string {
    return pathOf({ store: this.store, start: this.files[0]?.time ?? time }, time);
  }

  /**
   * Resolves with what is wrong with the first file that can't be restored, or with null. Rejects if the archive is unavailable.
   * It costs one listing, because it reads only the files that are new, or whose tags have changed.
   */
  async check(archive: Archive, onProgress: () => void): Promise<string | null> {
    const [full] = this.files;
    if (full === undefined) return null;
    const listed = await filesOf(archive, { store: this.store, start: full.time });
    // A put that has failed may still have stored its file.
    this.isWhole &&= listed.length === this.files.length;
    for (const [at, file] of this.files.entries()) {
      const damage = await this.#compare(archive, file, listed[at], onProgress);
      if (damage === null) continue;
      this.isWhole = false;
      this.files.length = at;
      return damage;
    }
    return null;
  }

  async #compare(
    archive: Archive,
    file: StoredFile,
    found: ArchivedFile | undefined,
    onProgress: () => void,
  ): Promise<string | null> {
    if (found === undefined || found.time > file.time) return `${this.pathAt(file.time)} is missing`;
    const { path, size, tag = '' } = found;
    if (found.time < file.time) return `${path} does not belong to its chain`;
    if (size !== file.size) return `${path} has ${size} bytes instead of ${file.size}`;
    if (found.isDoubtful) return `${path} was moved to Glacier`;
    if (tag === file.tag) return null;
    const hash = createHash('sha256');
    for (let start = 0; start < size; start += RANGE_BYTES) {
      hash.update(await archive.read(path, start, Math.min(RANGE_BYTES, size - start)));
      onProgress();
    }
    if (hash.digest('hex') !== file.digest) return `${path} differs from what was written`;
    file.tag = tag;
    return null;
  }
}

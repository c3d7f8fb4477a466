/**
 * The manifest is a small SQLite database that records which store a directory holds. Without it, LMDB would treat an
 * empty file as a new store, and a node that silently lost its promises would break them.
 *
 * It is fsynced on every start, even with durability `process`, because the incarnation is part of round and batch
 * numbers and must never repeat.
 *
 * SQLite's lock on this file keeps other processes out, and the kernel releases it when the process exits. Deleting the
 * file doesn't get around the lock, because a store won't open without it.
 *
 * No other code in this process may open the file, even for reading: closing any descriptor of a file drops all of the
 * process's POSIX locks on it (fcntl(2), "Advisory record locking").
 */
import { statSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import * as z from 'zod';
import { syncDirectory } from './directory.ts';
import { isDamage, NoStoreError, StoreError, StoreInUseError } from './errors.ts';
import { assertSupported, STORE_FORMAT } from './format.ts';

export const MANIFEST_FILE = 'quorate.sqlite';

const schema = z.object({
  identity: z.uuid(),
  /** While `creating`, the node has acknowledged nothing, and the store may be created again. */
  state: z.enum(['creating', 'ready']),
  /** How many times the store has been opened. */
  incarnation: z.int().min(0),
  /** Set if a peer has rejected this store as a member of its cluster. */
  rejection: z.object({ by: z.string(), reason: z.string(), isOldCopy: z.boolean().optional() }).nullable(),
  /** The first damage that a reader has found. The store then never opens again, except to be checked or exported. */
  damage: z.string().optional(),
  /** Set if that damage may be a bug instead, such as a record with a valid checksum that can't be decoded. See `isDamage`. */
  isDoubtful: z.boolean().optional(),
  /** See `Predecessor`. */
  predecessor: z
    .object({ id: z.uuid(), directory: z.string(), drainedAt: z.int().min(0).nullable() })
    .optional(),
});

export type Identification = z.infer<typeof schema>;

/** One row: the identification as JSON. */
const TABLE = 'CREATE TABLE store (identification TEXT) STRICT';

/** In this mode SQLite keeps the transaction's lock after the commit. */
const LOCK = 'PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = EXTRA; BEGIN EXCLUSIVE; COMMIT';
/** An open read transaction holds a shared lock. */
const SHARE = 'BEGIN; SELECT * FROM sqlite_schema';

const SQLITE_BUSY = 5;
const SQLITE_NOTADB = 26;
/** A write was interrupted, and a read-only connection cannot roll it back. */
const SQLITE_READONLY_ROLLBACK = 776;

export class Manifest {
  readonly #directory: string;
  readonly #file: string;
  readonly #database: DatabaseSync;
  readonly #inode: bigint;
  #mark: Pick<Identification, 'damage' | 'isDoubtful'> = { damage: undefined, isDoubtful: undefined };

  /**
   * Locks `directory` until `release` is called or the process exits. Throws a StoreInUseError if it is already locked.
   *
   * @param readOnly Changes nothing, but still keeps nodes from starting.
   */
  constructor(directory: string, readOnly = false) {
    this.#directory = directory;
    this.#file = join(directory, MANIFEST_FILE);
    const { DatabaseSync } = sqlite();
    try {
      this.#database = new DatabaseSync(this.#file, { readOnly });
    } catch (cause) {
      throw new StoreError(`${this.#file}: cannot be opened`, { cause });
    }
    try {
      this.#database.exec(readOnly ? SHARE : LOCK);
      this.#inode = statSync(this.#file, { bigint: true }).ino;
    } catch (cause) {
      this.#database.close();
      const code = cause instanceof Error && 'errcode' in cause ? cause.errcode : null;
      if (code === SQLITE_BUSY) throw new StoreInUseError(directory);
      if (code === SQLITE_READONLY_ROLLBACK) {
        throw new NoStoreError(`${directory}: the last start of this node was interrupted. Start it again`);
      }
      const reason = code === SQLITE_NOTADB ? 'not a valid Quorate manifest' : 'cannot be locked';
      throw new StoreError(`${this.#file}: ${reason}`, { cause });
    }
  }

  /** The directory's store format (see format.ts), or 0 if there is no store yet. */
  get format(): number {
    return Number(this.#database.prepare('PRAGMA user_version').get()?.user_version);
  }

  /** Durably records that a migration is complete. From then on, the releases that lack `format` refuse the directory. */
  async raiseFormat(format: number): Promise<void> {
    try {
      this.#database.exec(`PRAGMA user_version = ${format}`);
      await syncDirectory(this.#directory);
    } catch (cause) {
      throw new StoreError(`${this.#file}: cannot be written`, { cause });
    }
  }

  /** Null if there is no store yet. */
  read(): Identification | null {
    const format = this.#query(() => this.format);
    if (format === 0) return null;
    assertSupported(this.#directory, format);
    const found: unknown = this.#query(() =>
      JSON.parse(
        String(this.#database.prepare('SELECT identification FROM store').get()?.identification ?? null),
      ),
    );
    const parsed = schema.safeParse(found);
    if (parsed.success) return parsed.data;
    const { error } = parsed;
    const message = `${this.#file}: not a valid Quorate manifest: ${z.prettifyError(error)}`;
    throw new StoreError(message, { cause: error });
  }

  #query<T>(read: () => T): T {
    try {
      return read();
    } catch (cause) {
      throw new StoreError(`${this.#file}: cannot be read`, { cause });
    }
  }

  /** Atomic and durable: after a crash, the file has the old content or the new one. */
  async write(identification: Identification): Promise<void> {
    try {
      this.#database.exec(
        `BEGIN; DROP TABLE IF EXISTS store; ${TABLE}; PRAGMA user_version = ${this.format || STORE_FORMAT}`,
      );
      this.#database
        .prepare('INSERT INTO store VALUES (?)')
        .run(JSON.stringify({ ...identification, ...this.#mark }));
      this.#database.exec('COMMIT');
      await syncDirectory(this.#directory);
    } catch (cause) {
      throw new StoreError(`${this.#file}: cannot be written`, { cause });
    }
  }

  /** Durably records the first damage, as far as the disk allows. Returns whether it was the first. */
  markDamaged(error: Error): boolean {
    if (this.#mark.damage !== undefined) return false;
    this.#mark = { damage: error.message, isDoubtful: isDamage(error) ? undefined : true };
    try {
      this.#database
        .prepare('UPDATE store SET identification = json_patch(identification, ?)')
        .run(JSON.stringify(this.#mark));
    } catch {
      // After a restart, the next read of that record finds it again.
    }
    return true;
  }

  /** Rejects if the file was removed or replaced, since another process may then have opened the store. */
  async check(): Promise<void> {
    const found = await stat(this.#file, { bigint: true }).catch(() => null);
    if (found?.ino !== this.#inode) {
      throw new StoreError(`${this.#file}: this file was removed or replaced while the node was running`);
    }
  }

  release(): void {
    this.#database.close();
  }
}

/** Loads node:sqlite without the experimental warning of Node.js 24, which operators cannot act on. */
export function sqlite(): typeof import('node:sqlite') {
  const emitWarning = process.emitWarning;
  process.emitWarning = () => {};
  try {
    return process.getBuiltinModule('node:sqlite');
  } finally {
    process.emitWarning = emitWarning;
  }
}

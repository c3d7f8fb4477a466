/**
 * A file in the data directory that lists the node's latest chain. After a restart, the node therefore knows how old its backup is,
 * and notices if files or the whole file system have gone in the meantime. It is only a safeguard: a node runs without it.
 */
import { appendFile, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as z from 'zod';
import type { Clock } from '../../base/clock.ts';
import { tryParseJson } from '../../base/json.ts';
import { PRIVATE_MODE } from '../../base/runtime/private-file.ts';
import { jsonLine, Time } from './records.ts';
import { StoredChain, type StoredFile } from './stored-chain.ts';

const Header = z.object({ location: z.string(), store: z.string(), mountPoint: z.string().optional() });
const Line = z.object({ time: Time, size: z.int().nonnegative(), digest: z.string(), tag: z.string() });

export class BackupLedger {
  readonly path: string;
  readonly #location: string;
  readonly #clock: Clock;
  /** What the file has, or null if that isn't known. */
  #saved: { readonly header: string; readonly chain: StoredChain; readonly files: number } | null = null;

  constructor(directory: string, location: string, clock: Clock) {
    this.path = join(directory, 'last-backup.ndjson');
    this.#location = location;
    this.#clock = clock;
  }

  /** Null unless the file is about this location. It stops at a line that a crash has torn. */
  async load(): Promise<{ readonly chain: StoredChain; readonly mountPoint: string | undefined } | null> {
    const [first = '', ...lines] = (await readFile(this.path, 'utf8').catch(() => '')).split('\n');
    const header = tryParseJson(Header, first);
    if (header?.location !== this.#location) return null;
    const files: StoredFile[] = [];
    for (const line of lines) {
      const file = tryParseJson(Line, line);
      if (!file) break;
      files.push({ ...file, at: this.#clock.monotonic() - Math.max(0, this.#clock.wall() - file.time) });
    }
    return { chain: new StoredChain(header.store, files), mountPoint: header.mountPoint };
  }

  /** Calls must not overlap. */
  async save(chain: StoredChain, mountPoint: string | undefined): Promise<void> {
    const header = jsonLine({ location: this.#location, store: chain.store, mountPoint });
    const files = chain.files.filter(({ tag }) => tag !== null);
    const linesFrom = (start: number) =>
      files
        .slice(start)
        .map(({ at: _, ...file }) => jsonLine(file))
        .join('');
    const saved = this.#saved;
    this.#saved = null;
    if (saved?.chain === chain && saved.header === header && saved.files <= files.length)
      await appendFile(this.path, linesFrom(saved.files), { mode: PRIVATE_MODE });
    else {
      await writeFile(`${this.path}.new`, header + linesFrom(0), { mode: PRIVATE_MODE, flush: true });
      await rename(`${this.path}.new`, this.path);
    }
    this.#saved = { header, chain, files: files.length };
  }
}

/** Archives for tests. */
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { crc32, gzipSync } from 'node:zlib';
import type { Backup } from '../../../src/service/api/execute.ts';
import {
  type Archive,
  type Chain,
  chainsOf,
  type FolderContents,
  pathOf,
} from '../../../src/service/backup/archive/archive.ts';
import { mergedChain } from '../../../src/service/backup/archive/chain.ts';
import { writeBackup } from '../../../src/service/backup/file.ts';
import type { BackupRecord } from '../../../src/service/backup/records.ts';
import { FakeClock } from '../../fake-clock.ts';
import { parsed } from './parsed.ts';

export class MemoryArchive implements Archive {
  readonly files = new Map<string, Buffer>();

  async prepare(): Promise<void> {}

  async list(folder: string): Promise<FolderContents> {
    const inside = [...this.files]
      .filter(([path]) => path.startsWith(folder))
      .map(([path, bytes]) => ({
        name: path.slice(folder.length),
        size: bytes.length,
        tag: `${crc32(bytes)}`,
      }));
    const folders = new Set(inside.flatMap(({ name }) => /^[^/]+(?=\/)/.exec(name) ?? []));
    return { folders: [...folders], files: inside.filter(({ name }) => !name.includes('/')) };
  }

  async put(path: string, content: Readable): Promise<void> {
    this.files.set(path, await buffer(content));
  }

  async read(path: string, start: number, length: number): Promise<Uint8Array> {
    const file = this.files.get(path);
    if (file === undefined) throw new Error(`${path} does not exist`);
    return file.subarray(start, start + length);
  }

  async delete(path: string): Promise<void> {
    this.files.delete(path);
  }

  close(): void {}
}

/** The store ID that consists of one hexadecimal digit. */
export function storeId(digit: string): string {
  return '00000000-0000-0000-0000-000000000000'.replaceAll('0', digit);
}

/** Writes one chain, a file at a time. */
export class ChainWriter {
  readonly #archive: Archive;
  readonly #store: string;
  #start: number | undefined;
  #previous: string | undefined;

  constructor(archive: Archive, store: string) {
    this.#archive = archive;
    this.#store = store;
  }

  /** Resolves with the file's path. */
  async add(time: number, records: Backup, takenBy = time): Promise<string> {
    const backup = { ...records, taken: { from: time, to: takenBy } };
    const provenance = {
      consistency: 'linearizable',
      source: 'test',
      clock: new FakeClock(),
      previous: this.#previous,
    } as const;
    const text = (await Array.fromAsync(writeBackup(provenance, backup, async () => {}))).join('');
    this.#previous = JSON.parse(text.slice(text.lastIndexOf('{'))).sha256;
    this.#start ??= time;
    const path = pathOf({ store: this.#store, start: this.#start }, time);
    await this.#archive.put(path, Readable.from([gzipSync(text)]));
    return path;
  }
}

/** The records of the store's latest chain, merged. Rejects if it is damaged. */
export async function latestRecords(archive: Archive, store: string): Promise<BackupRecord[]> {
  const chain = (await chainsOf(archive, store)).at(-1) as Chain;
  return parsed(mergedChain(archive, chain));
}

/**
 * Models what a disk may hold after a kill or a power failure. The store runs on real files while its writes to the
 * journal and to LMDB are recorded. LMDB is trusted: each transaction is atomic, and durable once it is flushed.
 */
import fs from 'node:fs';
import fsPromises from 'node:fs/promises';
import { registerHooks, syncBuiltinESMExports } from 'node:module';
import { basename, join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';

const PAGE = 4_096;
const DATA = 'quorate.mdb';
const MANIFEST = 'quorate.sqlite';

/** A journal file: its durable bytes, and the unflushed writes in order. */
interface File {
  durable: Buffer;
  pending: Write[];
}
interface Write {
  readonly at: number;
  readonly bytes: Buffer;
  /** The file now ends at `at`. */
  readonly isTruncation?: true;
}

type Event =
  | { readonly type: 'created' | 'found'; readonly name: string; readonly descriptor: number }
  | { readonly type: 'written'; readonly descriptor: number; readonly write: Write }
  | { readonly type: 'flushed'; readonly descriptor: number }
  | { readonly type: 'directory flushed' }
  | { readonly type: 'manifest written'; readonly content: Buffer }
  | { readonly type: 'LMDB begins' }
  | { readonly type: 'LMDB committed'; readonly content: Buffer }
  /** Events that the test itself records. */
  | { readonly type: 'opened' | 'begun' | 'acknowledged'; readonly number: number };

let events: Event[] = [];

let watch = () => {};

export function record(event: Event): void {
  events.push(event);
  if (event.type !== 'written') watch();
}

/** Calls `listener` after each recorded event, except for writes to journal files. */
export function watchRecords(listener: () => void): void {
  watch = listener;
}

/** The events since the last call. */
export function recorded(): Event[] {
  const all = events;
  events = [];
  return all;
}

function recordTruncation(descriptor: number, at: number): void {
  record({ type: 'written', descriptor, write: { at, bytes: Buffer.alloc(0), isTruncation: true } });
}

/** Call this before importing the store. */
export function recordEverything(): void {
  const { openSync, writeSync, closeSync, ftruncate } = fs;
  const { open } = fsPromises;
  const written = new Set<number>();
  Object.assign(fs, {
    openSync(name: string, flags: string, ...rest: []) {
      const descriptor = openSync(name, flags, ...rest);
      if (flags === 'r' || !basename(name).startsWith('journal-')) return descriptor;
      written.add(descriptor);
      record({ type: flags === 'w' ? 'created' : 'found', name: basename(name), descriptor });
      return descriptor;
    },
    writeSync(descriptor: number, bytes: Buffer, offset: number, length: number, at: number) {
      if (written.has(descriptor)) {
        const copy = Buffer.from(bytes.subarray(offset, offset + length));
        record({ type: 'written', descriptor, write: { at, bytes: copy } });
      }
      return writeSync(descriptor, bytes, offset, length, at);
    },
    fdatasync(descriptor: number, done: (error: null) => void) {
      setImmediate(() => {
        record({ type: 'flushed', descriptor });
        done(null);
      });
    },
    ftruncate(descriptor: number, size: number, done: fs.NoParamCallback) {
      if (written.has(descriptor)) recordTruncation(descriptor, size);
      ftruncate(descriptor, size, done);
    },
    closeSync(descriptor: number) {
      written.delete(descriptor);
      closeSync(descriptor);
    },
  });
  Object.assign(fsPromises, {
    async open(name: string, ...rest: []) {
      const handle = await open(name, ...rest);
      const sync = handle.sync.bind(handle);
      handle.sync = async () => {
        await sync();
        record({ type: 'directory flushed' });
      };
      if (!basename(name).startsWith('journal-')) return handle;
      const descriptor = handle.fd;
      record({ type: 'found', name: basename(name), descriptor });
      handle.datasync = async () => record({ type: 'flushed', descriptor });
      handle.sync = handle.datasync;
      const { truncate, close } = handle;
      written.add(descriptor);
      handle.truncate = (size = 0) => {
        recordTruncation(descriptor, size);
        return truncate.call(handle, size);
      };
      handle.close = () => {
        written.delete(descriptor);
        return close.call(handle);
      };
      return handle;
    },
  });
  const { exec } = DatabaseSync.prototype;
  DatabaseSync.prototype.exec = function recordingExec(statements) {
    exec.call(this, statements);
    const file = this.location();
    if (statements !== 'COMMIT' || file === null) return;
    record({ type: 'manifest written', content: fs.readFileSync(file) });
  };
  syncBuiltinESMExports();
  registerHooks({
    resolve: (specifier, context, next) =>
      specifier === 'lmdb' && context.parentURL?.endsWith('/src/consensus/store/lmdb/database.ts') === true
        ? next(new URL('./recorded-lmdb.ts', import.meta.url).href, context)
        : next(specifier, context),
  });
}

/** Returns a random integer from 0 to `bound` - 1. */
export type Draw = (bound: number) => number;

export class SimulatedDisk {
  /** Directory entries, as cached and as on disk. */
  #names = new Map<string, File>();
  #durableNames = new Map<string, File>();
  #data: { cached: Buffer; durable: Buffer };
  /** SQLite's transactions are trusted, too. */
  #manifest: Buffer;

  /** Starts with the files in `directory`, all durable. */
  constructor(directory: string) {
    const read = (name: string) => fs.readFileSync(join(directory, name));
    for (const name of ['journal-0', 'journal-1'])
      this.#names.set(name, { durable: read(name), pending: [] });
    this.#durableNames = new Map(this.#names);
    this.#data = { cached: read(DATA), durable: read(DATA) };
    this.#manifest = read(MANIFEST);
  }

  /** Writes the files into `directory` as a process that starts now would see them. */
  async show(directory: string): Promise<void> {
    await fsPromises.mkdir(directory);
    const write = (name: string, bytes: Buffer) => fsPromises.writeFile(join(directory, name), bytes);
    for (const [name, { durable, pending }] of this.#names) {
      await write(
        name,
        after(durable, pending, () => pending.length),
      );
    }
    await write(DATA, this.#data.cached);
    await write(MANIFEST, this.#manifest);
  }

  /** Applies the events of a killed process. An LMDB transaction in flight may be lost, cached or durable. */
  kill(past: readonly Event[], next: Buffer | null, draw: Draw): void {
    const open = new Map<number, File>();
    let isInFlight = false;
    for (const event of past) {
      switch (event.type) {
        case 'created': {
          const file = { durable: Buffer.alloc(0), pending: [] };
          open.set(event.descriptor, file);
          this.#names.set(event.name, file);
          break;
        }
        case 'found': {
          const file = this.#names.get(event.name);
          if (file === undefined) throw new Error('opened an unknown file');
          open.set(event.descriptor, file);
          break;
        }
        case 'written':
          open.get(event.descriptor)?.pending.push(event.write);
          break;
        case 'flushed': {
          const file = open.get(event.descriptor);
          if (file === undefined) throw new Error('flushed an unknown file');
          file.durable = after(file.durable, file.pending, () => file.pending.length);
          file.pending = [];
          break;
        }
        case 'directory flushed':
          this.#durableNames = new Map(this.#names);
          break;
        case 'manifest written':
          this.#manifest = event.content;
          break;
        case 'LMDB begins':
          isInFlight = true;
          break;
        case 'LMDB committed':
          isInFlight = false;
          this.#data = { cached: event.content, durable: event.content };
          break;
        default:
      }
    }
    if (!isInFlight || next === null) return;
    const reached = draw(3);
    if (reached > 0) this.#data.cached = next;
    if (reached > 1) this.#data.durable = next;
  }

  /** Each page and each directory entry keeps its last flushed content, or any later one. */
  cutPower(draw: Draw): void {
    for (const name of new Set([...this.#names.keys(), ...this.#durableNames.keys()])) {
      const file = (draw(2) === 0 ? this.#names : this.#durableNames).get(name);
      if (file === undefined) this.#names.delete(name);
      else this.#names.set(name, file);
    }
    for (const file of new Set(this.#names.values())) {
      file.durable = after(file.durable, file.pending, () => draw(file.pending.length + 1));
      file.pending = [];
    }
    this.#durableNames = new Map(this.#names);
    const data = draw(2) === 0 ? this.#data.cached : this.#data.durable;
    this.#data = { cached: data, durable: data };
  }
}

/** The content after the first `count()` writes. `count` is called once per page, and once per truncation. */
function after(before: Buffer, writes: readonly Write[], count: () => number): Buffer {
  let { length } = before;
  for (const [index, { at, bytes, isTruncation }] of writes.entries())
    length = isTruncation && index < count() ? at : Math.max(length, at + bytes.length);
  const content = Buffer.alloc(length);
  before.copy(content);
  for (let page = 0; page < length; page += PAGE) {
    const end = page + PAGE;
    for (const { at, bytes } of writes.slice(0, count())) {
      if (at < end && at + bytes.length > page) {
        bytes.subarray(Math.max(0, page - at), end - at).copy(content, Math.max(page, at));
      }
    }
  }
  return content;
}

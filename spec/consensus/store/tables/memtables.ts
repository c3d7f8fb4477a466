import { EncodedKey, type Memtable } from '../../../../src/consensus/store/tables/memtable.ts';

export function set(memtable: Memtable, key: string, content: string, position = 0): number {
  return memtable.set(EncodedKey.ofText(key), Buffer.from(content), 0, content.length, position);
}

export function get(memtable: Memtable, key: string): string | null {
  const record = memtable.find(EncodedKey.ofText(key));
  return record === 0 ? null : memtable.read(record).characters(memtable.lengthOf(record), 'content');
}

export function keysFrom(memtable: Memtable, after: string | null, since?: number): string[] {
  return [...memtable.from(after, since)].map((row) => memtable.keyOf(memtable.recordOf(row)));
}

const NO_BYTES = Buffer.alloc(0);

/** Writes a key that no older generation has. Without content, that leaves a void row. */
export function setNew(memtable: Memtable, key: string, content: string): void {
  memtable.set(EncodedKey.ofText(key), content ? Buffer.from(content) : NO_BYTES, 0, content.length, 0, true);
}

/** Wraps LMDB and the writer thread, and records every transaction. */
import { readFileSync } from 'node:fs';
import { type Key, open as openLmdb, type RootDatabase, type RootDatabaseOptionsWithPath } from 'lmdb';
import { Writer } from '../../../src/consensus/store/lmdb/writer.ts';
import { record } from './simulated-disk.ts';

export function open(file: string, options: RootDatabaseOptionsWithPath): RootDatabase<Buffer, Key> {
  const root = openLmdb<Buffer, Key>(file, options);
  const transactionSync = root.transactionSync.bind(root);
  root.transactionSync = (action) => {
    record({ type: 'LMDB begins' });
    const result = transactionSync(action);
    record({ type: 'LMDB committed', content: readFileSync(file) });
    return result;
  };
  return root;
}

const { commit, close } = Writer.prototype;
// One at a time, or the recorded content of a transaction could include a later one.
let last: Promise<unknown> = Promise.resolve();

Writer.prototype.commit = function recordingCommit(writes) {
  // Small transactions let a crash interrupt the copy of a table or an index.
  this.rowsPerTransaction = 128;
  const committed = last.then(async () => {
    record({ type: 'LMDB begins' });
    const result = await commit.call(this, writes);
    record({ type: 'LMDB committed', content: readFileSync(this.target.file) });
    return result;
  });
  last = committed;
  return committed;
};

Writer.prototype.close = function closeAfterCommits() {
  return last.then(() => close.call(this));
};

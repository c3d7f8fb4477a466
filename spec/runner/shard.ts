/** Loading the server takes longer than running most test files, so `npm test` runs many of them in each process. */
import { flushCompileCache } from 'node:module';
import { include } from './declare.ts';
import { filesOfKind, shards } from './kinds.ts';

/** Declares the tests of one shard, counting from 1. It takes neighboring files, because they import the same modules. */
export async function runShard(number: number): Promise<void> {
  const files = filesOfKind('unit');
  const size = Math.ceil(files.length / shards().length);
  await include(files.slice((number - 1) * size, number * size));
  // The processes that start later then needn't strip the same types again.
  flushCompileCache();
}

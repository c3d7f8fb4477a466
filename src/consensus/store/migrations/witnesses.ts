/**
 * The migration that builds the witnesses (see verified-records.ts) of a store of 2.0. The store may have some already, from an
 * interrupted attempt or from a start of 2.1. They are behind if 2.0 has run since, so a difference is not damage.
 */
import { dirname } from 'node:path';
import { freeBytes } from '../directory/directory.ts';
import { FullDiskError } from '../errors.ts';
import { type Database, openWithSpaceCheck } from '../lmdb/database.ts';
import type { OnDamage } from '../lmdb/lmdb-format.ts';
import { pagesOf } from '../space/space.ts';
import type { VerifiedRecords } from '../verification/verified-records.ts';

const WITNESSES_PER_TRANSACTION = 16_384;

/** What a witness takes besides its key, and a factor for branch pages and the unused ends of leaves. */
const WITNESS = { bytes: 16, overhead: 1.25 };

export async function addWitnesses(file: string, onDamage: OnDamage): Promise<void> {
  const database = await openWithSpaceCheck(file, 'disk', { onDamage, witnesses: 'created' });
  await buildWitnesses(file, database).finally(() => database.root.close());
}

/** Replaces the witnesses of each table that they don't match. It blocks, so it is only for startup, and it can be interrupted. */
async function buildWitnesses(file: string, database: Database): Promise<void> {
  const { root, tables } = database;
  const outdated = tables.filter((table) => !table.matchesWitnesses());
  for (const { witnesses } of outdated) witnesses?.clearSync();
  if (outdated.length > 0) await assertSpace(file, database, outdated);
  for (const table of outdated)
    for (const keys of table.unwitnessedKeys(WITNESSES_PER_TRANSACTION))
      root.transactionSync(() => {
        for (const key of keys) table.witnesses?.putSync(key, table.database.get(key) as Buffer);
      });
}

async function assertSpace(
  file: string,
  database: Database,
  tables: readonly VerifiedRecords[],
): Promise<void> {
  const directory = dirname(file);
  const pages = pagesOf(database);
  const available = ((await freeBytes(directory)) ?? Infinity) + pages.file - pages.live;
  // Witnesses are smaller than their records, which usually saves a pass over the keys.
  if (available >= WITNESS.overhead * pages.live) return;
  let bytes = 0;
  for (const table of tables)
    for (const keys of table.unwitnessedKeys(WITNESSES_PER_TRANSACTION))
      for (const key of keys) bytes += Buffer.byteLength(key) + WITNESS.bytes;
  const needed = Math.ceil(WITNESS.overhead * bytes);
  if (available >= needed) return;
  throw new FullDiskError(
    `${directory}: the disk is too full to upgrade the data from 2.0: expected at least ${needed} bytes of free space, found ${available}`,
  );
}

/**
 * Takes over stores of format 7, from before version 0.2.0. Two of their tables and the key of the node had
 * other names, and a JSON file was their manifest. LMDB gets the new names in one transaction, the journal when
 * it is read.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import * as z from 'zod';
import {
  bytesOf,
  decodeContent,
  decodeMembership,
  encodeContent,
  type NodeRecord,
  nodeRecords,
  pendingRecords,
  placeRecords,
  type RecordFormat,
} from './codec.ts';
import { examineDataFile } from './data-file.ts';
import { commit, NODE, openDatabase } from './database.ts';
import { FORMAT, Manifest, type Manifested } from './manifest.ts';
import { nameKeys, numberKeys, type Operation, Table } from './table.ts';

export const FORMER_MANIFEST_FILE = 'quorate.json';
const FORMER_NODE = 'actor';
const ALL = { after: null, limit: Infinity };

const schema = z.object({
  store: z.literal('quorate'),
  format: z.literal(7),
  identity: z.uuid(),
  state: z.literal('ready'),
});

const formerNodeRecords: RecordFormat<NodeRecord> = {
  ...nodeRecords,
  decode: (from) => ({
    identity: from.text('identity of a store'),
    incarnation: from.natural('incarnation of a node'),
    membership: decodeMembership(from, 7),
  }),
};

/** Null if `file` belongs to no store of format 7. After a crash, the next start begins again. */
export async function adoptFormat7(file: string, manifest: Manifest): Promise<Manifested | null> {
  const directory = dirname(file);
  const formerManifest = join(directory, FORMER_MANIFEST_FILE);
  const identity = identityIn(formerManifest);
  if (identity === null) return null;
  // A process of the earlier version may still run.
  const lock = new Manifest(directory, 'lock');
  try {
    await renameTables(file);
    const identification = { identity, state: 'ready', incarnation: 0, refusal: null } as const;
    await manifest.write(identification);
    // The earlier version reads this, and says that it does not know the format.
    writeFileSync(formerManifest, JSON.stringify({ store: 'quorate', format: FORMAT }));
    return { format: 7, identification };
  } finally {
    lock.release();
  }
}

function identityIn(file: string): string | null {
  try {
    return schema.parse(JSON.parse(readFileSync(file, 'utf8'))).identity;
  } catch {
    return null;
  }
}

async function renameTables(file: string): Promise<void> {
  examineDataFile(file);
  const database = openDatabase(file, 'disk');
  try {
    const { root, nodes, allPending, meta } = database;
    const actors = new Table(file, 'actors', root, numberKeys, placeRecords);
    const backlogs = new Table(file, 'backlogs', root, nameKeys, pendingRecords);
    const formerMeta = new Table(file, 'meta', root, nameKeys, formerNodeRecords);
    for (const [place, node] of actors.entries(ALL)) {
      nodes.apply(nodes.put(place, node));
      actors.apply(actors.remove(place));
    }
    for (const [counter, pending] of backlogs.entries(ALL)) {
      allPending.apply(allPending.put(counter, pending));
      backlogs.apply(backlogs.remove(counter));
    }
    const node = formerMeta.read(FORMER_NODE);
    if (node !== null) {
      meta.apply(meta.put(NODE, node));
      formerMeta.apply(formerMeta.remove(FORMER_NODE));
    }
    const tables = [nodes, actors, allPending, backlogs, meta, formerMeta];
    await commit(
      root,
      tables.flatMap((table) => [...table.checkpoint()]),
    );
  } finally {
    await database.root.close();
  }
}

/** An operation of the journal under the names of today. */
export function ofFormat7(operation: Operation): Operation {
  const { table, key, content } = operation;
  if (table === 'actors') return { ...operation, table: 'nodes' };
  if (table === 'backlogs') return { ...operation, table: 'allPending' };
  if (table !== 'meta' || key !== FORMER_NODE || content === null) return operation;
  const node = decodeContent({ file: 'the journal', name: 'meta' }, key, bytesOf(content), formerNodeRecords);
  return { table, key: NODE, content: encodeContent(nodeRecords, node), move: null };
}

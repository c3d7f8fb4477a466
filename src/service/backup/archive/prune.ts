import { type Archive, type Chain, chainsOf, hasFullFile, lastOf, storesIn } from './archive.ts';
import { endsOf } from './catalog.ts';
import { foundersIn } from './chain.ts';

/** A node always keeps this many of its own chains, however old they are. */
const KEPT_CHAINS = 2;

export interface Pruning {
  /** The IDs of this node's store, of its cluster's founders, and of the current members. */
  readonly store: string;
  readonly cluster: readonly string[];
  readonly members: readonly string[];
  /** A chain has expired once its last file is older than this Unix time in milliseconds. */
  readonly before: number;
}

/**
 * Deletes this node's expired chains. Once it has KEPT_CHAINS of its own, it also deletes those of its cluster's former members,
 * or each repair would leave a folder behind forever. It never touches the folders of another cluster, so an empty or restored
 * cluster can't age out the backups of the one that it replaces.
 *
 * Rejects at the first request that fails, such as a delete that the bucket's policy forbids.
 */
export async function prune(archive: Archive, pruning: Pruning, signal: AbortSignal): Promise<void> {
  const { store, cluster, members, before } = pruning;
  const deleteExpired = async (chains: readonly Chain[]) => {
    // Newest first, so that what is left of a chain still restores if this is interrupted.
    for (const { files } of chains.filter((chain) => lastOf(chain).time < before))
      for (const { path } of files.toReversed()) {
        signal.throwIfAborted();
        await archive.delete(path);
      }
  };
  const own = await chainsOf(archive, store);
  const kept = own.filter(hasFullFile).slice(-KEPT_CHAINS);
  await deleteExpired(own.filter((chain) => !kept.includes(chain)));
  if (kept.length < KEPT_CHAINS) return;
  for (const other of await storesIn(archive)) {
    if (other === store || members.includes(other)) continue;
    const chains = await chainsOf(archive, other);
    const founders = await foundersIn(archive, chains.map(endsOf));
    if (founders.some((id) => cluster.includes(id))) await deleteExpired(chains);
  }
}

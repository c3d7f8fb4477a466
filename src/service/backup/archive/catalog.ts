/** Lists what an archive has, and selects the chain that restores a given moment. */
import type { BackupHeader } from '../file.ts';
import { type Archive, type ArchivedFile, type Chain, chainsOf, lastOf, storesIn } from './archive.ts';
import { foundersIn, headerOf, type Verdict, verifyChain } from './chain.ts';

/** Node IDs are random UUIDs, so this many digits tell the clusters apart. */
const ID_DIGITS = 8;

/** The backups that the nodes of one cluster have written. A restored cluster is a new one. */
export class ClusterBackups {
  /** Never empty. */
  readonly chains: readonly Chain[];
  /** The IDs of its founders and of the stores that have a folder. */
  readonly #ids: readonly string[];
  readonly #archive: Archive;
  readonly #headers = new Map<string, BackupHeader | null>();
  readonly #verdicts = new Map<string, Verdict>();

  constructor(archive: Archive, ids: readonly string[], chains: readonly Chain[]) {
    this.#archive = archive;
    this.#ids = ids;
    this.chains = chains;
  }

  /** Short enough to type. It is that of a founder, so it doesn't change when the members do. */
  get id(): string {
    return (this.#ids[0] as string).slice(0, ID_DIGITS);
  }

  /** Whether `id` is the cluster's, or that of one of its stores, in full or abbreviated. */
  hasId(id: string): boolean {
    return id.length >= ID_DIGITS && this.#ids.some((one) => one.startsWith(id));
  }

  /** The time of its first file, as Unix time in milliseconds. */
  get earliest(): number {
    return Math.min(...this.chains.map(({ files }) => (files[0] as ArchivedFile).time));
  }

  /**
   * The latest snapshot at or before `at`, as a chain that ends with it. `at` must not be before `earliest`. The highest
   * position decides rather than the time, because the nodes' clocks may differ, or may have been set back. But the exact time
   * of a file selects that file, so that a time that was printed restores what was printed.
   */
  async momentAt(at: number): Promise<Chain> {
    const candidates = [];
    for (const whole of this.chains) {
      const chain = { ...whole, files: whole.files.filter(({ time }) => time <= at) };
      if (chain.files.length > 0 && (await this.#wasUnderWay(chain, at))) chain.files.pop();
      if (chain.files.length > 0) candidates.push({ chain, header: await this.headerOf(chain) });
    }
    const exact = candidates.filter(({ chain }) => lastOf(chain).time === at);
    candidates.sort((a, b) => lastOf(a.chain).time - lastOf(b.chain).time);
    // A file whose position is unreadable may be the latest, and the caller must find out that it is damaged.
    return (exact.length > 0 ? exact : candidates).reduce((best, one) =>
      one.header === null || best.header === null || one.header.position >= best.header.position ? one : best,
    ).chain;
  }

  /** Whether the chain's last file may have writes from after `at`. The cluster's first file is exempt, because none precedes it. */
  async #wasUnderWay(chain: Chain, at: number): Promise<boolean> {
    const { time } = lastOf(chain);
    if (time === at || time === this.earliest) return false;
    return Date.parse((await this.headerOf(chain))?.takenBy ?? '') > at;
  }

  /** The header of the chain's last file, or null if it is damaged. */
  async headerOf(chain: Chain): Promise<BackupHeader | null> {
    const file = lastOf(chain);
    if (!this.#headers.has(file.path)) this.#headers.set(file.path, await headerOf(this.#archive, file));
    return this.#headers.get(file.path) ?? null;
  }

  /** The latest time up to `at` whose moment is intact, or null if there is none. It reads each chain at most once. */
  async lastUsable(at: number): Promise<number | null> {
    const times = this.chains.flatMap(({ files }) => files.map(({ time }) => time));
    for (const time of times.filter((one) => one <= at).sort((a, b) => b - a)) {
      const moment = await this.momentAt(time);
      if ((await this.verify(moment)).intact >= moment.files.length) return time;
    }
    return null;
  }

  /** Verifies the whole chain that `part` is from. See `verifyChain`. */
  async verify(part: Chain, onFile?: (file: ArchivedFile) => void): Promise<Verdict> {
    const chain = this.chains.find(
      ({ store, start }) => store === part.store && start === part.start,
    ) as Chain;
    const { path } = lastOf(chain);
    const verdict = this.#verdicts.get(path) ?? (await verifyChain(this.#archive, chain, onFile));
    this.#verdicts.set(path, verdict);
    return verdict;
  }
}

/**
 * The clusters that have backups in the archive, oldest first. Each file names a majority of its cluster's founders, and no
 * store founds two clusters, so two folders are from the same cluster exactly if they have a founder in common.
 */
export async function clustersIn(archive: Archive): Promise<ClusterBackups[]> {
  let groups: { founders: string[]; stores: string[]; chains: Chain[] }[] = [];
  for (const store of await storesIn(archive)) {
    const chains = await chainsOf(archive, store);
    if (chains.length === 0) continue;
    const own = { founders: [...(await foundersIn(archive, chains))], stores: [store], chains };
    // The store itself counts too, so that a founder's folder is recognized even if all of its files are damaged.
    const ids = [...own.founders, store];
    const related = groups.filter(({ founders, stores }) =>
      [...founders, ...stores].some((id) => ids.includes(id)),
    );
    const all = [...related, own];
    groups = groups.filter((group) => !related.includes(group));
    groups.push({
      founders: all.flatMap(({ founders }) => founders).sort(),
      stores: all.flatMap(({ stores }) => stores),
      chains: all.flatMap((group) => group.chains),
    });
  }
  return groups
    .map(({ founders, stores, chains }) => new ClusterBackups(archive, [...founders, ...stores], chains))
    .sort((a, b) => a.earliest - b.earliest);
}

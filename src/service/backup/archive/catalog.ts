/** Lists what an archive has, and selects the chain that restores a given moment. */
import type { BackupHeader } from '../file.ts';
import {
  type Archive,
  type ArchivedFile,
  type Chain,
  chainsOf,
  hasFullFile,
  lastOf,
  storesIn,
} from './archive.ts';
import { foundersIn, headerOf, seemsIntact, type Verdict, verifyChain } from './chain.ts';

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
    const candidates: { chain: Chain; header: BackupHeader | null }[] = [];
    for (const whole of this.chains) {
      const chain = { ...whole, files: whole.files.filter(({ time }) => time <= at) };
      if (chain.files.length > 0 && (await this.#wasUnderWay(chain, at))) chain.files.pop();
      if (chain.files.length > 0) candidates.push({ chain, header: await this.headerOf(chain) });
    }
    const exact = candidates.filter(({ chain }) => lastOf(chain).time === at);
    candidates.sort((a, b) => lastOf(a.chain).time - lastOf(b.chain).time);
    // A file whose position is unreadable may be the latest, and the caller must find out that it is damaged.
    const known = candidates.filter((one) => one.header !== null || one === candidates.at(-1));
    return (exact.length > 0 ? exact : known).reduce((best, one) =>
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
    const files = this.chains.flatMap((chain) =>
      chain.files.map(({ time }, index) => ({ chain, time, index })),
    );
    for (const { chain, time, index } of files
      .filter((one) => one.time <= at)
      .sort((a, b) => b.time - a.time)) {
      // This saves reading a header for each file of an unusable chain.
      if ((await this.verify(chain)).intact <= index) continue;
      const moment = await this.momentAt(time);
      if ((await this.verify(moment)).intact >= moment.files.length) return time;
    }
    return null;
  }

  /** How much of `chain` to list as usable. Unless `isThorough`, it is read only if a quick look has raised a doubt. */
  async assess(chain: Chain, isThorough: boolean, onFile?: (file: ArchivedFile) => void): Promise<Verdict> {
    const isTrusted = !isThorough && !chain.files.some(({ isDoubtful }) => isDoubtful);
    if (isTrusted && (await seemsIntact(this.#archive, chain)))
      return { intact: chain.files.length, damage: null };
    const { intact, damage } = await this.verify(chain, onFile);
    // Gaps are normal in a chain that was pruned, while a lifecycle rule is removing its old versions.
    const isExpiring =
      damage?.endsWith('is missing') && chain.files.every(({ hidden }) => hidden === 'deleted');
    return { intact, damage: isExpiring ? null : damage };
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
 * A lifecycle rule removes the old versions of a pruned chain one by one. Once its full file is gone, the others are only
 * leftovers, and no sign of damage.
 */
function withoutLeftovers(chain: Chain): Chain[] {
  // A stray file that sorts before the full one must not pass for its loss.
  const own = { ...chain, files: chain.files.filter(({ time }) => time >= chain.start) };
  const files = hasFullFile(own) ? own.files : own.files.filter(({ hidden }) => hidden !== 'deleted');
  return files.length === 0 ? [] : [{ ...chain, files }];
}

/** Two files of each chain are enough to tell its cluster, even if thousands are in Glacier. */
export function endsOf(chain: Chain): Chain {
  return { ...chain, files: chain.files.filter((_, at, { length }) => at === 0 || at === length - 1) };
}

/** Folders that are from the same cluster. */
interface Group {
  readonly founders: readonly string[];
  readonly stores: readonly string[];
  readonly chains: readonly Chain[];
}

function merged(groups: readonly Group[]): Group {
  return {
    founders: groups.flatMap(({ founders }) => founders).sort(),
    stores: groups.flatMap(({ stores }) => stores),
    chains: groups.flatMap(({ chains }) => chains),
  };
}

/**
 * The clusters that have backups in the archive, oldest first. Each file names a majority of its cluster's founders, and no
 * store founds two clusters, so two folders are from the same cluster exactly if they have a founder in common.
 */
export async function clustersIn(archive: Archive): Promise<ClusterBackups[]> {
  let groups: Group[] = [];
  for (const store of await storesIn(archive)) {
    const chains = (await chainsOf(archive, store)).flatMap(withoutLeftovers);
    if (chains.length === 0) continue;
    const own = { founders: [...(await foundersIn(archive, chains.map(endsOf)))], stores: [store], chains };
    // The store itself counts too, so that a founder's folder is recognized even if all of its files are damaged.
    const ids = [...own.founders, store];
    const related = groups.filter(({ founders, stores }) =>
      [...founders, ...stores].some((id) => ids.includes(id)),
    );
    groups = [...groups.filter((group) => !related.includes(group)), merged([...related, own])];
  }
  // Nothing suggests that folders without a readable file are from different clusters.
  const unknown = groups.filter(({ founders }) => founders.length === 0);
  if (unknown.length > 0) groups = [...groups.filter((group) => !unknown.includes(group)), merged(unknown)];
  return groups
    .map(({ founders, stores, chains }) => new ClusterBackups(archive, [...founders, ...stores], chains))
    .sort((a, b) => a.earliest - b.earliest);
}

import type { Script } from './round.ts';

/** The capacity of each of the script cache's two lists. The overhead of each script also limits them to 4,096 scripts. */
export const SCRIPT_CACHE_BYTES = 8_388_608;
export const SCRIPT_OVERHEAD_BYTES = 2_048;

interface OwnedScripts {
  /** By SHA-1, starting with the least recently used. */
  readonly scripts: Map<string, Script>;
  bytes: number;
}

function sizeOf({ source }: Script): number {
  return source.length + SCRIPT_OVERHEAD_BYTES;
}

/**
 * The scripts that each token uses, up to SCRIPT_CACHE_BYTES in total. It evicts the least recently used script of the
 * token that holds the most, so no token can push another below an equal share. Each user of a script is charged for it.
 */
export class FairLru {
  readonly #shares = new Map<string, OwnedScripts>();
  readonly #onEviction: (script: Script) => void;
  #bytes = 0;

  constructor(onEviction: (script: Script) => void) {
    this.#onEviction = onEviction;
  }

  /** Marks a script as recently used. Returns false if it isn't among those of `token`. */
  touch(token: string, script: Script): boolean {
    const scripts = this.#shares.get(token)?.scripts;
    if (!scripts?.delete(script.sha)) return false;
    scripts.set(script.sha, script);
    return true;
  }

  /** `script` must not be among those of `token` yet. */
  add(token: string, script: Script): void {
    while (this.#bytes + sizeOf(script) > SCRIPT_CACHE_BYTES) this.#evict();
    const share = this.#shares.get(token) ?? { scripts: new Map(), bytes: 0 };
    this.#shares.set(token, share);
    share.scripts.set(script.sha, script);
    share.bytes += sizeOf(script);
    this.#bytes += sizeOf(script);
  }

  /** The most recently used scripts that fit into `bytes`, taking one of each token in turn. The oldest comes first. */
  recent(bytes: number): (readonly [token: string, script: Script])[] {
    const ranked = [...this.#shares].flatMap(([token, { scripts }]) =>
      [...scripts.values()].reverse().map((script, rank) => ({ token, script, rank })),
    );
    const taken: [string, Script][] = [];
    let left = bytes;
    for (const { token, script } of ranked.sort((a, b) => a.rank - b.rank)) {
      if (sizeOf(script) > left) continue;
      left -= sizeOf(script);
      taken.push([token, script]);
    }
    return taken.reverse();
  }

  clear(): void {
    this.#shares.clear();
    this.#bytes = 0;
  }

  #evict(): void {
    const [token, share] = this.#shares.entries().reduce((a, b) => (b[1].bytes > a[1].bytes ? b : a));
    const script = share.scripts.values().next().value as Script;
    share.scripts.delete(script.sha);
    share.bytes -= sizeOf(script);
    this.#bytes -= sizeOf(script);
    if (share.scripts.size === 0) this.#shares.delete(token);
    this.#onEviction(script);
  }
}

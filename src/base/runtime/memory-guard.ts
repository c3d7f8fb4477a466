/**
 * The budgets bound what a node holds, but not its garbage. V8 sizes each heap without regard to the other threads, to native
 * memory or to the pages that it keeps for reuse, so the kernel can kill a node that has tens of megabytes to give back.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Log } from '../observe/log.ts';
import { anonymousMemory, MEMORY_GUARD } from './memory.ts';

/** Decides when to collect. All sizes are in bytes. */
export class MemoryGuard {
  readonly #limit: number;
  readonly #measure: () => number;
  readonly #collect: () => void;
  /** The least that was in use since the last collection. */
  #floor = 0;

  constructor(limit: number, measure: () => number, collect: () => void) {
    this.#limit = limit;
    this.#measure = measure;
    this.#collect = collect;
  }

  /** Collects if memory is near the limit. Returns the milliseconds until the next check. */
  check(): number {
    const { headroomBytes, minGrowthBytes, intervalMs, bytesPerMs } = MEMORY_GUARD;
    const used = this.#measure();
    this.#floor = Math.min(this.#floor, used);
    // If the last collection left this much, another one would only stall the node.
    const room = Math.max(this.#limit - headroomBytes, this.#floor + minGrowthBytes) - used;
    if (room <= 0) {
      this.#collect();
      this.#floor = this.#measure();
    }
    return Math.max(intervalMs, room / bytesPerMs);
  }
}

/** Unlike an ordinary collection, this one compacts the heap and returns its free pages to the kernel. It blocks the thread. */
export function releaseGarbage(): void {
  // Only contexts that are created while the flag is set get the function.
  setFlagsFromString('--expose-gc');
  const gc = runInNewContext('gc') as (options: object) => void;
  setFlagsFromString('--no-expose-gc');
  gc({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}

/** Does nothing except on Linux. */
export function guardMemory(limit: number, log: Log): void {
  if (anonymousMemory() === null) return;
  // A node that is out of file descriptors can't read it.
  const measure = () => anonymousMemory() ?? 0;
  const guard = new MemoryGuard(limit, measure, () => {
    const [start, bytes] = [performance.now(), measure()];
    releaseGarbage();
    const pauseMs = Math.round(performance.now() - start);
    const advice = 'The node paused to collect garbage. If this is frequent, raise its memory limit.';
    log('warn', 'memory is near the limit', { bytes, freed: bytes - measure(), pauseMs, advice });
  });
  const check = () => void setTimeout(check, guard.check()).unref();
  check();
}

import { LOW_DISK_SPACE_BYTES } from '../limits.ts';
import type { Log } from '../observe/log.ts';

const ADVICE = 'Free some space, or move the data to a larger disk. A node whose disk is full ends.';

/** Returns a function that checks the disk, and warns when little room is left. `free`: null if that is unknown. */
export function diskMonitor(log: Log, directory: string, free: () => Promise<number | null>) {
  let isLow = false;
  return async (): Promise<void> => {
    const bytes = await free().catch(() => null);
    if (bytes === null) return;
    const wasLow = isLow;
    isLow = bytes < LOW_DISK_SPACE_BYTES;
    if (!isLow || wasLow) return;
    log('warn', 'disk is nearly full', { directory, free: `${Math.round(bytes / 1e6)} MB`, advice: ADVICE });
  };
}

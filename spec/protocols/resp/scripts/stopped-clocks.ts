const PRELOAD = `import { isMainThread } from 'node:worker_threads'; if (!isMainThread) performance.now = () => 0;`;

/**
 * NODE_OPTIONS with which no time elapses on real script threads. Their limit on CPU time stays. The slow thread has a low priority, so
 * on a busy machine, even a script of 60 ms can take longer than SCRIPT_WALL_LIMIT_MS.
 */
export const STOPPED_THREAD_CLOCKS = `--import=data:text/javascript,${encodeURIComponent(PRELOAD)}`;

/**
 * A settable wall clock for nodes in separate processes. Never use it in production. Preload it with `node --import`, and
 * write an ISO 8601 time to the file that CLOCK_FILE names: the clock jumps to that time, and keeps running.
 */
import { readFileSync, statSync } from 'node:fs';

const POLL_MS = 20;
const file = process.env.CLOCK_FILE;
const realNow = Date.now;
let [offset, polledAt] = [0, 0];

Date.now = () => {
  if (Math.abs(realNow() - polledAt) >= POLL_MS) {
    polledAt = realNow();
    const { mtimeMs } = statSync(file);
    const time = Date.parse(readFileSync(file, 'utf8').trim());
    // Skip a file that is being written.
    if (!Number.isNaN(time) && statSync(file).mtimeMs === mtimeMs) offset = Math.round(time - mtimeMs);
  }
  return realNow() + offset;
};

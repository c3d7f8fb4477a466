import type { Log } from './log.ts';

/** Milliseconds between two lines of the same event, and about the same peer. */
const PAUSE_MS = 60_000;

/** A log for events that can happen with each request or message. `omitted` counts those that were left out before. */
export function throttled(log: Log, clock: () => number = () => performance.now()): Log {
  const events = new Map<string, { readonly at: number; omitted: number }>();
  return (level, event, fields = {}) => {
    const about = `${event} ${fields.peer ?? ''}`;
    const last = events.get(about);
    const now = clock();
    if (last !== undefined && now - last.at < PAUSE_MS) {
      last.omitted += 1;
      return;
    }
    events.set(about, { at: now, omitted: 0 });
    log(
      level,
      event,
      last === undefined || last.omitted === 0 ? fields : { ...fields, omitted: last.omitted },
    );
  };
}

import type { Clock } from '../clock.ts';
import type { Log } from './log.ts';

/** The minimum time between similar lines of a throttled log. */
const LOG_THROTTLE_MS = 60_000;

export interface ThrottleOptions {
  /** The minimum time between two similar lines. */
  readonly intervalMs?: number;
  /** Lines are similar if they have the same event and the same values in these fields. */
  readonly by?: readonly string[];
  /** How many kinds of line are logged per interval. It bounds memory when a field comes from the network. */
  readonly maxKinds?: number;
  readonly clock: Pick<Clock, 'monotonic'>;
}

/**
 * Wraps `log` for events that can occur on every request or message. The next line that gets through reports the
 * number of suppressed lines in its `omitted` field.
 */
export function throttled(log: Log, options: ThrottleOptions): Log {
  const { intervalMs = LOG_THROTTLE_MS, by = ['peer'], maxKinds = 1_024, clock } = options;
  const kinds = new Map<string, { readonly at: number; omitted: number }>();
  return (level, event, fields = {}) => {
    const kind = [event, ...by.map((field) => fields[field])].join(' ');
    const last = kinds.get(kind);
    const now = clock.monotonic();
    if (last !== undefined && now - last.at < intervalMs) {
      last.omitted += 1;
      return;
    }
    if (last === undefined && kinds.size >= maxKinds) {
      for (const [other, { at }] of kinds) if (now - at >= intervalMs) kinds.delete(other);
      if (kinds.size >= maxKinds) return;
    }
    kinds.set(kind, { at: now, omitted: 0 });
    log(level, event, last?.omitted ? { ...fields, omitted: last.omitted } : fields);
  };
}

import winston from 'winston';
import type { LogLevel } from './levels.ts';
import { unicodeEscapes } from './quote.ts';
import { makeNonBlocking } from './stdio.ts';

const DROPPED_ADVICE = 'Nothing was reading stderr. Check the terminal or the log collector.';

/** Every line has the node's `id`, a `level` and a `message`, so an event's own fields need other names. */
export type LogFields = Readonly<
  Record<string, unknown> & Partial<Record<'id' | 'level' | 'message', never>>
>;

/** Logs one line. Anything that can happen on every request must use `debug` or a throttled log. */
export type Log = (level: LogLevel, event: string, fields?: LogFields) => void;

/** The fields whose text is ours, and already quotes whatever a client sent. Any other can be a client's, like `counter`. */
const PROSE_FIELDS = new Set(['reason', 'advice', 'stack']);
const PLAIN_VALUE = /^[\w/][\w/.:%=*@+-]*$/;
/** Control characters, line separators and marks that reorder text. `JSON.stringify` escapes only the first 32 of them. */
const INVISIBLE = /[\p{C}\p{Zl}\p{Zp}]/gu;

function visibleJson(value: unknown): string {
  return JSON.stringify(value).replace(INVISIBLE, unicodeEscapes);
}

/** A field's value on a terminal, where raw text could forge a line or send an escape sequence. */
function shown(field: string, text: string): string {
  return PROSE_FIELDS.has(field) || PLAIN_VALUE.test(text) ? text : visibleJson(text);
}

/** Logs to stderr: JSON lines, or human-readable lines on a terminal. */
export function createLog(level: LogLevel, context: Readonly<Record<string, unknown>>): Log {
  const { combine, timestamp, printf, colorize } = winston.format;
  const pretty = combine(
    colorize(),
    timestamp({ format: 'HH:mm:ss.SSS' }),
    printf(({ timestamp: time, level: colored, message, ...fields }) => {
      const rest = Object.entries(fields).map(([key, value]) => `${key}=${shown(key, String(value))}`);
      return [time, colored, message, ...rest].join(' ');
    }),
  );
  // The time, level and event come first, because people read these lines too.
  const json = printf(({ timestamp: time, level: at, message, ...fields }) =>
    visibleJson({ timestamp: time, level: at, message, ...fields }),
  );
  const logger = winston.createLogger({
    level,
    format: process.stderr.isTTY ? pretty : combine(timestamp(), json),
    defaultMeta: context,
    transports: [new winston.transports.Stream({ stream: process.stderr })],
  });
  const log: Log = (at, event, fields = {}) => {
    logger.log({ level: at, message: event, ...fields });
  };
  makeNonBlocking(process.stderr, (lines) =>
    log('error', 'log lines dropped', { lines, advice: DROPPED_ADVICE }),
  );
  return log;
}

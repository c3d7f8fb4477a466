import winston from 'winston';
import type { LogLevel } from './levels.ts';

/** Logs one line. Anything that can happen on every request must use `debug` or a throttled log. */
export type Log = (level: LogLevel, event: string, fields?: Readonly<Record<string, unknown>>) => void;

/** Logs to stderr: JSON lines, or human-readable lines on a terminal. */
export function createLog(level: LogLevel, context: Readonly<Record<string, unknown>>): Log {
  const { combine, timestamp, printf, colorize } = winston.format;
  // If the reader of stderr exits, the node keeps running without a log.
  process.stderr.on('error', () => {});
  const pretty = combine(
    colorize(),
    timestamp({ format: 'HH:mm:ss.SSS' }),
    printf(({ timestamp: time, level: colored, message, ...fields }) => {
      const rest = Object.entries(fields).map(([key, value]) => `${key}=${String(value)}`);
      return [time, colored, message, ...rest].join(' ');
    }),
  );
  // The time, level and event come first, because people read these lines too.
  const json = printf(({ timestamp: time, level: at, message, ...fields }) =>
    JSON.stringify({ timestamp: time, level: at, message, ...fields }),
  );
  const logger = winston.createLogger({
    level,
    format: process.stderr.isTTY ? pretty : combine(timestamp(), json),
    defaultMeta: context,
    transports: [
      new winston.transports.Console({
        stderrLevels: Object.keys(winston.config.npm.levels),
        // `console` ignores write errors, such as a full disk.
        forceConsole: true,
      }),
    ],
  });
  return (at, event, fields = {}) => {
    logger.log({ level: at, message: event, ...fields });
  };
}

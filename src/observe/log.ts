import winston from 'winston';
import type { LogLevel } from './levels.ts';

/** Logs one line per event, named by `event`. Never called per request at `info` or above. */
export type Log = (level: LogLevel, event: string, fields?: Readonly<Record<string, unknown>>) => void;

/** Writes to stderr: JSON lines, or readable ones on a terminal. */
export function createLog(level: LogLevel, context: Readonly<Record<string, unknown>>): Log {
  const { combine, timestamp, printf, colorize } = winston.format;
  // The reader of stderr may have ended. The node goes on without a log.
  process.stderr.on('error', () => {});
  const forPerson = combine(
    colorize(),
    timestamp({ format: 'HH:mm:ss.SSS' }),
    printf(({ timestamp: time, level: coloured, message, ...fields }) => {
      const rest = Object.entries(fields).map(([key, value]) => `${key}=${String(value)}`);
      return [time, coloured, message, ...rest].join(' ');
    }),
  );
  // Time, level and event come first, because people read these lines, too.
  const forProgram = printf(({ timestamp: time, level: at, message, ...fields }) =>
    JSON.stringify({ timestamp: time, level: at, message, ...fields }),
  );
  const logger = winston.createLogger({
    level,
    format: process.stderr.isTTY ? forPerson : combine(timestamp(), forProgram),
    defaultMeta: context,
    transports: [
      new winston.transports.Console({
        stderrLevels: Object.keys(winston.config.npm.levels),
        // `console` ignores write errors, as when the disk is full.
        forceConsole: true,
      }),
    ],
  });
  return (at, event, fields = {}) => {
    logger.log({ level: at, message: event, ...fields });
  };
}

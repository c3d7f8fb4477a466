/**
 * Logs the errors that only a wrong setup of the client causes, such as an unsupported command or another database. Many
 * libraries swallow errors, and a rate limiter that does so limits nothing.
 */

import type { Clock } from '../../base/clock.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { excerpt } from './arguments.ts';
import type { Session } from './session.ts';
import { COMMANDS } from './table.ts';

/** Different errors that are logged per minute. */
const MAX_KINDS = 64;
/** Bytes of an error that are examined and logged. */
const MAX_ERROR_BYTES = 400;
const MINUS = 0x2d;

const ADVICE =
  "The client's library may hide this error, and then a rate limiter limits nothing. See docs/connect/redis.md#errors-in-the-log.";

/** The errors that a correct client gets too, or that have a log line of their own. Any other is logged. */
const EXPECTED = new RegExp(
  [
    '^-(?:OVERLIMIT|NOREPLICAS|CLUSTERDOWN|OOM|NOSCRIPT|NOTBUSY|NOAUTH|WRONGPASS) ',
    '^-ERR (?:only \\d+ of|internal error|max number of clients|increment or decrement would overflow)',
    '^-ERR this IDMP sequence',
    'may be applied once or not at all',
    'because of previous errors',
    // Libraries and redis_exporter probe for these, and work without them.
    "^-ERR unknown (?:sub)?command '(?:MAINT_NOTIFICATIONS|CAPA|LATENCY|SLOWLOG)'",
  ].join('|'),
  'i',
);
/** Tells a script's failure from an error that it chose to return. */
const SCRIPT_FAILURE = /user_script|nothing was changed|^-(?:NOPERM|EXECABORT) |ACL failure/;
const ERROR_IN_ARRAY = /(?<=^|\n)-[A-Z][^\r]*/g;
const QUOTED = /(?<!\w)(?:'[^']*'?|"(?:[^"\\]|\\.)*"?)/g;
const QUOTED_WORD = /^.[A-Za-z_.|]{1,24}['"]$/;

/** The command that a reply belongs to. */
export interface ErrorSource {
  /** As the client sent it. Empty if the command couldn't be parsed. */
  readonly name: string;
  readonly isExec: boolean;
  readonly hasScript: boolean;
}

export const UNPARSED: ErrorSource = { name: '', isExec: false, hasScript: false };

type Sender = Pick<Session, 'socket' | 'client'>;

export class ErrorLog {
  readonly #log: Log;

  constructor(log: Log, clock: Clock) {
    this.#log = throttled(log, { by: ['command', 'error', 'token'], maxKinds: MAX_KINDS, clock });
  }

  /** `reply` can be any reply, or part of one. */
  inspect(sender: Sender, origin: ErrorSource, reply: string): void {
    if (reply.charCodeAt(0) === MINUS) this.#report(sender, origin, reply);
    else if (origin.isExec)
      for (const [error] of reply.matchAll(ERROR_IN_ARRAY)) this.#report(sender, origin, error);
  }

  #report({ socket, client }: Sender, { name, hasScript }: ErrorSource, reply: string): void {
    const [line = ''] = reply.slice(0, MAX_ERROR_BYTES).split('\r', 1);
    if (EXPECTED.test(line) || (hasScript && !SCRIPT_FAILURE.test(line))) return;
    const command = name.toUpperCase();
    this.#log('warn', 'redis client error', {
      command: COMMANDS.has(command) ? command : undefined,
      error: withoutArguments(excerpt(line.slice(1), Infinity)),
      from: socket.remoteAddress,
      token: client?.name || undefined,
      advice: ADVICE,
    });
  }
}

/** An argument can be a secret, and would make every line different. Words like the name of a command stay. */
function withoutArguments(error: string): string {
  return error
    .replace(/, with args beginning with.*|(?<=HELLO option|Unsupported option) .*/s, '')
    .replace(QUOTED, (quoted) => (QUOTED_WORD.test(quoted) ? quoted : '…'));
}

/** Finds a command, checks it, and turns it into operations on counters. */
import { InvalidName } from '../api/names.ts';
import { MAX_TRANSACTION, STEPS_A_BATCH } from '../limits.ts';
import { CommandError } from './arguments.ts';
import { COUNTER_COMMANDS } from './counter-commands.ts';
import { asStep, type Prepared, replyTo } from './operation.ts';
import { array, error, OK, QUEUED, simple } from './reply.ts';
import { type CommandContext, isAuthenticated, SERVER_COMMANDS } from './server-commands.ts';
import type { Session } from './session.ts';
import { COMMANDS, SUBCOMMANDS } from './table.ts';

/** `args`: the name of the command, then its arguments. If one is bad, the reply says so, and nothing is done. */
export function prepare(args: readonly string[], session: Session, host: CommandContext): Prepared {
  let prepared: Prepared | null = null;
  const refusal = attempt(() => {
    prepared = planned(args, session, host);
    return '';
  });
  if (prepared !== null) return prepared;
  if (session.transaction !== null) session.transaction.isBroken = true;
  return at(refusal);
}

/** These are served before a client has shown its token. */
const FOR_ALL = ['AUTH', 'HELLO', 'QUIT', 'RESET'];

function planned(args: readonly string[], session: Session, host: CommandContext): Prepared {
  const name = nameOf(args);
  if (!isAuthenticated(session) && !FOR_ALL.includes(name))
    throw new CommandError('NOAUTH Authentication required.');
  const { transaction } = session;
  if (TRANSACTIONS[name] !== undefined) return TRANSACTIONS[name](session);
  const command = found(name, args, session, host);
  demand(session, command);
  checkBatchSize(command.operations);
  if (transaction === null || name === 'QUIT' || name === 'RESET') return command;
  if (transaction.commands.length >= MAX_TRANSACTION)
    throw new CommandError(`ERR a transaction has at most ${MAX_TRANSACTION} commands`);
  if (command.operations.some((operation) => operation.type === 'step' && operation.key !== null))
    throw new CommandError('ERR IDMP is not allowed in transactions');
  transaction.commands.push(command);
  return at(QUEUED);
}

function demand({ client }: Session, { operations }: Prepared): void {
  if (operations.every(({ type, counter }) => client?.may(type === 'read' ? 'read' : 'add', counter))) return;
  throw new CommandError('NOPERM No permissions to access a key');
}

/** The changes that a command or a transaction makes to one counter are atomic, so they have to fit in one batch. */
function checkBatchSize(operations: Prepared['operations'], code = 'ERR'): void {
  if (operations.length <= STEPS_A_BATCH) return;
  const changes = operations.filter(({ type }) => type !== 'read');
  for (const { length } of Map.groupBy(changes, ({ counter }) => counter).values()) {
    if (length > STEPS_A_BATCH)
      throw new CommandError(
        `${code} at most ${STEPS_A_BATCH} operations on one key can be applied atomically`,
      );
  }
}

function nameOf([given = '', ...args]: readonly string[]): string {
  const name = COMMANDS.has(given) ? given : given.toUpperCase();
  const info = COMMANDS.get(name);
  if (info === undefined) {
    const shown = args.map((arg) => `'${arg.slice(0, 128)}' `).join('');
    const beginning = `unknown command '${given.slice(0, 128)}', with args beginning with: ${shown.slice(0, 128)}`;
    throw new CommandError(`ERR ${beginning}`);
  }
  checkCount(name, info.arity, args.length + 1);
  return name;
}

/** `arity`: how many words there are; negative: at least so many. */
function checkCount(name: string, arity: number, count: number): void {
  if (arity < 0 ? count >= -arity : count === arity) return;
  throw new CommandError(`ERR wrong number of arguments for '${name.toLowerCase()}' command`);
}

function found(name: string, args: readonly string[], session: Session, host: CommandContext): Prepared {
  const ofCounters = COUNTER_COMMANDS[name];
  if (ofCounters !== undefined) return ofCounters(args, session.version, host);
  const [, word] = args;
  if (word !== undefined && WITH_SUBCOMMANDS.has(name)) {
    if (word.toUpperCase() === 'HELP') return help(name);
    const subcommand = `${name}|${word.toUpperCase()}`;
    const arity = SUBCOMMANDS[subcommand];
    if (arity === undefined)
      throw new CommandError(`ERR unknown subcommand '${word.slice(0, 128)}'. Try ${name} HELP.`);
    checkCount(subcommand, arity, args.length);
  }
  const run = SERVER_COMMANDS[name];
  const readsAll = name === 'SCAN' || name === 'DBSIZE';
  return { operations: [], readsAll, join: () => attempt(() => run?.(args, session, host) ?? '') };
}

const WITH_SUBCOMMANDS = new Set(Object.keys(SUBCOMMANDS).map((both) => both.split('|')[0]));

function help(name: string): Prepared {
  const known = Object.keys(SUBCOMMANDS).filter((both) => both.startsWith(`${name}|`));
  return at(array([...known, `${name}|HELP`].map((both) => simple(both.replace('|', ' ')))));
}

function attempt(run: () => string): string {
  try {
    return run();
  } catch (thrown) {
    if (thrown instanceof CommandError) return error(thrown.message);
    if (thrown instanceof InvalidName) return error(`ERR ${thrown.message}`);
    throw thrown;
  }
}

/** A reply that needs no counter. */
function at(reply: string): Prepared {
  return { operations: [], join: () => reply };
}

const TRANSACTIONS: Readonly<Record<string, (session: Session) => Prepared>> = {
  MULTI(session) {
    // The transaction goes on, as in Redis.
    if (session.transaction !== null) return at(error('ERR MULTI calls can not be nested'));
    session.transaction = { commands: [], isBroken: false };
    return at(OK);
  },
  DISCARD(session) {
    if (session.transaction === null) throw new CommandError('ERR DISCARD without MULTI');
    session.transaction = null;
    return at(OK);
  },
  EXEC(session) {
    const { transaction } = session;
    if (transaction === null) throw new CommandError('ERR EXEC without MULTI');
    session.transaction = null;
    if (transaction.isBroken)
      throw new CommandError('EXECABORT Transaction discarded because of previous errors.');
    const { commands } = transaction;
    // The token can have lost rights meanwhile.
    for (const command of commands) demand(session, command);
    const operations = commands.flatMap((command) => command.operations).map(asStep);
    checkBatchSize(operations, 'EXECABORT');
    return {
      operations,
      join(told) {
        let next = 0;
        const replies = commands.map((command) => {
          const own = told.slice(next, next + command.operations.length);
          next += own.length;
          return replyTo(command, own);
        });
        return array(replies);
      },
    };
  },
};

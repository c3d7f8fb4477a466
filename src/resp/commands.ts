/** Looks up and validates a command, and turns it into actions on counters. */
import { InvalidName, ownString } from '../api/names.ts';
import { isSupported } from '../counter/net-effect.ts';
import type { Operation } from '../counter/operation.ts';
import { valueAt } from '../counter/value.ts';
import {
  MAX_TRANSACTION,
  MAX_TRANSACTION_BYTES,
  MAX_TRANSACTION_KEYS,
  OPERATIONS_PER_BATCH,
} from '../limits.ts';
import {
  type Action,
  type ActionResult,
  asOperation,
  immediate,
  type Prepared,
  replyTo,
  rightOf,
  safeToReport,
} from './actions.ts';
import { CommandError, excerpt } from './arguments.ts';
import { COUNTER_COMMANDS } from './counter-commands.ts';
import { OVERHEAD_BYTES, STRING_BYTES } from './memory.ts';
import { array, error, OK, QUEUED, simple, type Work } from './reply.ts';
import { SCRIPT_COMMANDS } from './scripts/commands.ts';
import { type CommandContext, isAuthenticated, SERVER_COMMANDS, SLOW_COMMANDS } from './server-commands.ts';
import type { Session, Transaction } from './session.ts';
import { COMMANDS, type CommandInfo, fitsArity, SUBCOMMANDS } from './table.ts';

/** `args` is the command name followed by its arguments. An invalid command becomes an error reply with no actions. */
export function prepare(args: readonly string[], session: Session, context: CommandContext): Prepared {
  try {
    return plan(args, session, context);
  } catch (thrown) {
    return rejection(thrown, session);
  }
}

function rejection(thrown: unknown, session: Session): Prepared {
  const reply = errorReply(thrown);
  if (session.transaction !== null) session.transaction.isBroken = true;
  return immediate(reply);
}

/** Allowed before authentication. */
const PUBLIC_COMMANDS = ['AUTH', 'HELLO', 'QUIT', 'RESET'];

function plan(args: readonly string[], session: Session, context: CommandContext): Prepared {
  const name = nameOf(args);
  if (!isAuthenticated(session) && !PUBLIC_COMMANDS.includes(name))
    throw new CommandError('NOAUTH Authentication required.');
  if (isHandshake(name, args)) checkConnectable(session, context);
  const { transaction } = session;
  if (TRANSACTIONS[name] !== undefined) return TRANSACTIONS[name](session, args);
  const isQueued = transaction !== null && name !== 'QUIT' && name !== 'RESET';
  // Otherwise a queued command would keep its whole packet alive.
  const command = commandOf(name, isQueued ? args.map(ownString) : args, session, context);
  return admit(command, args, session, isQueued ? transaction : null);
}

/** Checks a command's actions, and queues it if there is a `transaction`. */
function admit(
  command: Prepared,
  args: readonly string[],
  session: Session,
  transaction: Transaction | null,
): Prepared {
  const { lookUp } = command;
  if (lookUp !== undefined) {
    return {
      actions: [],
      lookUp: (target) =>
        lookUp(target)
          .then((found) => admit(found, args, session, transaction))
          .catch((thrown) => rejection(thrown, session)),
    };
  }
  authorize(session, command);
  checkBatchSize(command.actions);
  if (transaction === null) return command;
  enqueue(transaction, command, args);
  return immediate(QUEUED);
}

/** The minimum framing of an argument: `$0` and two CRLFs. */
const FRAMING_BYTES = 6;

function enqueue(transaction: Transaction, command: Prepared, args: readonly string[]): void {
  const { actions } = command;
  if (actions.some((action) => action.type === 'operation' && action.operation.key !== undefined))
    throw new CommandError('ERR IDMP is not allowed in transactions');
  if (transaction.commands.length >= MAX_TRANSACTION)
    throw new CommandError(`ERR a transaction may have at most ${MAX_TRANSACTION} commands`);
  if (transaction.keys + actions.length > MAX_TRANSACTION_KEYS)
    throw new CommandError(`ERR a transaction may have at most ${MAX_TRANSACTION_KEYS} keys`);
  // Count the framing too, or empty arguments would be free.
  const size = args.reduce((sum, { length }) => sum + length + FRAMING_BYTES, 0);
  if (transaction.size + size > MAX_TRANSACTION_BYTES)
    throw new CommandError(`ERR a transaction may have at most ${MAX_TRANSACTION_BYTES} bytes`);
  transaction.commands.push(command);
  transaction.keys += actions.length;
  transaction.size += size;
  // Names are stored twice: as an argument, and decoded.
  transaction.bytes += 2 * size + STRING_BYTES * args.length + OVERHEAD_BYTES * (1 + actions.length);
  transaction.bytes += command.bytes ?? 0;
}

/** Libraries send these commands when they connect, and load balancers as a health check. */
function isHandshake(name: string, args: readonly string[]): boolean {
  return name === 'HELLO' || name === 'PING' || (name === 'CLIENT' && args[1]?.toUpperCase() === 'SETINFO');
}

/**
 * Closes the connection on a member that has lost its majority, because node-redis and valkey-glide reload the
 * topology only when reconnecting fails. An unconfigured node still replies, for scripts that wait for it to start.
 */
function checkConnectable(session: Session, { service }: CommandContext): void {
  const isolation = service.isolation();
  if (!isolation?.isLasting || service.self === null) return;
  session.isOver = true;
  throw new CommandError(`CLUSTERDOWN ${isolation.reason}`);
}

function authorize({ client }: Session, { actions }: Prepared): void {
  for (const action of actions) {
    // A script needs either permission to start, and then the right one for each command that it calls.
    const isAllowed =
      action.type === 'script'
        ? client?.may('add', action.counter) || client?.may('read', action.counter)
        : client?.may(rightOf(action), action.counter);
    if (!isAllowed) throw new CommandError('NOPERM No permissions to access a key');
  }
}

/** The writes of a command or transaction to one counter are atomic, so they must fit in one batch. */
function checkBatchSize(actions: readonly Action[], code = 'ERR'): void {
  if (actions.length <= OPERATIONS_PER_BATCH) return;
  const changes = actions.filter(({ type }) => type !== 'read');
  for (const { length } of Map.groupBy(changes, ({ counter }) => counter).values()) {
    if (length > OPERATIONS_PER_BATCH)
      throw new CommandError(
        `${code} at most ${OPERATIONS_PER_BATCH} operations on one key can be applied atomically`,
      );
  }
}

/** The commands on a script's key run together with it, so they are limited to those that a script can call. */
function checkBesideScripts(actions: readonly Action[]): void {
  if (!actions.some(({ type }) => type === 'script')) return;
  const scripted = new Set(actions.flatMap(({ type, counter }) => (type === 'script' ? [counter] : [])));
  for (const action of actions) {
    if (
      action.type === 'operation' &&
      scripted.has(action.counter) &&
      !isSupported(action.operation as Operation)
    )
      throw new CommandError('EXECABORT CL.THROTTLE and a script cannot use the same key in one transaction');
  }
}

/** The last valid command name, as the client spelled it. Comparing a new string is much cheaper than a Map lookup. */
let last: { readonly given: string; readonly info: CommandInfo } | null = null;

function infoOf(given: string): CommandInfo | undefined {
  if (given === last?.given) return last.info;
  const info = COMMANDS.get(given) ?? COMMANDS.get(given.toUpperCase());
  if (info !== undefined) last = { given, info };
  return info;
}

function nameOf(args: readonly string[]): string {
  const given = args[0] ?? '';
  const info = infoOf(given);
  if (info === undefined) throw unknownCommand(args);
  // A malformed EXEC still ends the transaction.
  if (info.name !== 'EXEC') checkCount(info.name, info.arity, args.length);
  return info.name;
}

function unknownCommand([name = '', ...args]: readonly string[]): CommandError {
  let shown = '';
  for (const arg of args) if (shown.length < 128) shown += `'${arg.slice(0, 128 - shown.length)}' `;
  const rest = shown === '' ? '' : `, with args beginning with: ${excerpt(shown, Infinity)}`;
  return new CommandError(`ERR unknown command '${excerpt(name)}'${rest}`);
}

function checkCount(name: string, arity: number, count: number): void {
  if (fitsArity(arity, count)) return;
  throw new CommandError(`ERR wrong number of arguments for '${name.toLowerCase()}' command`);
}

function commandOf(
  name: string,
  args: readonly string[],
  session: Session,
  context: CommandContext,
): Prepared {
  const counterCommand = COUNTER_COMMANDS[name];
  if (counterCommand !== undefined) return counterCommand(args, session.version, context);
  const [, word] = args;
  if (word !== undefined && WITH_SUBCOMMANDS.has(name)) {
    const subcommand = `${name}|${word.toUpperCase()}`;
    const isHelp = word.toUpperCase() === 'HELP';
    const arity = isHelp ? 2 : SUBCOMMANDS[subcommand];
    if (arity === undefined)
      throw new CommandError(`ERR unknown subcommand '${excerpt(word)}'. Try ${name} HELP.`);
    checkCount(subcommand, arity, args.length);
    if (isHelp) return help(name);
  }
  const scriptCommand = SCRIPT_COMMANDS[name];
  if (scriptCommand !== undefined) return scriptCommand(args, session, context);
  const slow = SLOW_COMMANDS[name];
  if (slow === undefined)
    return { actions: [], join: () => attempt(() => SERVER_COMMANDS[name]?.(args, session, context) ?? '') };
  return {
    actions: [],
    *work(_, rewind = () => new Map()) {
      const keyspace = { service: context.service, cursors: context.cursors, client: session.client, rewind };
      try {
        yield* slow(args, keyspace, session, context);
      } catch (thrown) {
        yield errorReply(thrown);
      }
    },
  };
}

const WITH_SUBCOMMANDS = new Set(Object.keys(SUBCOMMANDS).map((both) => both.split('|')[0]));

function help(name: string): Prepared {
  const known = Object.keys(SUBCOMMANDS).filter((both) => both.startsWith(`${name}|`));
  return immediate(array([...known, `${name}|HELP`].map((both) => simple(both.replace('|', ' ')))));
}

function attempt(run: () => string): string {
  try {
    return run();
  } catch (thrown) {
    return errorReply(thrown);
  }
}

/** Rethrows anything that is not the client's fault. */
function errorReply(thrown: unknown): string {
  if (thrown instanceof CommandError) return error(thrown.message);
  if (thrown instanceof InvalidName) return error(`ERR ${thrown.message}`);
  throw thrown;
}

const TRANSACTIONS: Readonly<Record<string, (session: Session, args: readonly string[]) => Prepared>> = {
  MULTI(session) {
    // This error doesn't abort the transaction, as in Redis.
    if (session.transaction !== null) return immediate(error('ERR MULTI calls can not be nested'));
    session.transaction = { commands: [], keys: 0, size: 0, bytes: 0, isBroken: false };
    return immediate(OK);
  },
  DISCARD(session) {
    if (session.transaction === null) throw new CommandError('ERR DISCARD without MULTI');
    session.transaction = null;
    return immediate(OK);
  },
  EXEC(session, args) {
    const { transaction } = session;
    session.transaction = null;
    if (args.length > 1)
      throw new CommandError(
        "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
      );
    if (transaction === null) throw new CommandError('ERR EXEC without MULTI');
    if (transaction.isBroken)
      throw new CommandError('EXECABORT Transaction discarded because of previous errors.');
    const { commands } = transaction;
    // The token may have lost permissions since the commands were queued.
    for (const command of commands) authorize(session, command);
    const actions = operationsOf(commands);
    checkBatchSize(actions, 'EXECABORT');
    checkBesideScripts(actions);
    // Commands like SCAN and AUTH run after the actions have finished, and later commands must wait for them.
    if (commands.some((command) => command.actions.length === 0)) return inOrder(commands);
    return {
      actions,
      join(all) {
        const results = safeToReport(all);
        let next = 0;
        const replies = commands.map((command) => {
          const own = results.slice(next, next + command.actions.length);
          next += own.length;
          return replyTo(command, own);
        });
        return array(replies);
      },
    };
  },
};

/** Not `flatMap`, which is several times slower. */
function operationsOf(commands: readonly Prepared[]): Action[] {
  const all: Action[] = [];
  for (const { actions } of commands) for (const action of actions) all.push(asOperation(action));
  return all;
}

/** A transaction that runs alone. */
function inOrder(queued: readonly Prepared[]): Prepared {
  const commands = queued.some(({ work }) => work !== undefined) ? queued.map(withProbes) : queued;
  const actions = operationsOf(commands);
  return { actions, work: (results) => replyInOrder(commands, actions, safeToReport(results)) };
}

/** Reads a script's key before and after it, because its reply doesn't show `existenceBefore` what it did. */
function withProbes(command: Prepared): Prepared {
  const [script] = command.actions;
  if (script?.type !== 'script') return command;
  const probe: Action = { type: 'read', counter: script.counter, reply: () => '' };
  return { actions: [probe, script, probe], join: (results) => replyTo(command, results.slice(1, 2)) };
}

/** Produces the reply to EXEC. `actions` are those of all `commands`, and `results` has one entry for each. */
function* replyInOrder(
  commands: readonly Prepared[],
  actions: readonly Action[],
  results: readonly ActionResult[],
): Work {
  yield `*${commands.length}\r\n`;
  let next = 0;
  for (const command of commands) {
    const own = results.slice(next, next + command.actions.length);
    next += own.length;
    if (command.work === undefined) yield replyTo(command, own);
    else {
      yield* command.work(own, (now) => existenceBefore(actions.slice(next), results.slice(next), now));
      yield (actions.length - next) >> 2;
    }
  }
}

/** The counters that `actions` created or deleted, and whether each one existed before. */
function existenceBefore(
  actions: readonly Action[],
  results: readonly ActionResult[],
  now: number,
): Map<string, boolean> {
  const existed = new Map<string, boolean>();
  const exists = new Map<string, boolean>();
  for (const [index, { counter }] of actions.entries()) {
    const result = results[index]?.result;
    if (result === undefined) continue;
    if (!existed.has(counter)) existed.set(counter, result.before !== null);
    // An expiry in the past deletes a counter too.
    exists.set(counter, valueAt(result.value, now).exists);
  }
  for (const [counter, before] of existed) if (exists.get(counter) === before) existed.delete(counter);
  return existed;
}

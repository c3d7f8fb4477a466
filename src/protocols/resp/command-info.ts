/** COMMAND and its subcommands. Cluster clients use them to find the keys of a command, by which they route it. */
import { CommandError, SYNTAX } from './arguments.ts';
import { container, fitsArity, type RespCommand, replying } from './definition.ts';
import { array, bulk, bulkOfBytes, integer, map, nil, set, simple, type Version } from './reply.ts';
import type { Session } from './session.ts';

type CommandTable = ReadonlyMap<string, RespCommand>;

/** The record of COMMAND. `table` is a function, because the table includes that record. */
export function describing(table: () => CommandTable): RespCommand {
  // Formatted only once, because one COMMAND INFO can ask for thousands of them.
  const descriptions: { [V in Version]?: ReadonlyMap<string, string> } = {};
  const info = ([, , ...asked]: readonly string[], { version }: Session) => {
    descriptions[version] ??= new Map(
      [...table()].map(([name, one]) => [name, describe(name, one, version)]),
    );
    const names = asked.length === 0 ? [...table().keys()] : asked;
    return array(names.map((name) => descriptions[version]?.get(name.toUpperCase()) ?? nil(version)));
  };
  const list = (args: readonly string[]) => {
    if (args.length > 2) throw new CommandError(SYNTAX);
    return array([...table().keys()].map((name) => bulk(name.toLowerCase())));
  };
  const getKeys = (args: readonly string[]) => array(keysIn(table(), args.slice(2)).map(bulkOfBytes));
  return container(
    {
      COUNT: { arity: 2, prepare: replying(() => integer(table().size)) },
      LIST: { arity: -2, prepare: replying(list) },
      INFO: { arity: -2, prepare: replying(info) },
      // There are no docs to return.
      DOCS: { arity: -2, prepare: replying((_, { version }) => map({}, version)) },
      GETKEYS: { arity: -3, prepare: replying(getKeys) },
    },
    'INFO',
  );
}

/** Where EVAL and its variants have the number of their keys. The keys follow it. */
const KEY_COUNT = 2;

const countsKeys = ({ flags }: RespCommand) => flags.includes('movablekeys');

/** https://redis.io/docs/latest/commands/command-getkeys/. The errors are those of Redis, because redis-py matches them. */
function keysIn(table: CommandTable, args: readonly string[]): readonly string[] {
  const [name = '', subcommand] = args.slice(0, 2).map((word) => word.toUpperCase());
  const info = table.get(name);
  const isUnknownSubcommand =
    info?.subcommands && subcommand !== undefined && !(subcommand in info.subcommands);
  if (info === undefined || isUnknownSubcommand) throw new CommandError('ERR Invalid command specified');
  const [first, last, step] = info.keys;
  if (first === 0 && !countsKeys(info)) throw new CommandError('ERR The command has no key arguments');
  if (!fitsArity(info.arity, args.length))
    throw new CommandError('ERR Invalid number of arguments specified for command');
  if (!countsKeys(info))
    return args.slice(first, last < 0 ? undefined : last + 1).filter((_, at) => at % step === 0);
  const [count, rest] = [Number.parseInt(args[KEY_COUNT] ?? '', 10), args.slice(KEY_COUNT + 1)];
  return count > 0 && count <= rest.length ? rest.slice(0, count) : [];
}

/**
 * Only the first key. redis-py refuses to send a command whose keys at these positions are in different slots, although
 * every node serves all slots. The key specification and GETKEYS cover all keys.
 */
function routingKeys({ keys: [first, , step] }: RespCommand): readonly number[] {
  return [first, first, step];
}

/** https://redis.io/docs/latest/commands/command/ */
function describe(name: string, info: RespCommand, version: Version): string {
  const none = set([], version);
  return array([
    bulk(name.toLowerCase()),
    integer(info.arity),
    set(info.flags.map(simple), version),
    ...routingKeys(info).map(integer),
    // ACL categories and tips.
    none,
    none,
    info.keys[0] === 0 && !countsKeys(info) ? none : set([keySpecOf(info, version)], version),
    // Subcommands.
    none,
  ]);
}

/** https://redis.io/docs/latest/develop/reference/key-specs/ */
function keySpecOf(info: RespCommand, version: Version): string {
  const method = (type: string, spec: Readonly<Record<string, number>>) => {
    const fields = Object.entries(spec).map(([name, value]) => [name, integer(value)]);
    return map({ type: bulk(type), spec: map(Object.fromEntries(fields), version) }, version);
  };
  const [first, last, keystep] = info.keys;
  const flags = info.flags.includes('readonly') ? ['RO', 'access'] : ['RW', 'access', 'update'];
  const spec = {
    flags: set(flags.map(simple), version),
    begin_search: method('index', { index: countsKeys(info) ? KEY_COUNT : first }),
    find_keys: countsKeys(info)
      ? method('keynum', { keynumidx: 0, firstkey: 1, keystep: 1 })
      : method('range', { lastkey: last < 0 ? last : last - first, keystep, limit: 0 }),
  };
  return map(spec, version);
}

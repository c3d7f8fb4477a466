/** The commands that query the node or change the connection's state. */

import type { Api } from '../api/service.ts';
import type { Access } from '../auth/access.ts';
import { COUNTERS_PER_LIST, MAX_INFO_RECORDS } from '../limits.ts';
import type { Settings } from '../settings.ts';
import { CommandError, excerpt, integerIn, Options, SYNTAX } from './arguments.ts';
import { client, clientName } from './client-commands.ts';
import { CLUSTER_COMMANDS } from './cluster-commands.ts';
import { command } from './command-info.ts';
import { Glob } from './glob.ts';
import { type Cursors, dbsize, type Keyspace, keys, keysForInfo, scan } from './keyspace.ts';
import type { MemoryBudget } from './memory.ts';
import { role, wait, waitaof } from './replication-commands.ts';
import { array, bulk, bulkOfBytes, integer, map, OK, simple, verbatim, type Work } from './reply.ts';
import type { ScriptCache } from './scripts/cache.ts';
import type { Interpreter } from './scripts/round.ts';
import { DEFAULTS, type Session } from './session.ts';
import { REDIS_VERSION } from './table.ts';

export interface CommandContext extends Api {
  readonly access: Access;
  readonly cursors: Cursors;
  readonly scripts: ScriptCache;
  readonly interpreter: Interpreter;
  readonly memory: MemoryBudget;
  readonly port: number;
  readonly durability: Settings['durability'];
  readonly clients: () => number;
}

type Run = (args: readonly string[], session: Session, context: CommandContext) => string;
type RunSlowly = (
  args: readonly string[],
  keyspace: Keyspace,
  session: Session,
  context: CommandContext,
) => Work;

function hello(args: readonly string[], session: Session, { access }: CommandContext): string {
  const options = new Options(args, 1);
  let version = session.version;
  let { name } = session;
  if (options.areLeft) {
    const requested = integerIn(options.value(), 'Protocol version is not an integer or out of range');
    if (requested !== 2n && requested !== 3n) throw new CommandError('NOPROTO unsupported protocol version');
    version = requested === 2n ? 2 : 3;
  }
  while (options.areLeft) {
    const given = options.value();
    const word = given.toUpperCase();
    if (word === 'AUTH' && options.left >= 2) authenticate(session, access, options.value(), options.value());
    else if (word === 'SETNAME' && options.areLeft) name = clientName(options.value());
    else throw new CommandError(`ERR Syntax error in HELLO option '${excerpt(given)}'`);
  }
  if (!isAuthenticated(session)) throw new CommandError(`NOAUTH ${HELLO_FIRST}`);
  Object.assign(session, { version, name });
  return map(
    {
      server: bulk('redis'),
      version: bulk(REDIS_VERSION),
      proto: integer(version),
      id: integer(session.id),
      mode: bulk('standalone'),
      role: bulk('master'),
      modules: array([]),
    },
    version,
  );
}

/** Redis's own error text. */
const HELLO_FIRST =
  'HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be ' +
  'used to authenticate the client and select the RESP protocol version at the same time';

export function isAuthenticated({ client }: Session): boolean {
  return client !== null && client.permissions !== null;
}

/** The password is a token's secret. Clients without a username send `default`. */
function authenticate(session: Session, access: Access, user: string, password: string): void {
  const client = access.authenticate(password, user === 'default' ? null : user);
  if (client === null)
    throw new CommandError('WRONGPASS invalid username-password pair or user is disabled.');
  session.client = client;
}

/** The settings that clients and benchmarks query. */
const settingsOf = ({ durability }: CommandContext) => ({
  appendonly: 'yes',
  appendfsync: durability === 'disk' ? 'always' : 'no',
  save: '',
  maxmemory: '0',
  databases: '1',
  timeout: '0',
});

function* config(
  [, , ...patterns]: readonly string[],
  _: Keyspace,
  { version }: Session,
  context: CommandContext,
): Work {
  const settings = settingsOf(context);
  const wanted = new Set<string>();
  for (const pattern of patterns) {
    const glob = new Glob(pattern.toLowerCase());
    for (const name of Object.keys(settings)) if (glob.matches(name)) wanted.add(name);
    yield glob.compileCost;
  }
  const found = Object.entries(settings).filter(([name]) => wanted.has(name));
  yield map(Object.fromEntries(found.map(([name, value]) => [name, bulk(value)])), version);
}

/** Clients send a plain INFO whenever they connect, and monitoring tools send `INFO all` every few seconds. */
function maxRecordsFor(sections: readonly string[]): number {
  if (sections.includes('keyspace')) return Infinity;
  return sections.includes('all') || sections.includes('everything') ? MAX_INFO_RECORDS : COUNTERS_PER_LIST;
}

function* info(
  [, ...sections]: readonly string[],
  keyspace: Keyspace,
  { version }: Session,
  { service, port, clients, scripts: { metrics } }: CommandContext,
): Work {
  const wanted = sections.map((section) => section.toLowerCase());
  const isAll = wanted.length === 0 || wanted.some((one) => ['all', 'default', 'everything'].includes(one));
  // Counting a token's own counters could take seconds, and clients send INFO whenever they connect.
  const showsKeys = (isAll || wanted.includes('keyspace')) && keyspace.client?.may('read', '');
  const db0 = showsKeys ? yield* keysForInfo(keyspace, maxRecordsFor(wanted)) : null;
  const { nodes } = service.configuration();
  const peers = nodes.filter((node) => node.address !== service.self && node.reachableSince !== undefined);
  const texts = {
    server: {
      redis_version: REDIS_VERSION,
      redis_mode: 'standalone',
      process_id: process.pid,
      tcp_port: port,
    },
    clients: { connected_clients: clients() },
    memory: {
      used_memory: process.memoryUsage.rss(),
      maxmemory: 0,
      number_of_cached_scripts: metrics.cached,
      used_memory_scripts: metrics.cachedBytes,
    },
    persistence: { loading: 0, aof_enabled: 1 },
    stats: { evicted_scripts: metrics.evicted },
    replication: { role: 'master', connected_slaves: peers.length },
    cluster: { cluster_enabled: 0 },
    keyspace: db0 === null ? {} : { db0 },
  };
  const parts = Object.entries(texts)
    .filter(([name]) => isAll || wanted.includes(name))
    .map(([name, values]) => {
      const lines = Object.entries(values).map(([key, value]) => `${key}:${value}\r\n`);
      return `# ${name.charAt(0).toUpperCase()}${name.slice(1)}\r\n${lines.join('')}`;
    });
  yield verbatim(parts.join('\r\n'), version);
}

function time(_: readonly string[], __: Session, { service: { now } }: CommandContext): string {
  return array([bulk(`${Math.floor(now / 1_000)}`), bulk(`${(now % 1_000) * 1_000}`)]);
}

function pong([, text, ...more]: readonly string[]): string {
  if (more.length > 0) throw new CommandError("ERR wrong number of arguments for 'ping' command");
  return text === undefined ? simple('PONG') : bulkOfBytes(text);
}

function reading(readsLocally: boolean): Run {
  return (_, session) => {
    session.readsLocally = readsLocally;
    return OK;
  };
}

/** Keyed by command name. */
export const SERVER_COMMANDS: Readonly<Record<string, Run>> = {
  PING: pong,
  ECHO: ([, text = '']) => bulkOfBytes(text),
  HELLO: hello,
  AUTH([, ...words], session, { access }) {
    if (words.length > 2) throw new CommandError(SYNTAX);
    const [user, password] = words.length > 1 ? words : ['default', words[0]];
    authenticate(session, access, user ?? '', password ?? '');
    return OK;
  },
  SELECT([, database]) {
    const index = integerIn(database);
    if (index === 0n) return OK;
    if (index !== BigInt.asIntN(32, index))
      throw new CommandError('ERR value is out of range, value must between -2147483648 and 2147483647');
    throw new CommandError('ERR DB index is out of range');
  },
  QUIT(_, session) {
    session.isOver = true;
    return OK;
  },
  RESET(_, session, { access: { anonymous } }) {
    Object.assign(session, { client: anonymous, ...DEFAULTS });
    return simple('RESET');
  },
  CLIENT: client,
  COMMAND: command,
  CLUSTER: (args, { version }, { service }) =>
    CLUSTER_COMMANDS[args[1]?.toUpperCase() ?? '']?.(service, version, args) ?? '',
  READONLY: reading(true),
  READWRITE: reading(false),
  TIME: time,
  ROLE: (_, __, { service }) => role(service),
};

/** The commands that can take several turns of the event loop or must wait for earlier commands, keyed by name. */
export const SLOW_COMMANDS: Readonly<Record<string, RunSlowly>> = {
  SCAN: scan,
  KEYS: keys,
  DBSIZE: dbsize,
  INFO: info,
  CONFIG: config,
  *WAIT(args, { service }) {
    yield wait(args, service);
  },
  *WAITAOF(args, { service }, _, { durability }) {
    yield waitaof(args, service, durability === 'disk');
  },
};

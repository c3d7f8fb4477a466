/** The commands that query the node or change the connection's state. */

import { COUNTERS_PER_LIST } from '../../base/limits.ts';
import type { Access } from '../../service/auth/access.ts';
import { CommandError, excerpt, integerIn, OptionReader, SYNTAX } from './arguments.ts';
import { clientName } from './client-commands.ts';
import {
  type ByName,
  type CommandContext,
  container,
  errorReply,
  NO_KEYS,
  PLAIN,
  type Prepare,
  READ,
  REDIS_VERSION,
  type RespCommand,
  replying,
} from './definition.ts';
import { Glob } from './glob.ts';
import { dbsize, type Keyspace, keys, keysForInfo, scan } from './keyspace.ts';
import { role, wait, waitaof } from './replication-commands.ts';
import { array, bulk, integer, map, OK, simple, verbatim, type Work } from './reply.ts';
import { select } from './scriptable-commands.ts';
import { DEFAULTS, type Session } from './session.ts';

/** Counting the live counters reads every record, so `INFO all` doesn't count more than this many. */
const MAX_INFO_RECORDS = 25_000;

type RunSlowly = (
  args: readonly string[],
  keyspace: Keyspace,
  session: Session,
  context: CommandContext,
) => Work;

function hello(args: readonly string[], session: Session, { access }: CommandContext): string {
  const options = new OptionReader(args, 1);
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
  if (client === null) {
    access.reportFailure({
      protocol: 'redis',
      from: session.socket.remoteAddress,
      secret: password,
      name: user,
    });
    throw new CommandError('WRONGPASS invalid username-password pair or user is disabled.');
  }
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
  { service, port, clients, totals, scripts: { metrics } }: CommandContext,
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
    clients: { connected_clients: clients(), blocked_clients: 0 },
    memory: {
      used_memory: process.memoryUsage.rss(),
      maxmemory: 0,
      number_of_cached_scripts: metrics.cached,
      used_memory_scripts: metrics.cachedBytes,
    },
    persistence: { loading: 0, rdb_bgsave_in_progress: 0, aof_enabled: 1, aof_rewrite_in_progress: 0 },
    stats: {
      total_connections_received: totals.connections,
      total_commands_processed: totals.commands,
      evicted_scripts: metrics.evicted,
    },
    replication: { role: 'master', connected_slaves: peers.length },
    // redis-py 4 checks this before it sends CLUSTER SLOTS. Clients that choose their mode themselves go by `redis_mode`.
    cluster: { cluster_enabled: 1 },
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

function reading(readsLocally: boolean): Prepare {
  return replying((_, session) => {
    session.readsLocally = readsLocally;
    return OK;
  });
}

function auth([, ...words]: readonly string[], session: Session, { access }: CommandContext): string {
  if (words.length > 2) throw new CommandError(SYNTAX);
  const [user, password] = words.length > 1 ? words : ['default', words[0]];
  authenticate(session, access, user ?? '', password ?? '');
  return OK;
}

/** Replaces the handler that scripts use, which has no connection to update. */
const selectForSession: Prepare = (args, session) => {
  try {
    select(args);
  } catch (thrown) {
    session.hasDatabase = false;
    throw thrown;
  }
  if (session.transaction !== null) session.transaction.hasDatabase = true;
  const join = () => {
    session.hasDatabase = true;
    return OK;
  };
  return { actions: [], join };
};

function quit(_: readonly string[], session: Session): string {
  session.isOver = true;
  return OK;
}

function reset(_: readonly string[], session: Session, { access }: CommandContext): string {
  Object.assign(session, { client: access.anonymous, ...DEFAULTS });
  return simple('RESET');
}

/** A handler that can take several turns of the event loop, or must wait for earlier commands. */
function slowly(run: RunSlowly): Prepare {
  return (args, session, context) => ({
    actions: [],
    *work(_, rewind = () => new Map()) {
      const keyspace = { service: context.service, cursors: context.cursors, client: session.client, rewind };
      try {
        yield* run(args, keyspace, session, context);
      } catch (thrown) {
        yield errorReply(thrown);
      }
    },
  });
}

export const SERVER_COMMANDS: ByName<RespCommand> = {
  HELLO: { ...PLAIN, arity: -1, isPublic: true, isHandshake: () => true, prepare: replying(hello) },
  AUTH: { ...PLAIN, arity: -2, isPublic: true, prepare: replying(auth) },
  QUIT: { ...PLAIN, arity: -1, isPublic: true, isQueued: false, prepare: replying(quit) },
  RESET: { ...PLAIN, arity: 1, isPublic: true, isQueued: false, prepare: replying(reset) },
  SELECT: { ...PLAIN, arity: 2, prepare: selectForSession },
  READONLY: { ...PLAIN, arity: 1, prepare: reading(true) },
  READWRITE: { ...PLAIN, arity: 1, prepare: reading(false) },
  ROLE: { ...PLAIN, arity: 1, prepare: replying((_, __, { service }) => role(service)) },
  SCAN: { ...READ, arity: -2, keys: NO_KEYS, prepare: slowly(scan) },
  KEYS: { ...READ, arity: 2, keys: NO_KEYS, prepare: slowly(keys) },
  DBSIZE: { ...READ, arity: 1, keys: NO_KEYS, prepare: slowly(dbsize) },
  INFO: { ...PLAIN, arity: -1, prepare: slowly(info) },
  CONFIG: container({ GET: { arity: -3, prepare: slowly(config) } }),
  WAIT: {
    ...PLAIN,
    arity: 3,
    prepare: slowly(function* (args, { service }) {
      yield wait(args, service);
    }),
  },
  WAITAOF: {
    ...PLAIN,
    arity: 4,
    prepare: slowly(function* (args, { service }, _, { durability }) {
      yield waitaof(args, service, durability === 'disk');
    }),
  },
};

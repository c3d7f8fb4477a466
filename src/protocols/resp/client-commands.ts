/** The CLIENT subcommands, which concern only the connection that sends them. */
import { ownString } from '../../service/api/names.ts';
import { CommandError, excerpt, SYNTAX } from './arguments.ts';
import { type CommandContext, container, type RespCommand, replying } from './definition.ts';
import { bulk, integer, nil, OK, verbatim } from './reply.ts';
import type { Session } from './session.ts';

/** Characters in a connection name set by the client. */
const MAX_CLIENT_NAME = 256;

/** Validates a field of CLIENT INFO, which are separated by spaces. `what` is used in the error message. */
export function clientName(name: string, what = 'Client names'): string {
  if (/^[!-~]*$/.test(name) && name.length <= MAX_CLIENT_NAME) return ownString(name);
  throw new CommandError(`ERR ${what} cannot contain spaces, newlines or special characters.`);
}

export const CLIENT: RespCommand = {
  ...container({
    SETNAME: { arity: 3, prepare: replying(setName) },
    GETNAME: {
      arity: 2,
      prepare: replying((_, { name, version }) => (name === '' ? nil(version) : bulk(name))),
    },
    ID: { arity: 2, prepare: replying((_, { id }) => integer(id)) },
    INFO: { arity: 2, prepare: replying(info) },
    SETINFO: { arity: 4, prepare: replying(setInfo) },
    'NO-EVICT': { arity: 3, prepare: replying(ignoreSwitch) },
    'NO-TOUCH': { arity: 3, prepare: replying(ignoreSwitch) },
    TRACKING: { arity: -3, prepare: replying(tracking) },
  }),
  isHandshake: ([, word]) => word?.toUpperCase() === 'SETINFO',
};

function info(_: readonly string[], session: Session, { service }: CommandContext): string {
  return verbatim(describe(session, service.clock.monotonic()), session.version);
}

function setName([, , name = '']: readonly string[], session: Session): string {
  session.name = clientName(name);
  return OK;
}

function setInfo([, , option = '', value = '']: readonly string[], { library }: Session): string {
  const word = option.toUpperCase();
  if (word !== 'LIB-NAME' && word !== 'LIB-VER')
    throw new CommandError(`ERR Unrecognized option '${excerpt(option)}'`);
  library[word === 'LIB-NAME' ? 'name' : 'version'] = clientName(value, excerpt(option));
  return OK;
}

/** Accepts ON or OFF for a setting that makes no difference here. */
function ignoreSwitch([, , word = '', ...more]: readonly string[]): string {
  if (!/^(?:on|off)$/i.test(word) || more.length > 0) throw new CommandError(SYNTAX);
  return OK;
}

function tracking(args: readonly string[]): string {
  if (args[2]?.toUpperCase() === 'ON')
    throw new CommandError('ERR client-side caching is not supported: it would serve stale values');
  return ignoreSwitch(args);
}

/** Client libraries parse these fields, but they describe Redis's buffers and features that Quorate doesn't have. */
const CONSTANT_FIELDS =
  'db=0 sub=0 psub=0 ssub=0 multi=-1 watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 ' +
  'tot-mem=0 events=r cmd=client|info';

/** https://redis.io/docs/latest/commands/client-list/ */
function describe(
  { id, socket, name, connectedAt, readsLocally, client, version, library }: Session,
  now: number,
): string {
  const fields = [
    `id=${id}`,
    `addr=${endpoint(socket.remoteAddress, socket.remotePort)}`,
    `laddr=${endpoint(socket.localAddress, socket.localPort)}`,
    'fd=-1',
    `name=${name}`,
    `age=${Math.floor((now - connectedAt) / 1_000)}`,
    'idle=0',
    `flags=${readsLocally ? 'r' : 'N'}`,
    CONSTANT_FIELDS,
    `user=${client?.name || 'default'}`,
    'redir=-1',
    `resp=${version}`,
    `lib-name=${library.name}`,
    `lib-ver=${library.version}`,
  ];
  return `${fields.join(' ')}\n`;
}

function endpoint(host = '', port = 0): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** The `redis` table of scripts (https://redis.io/docs/latest/develop/programmability/lua-api/#redis_object). */
import { hash } from 'node:crypto';
import { MAX_ARGUMENT_BYTES, MAX_SCRIPT_ARGUMENTS } from '../../../base/limits.ts';
import { type LuaState, NUMBER, STRING } from '../../lua/c-api.ts';
import type { HostFunction, LuaMachine } from '../../lua/machine.ts';
import type { Library } from '../../lua/sandbox.ts';
import { REDIS_VERSION } from '../definition.ts';
import { error, type Version } from '../reply.ts';
import { numberText, pushReply, pushWrapped, trimmed } from './conversions.ts';
import type { Draft, Halt } from './draft.ts';

/** The state of the script that is running. */
export interface Execution {
  readonly draft: Draft;
  readonly isReadOnly: boolean;
  /** The RESP version that the script has chosen for the replies of commands. */
  version: Version;
  halt: Halt | null;
}

/** The approximate cost of a command, of each of its arguments, and of creating an exception. */
const [COMMAND_STEPS, ARGUMENT_STEPS, ERROR_STEPS] = [200, 100, 2_000];

/** Raises an error table, which has no position in its message. */
function raise(lua: LuaMachine, L: LuaState, message: string): never {
  pushWrapped(lua, L, 'err', `ERR ${message}`);
  return lua.c.lua_error(L);
}

function halt(lua: LuaMachine, L: LuaState, execution: Execution, why: Halt): never {
  execution.halt ??= why;
  return raise(lua, L, 'the script was stopped');
}

function runCommand(lua: LuaMachine, L: LuaState, { draft, version, isReadOnly }: Execution): string | Halt {
  const { c } = lua;
  const count = c.lua_gettop(L);
  if (count === 0) return error('ERR Please specify at least one argument for this redis lib call');
  lua.spend(COMMAND_STEPS + count * ARGUMENT_STEPS);
  const args: string[] = [];
  let bytes = 0;
  for (let index = 1; index <= count; index += 1) {
    const type = c.lua_type(L, index);
    if (type !== NUMBER && type !== STRING)
      return error('ERR Lua redis lib command arguments must be strings or integers');
    const arg = type === NUMBER ? numberText(c.lua_tonumber(L, index)) : lua.stringAt(L, index);
    bytes += arg.length;
    if (args.push(arg) > MAX_SCRIPT_ARGUMENTS || bytes > MAX_ARGUMENT_BYTES)
      return {
        reason: `a command may have at most ${MAX_SCRIPT_ARGUMENTS} arguments and ${MAX_ARGUMENT_BYTES} bytes`,
      };
  }
  return draft.call(args, version, isReadOnly);
}

function command(current: () => Execution, raisesErrors: boolean): HostFunction {
  return (lua, L) => {
    const execution = current();
    const reply = execution.halt ?? runCommand(lua, L, execution);
    if (typeof reply !== 'string') return halt(lua, L, execution, reply);
    pushReply(lua, L, reply);
    if (reply[0] !== '-') return 1;
    lua.spend(ERROR_STEPS);
    return raisesErrors ? lua.c.lua_error(L) : 1;
  };
}

/** `redis.status_reply` and `redis.error_reply`. */
function wrapper(field: 'ok' | 'err', format: (text: string) => string): HostFunction {
  return (lua, L) => {
    if (lua.c.lua_gettop(L) === 1 && lua.c.lua_type(L, 1) === STRING)
      pushWrapped(lua, L, field, format(lua.stringAt(L, 1)));
    else pushWrapped(lua, L, 'err', 'ERR wrong number or type of arguments');
    return 1;
  };
}

/** Redis takes the first word for the error code, unless it is the only one. */
function withCode(text: string): string {
  const message = trimmed(text.replace(/^-/, ''));
  return message.includes(' ') ? message : `ERR ${message}`;
}

const [MAJOR = 0, MINOR = 0, PATCH = 0] = REDIS_VERSION.split('.').map(Number);

const STATELESS: Library = {
  REDIS_VERSION,
  REDIS_VERSION_NUM: (MAJOR << 16) | (MINOR << 8) | PATCH,
  ...{ LOG_DEBUG: 0, LOG_VERBOSE: 1, LOG_NOTICE: 2, LOG_WARNING: 3 },
  ...{ REPL_NONE: 0, REPL_AOF: 1, REPL_SLAVE: 2, REPL_REPLICA: 2, REPL_ALL: 3 },
  status_reply: wrapper('ok', (text) => text),
  error_reply: wrapper('err', withCode),
  sha1hex(lua, L) {
    if (lua.c.lua_gettop(L) !== 1) raise(lua, L, 'wrong number of arguments');
    lua.spend(COMMAND_STEPS);
    lua.pushString(L, hash('sha1', Buffer.from(lua.stringAt(L, 1), 'latin1')));
    return 1;
  },
  /** The message is discarded, because a script can run several times, and clients must not be able to fill the log. */
  log(lua, L) {
    const { c } = lua;
    if (c.lua_gettop(L) < 2) raise(lua, L, 'redis.log() requires two arguments or more.');
    if (c.lua_isnumber(L, 1) === 0) raise(lua, L, 'First argument must be a number (log level).');
    const level = Math.trunc(c.lua_tonumber(L, 1));
    return level >= 0 && level <= 3 ? 0 : raise(lua, L, 'Invalid log level.');
  },
  replicate_commands({ c }, L) {
    c.lua_pushboolean(L, 1);
    return 1;
  },
  /** Every write is replicated, whatever the flags. */
  set_repl(lua, L) {
    if (lua.c.lua_gettop(L) !== 1) raise(lua, L, 'redis.set_repl() requires one argument.');
    if ((lua.c.lua_tonumber(L, 1) & ~3) === 0) return 0;
    return raise(lua, L, 'Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.');
  },
  breakpoint({ c }, L) {
    c.lua_pushboolean(L, 0);
    return 1;
  },
  debug: () => 0,
};

/** Returns the global tables that the sandbox lacks, by name. */
export function librariesFor(current: () => Execution): Record<string, Library> {
  const unsupported = (library: string, names: readonly string[]): Library =>
    Object.fromEntries(
      names.map((name): [string, HostFunction] => [
        name,
        (lua, L) => halt(lua, L, current(), { reason: `${library}.${name} is not supported` }),
      ]),
    );
  const redis: Library = {
    ...STATELESS,
    ...unsupported('redis', ['acl_check_cmd']),
    call: command(current, true),
    pcall: command(current, false),
    setresp(lua, L) {
      if (lua.c.lua_gettop(L) !== 1) raise(lua, L, 'redis.setresp() requires one argument.');
      const version = lua.c.lua_tonumber(L, 1) | 0;
      if (version !== 2 && version !== 3) return raise(lua, L, 'RESP version must be 2 or 3.');
      current().version = version;
      return 0;
    },
  };
  return {
    redis,
    struct: unsupported('struct', ['pack', 'unpack', 'size']),
    cmsgpack: unsupported('cmsgpack', ['pack', 'unpack', 'unpack_one', 'unpack_limit']),
  };
}

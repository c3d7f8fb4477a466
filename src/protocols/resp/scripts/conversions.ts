/**
 * Converts between Lua values and RESP as Redis does
 * (https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion). Strings have one character per byte.
 */
import { MAX_SCRIPT_REPLY_DEPTH, MAX_SCRIPT_STRING_BYTES } from '../../../base/limits.ts';
import { BOOLEAN, type LuaState, NIL, NUMBER, STRING, TABLE } from '../../lua/c-api.ts';
import { toLong } from '../../lua/long-integers.ts';
import { LimitExceeded, type LuaMachine } from '../../lua/machine.ts';
import { bulkOfBytes, integer, nil, type Version } from '../reply.ts';

/** Formats a number with the fewest digits that identify it, in the notation of Redis's `fpconv_dtoa`. */
export function numberText(value: number): string {
  if (Number.isSafeInteger(value)) return `${value}`;
  if (!Number.isFinite(value)) return Number.isNaN(value) ? 'nan' : `${value < 0 ? '-' : ''}inf`;
  if (Number.isInteger(value) && Math.abs(value) <= 2 ** 62) return `${BigInt(value)}`;
  const scientific = value.toExponential();
  const [mantissa = '', power] = scientific.split('e');
  const [digits, exponent] = [mantissa.replace(/\D/g, ''), Number(power)];
  const zeros = exponent + 1 - digits.length;
  if (zeros >= 0) return zeros < 8 ? mantissa.replace('.', '') + '0'.repeat(zeros) : scientific;
  return zeros > -7 || Math.abs(exponent) < 4 ? `${value}` : scientific;
}

const lineOf = (type: string, bytes: string) => `${type}${bytes.replace(/[\r\n]/g, ' ')}\r\n`;

/** Removes what Redis removes from an error message. */
export function trimmed(message: string): string {
  return (message.split('\0', 1)[0] as string).replace(/^[\r\n]+|(?<![\r\n])[\r\n]+$/g, '');
}

/** Unlike `error` of reply.ts, it takes bytes rather than text. */
export function errorOf(message: string): string {
  return lineOf('-', trimmed(message));
}

/** Pushes a table with one field, like `{ok = 'OK'}`. */
export function pushWrapped(lua: LuaMachine, L: LuaState, field: 'ok' | 'err', text: string): void {
  lua.c.lua_createtable(L, 0, 1);
  lua.pushString(L, text);
  lua.setField(L, field);
}

/** Pushes the reply of a counter command that starts at `from`, and returns where it ends. */
export function pushReply(lua: LuaMachine, L: LuaState, reply: string, from = 0): number {
  const { c } = lua;
  const type = reply[from];
  const lineEnd = reply.indexOf('\r', from);
  const line = reply.slice(from + 1, lineEnd);
  let end = lineEnd + 2;
  if (type === ':') c.lua_pushnumber(L, Number(line));
  else if (type === '+' || type === '-') pushWrapped(lua, L, type === '+' ? 'ok' : 'err', line);
  else if (type === '_') c.lua_pushnil(L);
  else if (line === '-1') c.lua_pushboolean(L, 0);
  else if (type === '$') {
    lua.pushString(L, reply.slice(end, end + Number(line)));
    end += Number(line) + 2;
  } else {
    c.lua_createtable(L, Number(line), 0);
    for (let index = 1; index <= Number(line); index += 1) {
      end = pushReply(lua, L, reply, end);
      c.lua_rawseti(L, -2, index);
    }
  }
  return end;
}

/** The approximate cost of converting one value. */
const VALUE_STEPS = 30;

/** Formats a script's result. It ignores metamethods, so no Lua code runs. */
export class ReplyWriter {
  readonly #lua: LuaMachine;
  readonly #L: LuaState;
  readonly #version: Version;
  readonly #scriptVersion: Version;
  #bytes = 0;

  /** `version` is the client's, and `scriptVersion` is the one that the script chose with `redis.setresp`. */
  constructor(lua: LuaMachine, L: LuaState, version: Version, scriptVersion: Version) {
    this.#lua = lua;
    this.#L = L;
    this.#version = version;
    this.#scriptVersion = scriptVersion;
  }

  /** Formats and pops the value on top of the stack. Throws a LimitExceeded if it is too large, too deep or cyclic. */
  pop(depth = 0): string {
    const { c } = this.#lua;
    const index = c.lua_gettop(this.#L);
    const type = c.lua_type(this.#L, index);
    this.#lua.spend(VALUE_STEPS);
    const reply = type === TABLE ? this.#table(index, depth + 1) : this.#counted(this.#scalar(type));
    c.lua_settop(this.#L, index - 1);
    return reply;
  }

  #counted(part: string): string {
    this.#bytes += part.length;
    if (this.#bytes > MAX_SCRIPT_STRING_BYTES) throw new LimitExceeded('size');
    return part;
  }

  #scalar(type: number): string {
    const { c } = this.#lua;
    if (type === STRING) return bulkOfBytes(this.#lua.stringAt(this.#L, -1));
    if (type === NUMBER) {
      const value = c.lua_tonumber(this.#L, -1);
      return integer(Number.isSafeInteger(value) ? value : toLong(value));
    }
    if (type !== BOOLEAN) return nil(this.#version);
    const value = c.lua_toboolean(this.#L, -1);
    if (this.#scriptVersion === 2) return value === 0 ? nil(this.#version) : integer(1);
    return this.#version === 2 ? integer(value) : `#${value === 0 ? 'f' : 't'}\r\n`;
  }

  #table(table: number, depth: number): string {
    const [lua, L] = [this.#lua, this.#L];
    if (depth > MAX_SCRIPT_REPLY_DEPTH) throw new LimitExceeded('size');
    lua.reserveSlots(L);
    const special = this.#special(table);
    if (special !== null) return this.#counted(special);
    if (lua.pushField(L, table, 'map') === TABLE) return this.#entries(true, depth);
    lua.pop(L);
    if (lua.pushField(L, table, 'set') === TABLE) return this.#entries(false, depth);
    lua.pop(L);
    let items = '';
    for (let count = 0; ; count += 1) {
      lua.c.lua_rawgeti(L, table, count + 1);
      if (lua.c.lua_type(L, -1) === NIL) return this.#counted(`*${count}\r\n`) + items;
      items += this.pop(depth);
    }
  }

  /** The reply of a table that stands for a single value, like `{ok = 'OK'}`, or null. */
  #special(table: number): string | null {
    const [lua, L, isResp3] = [this.#lua, this.#L, this.#version === 3];
    const error = lua.stringField(L, table, 'err');
    if (error !== null) return errorOf(error);
    const status = lua.stringField(L, table, 'ok');
    if (status !== null) return lineOf('+', status.split('\0', 1)[0] as string);
    if (lua.pushField(L, table, 'double') === NUMBER) {
      const value = lua.c.lua_tonumber(L, -1);
      const text = Object.is(value, -0) ? '-0' : numberText(value);
      return isResp3 ? lineOf(',', text) : bulkOfBytes(text);
    }
    lua.pop(L);
    const digits = lua.stringField(L, table, 'big_number');
    if (digits !== null) return isResp3 ? lineOf('(', digits) : bulkOfBytes(digits.replace(/[\r\n]/g, ' '));
    const isVerbatim = lua.pushField(L, table, 'verbatim_string') === TABLE;
    const format = isVerbatim ? lua.stringField(L, table + 1, 'format') : null;
    const text = format === null ? null : lua.stringField(L, table + 1, 'string');
    lua.pop(L);
    if (format === null || text === null) return null;
    return isResp3 ? `=${text.length + 4}\r\n${format.padEnd(3).slice(0, 3)}:${text}\r\n` : bulkOfBytes(text);
  }

  /** Formats the keys of the table on top of the stack, and for a map also its values. */
  #entries(isMap: boolean, depth: number): string {
    const [lua, L] = [this.#lua, this.#L];
    let [items, count] = ['', 0];
    for (lua.c.lua_pushnil(L); lua.c.lua_next(L, -2) !== 0; count += 1) {
      lua.c.lua_pushvalue(L, -2);
      items += this.pop(depth);
      if (isMap) items += this.pop(depth);
      else lua.pop(L);
    }
    const head = this.#version === 3 ? `${isMap ? '%' : '~'}${count}` : `*${isMap ? 2 * count : count}`;
    return this.#counted(`${head}\r\n`) + items;
  }
}

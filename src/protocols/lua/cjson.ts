/** The `cjson` library (https://github.com/mpx/lua-cjson/blob/master/manual.adoc), with its default settings. */
import { MAX_SCRIPT_STRING_BYTES } from '../../base/limits.ts';
import { BOOLEAN, LIGHT_USERDATA, type LuaState, NIL, NUMBER, STRING, TABLE } from './c-api.ts';
import { type HostFunction, LimitExceeded, type LuaMachine } from './machine.ts';

const MAX_DEPTH = 1_000;
/** An array is too sparse if its highest index is above SPARSE_SAFE and over SPARSE_RATIO times its number of items. */
const [SPARSE_SAFE, SPARSE_RATIO] = [10, 2];
/** The approximate cost of converting one value. */
const VALUE_STEPS = 50;
const OTHER_TYPES: Readonly<Record<number, string>> = {
  1: 'boolean',
  5: 'table',
  6: 'function',
  8: 'thread',
};

class Encoder {
  text = '';
  readonly #lua: LuaMachine;
  readonly #L: LuaState;

  constructor(lua: LuaMachine, L: LuaState) {
    this.#lua = lua;
    this.#L = L;
  }

  /** Appends the value on top of the stack, and pops it. */
  value(depth: number): void {
    const [lua, L] = [this.#lua, this.#L];
    const type = lua.c.lua_type(L, -1);
    lua.spend(VALUE_STEPS);
    if (type === TABLE) this.#table(depth + 1);
    else if (type === STRING) this.text += quote(lua.stringAt(L, -1));
    else if (type === NUMBER) this.text += this.#number();
    else if (type === BOOLEAN) this.text += lua.c.lua_toboolean(L, -1) !== 0;
    else if (type === NIL || type === LIGHT_USERDATA) this.text += 'null';
    else this.#reject(type, 'type not supported');
    if (this.text.length > MAX_SCRIPT_STRING_BYTES) throw new LimitExceeded('size');
    lua.pop(L);
  }

  #number(): string {
    if (!Number.isFinite(this.#lua.c.lua_tonumber(this.#L, -1)))
      this.#reject(NUMBER, 'must not be NaN or Inf');
    return this.#lua.stringAt(this.#L, -1);
  }

  #table(depth: number): void {
    const [lua, L] = [this.#lua, this.#L];
    if (depth > MAX_DEPTH) lua.raise(L, `Cannot serialise, excessive nesting (${depth})`);
    lua.reserveSlots(L);
    const length = this.#arrayLength();
    if (length === 0) {
      this.#object(depth);
      return;
    }
    for (let index = 1; index <= length; index += 1) {
      this.text += index === 1 ? '[' : ',';
      lua.c.lua_rawgeti(L, -1, index);
      this.value(depth);
    }
    this.text += ']';
  }

  #object(depth: number): void {
    const [lua, L] = [this.#lua, this.#L];
    const { c } = lua;
    let separator = '';
    this.text += '{';
    for (c.lua_pushnil(L); c.lua_next(L, -2) !== 0; separator = ',') {
      // Converting a number in place would confuse `lua_next`.
      c.lua_pushvalue(L, -2);
      const type = c.lua_type(L, -1);
      if (type !== NUMBER && type !== STRING) this.#reject(type, 'table key must be a number or string');
      this.text += `${separator}${quote(type === NUMBER ? this.#number() : lua.stringAt(L, -1))}:`;
      lua.pop(L);
      this.value(depth);
    }
    this.text += '}';
  }

  /** The highest index, or 0 unless all keys are positive integers. */
  #arrayLength(): number {
    const [lua, L] = [this.#lua, this.#L];
    const { c } = lua;
    let [highest, items] = [0, 0];
    for (c.lua_pushnil(L); c.lua_next(L, -2) !== 0; items += 1) {
      lua.pop(L);
      const key = c.lua_type(L, -1) === NUMBER ? c.lua_tonumber(L, -1) : 0;
      if (!Number.isInteger(key) || key < 1) {
        lua.pop(L);
        return 0;
      }
      highest = Math.max(highest, key);
    }
    if (highest > SPARSE_SAFE && highest > SPARSE_RATIO * items)
      this.#reject(TABLE, 'excessively sparse array');
    return highest;
  }

  #reject(type: number, reason: string): never {
    const name = type === NUMBER ? 'number' : (OTHER_TYPES[type] ?? 'userdata');
    return this.#lua.raise(this.#L, `Cannot serialise ${name}: ${reason}`);
  }
}

function quote(text: string): string {
  return JSON.stringify(text).replaceAll('/', '\\/').replaceAll('\x7f', '\\u007f');
}

/** Escapes of characters beyond ASCII become UTF-8. Escaped backslashes are matched only to skip them. */
const ESCAPES = /\\\\|(?:\\u(?!00[0-7])[0-9a-fA-F]{4})+/g;

function parse(text: string): unknown {
  const bytes = text.replace(ESCAPES, (escapes) =>
    escapes === '\\\\' ? escapes : Buffer.from(JSON.parse(`"${escapes}"`)).toString('latin1'),
  );
  try {
    return JSON.parse(bytes);
  } catch {
    return undefined;
  }
}

function push(lua: LuaMachine, L: LuaState, value: unknown, depth: number): void {
  const { c } = lua;
  lua.spend(VALUE_STEPS);
  if (value === null) c.lua_pushlightuserdata(L, 0);
  else if (typeof value === 'string') lua.pushString(L, value);
  else if (typeof value === 'number') c.lua_pushnumber(L, value);
  else if (typeof value === 'boolean') c.lua_pushboolean(L, Number(value));
  else {
    if (depth === MAX_DEPTH) lua.raise(L, `Found too many nested data structures (${depth + 1})`);
    lua.reserveSlots(L);
    c.lua_createtable(L, 0, 0);
    for (const [key, item] of Array.isArray(value) ? value.entries() : Object.entries(value as object)) {
      push(lua, L, typeof key === 'number' ? key + 1 : key, depth);
      push(lua, L, item, depth + 1);
      c.lua_rawset(L, -3);
    }
  }
}

function checkOneArgument(lua: LuaMachine, L: LuaState): void {
  if (lua.c.lua_gettop(L) !== 1) lua.raiseBadArgument(L, 1, 'expected 1 argument');
}

export const CJSON: Readonly<Record<string, HostFunction | null>> = {
  null: null,
  encode(lua, L) {
    checkOneArgument(lua, L);
    const encoder = new Encoder(lua, L);
    encoder.value(0);
    lua.pushString(L, encoder.text);
    return 1;
  },
  decode(lua, L) {
    checkOneArgument(lua, L);
    const text = lua.checkString(L, 1);
    lua.spend(10 * text.length + 1_000);
    const value = parse(text);
    if (value === undefined) lua.raise(L, 'Expected value but found invalid JSON');
    push(lua, L, value, 0);
    return 1;
  },
};

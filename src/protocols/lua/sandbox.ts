/**
 * Runs untrusted Lua 5.1 in the environment that Redis scripts expect. All scripts share one machine, but can't change
 * anything in it that outlives them. The machine is reset whenever a script exceeds a limit.
 */
import { BIT } from './bit.ts';
import { GC_COUNT, GLOBALS, type LuaState, REGISTRY, TABLE } from './c-api.ts';
import { CJSON } from './cjson.ts';
import { type HostFunction, LimitExceeded, type Limits, LuaMachine, type LuaModule } from './machine.ts';
import { LuaRandom } from './random.ts';
import { patchStandardLibrary } from './standard-library.ts';

/** The Lua heap that a thread keeps between scripts. Beyond that, it starts over with an empty one. */
export const MAX_RETAINED_SCRIPT_BYTES = 2_097_152;

/** The members of a global table. Null stands for `cjson.null`. */
export type Library = Readonly<Record<string, HostFunction | string | number | null>>;

/** Equal IDs must mean equal sources. */
export interface Chunk {
  readonly id: string;
  readonly source: string;
}

export type LuaOutcome<T> =
  | { readonly type: 'returned'; readonly value: T }
  | { readonly type: 'invalid'; readonly message: string }
  /** `position` looks like `@user_script:1`. `message` is the `err` field of a table, or else has the prefix `ERR`. */
  | { readonly type: 'raised'; readonly message: string; readonly position: string | null };

/**
 * Runs once per machine. Stock Lua has no read-only tables, so scripts get empty proxies, and `protect` tells the functions
 * that ignore metamethods about them. It returns the globals, their proxy, and the error handler.
 */
const PRELUDE = `
local protect = ...
local globals, getinfo = _G, debug.getinfo
local error, next, rawget, setmetatable, tostring, type = error, next, rawget, setmetatable, tostring, type

for _, name in ipairs { 'debug', 'dofile', 'getfenv', 'load', 'loadfile', 'newproxy', 'print', 'setfenv' } do
  globals[name] = nil
end
string.dump = nil

local function reject() error('Attempt to modify a readonly table', 2) end
local proxies = {}
local function readonly(real)
  if proxies[real] then return proxies[real] end
  local proxy = {}
  proxies[real] = proxy
  for key, value in next, real do
    if type(value) == 'table' then real[key] = readonly(value) end
  end
  protect(setmetatable(proxy, { __index = real, __newindex = reject, __metatable = false }))
  return proxy
end

local strings = getmetatable('')
strings.__metatable = readonly { __index = string }
local environment = readonly(globals)
setmetatable(globals, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})

return globals, environment, function(thrown)
  local frame = getinfo(2, 'Sl')
  for level = 3, 4 do
    if frame and (frame.what == 'C' or frame.source == '=sandbox') then frame = getinfo(level, 'Sl') end
  end
  local message = type(thrown) ~= 'table' and 'ERR ' .. tostring(thrown) or rawget(thrown, 'err')
  if type(message) == 'number' then message = tostring(message) end
  return { message = message, position = frame and frame.source .. ':' .. frame.currentline }
end
`;

/** These stay at the bottom of the main coroutine's stack. */
const [REAL_GLOBALS, ERROR_HANDLER, CHUNK_NAME] = [1, 2, 3];
const RESULT = 4;

export class Sandbox {
  readonly #random = new LuaRandom();
  readonly #machine: LuaMachine;
  readonly #resetMachine: () => void;
  /** References to the machine's compiled chunks, by ID. */
  readonly #compiled = new Map<string, number>();

  constructor(engine: LuaModule, libraries: Readonly<Record<string, Library>>, limits: Limits) {
    this.#machine = new LuaMachine(engine);
    setUp(this.#machine, { bit: BIT, cjson: CJSON, ...libraries }, this.#random);
    this.#resetMachine = this.#machine.seal(limits);
  }

  /** Returns the syntax error, or null. Throws a LimitExceeded. */
  compile(chunk: Chunk): string | null {
    return this.#use((lua) => (this.#pushChunk(lua, chunk) ? null : lua.stringAt(lua.L, -1)));
  }

  /**
   * Runs `chunk` with the globals KEYS and ARGV. `read` converts its first result, which is on top of the stack. Throws a
   * LimitExceeded.
   */
  run<T>(
    chunk: Chunk,
    keys: readonly string[],
    args: readonly string[],
    read: (lua: LuaMachine, L: LuaState) => T,
  ): LuaOutcome<T> {
    return this.#use((lua): LuaOutcome<T> => {
      const { c, L } = lua;
      if (!this.#pushChunk(lua, chunk)) return { type: 'invalid', message: lua.stringAt(L, -1) };
      setList(lua, 'KEYS', keys);
      setList(lua, 'ARGV', args);
      this.#random.reset();
      if (c.lua_pcall(L, 0, 1, ERROR_HANDLER) === 0) return { type: 'returned', value: read(lua, L) };
      // The handler itself fails if the stack is full.
      if (c.lua_type(L, RESULT) !== TABLE)
        return { type: 'raised', message: `ERR ${lua.stringAt(L, RESULT)}`, position: null };
      const message = lua.stringField(L, RESULT, 'message') ?? 'ERR unknown error';
      return { type: 'raised', message, position: lua.stringField(L, RESULT, 'position') };
    });
  }

  #use<T>(work: (lua: LuaMachine) => T): T {
    const lua = this.#machine;
    try {
      const result = work(lua);
      lua.c.lua_settop(lua.L, CHUNK_NAME);
      // This bounds the compiled chunks, and keeps one script's garbage from counting toward the next one's limit.
      if (1_024 * lua.c.lua_gc(lua.L, GC_COUNT, 0) > MAX_RETAINED_SCRIPT_BYTES) this.#reset();
      return result;
    } catch (thrown) {
      this.#reset();
      if (thrown instanceof RangeError && thrown.message.includes('call stack'))
        throw new LimitExceeded('stack');
      throw thrown instanceof Error && thrown.name === 'RuntimeError' ? new LimitExceeded('engine') : thrown;
    }
  }

  #reset(): void {
    this.#resetMachine();
    this.#compiled.clear();
  }

  /** Pushes the compiled chunk and returns true, or else pushes the syntax error. */
  #pushChunk(lua: LuaMachine, { id, source }: Chunk): boolean {
    const { c, L } = lua;
    let reference = this.#compiled.get(id);
    if (reference === undefined) {
      lua.pushString(L, source);
      if (!lua.load(L, RESULT, CHUNK_NAME)) return false;
      reference = c.luaL_ref(L, REGISTRY);
      lua.pop(L);
      this.#compiled.set(id, reference);
    }
    c.lua_rawgeti(L, REGISTRY, reference);
    return true;
  }
}

function setUp(lua: LuaMachine, libraries: Readonly<Record<string, Library>>, random: LuaRandom): void {
  const { c, L } = lua;
  for (const open of [c.luaopen_base, c.luaopen_table, c.luaopen_string, c.luaopen_math, c.luaopen_debug]) {
    lua.pushFunction(L, () => open(L));
    c.lua_call(L, 0, 0);
  }
  const protect = patchStandardLibrary(lua, random);
  c.lua_pushvalue(L, GLOBALS);
  for (const [name, library] of Object.entries(libraries)) {
    pushLibrary(lua, library);
    lua.setField(L, name);
  }
  lua.pop(L);
  lua.pushString(L, PRELUDE);
  lua.pushString(L, '=sandbox');
  lua.load(L, 1, 2);
  c.lua_replace(L, 1);
  lua.pop(L);
  lua.pushFunction(L, protect);
  c.lua_call(L, 1, 3);
  // The proxy becomes the environment of all chunks that are compiled from now on.
  c.lua_insert(L, -2);
  c.lua_replace(L, GLOBALS);
  lua.pushString(L, '@user_script');
}

function pushLibrary(lua: LuaMachine, library: Library): void {
  const { c, L } = lua;
  c.lua_createtable(L, 0, 0);
  for (const [name, member] of Object.entries(library)) {
    if (member === null) c.lua_pushlightuserdata(L, 0);
    else if (typeof member === 'number') c.lua_pushnumber(L, member);
    else if (typeof member === 'string') lua.pushString(L, member);
    else lua.pushFunction(L, member);
    lua.setField(L, name);
  }
}

function setList(lua: LuaMachine, name: string, items: readonly string[]): void {
  const { c, L } = lua;
  lua.pushName(L, name);
  c.lua_createtable(L, items.length, 0);
  for (let at = 0; at < items.length; at += 1) {
    lua.pushString(L, items[at] as string);
    c.lua_rawseti(L, -2, at + 1);
  }
  c.lua_rawset(L, REAL_GLOBALS);
}

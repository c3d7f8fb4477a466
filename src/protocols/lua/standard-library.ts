/**
 * Replaces the standard functions that would let scripts affect each other, or that behave differently in Redis. Most
 * replacements go on to call the original in the same stack frame, so that error messages stay the same.
 */
import { GLOBALS, type LuaState, NIL, NUMBER, type Pointer, REGISTRY, STRING, TABLE } from './c-api.ts';
import { formatLongIntegers, parseLongInteger } from './long-integers.ts';
import type { HostFunction, LuaMachine } from './machine.ts';
import type { LuaRandom } from './random.ts';

type Patch = (lua: LuaMachine, L: LuaState, original: (L: LuaState) => number) => number;

/** Lua's own limit on the values that a C function can return. */
const MAX_RESULTS = 8_000;

/** Returns a function that the prelude calls with each read-only proxy. */
export function patchStandardLibrary(lua: LuaMachine, random: LuaRandom): HostFunction {
  const { c, L } = lua;
  const proxies = new Set<Pointer>();
  const patches = { ...PATCHES, ...randomPatches(random), ...proxyPatches(lua, proxies) };
  for (const [path, patch] of Object.entries(patches)) {
    const [library, name] = (path.includes('.') ? path : `_G.${path}`).split('.') as [string, string];
    lua.pushField(L, GLOBALS, library);
    lua.pushField(L, 1, name);
    const original = c.__indirect_function_table.get(c.lua_tocfunction(L, -1));
    lua.pop(L);
    lua.pushFunction(L, (_, caller) => patch(lua, caller, original));
    lua.setField(L, name);
    lua.pop(L);
  }
  return () => {
    proxies.add(c.lua_topointer(L, 1));
    return 0;
  };
}

const PATCHES: Readonly<Record<string, Patch>> = {
  'string.format'(lua, L, original) {
    formatLongIntegers(lua, L);
    return original(L);
  },
  tonumber: (lua, L, original) => (lua.c.lua_gettop(L) > 1 && parseLongInteger(lua, L) ? 1 : original(L)),
  /** Like Redis, it returns the message of an error table. */
  pcall(lua, L, original) {
    const { c } = lua;
    const count = original(L);
    if (c.lua_toboolean(L, 1) !== 0 || c.lua_type(L, 2) !== TABLE) return count;
    const type = lua.pushField(L, 2, 'err');
    if (type === STRING || type === NUMBER) c.lua_replace(L, 2);
    else lua.pop(L);
    return count;
  },
  loadstring(lua, L) {
    const { c } = lua;
    const name = c.lua_type(L, 2) > NIL ? 2 : 1;
    c.luaL_checklstring(L, 1, 0);
    c.luaL_checklstring(L, name, 0);
    if (lua.load(L, 1, name)) return 1;
    c.lua_pushnil(L);
    c.lua_insert(L, -2);
    return 2;
  },
  /** The collector's settings would outlive the script. */
  collectgarbage(lua, L, original) {
    if (!['stop', 'restart', 'setpause', 'setstepmul'].includes(lua.stringAt(L, 1).split('\0')[0] as string))
      return original(L);
    lua.c.lua_pushnumber(L, 0);
    return 1;
  },
  /** The original computes the number of results in 32 bits. */
  unpack(lua, L, original) {
    const { c } = lua;
    c.luaL_checktype(L, 1, TABLE);
    const first = c.lua_type(L, 2) > NIL ? c.luaL_checknumber(L, 2) : 1;
    const last = c.lua_type(L, 3) > NIL ? c.luaL_checknumber(L, 3) : c.lua_objlen(L, 1);
    if (first > last) return 0;
    const fits = last - first < MAX_RESULTS && first > -(2 ** 31) && last < 2 ** 31;
    return fits ? original(L) : lua.raise(L, 'too many results to unpack');
  },
};

function randomPatches(random: LuaRandom): Record<string, Patch> {
  return {
    'math.random'(lua, L) {
      const { c } = lua;
      const count = c.lua_gettop(L);
      if (count > 2) lua.raise(L, 'wrong number of arguments');
      if (count === 0) c.lua_pushnumber(L, random.next());
      else {
        const low = count === 2 ? c.luaL_checknumber(L, 1) | 0 : 1;
        const high = c.luaL_checknumber(L, count) | 0;
        if (low > high) lua.raiseBadArgument(L, count, 'interval is empty');
        c.lua_pushnumber(L, Math.floor(random.next() * (high - low + 1)) + low);
      }
      return 1;
    },
    'math.randomseed'({ c }, L) {
      random.seed(c.luaL_checknumber(L, 1));
      return 0;
    },
  };
}

/** The functions that ignore metamethods, and so would write to a read-only proxy or find it empty. */
function proxyPatches(lua: LuaMachine, proxies: ReadonlySet<Pointer>): Record<string, Patch> {
  const { c } = lua;
  const isProxy = (L: LuaState) => proxies.has(c.lua_topointer(L, 1));
  const write: Patch = (_, L, original) => {
    if (!isProxy(L)) return original(L);
    lua.pushString(L, 'Attempt to modify a readonly table');
    return c.lua_error(L);
  };
  const read: Patch = (_, L, original) => {
    if (isProxy(L)) {
      c.lua_getmetatable(L, 1);
      lua.pushField(L, c.lua_gettop(L), '__index');
      c.lua_replace(L, 1);
      lua.pop(L);
    }
    return original(L);
  };
  lua.pushField(lua.L, GLOBALS, 'next');
  const next = c.__indirect_function_table.get(c.lua_tocfunction(lua.L, -1));
  const plainNext = c.luaL_ref(lua.L, REGISTRY);
  lua.pushFunction(lua.L, (_, L) => read(lua, L, next));
  const proxyNext = c.luaL_ref(lua.L, REGISTRY);
  const pairs: Patch = (_, L) => {
    c.luaL_checktype(L, 1, TABLE);
    c.lua_rawgeti(L, REGISTRY, isProxy(L) ? proxyNext : plainNext);
    c.lua_pushvalue(L, 1);
    c.lua_pushnil(L);
    return 3;
  };
  return { rawset: write, 'table.insert': write, setmetatable: write, rawget: read, next: read, pairs };
}

/** The `bit` library (https://bitop.luajit.org/api.html), which works on signed 32-bit integers like JavaScript's operators. */
import type { LuaState } from './c-api.ts';
import type { HostFunction, LuaMachine } from './machine.ts';

/** Adding this constant rounds to the nearest integer, and ties to even, as LuaBitOp does. */
const ROUNDER = 2 ** 52 + 2 ** 51;

const scratch = new DataView(new ArrayBuffer(8));

/**
 * Converts an argument to a 32-bit integer as LuaBitOp does: adds ROUNDER, and takes the low 32 bits of that double.
 * JavaScript's own conversion gives other results for fractions and beyond 2^51.
 */
function bitsAt({ c }: LuaMachine, L: LuaState, index: number): number {
  scratch.setFloat64(0, c.luaL_checknumber(L, index) + ROUNDER);
  return scratch.getInt32(4);
}

function unary(operate: (bits: number) => number): HostFunction {
  return (lua, L) => {
    lua.c.lua_pushnumber(L, operate(bitsAt(lua, L, 1)));
    return 1;
  };
}

function binary(operate: (left: number, right: number) => number, isVariadic = false): HostFunction {
  return (lua, L) => {
    const count = isVariadic ? lua.c.lua_gettop(L) : 2;
    let bits = bitsAt(lua, L, 1);
    for (let index = count; index >= 2; index -= 1) bits = operate(bits, bitsAt(lua, L, index));
    lua.c.lua_pushnumber(L, bits | 0);
    return 1;
  };
}

export const BIT: Readonly<Record<string, HostFunction>> = {
  tobit: unary((bits) => bits),
  bnot: unary((bits) => ~bits),
  bswap: unary((bits) => (bits << 24) | ((bits & 0xff00) << 8) | ((bits >>> 8) & 0xff00) | (bits >>> 24)),
  band: binary((left, right) => left & right, true),
  bor: binary((left, right) => left | right, true),
  bxor: binary((left, right) => left ^ right, true),
  lshift: binary((bits, by) => bits << by),
  rshift: binary((bits, by) => bits >>> by),
  arshift: binary((bits, by) => bits >> by),
  rol: binary((bits, by) => (bits << by) | (bits >>> -by)),
  ror: binary((bits, by) => (bits >>> by) | (bits << -by)),
  tohex(lua, L) {
    const digits = (bitsAt(lua, L, 1) >>> 0).toString(16).padStart(8, '0');
    const length = lua.c.lua_gettop(L) < 2 ? 8 : bitsAt(lua, L, 2);
    const text = digits.slice(Math.max(0, 8 - Math.abs(length)));
    lua.pushString(L, length < 0 ? text.toUpperCase() : text);
    return 1;
  },
};

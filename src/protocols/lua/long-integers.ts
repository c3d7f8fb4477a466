/**
 * C's `long` has 32 bits in WebAssembly and 64 bits in Redis. Without these corrections, `string.format('%d', n)` would
 * garble every timestamp in milliseconds.
 */
import type { LuaState } from './c-api.ts';
import type { LuaMachine } from './machine.ts';

/** Converts like a C cast on x86-64, where a number that is out of range becomes the lowest integer. */
export function toLong(value: number): bigint {
  return Math.abs(value) < 2 ** 63 ? BigInt(Math.trunc(value)) : -(2n ** 63n);
}

const DIRECTIVE = /%([-+ #0]{0,5})(\d{0,2})(?:\.(\d{0,2}))?(.)/gs;
const RADIXES: Readonly<Record<string, number>> = { d: 10, i: 10, u: 10, o: 8, x: 16, X: 16 };

/** Rewrites the arguments of `string.format`, so that it receives its integers as formatted strings. */
export function formatLongIntegers(lua: LuaMachine, L: LuaState): void {
  const { c } = lua;
  let index = 1;
  const format = lua.checkString(L, 1).replace(DIRECTIVE, (directive, flags, width, precision, type) => {
    lua.spend(100);
    if (directive === '%%') return directive;
    index += 1;
    if (RADIXES[type] === undefined || index > c.lua_gettop(L) || c.lua_isnumber(L, index) === 0)
      return directive;
    lua.pushString(L, formatInteger(c.lua_tonumber(L, index), flags, Number(width), precision, type));
    c.lua_replace(L, index);
    return '%s';
  });
  lua.pushString(L, format);
  c.lua_replace(L, 1);
}

function formatInteger(
  number: number,
  flags: string,
  width: number,
  precision: string | undefined,
  type: string,
): string {
  const isSigned = type === 'd' || type === 'i';
  const fitsUnsigned = number >= 0 && number < 2 ** 64;
  const unsigned = fitsUnsigned ? BigInt(Math.trunc(number)) : BigInt.asUintN(64, toLong(number));
  const value = isSigned ? toLong(number) : unsigned;
  const magnitude = (value < 0n ? -value : value).toString(RADIXES[type]);
  let digits = (value === 0n ? '' : magnitude).padStart(Number(precision ?? 1), '0');
  let prefix = '';
  if (value < 0n) prefix = '-';
  else if (isSigned) prefix = ['+', ' '].find((flag) => flags.includes(flag)) ?? '';
  else if (flags.includes('#') && type === 'o') digits = digits.replace(/^0?/, '0');
  else if (flags.includes('#') && type !== 'u' && value !== 0n) prefix = '0x';
  if (flags.includes('0') && !flags.includes('-') && precision === undefined)
    digits = digits.padStart(width - prefix.length, '0');
  const text = type === 'X' ? (prefix + digits).toUpperCase() : prefix + digits;
  return flags.includes('-') ? text.padEnd(width) : text.padStart(width);
}

/** Pushes the result of `tonumber(text, base)` and returns true, unless the base is 10 or the arguments are invalid. */
export function parseLongInteger(lua: LuaMachine, L: LuaState): boolean {
  const base = Math.trunc(lua.c.lua_tonumber(L, 2));
  if (base === 10 || !(base >= 2 && base <= 36)) return false;
  const pattern = base === 16 ? /^([-+]?)(?:0x)?([0-9a-f]+)$/i : /^([-+]?)([0-9a-z]+)$/i;
  const [, sign, digits] = pattern.exec(lua.checkString(L, 1).trim()) ?? [];
  if (digits === undefined) return false;
  lua.spend(10 * digits.length);
  for (const digit of digits) if (Number.parseInt(digit, 36) >= base) return false;
  // `strtoul` saturates, and negates modulo 2^64.
  const value = Math.min(Number.parseInt(digits, base), 2 ** 64);
  lua.c.lua_pushnumber(L, sign === '-' && value > 0 && value < 2 ** 64 ? 2 ** 64 - value : value);
  return true;
}

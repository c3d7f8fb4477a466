/** Arithmetic on CRC-32 values, which are polynomials with the lowest power in the highest bit. See `crc32_combine` in zlib. */

/** The reversed polynomial of CRC-32. */
export const POLYNOMIAL = 0xedb8_8320;

function multiply(a: number, b: number): number {
  let product = 0;
  for (let [left, term] = [a, b]; left !== 0; left <<= 1) {
    if (left & 0x8000_0000) product ^= term;
    term = (term >>> 1) ^ (term & 1 ? POLYNOMIAL : 0);
  }
  return product;
}

/** The factors for 1, 2, 4 and more bytes: x⁸, x¹⁶, x³² and so on. */
const FACTORS: number[] = [];
for (let factor = 0x0080_0000; FACTORS.length < 32; factor = multiply(factor, factor)) FACTORS.push(factor);

/** Given `crc32(bytes, from)`, returns `crc32(bytes, to)`. It needs only the length of the bytes. */
export function reseeded(crc: number, length: number, from: number, to: number): number {
  let change = from ^ to;
  for (let bit = 0; bit < FACTORS.length; bit += 1)
    if ((length >>> bit) & 1) change = multiply(FACTORS[bit] as number, change);
  return (crc ^ change) >>> 0;
}

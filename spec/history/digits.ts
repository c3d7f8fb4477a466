/** Each increment is a distinct power of 8, so a total's octal digits show how often each one was applied. */
const TWICE_OR_MORE = 6n;

/** Whether every increment in `part` is also in `whole`. Valid only if neither contains a duplicate. */
export function isWithin(part: bigint, whole: bigint): boolean {
  return (part & whole) === part;
}

/** Whether `total` contains any increment more than once. */
export function hasDoubled(total: bigint): boolean {
  const digits = total.toString(8).length;
  const mask = BigInt(`0o${TWICE_OR_MORE.toString(8).repeat(digits)}`);
  return (total & mask) !== 0n;
}

/** The positions of the nonzero digits, which identify the increments in `total`. */
export function positionsOf(total: bigint): number[] {
  const digits = total.toString(8);
  const positions: number[] = [];
  for (let position = 0; position < digits.length; position += 1) {
    if (digits.charCodeAt(digits.length - 1 - position) !== 48) positions.push(position);
  }
  return positions;
}

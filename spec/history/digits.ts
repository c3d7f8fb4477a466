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
export function placesOf(total: bigint): number[] {
  const digits = total.toString(8);
  const places: number[] = [];
  for (let place = 0; place < digits.length; place += 1) {
    if (digits.charCodeAt(digits.length - 1 - place) !== 48) places.push(place);
  }
  return places;
}

/**
 * The answers that a state keeps for idempotency keys. They stay packed as they are sent and stored: a state has up to 400,
 * and a step changes one.
 *
 * An answer is the 16 bytes of its id, the naturals `number`, `digest`, head and `age`, and those of the integers `total`
 * and `total - before` and the natural `ends` that the head announces. bytes.ts defines naturals and integers.
 */
import type { OperationResult } from './operation.ts';

export interface Key {
  /** The 16 bytes of the UUID, a character for each. */
  readonly id: string;
  readonly number: number;
}

/** One use of a key. */
export interface KeyUse extends Key {
  /** The digest of the step. It reveals a key that is used again for another step. */
  readonly digest: number;
}

/** The last step of a key. */
export interface KeptAnswer extends KeyUse {
  /** Milliseconds from the birth of the key until the step was taken, by the clock of the proposer. At least 0. */
  readonly age: number;
  readonly type: OperationResult['type'];
  /** The totals right before and after the step. Null: the counter did not exist. */
  readonly before: bigint | null;
  readonly total: bigint | null;
  /** When the window of the value ends, or the one that left no room. */
  readonly ends: number | null;
}

export interface PackedAnswers {
  /** In the order in which their steps were taken, a character for each byte. */
  readonly packed: string;
  /** The length of each answer in bytes. */
  readonly lengths: readonly number[];
}

export const ID_BYTES = 16;
/** A head is 8 times the index of the type, plus these flags. */
export const [HAS_BEFORE, HAS_TOTAL, HAS_END] = [1, 2, 4];
const TYPES = ['counted', 'out of bounds', 'not met', 'too many windows', 'too large'] as const;
export const HEADS = 8 * TYPES.length;
const SMALL_INTEGERS = 2n ** 52n;

/** Where the answer for `id` begins; -1 if there is none. */
export function offsetOf({ packed, lengths }: PackedAnswers, id: string): number {
  const last = id.charCodeAt(ID_BYTES - 1);
  let offset = 0;
  for (const length of lengths) {
    const end = offset + ID_BYTES;
    if (packed.charCodeAt(end - 1) === last && packed.slice(offset, end) === id) return offset;
    offset += length;
  }
  return -1;
}

/** Without the answer that begins at `offset`. */
export function withoutAnswer({ packed, lengths }: PackedAnswers, offset: number): PackedAnswers {
  let end = 0;
  const index = lengths.findIndex((length) => {
    end += length;
    return end > offset;
  });
  return { packed: packed.slice(0, offset) + packed.slice(end), lengths: lengths.toSpliced(index, 1) };
}

export function pack({ id, number, digest, age, type, before, total, ends }: KeptAnswer): string {
  const flags =
    (before === null ? 0 : HAS_BEFORE) + (total === null ? 0 : HAS_TOTAL) + (ends === null ? 0 : HAS_END);
  const bytes: number[] = [];
  for (const natural of [number, digest, 8 * TYPES.indexOf(type) + flags, age]) pushNatural(bytes, natural);
  if (total !== null) pushInteger(bytes, total);
  if (before !== null) pushInteger(bytes, (total ?? 0n) - before);
  if (ends !== null) pushNatural(bytes, ends);
  return id + String.fromCharCode(...bytes);
}

function pushNatural(bytes: number[], natural: number): void {
  let rest = natural;
  for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) bytes.push((rest & 0x7f) | 0x80);
  bytes.push(rest | 0);
}

function pushInteger(bytes: number[], integer: bigint): void {
  if (integer >= 0n && integer < SMALL_INTEGERS) {
    pushNatural(bytes, 2 * Number(integer));
    return;
  }
  const digits: number[] = [];
  for (let rest = integer < 0n ? -integer : integer; rest > 0n; rest >>= 8n)
    digits.push(Number(rest & 0xffn));
  if (integer < 0n) digits.push(0);
  pushNatural(bytes, 2 * digits.length + 1);
  bytes.push(...digits.reverse());
}

/** The `number` of the answer at `offset`. */
export function numberAt(packed: string, offset: number): number {
  return new Fields(packed, offset).natural();
}

export function unpack(packed: string, offset = 0): KeptAnswer {
  const from = new Fields(packed, offset);
  const number = from.natural();
  const digest = from.natural();
  const head = from.natural();
  const age = from.natural();
  const total = head & HAS_TOTAL ? from.integer() : null;
  const before = head & HAS_BEFORE ? (total ?? 0n) - from.integer() : null;
  const ends = head & HAS_END ? from.natural() : null;
  const id = packed.slice(offset, offset + ID_BYTES);
  return { id, number, digest, age, type: TYPES[head >> 3] ?? 'counted', before, total, ends };
}

/** Reads the fields that follow an id. The codec has checked the bytes. */
class Fields {
  readonly #packed: string;
  #at: number;

  constructor(packed: string, offset: number) {
    this.#packed = packed;
    this.#at = offset + ID_BYTES;
  }

  natural(): number {
    let natural = 0;
    for (let weight = 1, byte = 0x80; byte > 0x7f; weight *= 0x80) {
      byte = this.#packed.charCodeAt(this.#at++);
      natural += (byte & 0x7f) * weight;
    }
    return natural;
  }

  integer(): bigint {
    const natural = this.natural();
    if ((natural & 1) === 0) return BigInt(natural / 2);
    const isNegative = this.#packed.charCodeAt(this.#at) === 0;
    let integer = 0n;
    for (let left = natural >> 1; left > 0; left -= 1)
      integer = (integer << 8n) | BigInt(this.#packed.charCodeAt(this.#at++));
    return isNegative ? -integer : integer;
  }
}

import { MAX_PATTERN_BYTES } from '../../base/limits.ts';
import { CommandError } from './arguments.ts';
import { bytesOf } from './reply.ts';

/** This many character comparisons cost about one unit of work. */
const COMPARISONS_PER_UNIT = 256;

/** A Redis glob-style pattern: `*`, `?`, `[a-z]`, `[^a]`, and `\` to escape a character. Like Redis, it matches bytes. */
export class Glob {
  readonly #parts: readonly GlobPart[];
  readonly #length: number;

  /** `pattern` is UTF-8, with one character per byte. Throws a CommandError if it is too long. */
  constructor(pattern: string) {
    if (pattern.length > MAX_PATTERN_BYTES)
      throw new CommandError(`ERR a pattern may have at most ${MAX_PATTERN_BYTES} bytes`);
    this.#parts = partsOf(pattern);
    this.#length = pattern.length;
  }

  /** The cost of compiling the pattern, in units of work. */
  get compileCost(): number {
    return 1 + (this.#length >> 2);
  }

  /** Estimated memory, in bytes. Each part is a closure. */
  get bytes(): number {
    return 128 * this.#length;
  }

  /** An upper bound on the cost of `matches`, in units of work. */
  matchCost(text: string): number {
    return Math.floor((this.#length * Buffer.byteLength(text)) / COMPARISONS_PER_UNIT);
  }

  /** Takes time proportional to the product of both lengths. A regular expression could take exponential time. */
  matches(name: string): boolean {
    const text = bytesOf(name);
    const parts = this.#parts;
    let [part, at] = [0, 0];
    /** The position of the last `*`, and how far it has matched the text. */
    let [star, starEnd] = [-1, 0];
    while (at < text.length) {
      const wanted = parts[part];
      if (wanted === '*') {
        [star, starEnd] = [part, at];
        part += 1;
      } else if (wanted?.(text.charAt(at)) === true) {
        part += 1;
        at += 1;
      } else if (star >= 0) {
        starEnd += 1;
        [part, at] = [star + 1, starEnd];
      } else return false;
    }
    return parts.slice(part).every((rest) => rest === '*');
  }
}

type GlobPart = '*' | ((character: string) => boolean);

/** As in Redis, a set doesn't have to be closed, and any character can end a range, even `]`. */
const PART = /\\(.)|\[(\^?)((?:\\.|[^\]]-.|[^\]])*)\]?|(.)/gs;
const RANGE = /\\(.)|(.)(?:-(.))?/gs;

function partsOf(pattern: string): GlobPart[] {
  return [...pattern.matchAll(PART)].map(([, escaped, not, set, plain = '']): GlobPart => {
    if (set !== undefined) {
      const ranges = [...set.matchAll(RANGE)].map(([, escaped, from = escaped, to = from]) =>
        [from, to].sort(),
      );
      const isIn = (one: string) => ranges.some(([from = '', to = '']) => from <= one && one <= to);
      return (character) => isIn(character) !== (not === '^');
    }
    if (escaped === undefined && plain === '*') return '*';
    if (escaped === undefined && plain === '?') return () => true;
    return (character) => character === (escaped ?? plain);
  });
}

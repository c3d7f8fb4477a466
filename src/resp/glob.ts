/**
 * Whether `text` matches a pattern of Redis: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a character that is meant as it
 * is. In time proportional to the lengths of both, multiplied: a regular expression could take for ever.
 */
export function matches(pattern: string, text: string): boolean {
  const parts = partsOf(pattern);
  let [part, at] = [0, 0];
  /** The position of the last `*`, and how far it has matched the text. */
  let [star, taken] = [-1, 0];
  while (at < text.length) {
    const wanted = parts[part];
    if (wanted === '*') {
      [star, taken] = [part, at];
      part += 1;
    } else if (wanted?.(text.charAt(at)) === true) {
      part += 1;
      at += 1;
    } else if (star >= 0) {
      taken += 1;
      [part, at] = [star + 1, taken];
    } else return false;
  }
  return parts.slice(part).every((rest) => rest === '*');
}

type Part = '*' | ((character: string) => boolean);

const PART = /\\([\s\S])|\[(\^?)((?:\\[\s\S]|[^\]\\])*)\]?|([\s\S])/g;
const RANGE = /\\?([\s\S])(?:-\\?([\s\S]))?/g;

function partsOf(pattern: string): Part[] {
  return [...pattern.matchAll(PART)].map(([, escaped, not, set, plain = '']): Part => {
    if (set !== undefined) {
      const ranges = [...set.matchAll(RANGE)].map(([, from = '', to = from]) => [from, to].sort());
      const isIn = (one: string) => ranges.some(([from = '', to = '']) => from <= one && one <= to);
      return (character) => isIn(character) !== (not === '^');
    }
    if (escaped === undefined && plain === '*') return '*';
    if (escaped === undefined && plain === '?') return () => true;
    return (character) => character === (escaped ?? plain);
  });
}

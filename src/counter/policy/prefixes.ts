/**
 * Recognizes prefixes and names that can hardly be meant. Any text is a valid name, so a pasted `api:*` would otherwise select
 * nothing, and nobody would be told.
 */
import { quote } from '../../base/observe/quote.ts';
import { InvalidBounds } from './syntax.ts';

/** What gives a mistake away, and the rest of a sentence that starts with the text. */
type Sign = readonly [pattern: RegExp, problem: string];

const LITERAL = 'but a prefix is plain text that matches every name that starts with it';

/**
 * Left over from copying. Joiners and variation selectors are part of emoji and of some scripts, but never follow ASCII. Programs
 * use control characters as separators, so only whitespace and a terminal's colors count.
 */
const STRAY: readonly Sign[] = [
  [/^ | $/, 'starts or ends with a space'],
  [
    /[^\S ]|[\x7f-\x9f\p{Cs}\ufffd]|\p{Cc}\[\d|(?!\p{Join_Control}|\ufe0f)\p{DI}|(?:^|[ -~])\p{Join_Control}/u,
    'contains an invisible or garbled character',
  ],
  [/^\[?['`‘’]|["“”„«»]|['`‘’]$/, 'contains quotation marks, which would be part of the name'],
  [
    /^(?:https?:\/\/[^/]*|[\w.-]+:\d+)?\/(?:counters?|gateway)[/?]|^https?:\/\/[^/]*:7777\//,
    "starts with a URL or a path, which isn't part of a counter's name",
  ],
];

const SIGNS: readonly Sign[] = [
  ...STRAY,
  [/\*|^%$|[%?…]$|\.\.\.$/, `has a wildcard, ${LITERAL}`],
  [
    /^\^|\$$|\.\+|\\[:/.]|\\[dw][+{]|\[\^|\[\w-\w|\(\?|\(\w+(?:\|\w+)+\)/,
    `looks like a regular expression, ${LITERAL}`,
  ],
  [
    /\$[{(]|(?<![a-z\d])\$[A-Z_]|\{\{|<[\w -]+>|^%\w+%|.\{(?:\w*id|name|customer|tenant|user|key)?\}$/i,
    `has a placeholder, ${LITERAL}`,
  ],
  // Envoy's descriptors have %25, %2F and %3D in their names, but at least one slash too.
  [/%(?!25|2F|3D)[0-9A-Fa-f]{2}|^[^/]*%2F$/, 'is percent-encoded; write the characters themselves'],
  [
    /[:/] ?[,;|]|[:/] \S+[:/]$|[,;]$|^[\w.-]+(?:, ?[\w.-]+)+$|^[^=]*,[\w.-]+[:/]|^([\w.-]+[:/]).*[,; ]\1/,
    'looks like a list; give each prefix separately',
  ],
  [/^[\w.-]+: /, 'has a space after its colon'],
  [/\w[：／]/, 'has a fullwidth colon or slash'],
  [/^--[a-z]|^\??prefix=/, 'is an option, not its value'],
  [/^(?:null|undefined|~)$/, 'stands for a missing value'],
];

function mistakeIn(text: string, signs: readonly Sign[]): string | null {
  // Kuadrant's keys have subscripts, like request.headers["x-api-key"].
  const plain = text.replace(/(?<=\w)\["[\w.-]+"\]/g, '');
  return signs.find(([pattern]) => pattern.test(plain))?.[1] ?? null;
}

/** `text` without what copying adds to a name. */
export function cleaned(text: string): string {
  const bare = text
    .replace(/[\p{Cc}\p{DI}"'`‘’“”„«»]/gu, '')
    .trim()
    .replace(/^.*?\/(?:counters?|gateway)\//, '');
  return bare.replace(/%[2-7][0-9A-F]/gi, decodeURIComponent);
}

/**
 * Why `prefix` can hardly be meant, as a sentence that starts with it, or null if it can be. Where it selects among stored
 * counters, reject it only if it selects none, so that counters with odd names stay within reach.
 */
export function prefixMistake(prefix: string): string | null {
  const problem = mistakeIn(prefix, SIGNS);
  if (problem === null) return null;
  const meant = cleaned(prefix).replace(/^\^|(?:\.?\*+|\.\+|[%?…]|\.\.\.)?\$?$/g, '');
  const isBetter = meant !== '' && mistakeIn(meant, SIGNS) === null;
  return `${quote(prefix)} ${problem}${isBetter ? `. Did you mean ${quote(meant)}?` : ''}`;
}

/** Like `prefixMistake`, for a whole name, in which only the leftovers of copying are suspect. */
export function nameMistake(name: string): string | null {
  const problem = mistakeIn(name, STRAY);
  return problem && `${quote(name)} ${problem}`;
}

const IN_LINE: readonly Sign[] = [
  ...STRAY,
  [/\*$/, 'has a wildcard, but a line adds to one counter'],
  [/(?:[,;]|[^:]:)$/, 'ends with a separator, which would be part of the name'],
];

/** Like `nameMistake`, for a name as it is written in a line like `apples 5`. */
export function lineMistake(written: string): string | null {
  const problem = mistakeIn(written, IN_LINE);
  return problem && `${quote(written)} ${problem}`;
}

/** Throws an InvalidBounds if `prefix` can hardly be meant. `what` names it in the message. */
export function checkPrefix(prefix: string, what = 'the prefix'): void {
  const mistake = prefixMistake(prefix);
  if (mistake !== null) throw new InvalidBounds(`${what} ${mistake}`);
}

/** A value of a descriptor, up to the next key. */
const VALUE = /(?<=\/[^/=]*=)(?:[^/]|\/(?![^/=]*=))*/g;

/**
 * `prefix`, and its spelling in the names of Envoy's descriptors, where a slash within a value is `%2F`. Names from other
 * protocols have no escapes, so both can be meant.
 */
export function spellingsOf(prefix: string): string[] {
  const escaped = (value: string) => value.replaceAll('/', '%2F');
  // A final slash can end the value, unless that is a path.
  const ended = prefix.replace(VALUE, (value) =>
    value.endsWith('/') && !value.startsWith('/') ? `${escaped(value.slice(0, -1))}/` : escaped(value),
  );
  const continued = ended === prefix ? prefix : prefix.replace(VALUE, escaped);
  return [...new Set([prefix, ended, continued])];
}

/** Envoy Gateway's domain and first key have 10 together. */
const MAX_AMBIGUOUS_SLASHES = 16;

/**
 * How a descriptor's name would spell `text`, if its domain or its first key has slashes, like Kuadrant's `default/toystore`. Any
 * of the slashes can be the one between the two, and the others are `%2F`. The spelling with the longest domain is last.
 */
export function withEscapedDomain(text: string): string[] {
  const [start = ''] = text.split('=', 1);
  const parts = start.split('/');
  if (parts.length > MAX_AMBIGUOUS_SLASHES + 1) return [];
  const spellings = parts
    .slice(1)
    .map((_, at) => `${parts.slice(0, at + 1).join('%2F')}/${parts.slice(at + 1).join('%2F')}`);
  // The text can also end within the domain.
  if (start === text && !text.endsWith('/')) spellings.push(parts.join('%2F'));
  return spellings
    .map((spelling) => spelling + text.slice(start.length))
    .filter((spelling) => spelling !== text);
}

/** All that a policy's prefix selects, starting with itself. A token doesn't get the escaped domains, which may be another tenant's. */
export function policySpellingsOf(prefix: string): string[] {
  // Text that is copied from a file name on macOS has its accents decomposed.
  const spellings = [prefix, prefix.normalize()].flatMap(spellingsOf);
  return [...new Set([...spellings, ...spellings.flatMap(withEscapedDomain)])];
}

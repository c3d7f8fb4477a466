const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });

export function count(value: number): string {
  return whole.format(value);
}

/** Adds thousands separators. It takes a string because counters can exceed the range of a JavaScript number. */
export function digits(value: string): string {
  return value.replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Formats a duration in seconds as a value and its unit. */
export function time(seconds: number | null): readonly [string, string] {
  if (seconds === null) return ['–', ''];
  if (seconds >= 1) return [seconds.toFixed(1), 's'];
  const milliseconds = seconds * 1_000;
  return [milliseconds.toFixed(milliseconds < 10 ? 1 : 0), 'ms'];
}

/** Formats a duration for an axis label, without a trailing ".0". */
export function roundTime(seconds: number): string {
  return time(seconds).join(' ').replace('.0 ', ' ');
}

/** The time elapsed since a Unix time in milliseconds, in its largest unit and at least one second. */
export function ago(since: number, now = Date.now()): string {
  const seconds = Math.max(1, (now - since) / 1_000);
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 86_400 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

export function plural(many: number, noun: string): string {
  return `${count(many)} ${noun}${many === 1 ? '' : 's'}`;
}

/** Formats a size in decimal units, like "1.5 GB". */
export function bytes(size: number | null): string {
  if (size === null) return '–';
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  const power = Math.max(
    0,
    units.findLastIndex((_, index) => size >= 1_000 ** index),
  );
  const value = size / 1_000 ** power;
  return `${value.toFixed(power > 0 && value < 10 ? 1 : 0)} ${units[power]}`;
}

/** Formats milliseconds in their two largest units, like "1 h 5 min", rounded up to whole seconds. */
export function duration(milliseconds: number): string {
  const seconds = Math.ceil(milliseconds / 1_000);
  const parts = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3_600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [seconds % 60, 's'],
  ] as const;
  const first = parts.findIndex(([amount]) => amount > 0);
  if (first === -1) return '0 s';
  return parts
    .slice(first, first + 2)
    .flatMap((part) => (part[0] === 0 ? [] : part))
    .join(' ');
}

/** Control and invisible characters, and any white space but a single space between words. */
const INVISIBLE = /[\p{C}\p{Default_Ignorable_Code_Point}]|[^\S ]|(?<=^| ) | $/gu;

/** Names come from clients, so they can be blank, reverse the text, or contain terminal escape sequences. */
export function escapeName(name: string): string {
  const escapeUnit = (unit: string) =>
    unit < ' ' ? JSON.stringify(unit).slice(1, -1) : `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return name.replace(INVISIBLE, (character) => character.split('').map(escapeUnit).join(''));
}

/** A sentence about the prefixes that a token may read, or null if it may read everything. */
export function restriction(prefixes: readonly string[]): string | null {
  if (prefixes.includes('')) return null;
  if (prefixes.length === 0) return 'This token may not read any counters.';
  const list = prefixes.map((prefix) => JSON.stringify(prefix)).join(' or ');
  return `This token may read only names that start with ${list}.`;
}

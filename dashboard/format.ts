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
export function ago(since: number): string {
  const seconds = Math.max(1, (Date.now() - since) / 1_000);
  if (seconds < 60) return `${Math.floor(seconds)} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 86_400 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

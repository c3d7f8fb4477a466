const MAX_QUOTED_LENGTH = 48;

/** Quotes untrusted text for a one-line message: truncates it, and escapes everything but printable ASCII. */
export function quote(text: string): string {
  const shown = JSON.stringify(text.slice(0, MAX_QUOTED_LENGTH)).replace(/[^ -~]/g, unicodeEscapes);
  return text.length > MAX_QUOTED_LENGTH ? `${shown}... (${text.length} characters)` : shown;
}

/** Writes each UTF-16 code unit of `text` as a JSON escape like `\u001b`. */
export function unicodeEscapes(text: string): string {
  return text.replace(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

const MAX_QUOTED_LENGTH = 48;

/** Quotes untrusted text for a one-line message: truncates it, and escapes everything but printable ASCII. */
export function quote(text: string): string {
  const shown = JSON.stringify(text.slice(0, MAX_QUOTED_LENGTH)).replace(
    /[^ -~]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
  return text.length > MAX_QUOTED_LENGTH ? `${shown}... (${text.length} characters)` : shown;
}

/** Turns files and request bodies into text. */

/** For text that is not UTF-8. Windows PowerShell's `>` writes UTF-16, so that is the likely cause. */
export const ENCODING_ADVICE = 'Convert it if it is UTF-16 or Latin-1';

const utf8 = new TextDecoder('utf-8', { fatal: true });

/** The text without its byte order mark, or null if `bytes` are not UTF-8. */
export function decodeText(bytes: Uint8Array): string | null {
  try {
    return utf8.decode(bytes);
  } catch {
    return null;
  }
}

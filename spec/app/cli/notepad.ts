import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** The text as Notepad saves it in UTF-8 with a byte order mark, and in UTF-16. */
export async function saved(directory: string, name: string, text: string) {
  const [clean, marked, wide] = ['clean', 'marked', 'wide'].map((form) =>
    join(directory, `${form}-${name}`),
  ) as [string, string, string];
  const windows = `\ufeff${text.replaceAll('\n', '\r\n')}\r\n`;
  await Promise.all([
    writeFile(clean, text),
    writeFile(marked, windows),
    writeFile(wide, windows, 'utf16le'),
  ]);
  return { clean, marked, wide };
}

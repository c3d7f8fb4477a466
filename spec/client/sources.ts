import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const PACKAGES = {
  JavaScript: ['js/src', /\.ts$/],
  Python: ['python/src/quorate', /\.py$/],
  Go: ['go', /(?<!_test)\.go$/],
} as const;

/** The text of all of a client's source files. */
export function sourceOf(language: keyof typeof PACKAGES): string {
  const [path, pattern] = PACKAGES[language];
  const directory = join(import.meta.dirname, '../../clients', path);
  const files = readdirSync(directory).filter((file) => pattern.test(file));
  return files.map((file) => readFileSync(join(directory, file), 'utf8')).join('\n');
}

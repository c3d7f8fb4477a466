import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** The command that starts this Node.js. The release archive bundles glibc, so there it goes through glibc's loader. */
export function nodeCommand(): readonly [string, ...string[]] {
  const lib = dirname(process.execPath);
  const loader = join(lib, 'ld-linux-x86-64.so.2');
  if (!existsSync(loader)) return [process.execPath];
  return [loader, '--inhibit-cache', '--library-path', lib, join(lib, 'node')];
}

/** Omits the `flags` that the operator has already set or negated, on the command line of Node.js or in NODE_OPTIONS. */
export function unlessGiven(
  flags: readonly string[],
  given = [...process.execArgv, ...(process.env.NODE_OPTIONS ?? '').split(' ')],
): string[] {
  const nameOf = (flag: string) => flag.replaceAll('_', '-').replace(/^--(no-)?|=.*/g, '');
  return flags.filter((flag) => !given.map(nameOf).includes(nameOf(flag)));
}

/** The optional first line of a script, like `#!lua flags=no-writes`. */
import type { Chunk } from '../../lua/sandbox.ts';
import type { Script } from './round.ts';

export interface Program extends Chunk {
  /** Null if the script has no shebang, and so may write unless the command is read-only. */
  readonly declares: 'writes' | 'no-writes' | null;
}

/** Only `no-writes` means anything here. */
const FLAGS = ['no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys'];

/** Returns the error message if the shebang is invalid. */
export function programOf({ sha: id, source }: Script): Program | string {
  if (!source.startsWith('#!')) return { id, source, declares: null };
  const end = source.indexOf('\n');
  if (end === -1) return 'ERR Invalid script shebang';
  const [engine, ...options] = source.slice(0, end).trim().split(/\s+/);
  if (engine !== '#!lua') return `ERR Unexpected engine in script shebang: ${engine}`;
  let declares: Program['declares'] = 'writes';
  for (const option of options) {
    if (!option.startsWith('flags=')) return `ERR Unknown lua shebang option: ${option}`;
    const flags = option === 'flags=' ? [] : option.slice('flags='.length).split(',');
    const unknown = flags.find((flag) => !FLAGS.includes(flag));
    if (unknown !== undefined) return `ERR Unexpected flag in script shebang: ${unknown}`;
    if (flags.includes('no-writes')) declares = 'no-writes';
  }
  // The newline stays, so that line numbers don't change.
  return { id, source: source.slice(end), declares };
}

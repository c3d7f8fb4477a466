/** The traces of `quorate cluster --trace`: a directory with one file per node. */
import { existsSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

export function traceFileOf(directory: string, id: string): string {
  return join(directory, `${id}.ndjson`);
}

/**
 * Creates the directory, or throws without changing anything. A trace must cover the whole life of its node's data, and nothing
 * else, or the trace checker would report violations that never happened.
 */
export function prepareTraces(directory: string, ids: readonly string[], data: string | undefined): void {
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() === false)
    throw new Error(
      `${directory} is a file, but each node needs its own trace, so --trace and QUORATE_TRACE must name a directory`,
    );
  for (const id of ids) {
    const file = traceFileOf(directory, id);
    const trace = statSync(file, { throwIfNoEntry: false });
    const hasData = data !== undefined && existsSync(join(data, id));
    if (!hasData && trace !== undefined && trace.size > 0)
      throw new Error(
        `${file} is the trace of an earlier cluster; delete those traces, or use another directory`,
      );
    if (hasData && trace === undefined)
      throw new Error(
        `node ${id} has run before, but ${file} does not exist, and a trace must begin with its node's first start; ` +
          'use a new --data directory',
      );
  }
  mkdirSync(directory, { recursive: true });
}

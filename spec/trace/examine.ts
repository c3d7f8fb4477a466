import { existsSync } from 'node:fs';
import type { Operation } from '../history/operation.ts';
import { check, describe } from './check.ts';
import { Client } from './client.ts';
import { readTrace } from './read.ts';

/** The violations in the traces of a cluster, and between them and the answers to its clients. */
export function examineTraces(
  files: readonly string[],
  operations: readonly Operation[],
  killed: boolean,
): string[] {
  const client = new Client(operations);
  // A node that was never configured has no trace.
  const traces = files.filter((file) => existsSync(file)).map(readTrace);
  const { violation } = check(traces, { killed, heard: (line) => client.hear(line) });
  return violation === null ? client.contradictions() : [describe(violation)];
}

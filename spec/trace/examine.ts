import { existsSync } from 'node:fs';
import type { TraceCheck } from '../../testbed/cluster/processes.ts';
import type { Operation } from '../history/operation.ts';
import { check, describe } from './check.ts';
import { Client } from './client.ts';
import { readTrace } from './read.ts';

/** Checks a cluster's traces against the protocol's rules and against the responses its clients received. */
export function examineTraces(
  files: readonly string[],
  operations: readonly Operation[],
  killed: boolean,
): string[] {
  const client = new Client(operations);
  // A node that was never configured has no trace.
  const traces = files.filter((file) => existsSync(file)).map(readTrace);
  const { violation } = check(traces, { killed, onEvent: (line) => client.observe(line) });
  return violation === null ? client.contradictions() : [describe(violation)];
}

/** `examineTraces`, for a `ProcessCluster`. */
export function traceCheck(operations: readonly Operation[] = []): TraceCheck {
  return (files, wasKilled) => examineTraces(files, operations, wasKilled);
}

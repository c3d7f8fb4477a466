/** What a scenario works with. */
import assert from 'node:assert/strict';
import { eventually } from '../../../testbed/cluster/processes.ts';
import type { Network } from '../checker/network.ts';
import type { Command, Reply } from './driver.ts';

type Fields<Op> = Omit<Extract<Command, { op: Op }>, 'op' | 'name'>;

/** One client's run of a scenario. It has its own counter, token and network. */
export interface Run {
  readonly network: Network;
  /** The name of its counter. No other run has a counter whose name starts with it, with or without `plan:` before it. */
  readonly name: string;
  send(command: Command): Promise<Reply>;
  /** Replaces the client. The first one has timeouts that no scenario reaches. */
  connect(options: Partial<Fields<'connect'>>): Promise<void>;
  add(fields: Fields<'add'>): Promise<Reply>;
  start(fields: Fields<'start'>): Promise<Reply>;
  finish(fields?: Fields<'finish'>): Promise<Reply>;
  /** Sends a request for the counter straight to a node, until that responds with less than 500. Returns the status. */
  direct(method: 'POST' | 'PUT' | 'DELETE', suffix: string, body?: string): Promise<number>;
  /** The same for any path. */
  ask(
    method: string,
    path: string,
    body?: string,
  ): Promise<{ status: number; json: Record<string, unknown> }>;
  /** Adds with a key that reaches the node in a JSON body, and so without any encoding. */
  addDirectly(amount: string, key: string): Promise<void>;
  /** The counter's value, and what its holds reserve. */
  state(): Promise<{ readonly value: string; readonly held: string }>;
  /** Resolves once every node accepts the client's token, or once every node rejects it. */
  setToken(isValid: boolean): Promise<void>;
  /** A URL at which no server listens. */
  readonly closedUrl: string;
}

export interface Scenario {
  /** The state of the node that the client tries first. */
  readonly firstNode?: 'dead' | 'frozen';
  /** The share of requests that meet the client checker's random faults. */
  readonly faultRate?: number;
  run(run: Run): Promise<void>;
}

export const like = (reply: Reply, expected: Partial<Reply>) =>
  assert.partialDeepStrictEqual(reply, expected);
export const [OK, REJECTED, UNKNOWN] = [
  { outcome: 'ok' },
  { outcome: 'rejected' },
  { outcome: 'unknown' },
] as const;
export const HOUR = 3_600_000;

/** Asserts that the counter has this value and no holds. */
export async function counted(run: Run, value: string): Promise<void> {
  assert.deepEqual(await run.state(), { value, held: '0' });
}

/** Like `counted`, after the commits and voids that the client retries in the background. */
export async function settled(run: Run, value: string): Promise<void> {
  await eventually(`the counter has ${value} and no holds`, async () => {
    const state = await run.state();
    return (state.value === value && state.held === '0') || null;
  });
}

/** Repeats a call with a short timeout, which a busy machine can miss. */
export const until = (outcome: Reply['outcome'], call: () => Promise<Reply>) =>
  eventually(`the outcome is ${outcome}`, async () => (await call()).outcome === outcome || null);

/** `quorate add`, `set`, `get`, `quota`, `ls` and `watch`. */

import { BOUNDS } from '../../../clients/js/src/arguments.ts';
import {
  type Bounds,
  HoldEnded,
  jsonReplacer,
  Mismatch,
  type Notices,
  OutOfBounds,
  Quorate,
  QuorateError,
  Unknown,
} from '../../../clients/js/src/quorate.ts';
import { escapeName } from '../../../dashboard/format.ts';
import { lacksPolicy } from '../../../dashboard/health.ts';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import type { ErrorCode } from '../../base/error-codes.ts';
import { explain } from '../../base/observe/explain.ts';
import { quote } from '../../base/observe/quote.ts';
import { cleaned } from '../../counter/policy/prefixes.ts';
import { forCommandLine, RESTORE_ADVICE } from './advice.ts';
import { CommandFailure, exitOnOutputError } from './exit.ts';
import { describe, NODE_TIMEOUT_MS, probe } from './failover.ts';
import { ProgressLine } from './output.ts';
import { fetchNode, token, urlOf } from './request.ts';
import type { Targets } from './targets.ts';

export interface RequestOptions {
  readonly node: Targets;
  /** Time limit in milliseconds, including retries. */
  readonly timeout: number;
  readonly json?: true;
  readonly clock?: Clock;
}

export interface WriteOptions extends RequestOptions {
  readonly key?: string;
  readonly retention?: string;
  readonly note?: string;
}

export interface BoundOptions extends Bounds {
  readonly limit?: Bounds['limits'];
  readonly burst?: bigint;
}

/** The node validates everything else. */
export function boundsOf(options: BoundOptions): Bounds {
  const { limit, rate, burst } = options;
  if (burst !== undefined && rate === undefined)
    throw new Error('--burst requires --rate, such as --rate 10/1s');
  const given = Object.fromEntries(BOUNDS.map((name) => [name, options[name]]));
  return { ...given, limits: limit, rate: rate && { ...rate, burst } };
}

/** Warns on stderr, so that stdout has only the result. Returns the notices that apply, as JSON fields. */
export function reportNotices({ plan, overLimit, thresholds, lowBalance }: Notices): Partial<Notices> {
  if (overLimit) console.error('quorate: the amount is over a limit that the policy does not enforce');
  for (const { policy, percent } of thresholds)
    console.error(`quorate: the usage has reached ${percent}% of the limit per ${policy}`);
  if (lowBalance) console.error("quorate: the balance has fallen below the plan's lowBalance");
  return {
    ...(lowBalance && { lowBalance }),
    ...(plan !== null && { plan }),
    ...(overLimit && { overLimit }),
    ...(thresholds.length > 0 && { thresholds }),
  };
}

export interface AddOptions extends WriteOptions, BoundOptions {
  readonly saturate?: true;
}

export interface SetOptions extends WriteOptions {
  readonly ttl?: string;
}

export interface ReadOptions extends RequestOptions {
  readonly available?: true;
}

export interface ListOptions extends ReadOptions {
  readonly limit?: number;
  readonly sum?: true;
}

/** How long the command stays silent before it shows that it is waiting. */
const SHOW_WAITING_AFTER_MS = 500;

/** Like `checkPolicyIsMet` for batches. The routes of a single counter take any name, so the command has to ask. */
export async function refuseNearMiss(quorate: Quorate, name: string): Promise<void> {
  const meant = cleaned(name);
  if (meant === name || meant === '') return;
  const policyOf = (counter: string) =>
    quorate.getPlan(counter).then(
      ({ policy, mode }) => (mode === 'shadow' ? null : policy),
      (error: unknown) => {
        const code = error instanceof QuorateError ? error.code : '';
        if (['no-policy', 'forbidden', 'invalid-argument'].includes(code)) return null;
        throw error;
      },
    );
  const policy = await policyOf(meant);
  if (policy !== null && (await policyOf(name)) === null)
    throw new Error(`the name ${quote(name)} misses the policy ${policy}. Did you mean ${quote(meant)}?`);
}

export function add(name: string, amount: bigint, options: AddOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { saturate, key, retention } = options;
    await refuseNearMiss(quorate, name);
    const { value, applied, replayed, ...notices } = await quorate.add(name, amount, {
      ...boundsOf(options),
      saturate,
      key,
      retention,
    });
    print(`${value}`, { name, value, applied, ...(replayed && { replayed }), ...reportNotices(notices) });
  });
}

export function set(name: string, value: bigint, options: SetOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const { ttl, key, retention, note } = options;
    await refuseNearMiss(quorate, name);
    const { replayed } = await quorate.set(name, value, { ttl, key, retention, note });
    print(`${value}`, { name, value, ...(replayed && { replayed }) });
  });
}

export function get(name: string, options: ReadOptions & { readonly local?: true }): Promise<void> {
  return withClient(options, async (quorate, print) => {
    if (options.available) {
      const stock = await quorate.available(name);
      return print(`${stock.available}`, { name, ...stock });
    }
    const value = await (options.local ? quorate.value(name) : quorate.consistentValue(name));
    print(`${value}`, { name, value });
  });
}

/** Prints the largest amount that would be admitted now. */
export function quota(name: string, options: RequestOptions & BoundOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const found = await quorate.quota(name, boundsOf(options));
    print(`${found.remaining}`, { name, ...found });
  });
}

/** Without `limit`, lists all counters, so that a script never misses one. */
export function list(prefix: string, options: ListOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    let [counters, sum] = [0, 0n];
    const range = { prefix, limit: options.limit };
    for await (const counter of options.available ? quorate.listAvailable(range) : quorate.list(range)) {
      const value = shownOf(counter);
      counters += 1;
      sum += value;
      if (!options.sum) print(lineOf(counter.name, value), counter);
    }
    if (options.sum) print(`${sum}`, { sum, counters });
    else if (counters === 0 && process.stderr.isTTY) console.error('No counters found.');
  });
}

function shownOf({ value, available }: { readonly value: bigint; readonly available?: bigint }): bigint {
  return available ?? value;
}

/** Width of the value column. Longer values push their names to the right. */
export const VALUE_WIDTH = 12;

export function lineOf(name: string, value: bigint): string {
  return `${`${value}`.padStart(VALUE_WIDTH)}  ${escapeName(name)}`;
}

/** Runs until the process is interrupted. */
export function watch(name: string, options: ReadOptions): Promise<void> {
  return withClient(options, async (quorate, print) => {
    const states = options.available ? quorate.watchAvailable(name) : quorate.watch(name);
    let last: bigint | undefined;
    for await (const { slot: _slot, ...state } of states) {
      // Committing a hold changes only fields that the text omits.
      if (!options.json && shownOf(state) === last) continue;
      last = shownOf(state);
      const at = new Date();
      const time = process.stdout.isTTY ? `${at.toLocaleTimeString('en-GB')}  ` : '';
      print(`${time}${shownOf(state)}`, { name, ...state, at: at.toISOString() });
    }
  });
}

/** What to do about an error, by its code. */
export const HINTS: Readonly<Record<string, string>> = {
  'token-needed': 'Set QUORATE_TOKEN to a valid token.',
  'tls-required': 'Pass the CA certificate with --tls-ca.',
  'min-required': 'Pass the lowest allowed value with --min, such as --min 0.',
  'plan-unknown': 'Add the plan to the policy file, or assign another with: quorate plan set NAME PLAN',
  'not-configured': `To create a cluster, run: quorate members add ADDRESS…\n${RESTORE_ADVICE}`,
} satisfies Partial<Record<ErrorCode, string>>;

/** How long a failed command waits for /readyz to explain the failure, however short --timeout is. */
const MIN_PROBE_MS = 500;

/** The error codes for which the state of the nodes may be the cause. */
const OUTAGES = ['unavailable', 'not-configured', 'no-response', 'bad-response', 'outcome-unknown'];

/** The client reports only its last attempt, and a read without a majority times out before the node explains why. */
export async function diagnose(
  { node: nodes, timeout, clock = SYSTEM_CLOCK }: RequestOptions,
  code: string,
): Promise<{ report: string; hint: string | undefined }> {
  if (!OUTAGES.includes(code)) return { report: '', hint: HINTS[code] };
  const probeMs = Math.min(NODE_TIMEOUT_MS, Math.max(MIN_PROBE_MS, timeout));
  const probes = await Promise.all(nodes.map((node) => probe(node, clock.timeout(probeMs), clock)));
  const reports = probes.map(({ node, state, reason }) => {
    if (state === 'ready') return '';
    if (nodes.length > 1) return `\n  ${describe([node, reason])}`;
    // A 503 already has its own node's explanation.
    return state === 'unreachable' || code === 'unavailable' ? '' : `; ${node} reports: ${reason}`;
  });
  // One empty node is no reason to suggest a new cluster.
  const isNew =
    probes.every(({ state }) => state === 'unconfigured') ||
    (nodes.length === 1 && code === 'not-configured');
  return { report: reports.join(''), hint: isNew ? HINTS['not-configured'] : undefined };
}

async function failureOf(error: unknown, options: RequestOptions): Promise<CommandFailure> {
  const message = forCommandLine(explain(error).trim());
  if (error instanceof OutOfBounds || error instanceof HoldEnded)
    return new CommandFailure(message, 'refused');
  const source = error instanceof Unknown ? (error.cause ?? error) : error;
  const code = source instanceof QuorateError ? source.code : '';
  const { report, hint } = await diagnose(options, code);
  const text = `${message}${report}${hint === undefined || lacksPolicy(message) ? '' : `\n${hint}`}`;
  return new CommandFailure(
    text,
    error instanceof Unknown || error instanceof Mismatch ? 'unknown' : 'not changed',
  );
}

export type Print = (text: string, content: object) => void;

export async function withClient(
  { node, timeout, json, clock = SYSTEM_CLOCK }: RequestOptions,
  use: (quorate: Quorate, print: Print) => Promise<void>,
): Promise<void> {
  process.stdout.on('error', exitOnOutputError);
  const progress = new ProgressLine(clock);
  const timer = clock.setTimeout(
    () => progress.show(`Waiting for ${node.join(', ')}`),
    SHOW_WAITING_AFTER_MS,
  );
  const clearProgress = () => {
    clock.clear(timer);
    progress.end();
  };
  const nodes = node.map((one) => urlOf(one));
  // A hung node must not use up a short --timeout.
  const attemptTimeout = Math.min(NODE_TIMEOUT_MS, Math.ceil(timeout / nodes.length));
  try {
    await use(
      new Quorate({ fetch: fetchNode, nodes, timeout, attemptTimeout, token }, clock),
      (text, content) => {
        clearProgress();
        // `console.log` would swallow write errors, such as a full disk.
        process.stdout.write(`${json ? JSON.stringify(content, jsonReplacer) : text}\n`);
      },
    );
  } catch (error) {
    throw await failureOf(error, { node, timeout, clock });
  } finally {
    clearProgress();
  }
}

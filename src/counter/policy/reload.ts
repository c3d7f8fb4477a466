/** Loads and reloads the policy file. Only the thread that parses it loads the YAML library. */
import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { type Clock, SYSTEM_CLOCK } from '../../base/clock.ts';
import { LISTED_PER_TURN, MAX_POLICIES_FILE_BYTES } from '../../base/limits.ts';
import type { Log } from '../../base/observe/log.ts';
import { quote } from '../../base/observe/quote.ts';
import { FileReloader, readSmallFile } from '../../base/runtime/file-reloader.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import { billedPeriodsKept } from '../limits/retention.ts';
import { filled } from './patterns.ts';
import { type DefinedPolicy, isNamed, Policies, ruleOf } from './policies.ts';
import { policySpellingsOf } from './prefixes.ts';

/** How often the policy file is checked for changes. */
const POLICIES_RELOAD_INTERVAL_MS = 500;
/** A changed file is used once it has stayed the same for this long. */
const POLICIES_SETTLE_MS = 1_000;
/** How long the thread that parses the file may take. YAML aliases can make a small file expensive. */
const POLICIES_PARSE_TIMEOUT_MS = 60_000;

const WORKER = new URL('./file.worker.ts', import.meta.url);
const ADVICE = 'The previous policies remain in effect. Fix the file, and the node reloads it.';

export interface LoadedPolicies {
  readonly file: string;
  readonly text: string;
  readonly policies: Policies;
}

/** Rejects if the file is missing or invalid, with a message that is meant for the operator. The text of `known` isn't parsed again. */
export async function loadPolicies(file: string, known?: LoadedPolicies | null): Promise<LoadedPolicies> {
  const text = await textOf(file);
  if (text === known?.text) return { ...known, file };
  const parsed = await parseInThread(text, MEMORY.parserMib.start, SYSTEM_CLOCK);
  if (typeof parsed === 'string') throw unusable(file, parsed);
  return { file, text, policies: parsed };
}

function textOf(file: string): Promise<string> {
  return readSmallFile(file, 'policies', MAX_POLICIES_FILE_BYTES);
}

/** A string says what is wrong with the text. */
type Parsed = Policies | string;

function unusable(file: string, reason: string): Error {
  return new Error(`cannot use the policies in ${file}: ${reason}`);
}

/** Rejects only if the text is not at fault, so that another attempt may succeed. */
async function parseInThread(
  text: string,
  heapMib: number,
  clock: Clock,
  ...signals: AbortSignal[]
): Promise<Parsed> {
  // By default, V8 reserves hundreds of megabytes for code, which count toward `ulimit -v`.
  const resourceLimits = {
    codeRangeSizeMb: 16,
    maxYoungGenerationSizeMb: 3,
    maxOldGenerationSizeMb: heapMib,
  };
  // An embedding application's Node.js flags, such as --input-type or --import, could break the worker.
  const worker = new Worker(WORKER, {
    name: 'policy parser',
    workerData: text,
    execArgv: [],
    resourceLimits,
  });
  const timeout = clock.timeout(POLICIES_PARSE_TIMEOUT_MS);
  try {
    const [parsed] = await once(worker, 'message', { signal: AbortSignal.any([timeout, ...signals]) });
    return typeof parsed === 'string' ? parsed : new Policies(parsed);
  } catch (error) {
    if (timeout.aborted) return 'parsing it takes too much time';
    if ((error as NodeJS.ErrnoException).code !== 'ERR_WORKER_OUT_OF_MEMORY') throw error;
    return `parsing it takes more than ${heapMib} MiB of memory; raise the memory limit, or shorten the file`;
  } finally {
    await worker.on('error', () => {}).terminate();
  }
}

/** What an operator must know if counters that were billed by the unit `before`, with the history `kept`, come under `policy`. Null if nothing. */
export function billingWarning(
  before: DefinedPolicy['billingUnit'],
  kept: number,
  policy: DefinedPolicy,
): string | null {
  const { name, billingUnit, history = 0 } = policy;
  if (billingUnit === before) {
    if (before === null || billedPeriodsKept(history, before) >= billedPeriodsKept(kept, before)) return null;
    return `The policy ${name} lowers history from ${kept} to ${history}. Periods that ended longer ago can't be reported, so bill them first.`;
  }
  if (billingUnit === null)
    return `The policy ${name} turns off history. New periods get no lines to bill, and its customers' credits no longer pay for anything.`;
  if (before !== null)
    return `The policy ${name} changes the billing unit from ${before} to ${billingUnit}. That starts a new cycle, and the old lines stay.`;
  return `The policy ${name} turns on history. Usage from before now is on no line, but counts against the allowance.`;
}

/** Like `billingWarning`, if counters of the policy `name` are left without one, or with one in shadow mode. */
export function removalWarning(before: DefinedPolicy['billingUnit'], name: string): string | null {
  if (before === null) return null;
  return `The policy ${name} is no longer enforced for some or all of its counters. Their new usage gets no lines to bill, and their credits no longer pay for anything.`;
}

/** A name that the policy's rule selects, with a value that no more specific rule is likely to spell out. */
export function typicalName({ prefix, pattern }: DefinedPolicy): string {
  return pattern === undefined ? `${prefix}\0` : filled(pattern, () => '\0');
}

export interface PolicyHolder {
  policies: Policies | null;
  isPolicyFileRejected: boolean;
}

/** The node's data directory. */
export interface PolicyDisk {
  /** The counters that exist, or have an assignment, history or credits, in byte order. It yields null for each other record. */
  namesUnder(prefix: string): Iterable<string | null>;
  /** Gets each file that a reload accepts, before it takes effect, and again on every check in case that failed. It must not reject. */
  save(text: string): Promise<void>;
}

export interface BillingLoss {
  /** One of the counters that would go unbilled. */
  readonly counter: string;
  readonly reason: string;
}

/**
 * Why `after` must not replace `before`, or null. Usage that goes on no line can't be billed later, so history must
 * be turned off under the same rule, which no typo in a `prefix` or a `name` does. A rule without counters may go, or a typo
 * that is already in effect couldn't be fixed.
 */
export async function billingLoss(
  before: Policies | null,
  after: Policies | null,
  disk: PolicyDisk,
  signal?: AbortSignal,
): Promise<BillingLoss | null> {
  if (before === null) return null;
  const dropped = new Set(droppedPolicies(before.all, after?.all ?? []));
  const prefixes = [...new Set([...dropped].flatMap(({ prefix }) => policySpellingsOf(prefix)))];
  let read = 0;
  for (const prefix of prefixes) {
    if (prefixes.some((other) => other !== prefix && prefix.startsWith(other))) continue;
    for (const name of disk.namesUnder(prefix)) {
      read += 1;
      if (read % LISTED_PER_TURN === 0) await nextTurn(undefined, { signal });
      if (name === null || after?.match(name)?.billingUnit) continue;
      const old = before.match(name);
      if (old === null || !dropped.has(old)) continue;
      const [field, text] = ruleOf(old);
      const reason =
        `the ${field} ${quote(text)} is no longer enforced, so counters of the policy ${old.name} would go unbilled, ` +
        `such as ${quote(name)}. If that is intended, first load a file that has this ${field} without history`;
      return { counter: name, reason };
    }
  }
  return null;
}

/** The billed policies whose rule `after` lacks, unless a billed prefix is sure to take over all of their counters. */
function droppedPolicies(before: readonly DefinedPolicy[], after: readonly DefinedPolicy[]): DefinedPolicy[] {
  const enforced = after.filter(({ mode }) => mode !== 'shadow');
  const rules = new Set(enforced.map((policy) => ruleOf(policy).join()));
  const rulesByName = new Map(after.map((policy) => [policy.name, ruleOf(policy).join()]));
  return before.filter((old) => {
    if (old.billingUnit === null || old.mode === 'shadow') return false;
    const rule = ruleOf(old).join();
    // A shadow policy with the same rule but another name is a trial, and no sign that billing should end.
    if (rules.has(rule) || rulesByName.get(old.name) === rule) return false;
    const isAbove = ({ prefix }: DefinedPolicy) => old.prefix.startsWith(prefix);
    const overlapping = enforced.filter((policy) => isAbove(policy) || policy.prefix.startsWith(old.prefix));
    const isCovered = overlapping.some((policy) => isAbove(policy) && !isNamed(policy));
    return !isCovered || overlapping.some(({ billingUnit }) => billingUnit === null);
  });
}

function isStored(counter: string, disk: PolicyDisk): boolean {
  const [first] = disk.namesUnder(counter);
  return first === counter;
}

/** Keeps `target.policies` in sync with the file. A file that is invalid or has a `billingLoss` is logged once and changes nothing. */
export class PolicyReloader extends FileReloader<string> {
  readonly #file: string;
  readonly #target: PolicyHolder;
  readonly #log: Log;
  readonly #disk: PolicyDisk;
  readonly #closing = new AbortController();
  #lastRead: string;
  /** Null while the policies of the previous run are in effect. */
  #accepted: string | null = null;
  /** A rejected file is applied again on every check. It is parsed once, and searched for a loss again only if that one is gone. */
  #candidate: { readonly text: string; readonly parsed: Parsed; loss: BillingLoss | null } | null = null;

  /** @param fallback The policies to start with instead, and why. The first reload reports that loss, or searches for one. */
  constructor(
    { file, text, policies }: LoadedPolicies,
    target: PolicyHolder,
    disk: PolicyDisk,
    log: Log,
    clock: Clock,
    fallback?: { readonly policies: Policies; readonly loss: BillingLoss | null },
  ) {
    super(text, clock);
    this.#file = file;
    this.#target = target;
    this.#log = log;
    this.#disk = disk;
    this.#lastRead = text;
    if (fallback === undefined) this.#use(text, policies);
    else {
      target.policies = fallback.policies;
      this.applied = null;
      this.#candidate = { text, parsed: policies, loss: fallback.loss };
    }
  }

  start(): void {
    this.poll(POLICIES_RELOAD_INTERVAL_MS);
  }

  override async reload(): Promise<void> {
    await super.reload();
    if (this.#accepted !== null && !this.#closing.signal.aborted) await this.#disk.save(this.#accepted);
  }

  override close(): void {
    super.close();
    this.#closing.abort();
  }

  /** Waits until the file stops changing, because half of a YAML file is often valid too. */
  protected async read(): Promise<string> {
    for (;;) {
      const text = await textOf(this.#file);
      if (text === this.#lastRead) return text;
      this.#lastRead = text;
      await this.clock.pause(POLICIES_SETTLE_MS, { signal: this.#closing.signal });
    }
  }

  protected async apply(text: string): Promise<void> {
    const { signal } = this.#closing;
    if (this.#candidate?.text !== text) {
      const parsed = await parseInThread(text, MEMORY.parserMib.reload, this.clock, signal);
      this.#candidate = { text, parsed, loss: null };
    }
    signal.throwIfAborted();
    const candidate = this.#candidate;
    const [before, after] = [this.#target.policies, candidate.parsed];
    if (typeof after === 'string') throw unusable(this.#file, after);
    if (candidate.loss === null || !isStored(candidate.loss.counter, this.#disk))
      candidate.loss = await billingLoss(before, after, this.#disk, signal);
    if (candidate.loss !== null) throw unusable(this.#file, candidate.loss.reason);
    await this.#disk.save(text);
    this.#use(text, after);
    const logged = new Set<string>();
    for (const name of [...(before?.all ?? []), ...after.all].map(typicalName)) {
      const [old, policy] = [before?.match(name) ?? null, after.match(name)];
      const unit = old?.billingUnit ?? null;
      const advice = policy
        ? billingWarning(unit, old?.history ?? 0, policy)
        : old && removalWarning(unit, old.name);
      if (advice === null || logged.has(advice)) continue;
      logged.add(advice);
      const fields = { policy: (policy ?? old)?.name, advice };
      if (!policy?.billingUnit) this.#log('warn', 'history turned off', fields);
      else if (unit === policy.billingUnit) this.#log('warn', 'history lowered', fields);
      else if (unit !== null) this.#log('warn', 'billing unit changed', fields);
      else this.#log('warn', 'history turned on', fields);
    }
  }

  protected onFailure(reason: string, isRepeated: boolean): void {
    // Log the recovery even if the file goes back to its previous contents.
    this.applied = null;
    if (this.#closing.signal.aborted) return;
    this.#target.isPolicyFileRejected = true;
    if (!isRepeated) this.#log('error', 'policies not read', { reason, advice: ADVICE });
  }

  #use(text: string, policies: Policies): void {
    const { all, planCount: plans, digest } = policies;
    this.#accepted = text;
    this.#target.policies = policies;
    this.#target.isPolicyFileRejected = false;
    this.#log('info', 'policies read', { file: this.#file, policies: all.length, plans, digest });
  }
}

/**
 * The coordinator of a request that adds to several counters, all or nothing (docs/protocol.md, "Several counters"). If it
 * crashes or times out, recovery.ts finishes the request.
 */
import { admit, fitsNoWindow } from '../counter/bounds.ts';
import { legacyDigest } from '../counter/digest.ts';
import { type Add, int64Add } from '../counter/ops/add.ts';
import type { PlaceHold } from '../counter/ops/hold.ts';
import { isSameValue } from '../counter/value.ts';
import { LATEST_VERSION, V1_1 } from '../counter/version.ts';
import { Attempt, type Send } from './attempt.ts';
import type { AllOrNothing, AllOrNothingResult, Execute, Part, PartResult, Unavailable } from './execute.ts';
import { digestOfParts } from './keys.ts';
import { lacksKey } from './reasons.ts';
import type { NodeService } from './service.ts';

/** What the coordinator's node knows without asking its peers. */
export type LocalView = Pick<NodeService, 'clusterVersion' | 'peek'>;

const NO_VIEW: LocalView = { clusterVersion: LATEST_VERSION, peek: () => null };

/** Always rejected, so it only reads. Unlike a get, it doesn't wait for the nodes beyond a majority. */
const PROBE: Add = { ...int64Add(0n), only: ['new', 'existing'] };

type Done = (result: AllOrNothingResult) => void;

/** Calls `done` exactly once, normally after two rounds of one operation per counter. */
export function allOrNothing(execute: Execute, request: AllOrNothing, done: Done, view = NO_VIEW): void {
  new Coordinator(execute, request, view, done).start();
}

class Coordinator {
  readonly #execute: Execute;
  readonly #request: AllOrNothing;
  readonly #view: LocalView;
  readonly #done: Done;
  readonly #names: readonly string[];
  readonly #digest: string;
  /** False while it is certain that no operation of this coordinator was applied or ever will be. */
  #hasStarted = false;
  #unavailable: Unavailable | null = null;

  constructor(execute: Execute, request: AllOrNothing, view: LocalView, done: Done) {
    this.#execute = execute;
    this.#request = request;
    this.#view = view;
    this.#done = done;
    this.#names = request.parts.map(({ name }) => name);
    this.#digest = digestOfRequest(request);
  }

  start(): void {
    const full = this.#request.isKeyGenerated ? this.#full : [];
    if (full.length === 0) this.#attempt();
    else this.#confirmRejection(full);
  }

  /** Rejects the request without a write if a linearizable read shows that these counters are full. */
  #confirmRejection(names: readonly string[]): void {
    const rejections = new Map<string, PartResult>();
    let waiting = names.length;
    for (const counter of names) {
      this.#execute({ type: 'operations', counter, operations: [PROBE] }, (reply) => {
        const read = reply.type === 'applied' ? reply.replies[0] : undefined;
        if (read?.type === 'applied') {
          const [part, { value }, { vote, time }] = [this.#partOf(counter), read.result, read];
          const result = admit(value, part.amount, part, time, this.#view.clusterVersion);
          if (result.type !== 'admitted' && isSameValue(value, result.value))
            rejections.set(counter, { part, result, vote, time, isReplay: false });
        }
        waiting -= 1;
        if (waiting > 0) return;
        if (rejections.size < names.length) this.#attempt();
        else this.#done({ type: 'none', cause: longestWait(this.#inOrder(rejections)) });
      });
    }
  }

  #attempt(): void {
    const isUpgraded = this.#view.clusterVersion >= V1_1;
    const digest = isUpgraded ? this.#digest : legacyDigest(this.#digest);
    const attempt = new Attempt(this.#send, this.#names, this.#request.key, digest);
    this.#prepare(attempt, () => {
      // The version may have risen since, and the entries may have the identity of this request.
      if (!isUpgraded && attempt.hasOtherDigest && this.#view.clusterVersion >= V1_1) this.#attempt();
      else if (attempt.fallbackDigest === null) this.#finish(attempt);
      else {
        attempt.restart(attempt.fallbackDigest);
        this.#prepare(attempt, () => this.#finish(attempt));
      }
    });
  }

  /** The parts that look full go first. Otherwise a request that is bound to fail would take capacity from others. */
  #prepare(attempt: Attempt<PartResult>, done: () => void): void {
    const first = this.#full;
    const rest = this.#names.filter((name) => !first.includes(name));
    attempt.prepare(first, this.#holdOn, () => {
      const decisions = [...attempt.decisions.values()];
      if (decisions.length < first.length || decisions.some(isDeclined)) done();
      else attempt.prepare(rest, this.#holdOn, done);
    });
  }

  #finish(attempt: Attempt<PartResult>): void {
    const { fate } = attempt;
    const decisions = this.#inOrder(attempt.decisions);
    if (!this.#hasStarted) this.#done(this.#unavailable ?? { type: 'too many keys' });
    else if (fate === 'unknown') this.#done(this.#unfinished(attempt.decisions));
    else if (fate === 'commit' && this.#request.holdTtl !== null) {
      const ended = decisions.find(isRejection);
      this.#done(ended === undefined ? { type: 'all', results: decisions } : { type: 'ended', cause: ended });
    } else {
      attempt.finish((replies) => {
        const results = this.#inOrder(replies);
        if (results.length < this.#names.length) this.#done(this.#unfinished(replies));
        else this.#done(fate === 'commit' ? committed(results) : aborted(decisions, results));
      });
    }
  }

  readonly #send: Send<PartResult> = (counter, operation, done) =>
    this.#execute({ type: 'operations', counter, operations: [operation] }, (reply) => {
      if (reply.type === 'unavailable') this.#unavailable ??= reply;
      else if (!lacksKey(reply)) this.#hasStarted = true;
      const one = reply.type === 'applied' ? reply.replies[0] : undefined;
      if (one?.type !== 'applied') return done(null);
      const { result, vote, time, startedAt, isReplay = false } = one;
      done({ part: this.#partOf(counter), result, vote, time, startedAt, isReplay });
    });

  readonly #holdOn = (name: string): PlaceHold => {
    const { key, holdTtl } = this.#request;
    // Without recovery, an internal hold must outlast every retry, or its capacity could be gone after another has committed.
    const hold = holdOf(this.#partOf(name), holdTtl ?? key.retention, holdTtl === null);
    if (holdTtl !== null || this.#view.clusterVersion < V1_1) return hold;
    return {
      ...hold,
      request: { others: this.#names.filter((other) => other !== name), digest: this.#digest },
    };
  };

  get #full(): string[] {
    return this.#names.filter((name) => this.#looksFull(name));
  }

  #looksFull(name: string): boolean {
    const [part, local] = [this.#partOf(name), this.#view.peek(name)];
    if (local === null) return false;
    return admit(local.value, part.amount, part, local.time, this.#view.clusterVersion).type !== 'admitted';
  }

  #partOf(name: string): Part {
    return this.#request.parts[this.#names.indexOf(name)] as Part;
  }

  #inOrder(replies: ReadonlyMap<string, PartResult>): PartResult[] {
    return this.#names.flatMap((name) => replies.get(name) ?? []);
  }

  #unfinished(replies: ReadonlyMap<string, PartResult>): AllOrNothingResult {
    return {
      type: 'unfinished',
      name: this.#names.find((name) => !replies.has(name)) as string,
      isStuck: false,
    };
  }
}

function holdOf({ amount, min, max, limits, expiry }: Part, ttl: number, isInternal: boolean): PlaceHold {
  return { type: 'hold', amount, ttl, scope: isInternal ? 'internal' : 'part', min, max, limits, expiry };
}

/** Covers only what the client sent. The TTL of an internal hold is left out, because it depends on the node. */
function digestOfRequest({ parts, holdTtl }: AllOrNothing): string {
  const sorted = parts.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  return digestOfParts(
    sorted.map((part) => holdOf(part, holdTtl ?? 0, holdTtl === null)),
    sorted.map(({ name }) => name),
  );
}

function isRejection({ result }: PartResult): boolean {
  return result.type !== 'counted';
}

/** Whether the counter itself rejected its part, as opposed to the part being aborted. */
function isDeclined({ result }: PartResult): boolean {
  return result.hold?.status === 'rejected' && result.type !== 'hold ended';
}

function committed(results: readonly PartResult[]): AllOrNothingResult {
  const stuck = results.find(isRejection);
  return stuck === undefined
    ? { type: 'all', results }
    : { type: 'unfinished', name: stuck.part.name, isStuck: true };
}

/** `aborts` can reveal an earlier use of the key on a counter that the first round didn't reach. */
function aborted(decisions: readonly PartResult[], aborts: readonly PartResult[]): AllOrNothingResult {
  const unreached = aborts.filter(({ part }) => !decisions.some((one) => one.part === part));
  const reused = [...decisions, ...unreached].find(
    ({ result }) => result.type === 'hold mismatch' || result.hold?.status === 'committed',
  );
  if (reused !== undefined) {
    const result = { ...reused.result, type: 'hold mismatch', retryAt: null } as const;
    return { type: 'none', cause: { ...reused, result } };
  }
  const rejections = decisions.filter(({ result }) => result.hold?.status === 'rejected');
  return { type: 'none', cause: longestWait(rejections) };
}

function longestWait(rejections: readonly PartResult[]): PartResult {
  return rejections.reduce((a, b) => (endOfWait(b) > endOfWait(a) ? b : a));
}

/** A bound that never resets has the longest wait. A hold that was only aborted has none. */
function endOfWait({ part, result }: PartResult): number {
  if (result.type === 'counted' || result.type === 'hold ended') return -1;
  return result.retryAt === null || fitsNoWindow(part.amount, part, result.value) ? Infinity : result.retryAt;
}

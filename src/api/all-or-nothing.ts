/**
 * Adds to several counters, all or nothing (docs/protocol.md, "Several counters"). The coordinator decides nothing: each
 * counter stores its own decision under the request's key, and the coordinator acts on what it finds. So it keeps no
 * state, may crash at any point, and any number of coordinators can run the same request concurrently.
 */

import { fitsNoWindow } from '../counter/bounds.ts';
import { legacyDigest } from '../counter/digest.ts';
import type { EntryOperation } from '../counter/operation.ts';
import type { PlaceHold } from '../counter/ops/hold.ts';
import { type ClusterVersion, V1_1 } from '../counter/version.ts';
import type { AllOrNothing, AllOrNothingResult, Execute, Part, PartResult, Result } from './execute.ts';
import { digestOfParts, withKey } from './keys.ts';
import { lacksKey } from './reasons.ts';

const ABORT = { type: 'void-hold', isAbort: true } as const;
const COMMIT = { type: 'commit-hold', amount: null, force: false } as const;

/**
 * Calls `done` exactly once, normally after two rounds of one operation per counter.
 *
 * @param version Returns the current cluster version.
 */
export function allOrNothing(
  execute: Execute,
  version: () => ClusterVersion,
  request: AllOrNothing,
  done: (result: AllOrNothingResult) => void,
): void {
  const { parts, key, holdTtl } = request;
  const pair = digestOfRequest(request);
  const legacy = legacyDigest(pair);
  // An internal hold must outlast every retry, or its capacity could be gone after another counter has committed.
  const place = (part: Part) => holdOf(part, holdTtl ?? key.retention, holdTtl === null);

  // All coordinators must compare digests the same way, or one could commit a hold that another aborts. They use the
  // identity if every entry has it, and else the legacy hash. So a mismatch is final only once both have failed, in that order.
  const attempt = (digest: string, hasTriedPair: boolean): void =>
    executeEach(execute, request, digest, place, (replies) => {
      const mismatch = resultsIn(parts, replies).some(isMismatch);
      if (mismatch && digest === pair) return attempt(legacy, true);
      if (mismatch && !hasTriedPair && version() >= V1_1) return attempt(pair, true);
      const failure = hasTriedPair ? null : notStarted(replies);
      if (failure === null) finish(execute, request, digest, resultsIn(parts, replies), done);
      else done(failure);
    });
  attempt(version() >= V1_1 ? pair : legacy, false);
}

/** Acts on the `decisions` that the counters have stored. */
function finish(
  execute: Execute,
  request: AllOrNothing,
  digest: string,
  decisions: readonly PartResult[],
  done: (result: AllOrNothingResult) => void,
): void {
  const { parts, holdTtl } = request;

  /** Continues with `next` only if every counter replied. */
  const round = (operation: EntryOperation, next: (results: PartResult[]) => AllOrNothingResult) =>
    executeEach(
      execute,
      request,
      digest,
      () => operation,
      (replies) => {
        const results = resultsIn(parts, replies);
        done(results.length < parts.length ? unanswered(parts, results) : next(results));
      },
    );

  const cause = causeOfRejection(decisions);
  if (cause !== undefined) round(ABORT, () => ({ type: 'none', cause }));
  // A missing reply is never a reason to abort: another coordinator may have seen all holds, and be committing them.
  else if (decisions.length < parts.length) done(unanswered(parts, decisions));
  else if (holdTtl !== null) {
    const ended = decisions.find(isRejection);
    done(ended === undefined ? { type: 'all', results: decisions } : { type: 'ended', cause: ended });
  } else {
    round(COMMIT, (results) => {
      const stuck = results.find(isRejection);
      return stuck === undefined
        ? { type: 'all', results }
        : { type: 'unfinished', name: stuck.part.name, isStuck: true };
    });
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

type Reply = Result<'operations'>;

/** Runs one operation on each counter concurrently, and passes the replies in the order of `parts`. */
function executeEach(
  execute: Execute,
  { parts, key }: AllOrNothing,
  digest: string,
  operationFor: (part: Part) => EntryOperation,
  done: (replies: readonly Reply[]) => void,
): void {
  const replies = new Array<Reply>(parts.length);
  let waiting = parts.length;
  parts.forEach((part, at) => {
    const operations = [withKey(operationFor(part), key, digest)];
    execute({ type: 'operations', counter: part.name, operations }, (reply) => {
      replies[at] = reply;
      waiting -= 1;
      if (waiting === 0) done(replies);
    });
  });
}

/** Leaves out the counters whose operation was not applied, or may not have been. */
function resultsIn(parts: readonly Part[], replies: readonly Reply[]): PartResult[] {
  const results: PartResult[] = [];
  replies.forEach((reply, at) => {
    const one = reply.type === 'applied' ? reply.replies[0] : undefined;
    if (one?.type !== 'applied') return;
    const { result, vote, time, isReplay = false } = one;
    results.push({ part: parts[at] as Part, result, vote, time, isReplay });
  });
  return results;
}

function isRejection({ result }: PartResult): boolean {
  return result.type !== 'counted';
}

function isMismatch({ result }: PartResult): boolean {
  return result.type === 'hold mismatch';
}

/** The decision to report if any of them dooms the request. */
function causeOfRejection(decisions: readonly PartResult[]): PartResult | undefined {
  const mismatch = decisions.find(isMismatch);
  if (mismatch !== undefined) return mismatch;
  let cause: PartResult | undefined;
  for (const one of decisions)
    if (one.result.hold?.status === 'rejected' && (cause === undefined || endOfWait(one) > endOfWait(cause)))
      cause = one;
  return cause;
}

/** A bound that never resets has the longest wait. A hold that was only aborted because of another counter has none. */
function endOfWait({ part, result }: PartResult): number {
  if (result.type === 'counted' || result.type === 'hold ended') return -1;
  return result.retryAt === null || fitsNoWindow(part.amount, part, result.value) ? Infinity : result.retryAt;
}

function unanswered(parts: readonly Part[], results: readonly PartResult[]): AllOrNothingResult {
  const { name } = parts.find((part, at) => results[at]?.part !== part) as Part;
  return { type: 'unfinished', name, isStuck: false };
}

/** The result if it is certain that no counter has applied its operation or ever will, or else null. */
function notStarted(replies: readonly Reply[]): AllOrNothingResult | null {
  if (!replies.every((reply) => reply.type === 'unavailable' || lacksKey(reply))) return null;
  return replies.find((reply) => reply.type === 'unavailable') ?? { type: 'too many keys' };
}

/**
 * The policy file across restarts. A node keeps a copy of the last one that it accepted, so that a start can reject the same
 * mistakes as a reload. The copy is only a safeguard: a node runs without it.
 */

import { existsSync } from 'node:fs';
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { type NodeStore, openVote } from '../../consensus/index.ts';
import { isProtected } from '../../counter/limits/guard.ts';
import { stateIn } from '../../counter/machine.ts';
import { billingLoss, loadPolicies, type PolicyHolder, PolicyReloader } from '../../counter/policy/reload.ts';
import { withoutSealedPeriods } from '../../counter/state/sealed.ts';
import { statesUnder } from '../../service/backup/export.ts';

/** How long a starting node searches for counters that its file would leave unbilled, before it does so in the background. */
export const POLICIES_START_SEARCH_MS = 250;

const CHECKING_ADVICE =
  'The file drops the rule of a policy with history. The previous policies remain in effect until its counters have been checked.';
const UNSAVED_ADVICE =
  'The policies are in effect, and the node keeps trying to save them. Until then, a start can compare its file only with those of the other nodes. Check the disk.';
const UNREAD_ADVICE =
  'The node can compare its policy file only with those of the other nodes. If it has none, check that the file still bills your customers.';

/** Parses both files, which needs the memory that the store takes later. Returns the function that puts one of them in effect. */
export async function readPolicies(file: string | undefined, directory: string, log: Log, clock: Clock) {
  const copy = join(directory, 'last-policies.yaml');
  const given = file === undefined ? null : await loadPolicies(file);
  const last = await loadPolicies(copy, given).catch((error: unknown) => {
    if (existsSync(copy))
      log('warn', 'previous policies not read', { reason: explain(error), advice: UNREAD_ADVICE });
    return null;
  });
  const save = saverOf(copy, log);
  /** @param mayFallBack Whether to start with the copy's policies unless the file is accepted at once, instead of waiting or failing. */
  return async (target: PolicyHolder, store: Pick<NodeStore, 'snapshot'>, mayFallBack: boolean) => {
    const disk = { namesUnder: storedNames.bind(null, store), save };
    const deadline = mayFallBack && given !== null ? clock.timeout(POLICIES_START_SEARCH_MS) : undefined;
    // A string says why the search didn't finish.
    const loss = await billingLoss(last?.policies ?? null, given?.policies ?? null, disk, deadline).catch(
      explain,
    );
    if (last === null || loss === null) {
      await save(given?.text ?? null);
      return given && new PolicyReloader(given, target, disk, log, clock);
    }
    const reason = `${typeof loss === 'string' ? loss : loss.reason}, or delete ${copy} and start the node again`;
    if (given === null) throw new Error(`cannot start without a policy file: ${reason}`);
    if (!mayFallBack) throw new Error(`cannot use the policies in ${file}: ${reason}`);
    const { policies } = last;
    if (typeof loss === 'string') {
      log('info', 'checking policies', { file, advice: CHECKING_ADVICE });
      return new PolicyReloader(given, target, disk, log, clock, { policies, loss: null });
    }
    const reloader = new PolicyReloader(given, target, disk, log, clock, {
      policies,
      loss: { ...loss, reason },
    });
    await reloader.reload();
    return reloader;
  };
}

/** Reads the store, because a node can list its counters only while it is a member and serves clients. */
export function* storedNames(store: Pick<NodeStore, 'snapshot'>, prefix: string): Generator<string | null> {
  const snapshot = store.snapshot();
  // The store learns that a vote was chosen only with a later write.
  const states = statesUnder(snapshot, prefix, (_, one) =>
    withoutSealedPeriods(stateIn(openVote(one, snapshot.shared.commitPoint) ?? one.chosen)),
  );
  try {
    for (const [name, state] of states) yield state.exists || isProtected(state) ? name : null;
  } finally {
    snapshot.close();
  }
}

/** See `PolicyDisk.save`. Null deletes the copy. So does a failure, because an outdated copy could bring back policies that were retired. */
function saverOf(copy: string, log: Log) {
  let last: { readonly text: string | null; readonly isSaved: boolean } | undefined;
  return async (text: string | null): Promise<void> => {
    if (last?.text === text && last.isSaved) return;
    try {
      await replace(copy, text);
      last = { text, isSaved: true };
    } catch (error) {
      await Promise.allSettled([rm(copy), rm(`${copy}.new`)]);
      if (last?.text !== text)
        log('warn', 'policies not saved', { reason: explain(error), advice: UNSAVED_ADVICE });
      last = { text, isSaved: false };
    }
  };
}

async function replace(file: string, text: string | null): Promise<void> {
  if (text === null) return rm(file, { force: true });
  if (text === (await readFile(file, 'utf8').catch(() => null))) return;
  await writeFile(`${file}.new`, text, { flush: true, mode: 0o600 });
  await rename(`${file}.new`, file);
}

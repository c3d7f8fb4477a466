/** Durability rules: a node's writes to its store, and the records that it loads. */
import { compareNumbers } from '../../../src/counter/state.ts';
import { type Ballot, compareBallots, compareVotes, epochOf } from '../../../src/paxos/ballot.ts';
import { ballotText, type CounterEvent, idText, numberText } from '../../../src/trace/events.ts';
import { ballotOrNone, type Part, partOf, type Voted, votedOrNone } from '../names.ts';
import type { CounterSpec, Disk, Site } from '../state.ts';
import { demand, RuleViolation } from '../violation.ts';
import type { Rules } from './rule.ts';

type Written = Extract<CounterEvent, { readonly event: 'writing' }>;

export const diskRules: Rules<'loaded' | 'writing' | 'flushed'> = {
  loaded(spec, site, line) {
    const read = diskOf(site.disk, line);
    const isAsFlushed = wordsOf(read) === wordsOf(site.disk);
    const isAsWritten = site.maybe !== null && wordsOf(read) === wordsOf(site.maybe);
    demand(isAsFlushed || isAsWritten, 'the loaded state matches the flushed state', () => {
      const maybe = site.maybe === null ? '' : `, or possibly ${wordsOf(site.maybe)}`;
      return `expected ${wordsOf(site.disk)}${maybe}; loaded ${wordsOf(read)}`;
    });
    become(spec, site, read);
    site.maybe = null;
    // The proposer's and learner's in-memory state is gone.
    site.leading = null;
    site.chosen = read.chosen;
    // No other node saw a ballot that the local acceptor had not durably promised.
    if (compareBallots(site.prepared, read.promise) > 0) site.prepared = site.ownPromise;
  },

  writing(spec, site, line) {
    const { disk } = site;
    demand(site.pending === null, 'one flush at a time', () => 'the previous flush has not completed');
    const next = diskOf(disk, line);
    const { promise, vote, chosen } = next;
    demand(
      compareBallots(promise, disk.promise) >= 0,
      'a promise is kept',
      () => `${line.promise} is below the durable promise ${disk.promise && ballotText(disk.promise)}`,
    );
    if (promise !== null) isPrepared(spec, promise);
    const epoch = promise === null ? 1 : epochOf(promise);
    isTransferred(spec, vote, epoch);
    const order = compareVotes(vote, disk.vote);
    demand(order >= 0, 'a vote is replaced only by a higher one', () => `${disk.vote?.name} is durable`);
    if (vote !== null && order > 0) {
      spec.proposal(vote);
      demand(
        epochOf(vote.ballot) < epoch || compareBallots(vote.ballot, disk.promise) >= 0,
        'no vote below a promise',
        () => `${vote.name} is below the durable promise ${disk.promise && ballotText(disk.promise)}`,
      );
      demand(
        compareBallots(vote.ballot, promise) <= 0,
        'a vote implies a promise for its ballot',
        () => `${vote.name} is above the promise ${line.promise}`,
      );
    } else if (vote !== null && vote.digest !== disk.vote?.digest) spec.proposal(vote);
    demand(
      compareVotes(chosen, disk.chosen) >= 0,
      'a chosen vote never decreases',
      () => `${disk.chosen?.name} is durable`,
    );
    if (chosen !== null) spec.chosenProposal(chosen);
    if (disk.sealed !== null) keeps(spec, site, next, disk.sealed);
    if (disk.open !== null) keeps(spec, site, next, leastOf(site, disk.open));
    site.pending = next;
    // The chosen vote arrived in a state transfer page.
    if (spec.epochs.viewOf(line.node).epoch > 1 && compareVotes(chosen, site.chosen) > 0)
      site.chosen = chosen;
  },

  flushed(spec, site) {
    const { pending } = site;
    demand(pending !== null, 'a flush follows a write', () => 'nothing was handed to the store');
    site.pending = null;
    become(spec, site, pending);
  },
};

function become(spec: CounterSpec, site: Site, disk: Disk): void {
  site.disk = disk;
  if (disk.promise?.node === site.node) site.ownPromise = disk.promise;
  // A vote from an earlier epoch was transferred, which does not count as accepting it.
  const { promise, vote } = disk;
  if (vote !== null && promise !== null && epochOf(vote.ballot) === epochOf(promise))
    spec.hold(site.node, vote);
}

/** No node proposes in an epoch's first ballot. Promising it marks the counter as transferred. */
export function isStart(ballot: Ballot): boolean {
  return ballot.node === '';
}

/** Checks that a node participates only with a vote at least as high as any chosen in an earlier epoch. */
export function isTransferred(spec: CounterSpec, vote: Voted | null, epoch: number): void {
  const before = spec.chosenBefore(epoch);
  demand(
    compareVotes(vote, before) >= 0,
    'votes chosen in earlier epochs are transferred',
    () => `${before && idText(before)} was chosen, it has ${vote?.name ?? 'none'}`,
  );
}

/** Checks that the ballot's owner has prepared it, or a higher one. */
export function isPrepared(spec: CounterSpec, ballot: NonNullable<Disk['promise']>): void {
  if (isStart(ballot)) return;
  const { prepared } = spec.site(ballot.node);
  demand(
    compareBallots(prepared, ballot) >= 0,
    'the ballot was prepared',
    () => `${ballot.node} never prepared ${ballotText(ballot)}`,
  );
}

/** An open batch may lose rejected increments, but none that was acknowledged with 202. */
function leastOf({ recorded, recordedAmount }: Site, { number }: Part): Part {
  const isRecorded = recorded !== null && compareNumbers(recorded, number) === 0;
  return { number, amount: isRecorded ? recordedAmount : 0n };
}

/** Checks that a pending increment stays on disk until a chosen state includes it. */
function keeps(spec: CounterSpec, { node }: Site, { sealed, open }: Disk, record: Part): void {
  const kept = [sealed, open].find((one) => one !== null && compareNumbers(one.number, record.number) === 0);
  if (kept != null && kept.amount >= record.amount) return;
  if (spec.isCounted(node, record.number)) return;
  throw new RuleViolation(
    'pending increments stay until they are counted',
    `${numberText(record.number)} is not counted`,
  );
}

function diskOf(disk: Disk, written: Omit<Written, 'event'>): Disk {
  const { promise, vote, chosen, sealed, open } = written;
  return {
    promise: promise === undefined ? disk.promise : ballotOrNone(promise),
    vote: vote === undefined ? disk.vote : votedOrNone(vote),
    chosen: chosen === undefined ? disk.chosen : votedOrNone(chosen),
    sealed: sealed === undefined ? disk.sealed : sealed === null ? null : partOf(sealed),
    open: open === undefined ? disk.open : open === null ? null : partOf(open),
  };
}

export function wordsOf({ promise, vote, chosen, sealed, open }: Disk): string {
  const part = (one: Part | null) => (one === null ? 'none' : `${numberText(one.number)}+${one.amount}`);
  return [
    `promise ${promise === null ? 'none' : ballotText(promise)}`,
    `vote ${vote === null ? 'none' : `${vote.name}#${vote.digest}`}`,
    `chosen ${chosen === null ? 'none' : `${chosen.name}#${chosen.digest}`}`,
    `sealed ${part(sealed)}`,
    `open ${part(open)}`,
  ].join(', ');
}

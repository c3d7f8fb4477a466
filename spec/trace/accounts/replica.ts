/** Checks that a node's reports of its ballots and votes are consistent with its earlier events. */
import { compareBallots, compareVotes } from '../../../src/paxos/ballot.ts';
import { ballotText, numberText } from '../../../src/trace/events.ts';
import {
  amountOf,
  ballotOf,
  ballotOrNone,
  numberOf,
  sentOf,
  type Voted,
  votedOf,
  votedOrNone,
} from '../names.ts';
import { isStart } from '../rules/disk.ts';
import type { CounterSpec, Site } from '../state.ts';
import { type Accounts, agree } from './account.ts';
import { isAsked } from './reader.ts';

export const replicaAccounts: Accounts = {
  loaded(_spec, { account, disk }) {
    account.durable = disk.chosen;
    account.minChosen = disk.chosen;
    account.accepting = null;
  },

  writing(_spec, site, line) {
    if (line.chosen === undefined) return;
    agree(
      compareVotes(votedOrNone(line.chosen), site.chosen) === 0,
      'a node writes the chosen vote that it has learned',
      () => `expected ${site.chosen?.name ?? 'none'}`,
    );
  },

  /**
   * A message waits for at most one flush, so later messages must reflect the previous flush's chosen vote.
   */
  flushed(_spec, { account, disk }) {
    if (compareVotes(account.durable, account.minChosen) > 0) account.minChosen = account.durable;
    account.durable = disk.chosen;
  },

  prepare(_spec, { account }, line) {
    account.prepared.add(ballotOf(line.ballot), null);
    account.accepting = null;
  },

  promise(spec, site, line) {
    wasPrepared(spec, line.ballot);
    checkReportedChosen(site, votedOrNone(line.chosen));
  },

  nack(spec, site, line) {
    const [ballot, promised] = [ballotOf(line.ballot), ballotOf(line.promised)];
    agree(line.to === ballot.node, 'a nack goes to its proposer', () => `it went to ${line.to}`);
    wasPrepared(spec, line.ballot);
    wasPrepared(spec, line.promised);
    const { promise } = site.pending ?? site.disk;
    agree(
      compareBallots(promised, promise) >= 0,
      'a nack names the promise',
      () => `expected ${promise === null ? 'none' : ballotText(promise)}`,
    );
  },

  accept(_spec, { account }, line) {
    const { accepting } = account;
    agree(
      accepting === null,
      'only one accept is in flight',
      () => `${accepting} was never reported as chosen`,
    );
    account.accepting = votedOf(line.vote).name;
    for (const text of line.batches) {
      const { origin, number } = sentOf(text);
      agree(
        number === null || origin === line.node || account.received?.get(origin)?.has(number) === true,
        'a batch was sent to its proposer',
        () => `no node sent ${text} to ${line.node}`,
      );
    }
  },

  chosen(_spec, { account }, line) {
    checkInFlight(account.accepting, votedOf(line.vote));
    account.chosen = account.accepting;
    account.accepting = null;
  },

  piggybackedReply(spec, site, line) {
    const vote = votedOf(line.vote);
    // The sender either knows a chosen vote that answers the read, or leads the ballot.
    if (compareVotes(vote, site.chosen) !== 0) {
      checkInFlight(site.account.accepting, vote);
      isAccepted(spec, vote);
    }
    isAsked(spec, line);
  },

  counted(spec, { leading, account }, line) {
    spec.site(line.to).account.counted.add(numberOf(line.batch), null);
    agree(
      leading !== null,
      'only a leader reports a commit',
      () => 'it has not prepared a ballot since it started',
    );
    const { latest } = leading;
    // A proposer with nothing to add to its base answers without an accept, and so without an `elected` event.
    if (!leading.isElected || latest === null) return;
    agree(
      line.slot === latest.slot,
      'the reported slot matches the last accept or the base',
      () => `expected ${latest.slot}`,
    );
    if (account.accepting === latest.name) isAccepted(spec, latest);
    const state = spec.proposal(latest)?.state ?? null;
    const counted = state?.origins.get(line.to);
    agree(
      state === null ||
        (counted !== undefined &&
          numberText(counted.number) === line.batch &&
          counted.total === amountOf(line.total)),
      'a reported commit matches the state',
      () =>
        `expected ${counted === undefined ? 'nothing' : `${numberText(counted.number)}, ${counted.total}`}`,
    );
  },

  /**
   * A node sends `learn` in reply to a fetch. A proposer also sends it to nodes outside the quorum, possibly
   * before it has learned the vote itself or after it has learned a higher one.
   */
  learn(_spec, site, line) {
    const vote = votedOf(line.vote);
    agree(
      compareVotes(vote, site.chosen) === 0 || vote.name === site.account.chosen,
      'a node sends a chosen vote that it knows',
      () => `expected ${site.chosen?.name ?? 'none'}`,
    );
    agree(line.to !== line.node, 'learn is sent to another node', () => `it is ${line.to}`);
  },

  /** A read reply is sent immediately, so it must match the current durable register and chosen vote. */
  'read answered'(spec, { disk, chosen }, line) {
    if (line.promised !== null) wasPrepared(spec, line.promised);
    agree(
      compareBallots(ballotOrNone(line.promised), disk.promise) === 0,
      'the reported promise is the durable one',
      () => `expected ${disk.promise === null ? 'none' : ballotText(disk.promise)}`,
    );
    agree(
      compareVotes(votedOrNone(line.vote), disk.vote) === 0,
      'the reported vote is the durable one',
      () => `expected ${disk.vote?.name ?? 'none'}`,
    );
    agree(
      compareVotes(votedOrNone(line.chosen), chosen) === 0,
      'the reported chosen vote is the current one',
      () => `expected ${chosen?.name ?? 'none'}`,
    );
  },
};

/** Checks that exactly this ballot was prepared, not just a higher one. */
function wasPrepared(spec: CounterSpec, text: string): void {
  const ballot = ballotOf(text);
  if (isStart(ballot)) return;
  const { prepared } = spec.site(ballot.node).account;
  agree(
    prepared.has(ballot),
    'that exact ballot was prepared',
    () => `${ballot.node} never prepared ${text}`,
  );
}

function checkInFlight(accepting: string | null, { name }: Voted): void {
  agree(
    accepting === name,
    'the accept is in flight',
    () => `the accept in flight is ${accepting ?? 'none'}`,
  );
}

/** Checks that a majority has sent `accepted` to the proposer. */
function isAccepted(spec: CounterSpec, vote: Voted): void {
  const accepted = spec.proposal(vote)?.accepted;
  agree(
    accepted === undefined || accepted.size >= spec.epochs.majorityOf(vote),
    'a majority has sent accepted',
    () => `${vote.name} was accepted by ${[...(accepted ?? [])].join(', ') || 'no node'}`,
  );
}

/** Checks a reported chosen vote, which may be slightly stale if the message waited for a flush. */
function checkReportedChosen({ account, chosen: own }: Site, chosen: Voted | null): void {
  agree(
    compareVotes(chosen, own) <= 0,
    'the reported chosen vote has been learned',
    () => `expected ${own?.name ?? 'none'}`,
  );
  const { minChosen } = account;
  agree(
    compareVotes(chosen, minChosen) >= 0,
    'the reported chosen vote is not stale',
    () => `it had ${minChosen?.name}`,
  );
  account.minChosen = chosen;
}

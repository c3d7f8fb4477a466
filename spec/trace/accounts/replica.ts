/** Ballots, votes and chosen votes: a node's reports of its own, and the answers to its ballots. */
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
    account.told = disk.chosen;
    account.accepting = null;
  },

  writing(_spec, site, line) {
    if (line.chosen === undefined) return;
    agree(
      compareVotes(votedOrNone(line.chosen), site.chosen) === 0,
      'the chosen vote that is written is its own',
      () => `that is ${site.chosen?.name ?? 'none'}`,
    );
  },

  /** A message waits for this flush at the most. So later messages know the chosen vote of the flush before. */
  flushed(_spec, { account, disk }) {
    if (compareVotes(account.durable, account.told) > 0) account.told = account.durable;
    account.durable = disk.chosen;
  },

  prepare(_spec, { account }, line) {
    account.prepared.add(ballotOf(line.ballot), null);
    account.accepting = null;
  },

  promise(spec, site, line) {
    wasPrepared(spec, line.ballot);
    tellsChosen(site, votedOrNone(line.chosen));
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
      () => `that is ${promise === null ? 'none' : ballotText(promise)}`,
    );
  },

  accept(_spec, { account }, line) {
    const { accepting } = account;
    agree(
      accepting === null,
      'one accept is under way',
      () => `no node was told that ${accepting} is chosen`,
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
    isUnderWay(account.accepting, votedOf(line.vote));
    account.chosen = account.accepting;
    account.accepting = null;
  },

  piggybackedReply(spec, site, line) {
    const vote = votedOf(line.vote);
    // The sender knows a chosen vote that answers the read, or it leads the ballot.
    if (compareVotes(vote, site.chosen) !== 0) {
      isUnderWay(site.account.accepting, vote);
      isAccepted(spec, vote);
    }
    isAsked(spec, line);
  },

  counted(spec, { leading, account }, line) {
    spec.site(line.to).account.counted.add(numberOf(line.batch), null);
    agree(leading !== null, 'a leader tells what is counted', () => 'it has prepared no ballot in this life');
    const { latest } = leading;
    // A proposer with nothing to add to its base answers without an accept, and so without an `elected` event.
    if (!leading.isElected || latest === null) return;
    agree(
      line.slot === latest.slot,
      'the slot is that of its last accept, or of its base',
      () => `that is ${latest.slot}`,
    );
    if (account.accepting === latest.name) isAccepted(spec, latest);
    const state = spec.proposal(latest)?.state ?? null;
    const counted = state?.origins.get(line.to);
    agree(
      state === null ||
        (counted !== undefined &&
          numberText(counted.number) === line.batch &&
          counted.total === amountOf(line.total)),
      'what it tells to be counted is so in that state',
      () =>
        `that is ${counted === undefined ? 'nothing' : `${numberText(counted.number)}, ${counted.total}`}`,
    );
  },

  /**
   * A node sends it to a node that asks for it. A proposer also sends it to nodes that were not asked for a vote:
   * before it has learned the vote itself, or when it knows a higher chosen vote already.
   */
  learn(_spec, site, line) {
    const vote = votedOf(line.vote);
    agree(
      compareVotes(vote, site.chosen) === 0 || vote.name === site.account.chosen,
      'the chosen it tells is its own',
      () => `that is ${site.chosen?.name ?? 'none'}`,
    );
    agree(line.to !== line.node, 'the node that asked is another one', () => `it is ${line.to}`);
  },

  /** The answer waits for nothing. So it has the durable register and the chosen vote of this very moment. */
  'read answered'(spec, { disk, chosen }, line) {
    if (line.promised !== null) wasPrepared(spec, line.promised);
    agree(
      compareBallots(ballotOrNone(line.promised), disk.promise) === 0,
      'the promise it reports is the durable one',
      () => `that is ${disk.promise === null ? 'none' : ballotText(disk.promise)}`,
    );
    agree(
      compareVotes(votedOrNone(line.vote), disk.vote) === 0,
      'the vote it reports is the durable one',
      () => `that is ${disk.vote?.name ?? 'none'}`,
    );
    agree(
      compareVotes(votedOrNone(line.chosen), chosen) === 0,
      'the chosen it reports is the one it knows',
      () => `that is ${chosen?.name ?? 'none'}`,
    );
  },
};

/** Exactly that ballot, not only a higher one. */
function wasPrepared(spec: CounterSpec, text: string): void {
  const ballot = ballotOf(text);
  if (isStart(ballot)) return;
  const { prepared } = spec.site(ballot.node).account;
  agree(prepared.has(ballot), 'that very ballot was prepared', () => `${ballot.node} never prepared ${text}`);
}

function isUnderWay(accepting: string | null, { name }: Voted): void {
  agree(accepting === name, 'the accept is under way', () => `under way is ${accepting ?? 'none'}`);
}

/** A majority has told the proposer that it accepted the vote. */
function isAccepted(spec: CounterSpec, vote: Voted): void {
  const accepted = spec.proposal(vote)?.accepted;
  agree(
    accepted === undefined || accepted.size >= spec.epochs.majorityOf(vote),
    'a majority has said that it accepted',
    () => `${vote.name} was accepted by ${[...(accepted ?? [])].join(', ') || 'no node'}`,
  );
}

/** The chosen vote that it had when the message was made, which may have waited for a flush. */
function tellsChosen({ account, chosen: own }: Site, chosen: Voted | null): void {
  agree(
    compareVotes(chosen, own) <= 0,
    'the chosen it reports is its own',
    () => `that is ${own?.name ?? 'none'}`,
  );
  const { told } = account;
  agree(compareVotes(chosen, told) >= 0, 'the chosen it reports is its last', () => `it had ${told?.name}`);
  account.told = chosen;
}

/** Batches at their origin: each increment is answered once, and the durable records match the 202s. */
import { type BatchNumber, compareNumbers, counts, zero } from '../../../src/counter/state.ts';
import type { NodeId } from '../../../src/paxos/ballot.ts';
import { numberText } from '../../../src/trace/events.ts';
import { numberOf, type Part, partOf } from '../names.ts';
import { type CounterSpec, type Disk, isForgotten, type Site } from '../state.ts';
import { type Account, type Accounts, agree, Recent } from './account.ts';

/** A response that waits for a flush is sent after the current flush or the next one. */
const FLUSHES = 2;
/** How many batches to remember per origin. */
const RECEIVED = 8;

export const originAccounts: Accounts = {
  loaded(_spec, { account }) {
    account.unanswered = [];
  },

  sealed(_spec, site, line) {
    const { account } = site;
    const batch = { ...partOf(line.batch), run: line.incarnation };
    const record = recordOf(site.disk, batch.number);
    agree(
      record === null || record.amount === batch.amount,
      'a sealed batch matches its record',
      () => `the record has ${record?.amount}`,
    );
    const answered = account.answered.find(batch.number)?.sum ?? 0n;
    agree(answered <= batch.amount, 'responses do not exceed the batch', () => `${answered} is answered`);
    const before = account.sealed;
    if (before !== null && compareNumbers(batch.number, before.number) <= 0) return;
    account.sealed = batch;
    // The clients of recorded batches may have disconnected.
    if (before?.run !== line.incarnation || before.number.incarnation !== line.incarnation) return;
    account.unanswered.push({ ...before, flushes: 0 });
    checkAllAnswered(account);
  },

  writing(_spec, site, line) {
    checkAllAnswered(site.account);
    if (line.sealed === undefined || site.pending === null) return;
    const { sealed, open } = site.pending;
    for (const record of [sealed, open]) if (record !== null) isOpen(site, record, line.incarnation);
    agree(
      sealed === null || open === null || compareNumbers(sealed.number, open.number) < 0,
      'batches are sealed in order',
      () => `${line.sealed} is not before ${line.open}`,
    );
  },

  flushed(_spec, { account }) {
    for (const one of account.unanswered) one.flushes += 1;
  },

  submit(spec, _site, line) {
    isReceived(spec, line, partOf(line.batch).number);
  },

  'operations submitted'(spec, _site, line) {
    isReceived(spec, line, numberOf(line.batch));
  },

  answered(spec, site, line) {
    if (line.batch === null) return;
    const { number, amount } = partOf(line.batch);
    const { account, disk } = site;
    const last = account.sealed;
    const isLast = last !== null && compareNumbers(number, last.number) === 0;
    const record = recordOf(disk, number);
    if (line.status !== 202) {
      agree(
        isLast && last.run === line.incarnation,
        'a response belongs to the batch in flight',
        () => `expected ${last === null ? 'none' : numberText(last.number)}`,
      );
    } else {
      const isOpen = last === null || compareNumbers(number, last.number) > 0;
      agree(
        isOpen ? number.incarnation === line.incarnation || record !== null : isSealed(site, number),
        'a response belongs to a batch',
        () => `unknown batch ${numberText(number)}`,
      );
    }
    if (line.status === 200) checkCommitLearned(spec, site, number, line.slot ?? 0);
    if (account.answered.isForgotten(number)) return;
    const answered = account.answered.find(number) ?? { sum: 0n };
    answered.sum += amount;
    account.answered.add(number, answered);
    agree(
      line.status !== 202 || record === null || answered.sum <= record.amount,
      'a record covers every acknowledged increment',
      () => `${answered.sum} was acknowledged, but the record has ${record?.amount}`,
    );
  },

  'read answered'(spec, site, line) {
    if (line.watermark === null) return;
    const number = numberOf(line.watermark);
    agree(
      recordOf(site.disk, number) !== null || spec.isCounted(site.node, number),
      'a watermark refers to a recorded batch',
      () => `${line.watermark} is not recorded`,
    );
  },
};

function isReceived(
  spec: CounterSpec,
  { node, to, origin }: { readonly node: NodeId; readonly to: NodeId; readonly origin: NodeId },
  number: BatchNumber,
): void {
  agree(to !== node, 'a batch is forwarded to another node', () => `it went to ${to}`);
  const { account } = spec.site(to);
  account.received ??= new Map();
  const ofOne = account.received.get(origin) ?? new Recent(compareNumbers, RECEIVED);
  account.received.set(origin, ofOne);
  ofOne.add(number, null);
}

function recordOf({ sealed, open }: Disk, number: BatchNumber): Part | null {
  return [sealed, open].find((one) => one !== null && compareNumbers(one.number, number) === 0) ?? null;
}

function isSealed(site: Site, number: BatchNumber): boolean {
  return isForgotten(site, number) || site.seals.some((one) => compareNumbers(one.number, number) === 0);
}

/** Checks that the origin learned of the commit, from the proposer or from a chosen vote. */
function checkCommitLearned(
  spec: CounterSpec,
  { node, account, chosen }: Site,
  number: BatchNumber,
  slot: number,
): void {
  const state = chosen === null ? zero : (spec.proposal(chosen)?.state ?? null);
  agree(
    account.counted.has(number) || state === null || counts(state, node, number),
    'an origin returns 200 only after learning of the commit',
    () => `it never learned that ${numberText(number)} is counted`,
  );
  const highest = spec.chosen;
  agree(
    highest === null || slot <= highest.slot,
    'the slot is chosen',
    () => `the highest is ${highest?.slot}`,
  );
}

/**
 * Checks that a batch on disk is either the one in flight, with the amount it was sent with, or a later, unsent one.
 */
function isOpen({ account, seals, disk }: Site, { number, amount }: Part, run: number): void {
  const seal = seals.find((one) => compareNumbers(one.number, number) === 0);
  agree(
    seal === undefined || seal.amount === amount,
    'a batch is recorded as it was sealed',
    () => `${numberText(number)} was sealed with ${seal?.amount}`,
  );
  const { sealed } = account;
  const isSettled = sealed?.run === run && compareNumbers(number, sealed.number) < 0;
  agree(
    recordOf(disk, number) !== null || (number.incarnation === run && !isSettled),
    'a settled batch is not recorded',
    () => `${numberText(number)} is not pending`,
  );
}

/**
 * Checks that every increment in a settled batch is answered. For a recorded batch, that follows its flush.
 */
function checkAllAnswered(account: Account): void {
  account.unanswered = account.unanswered.filter(({ number, amount, flushes }) => {
    if (account.answered.isForgotten(number)) return false;
    const answered = account.answered.find(number)?.sum ?? 0n;
    agree(
      answered === amount || flushes < FLUSHES,
      'every increment is answered',
      () => `only ${answered} of ${numberText(number)}+${amount} was answered`,
    );
    return answered !== amount;
  });
}

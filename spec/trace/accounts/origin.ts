/** Batches at their origin: each increment is answered once, and the durable records match the 202s. */

import type { NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { compareNumbers } from '../../../src/consensus/paxos/message.ts';
import type { BatchNumber } from '../../../src/consensus/register/state.ts';
import { numberText } from '../../../src/service/trace/events.ts';
import { numberOf, type Part, partOf, sentOf } from '../names.ts';
import { recordOf } from '../rules/disk.ts';
import type { CounterSpec, Replica } from '../state.ts';
import { demand } from '../violation.ts';
import { type Account, type Accounts, Recent } from './account.ts';

/** A response that waits for a flush is sent before the counter's second write from then on. */
const WRITES = 2;
/** How many batches to remember per origin. */
const RECEIVED = 8;

export const originAccounts: Accounts = {
  loaded(_spec, { account }) {
    account.unanswered = [];
  },

  sealed(_spec, replica, line) {
    const { account } = replica;
    const batch = { ...partOf(line.batch), run: line.incarnation };
    const record = recordOf(replica.disk, batch.number);
    demand(
      record === null || record.amount === batch.amount,
      'a sealed batch matches its record',
      () => `the record has ${record?.amount}`,
    );
    const answered = account.answered.find(batch.number)?.sum ?? 0n;
    demand(answered <= batch.amount, 'responses do not exceed the batch', () => `${answered} is answered`);
    const before = account.sealed;
    if (before !== null && compareNumbers(batch.number, before.number) <= 0) return;
    account.sealed = batch;
    // The clients of recorded batches may have disconnected.
    if (before?.run !== line.incarnation || before.number.incarnation !== line.incarnation) return;
    account.unanswered.push({ ...before, writes: 0 });
    checkAllAnswered(account);
  },

  writing(_spec, replica, line) {
    for (const one of replica.account.unanswered) one.writes += 1;
    checkAllAnswered(replica.account);
    if (line.sealed === undefined) return;
    const { sealed, open } = replica.host.staged.get(replica) ?? replica.disk;
    for (const record of [sealed, open]) if (record !== null) isOpen(replica, record, line.incarnation);
    demand(
      sealed === null || open === null || compareNumbers(sealed.number, open.number) < 0,
      'batches are sealed in order',
      () => `${line.sealed} is not before ${line.open}`,
    );
  },

  accept(_spec, { account, node }, line) {
    for (const text of line.batches) {
      const { origin, number } = sentOf(text);
      demand(
        origin === node || account.received?.get(origin)?.has(number) === true,
        'a batch was sent to its proposer',
        () => `no node sent ${text} to ${node}`,
      );
    }
  },

  submit(spec, _site, line) {
    isReceived(spec, line, partOf(line.batch).number);
  },

  'operations submitted'(spec, _site, line) {
    isReceived(spec, line, numberOf(line.batch));
  },

  answered(_spec, replica, line) {
    if (line.batch === null) return;
    const { number, amount } = partOf(line.batch);
    const { account, disk } = replica;
    const last = account.sealed;
    const isLast = last !== null && compareNumbers(number, last.number) === 0;
    const record = recordOf(disk, number);
    if (line.status !== 202) {
      demand(
        isLast && last.run === line.incarnation,
        'a response belongs to the batch in flight',
        () => `expected ${last === null ? 'none' : numberText(last.number)}`,
      );
    } else {
      const isOpen = last === null || compareNumbers(number, last.number) > 0;
      demand(
        isOpen ? number.incarnation === line.incarnation || record !== null : replica.seals.has(number),
        'a response belongs to a batch',
        () => `unknown batch ${numberText(number)}`,
      );
    }
    if (account.answered.isForgotten(number)) return;
    const answered = account.answered.find(number) ?? { sum: 0n };
    answered.sum += amount;
    account.answered.add(number, answered);
    const seal = replica.seals.find(number);
    demand(
      seal === undefined || answered.sum <= seal.amount,
      'responses do not exceed the batch',
      () => `${answered.sum} of ${numberText(number)} was acknowledged, but the batch has ${seal?.amount}`,
    );
    demand(
      line.status !== 202 || record === null || answered.sum <= record.amount,
      'a record covers every acknowledged increment',
      () => `${answered.sum} was acknowledged, but the record has ${record?.amount}`,
    );
  },

  'read answered'(spec, replica, line) {
    if (line.watermark === null) return;
    const number = numberOf(line.watermark);
    demand(
      recordOf(replica.disk, number) !== null || spec.isCounted(replica.node, number),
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
  demand(to !== node, 'a batch is forwarded to another node', () => `it went to ${to}`);
  const { account } = spec.replica(to);
  account.received ??= new Map();
  const ofOne = account.received.get(origin) ?? new Recent(compareNumbers, RECEIVED);
  account.received.set(origin, ofOne);
  ofOne.add(number, null);
}

/**
 * Checks that a batch on disk is either the one in flight, with the amount it was sent with, or a later, unsent one.
 */
function isOpen({ account, seals, disk }: Replica, { number, amount }: Part, run: number): void {
  const seal = seals.find(number);
  demand(
    seal === undefined || seal.amount === amount,
    'a batch is recorded as it was sealed',
    () => `${numberText(number)} was sealed with ${seal?.amount}`,
  );
  const { sealed } = account;
  const isSettled = sealed?.run === run && compareNumbers(number, sealed.number) < 0;
  demand(
    recordOf(disk, number) !== null || (number.incarnation === run && !isSettled),
    'a settled batch is not recorded',
    () => `${numberText(number)} is not pending`,
  );
}

/**
 * Checks that every increment in a settled batch is answered. For a recorded batch, that follows its flush.
 */
function checkAllAnswered(account: Account): void {
  account.unanswered = account.unanswered.filter(({ number, amount, writes }) => {
    if (account.answered.isForgotten(number)) return false;
    const answered = account.answered.find(number)?.sum ?? 0n;
    demand(
      answered === amount || writes < WRITES,
      'every increment is answered',
      () => `only ${answered} of ${numberText(number)}+${amount} was answered`,
    );
    return answered !== amount;
  });
}

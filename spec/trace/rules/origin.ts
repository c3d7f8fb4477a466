/** Rules for sums at their origin, and for responses to clients (docs/internals/protocol.md, "Responses"). */

import { compareVotes, type NodeId } from '../../../src/consensus/paxos/ballot.ts';
import { compareNumbers } from '../../../src/consensus/paxos/message.ts';
import type { CounterState } from '../../../src/counter/state/state.ts';
import { numberText } from '../../../src/service/trace/events.ts';
import { amountOf, nameOf, type Part, partOf, votedOf } from '../names.ts';
import type { CounterSpec, Replica } from '../state.ts';
import { demand } from '../violation.ts';
import { checkUnacknowledged } from './acks.ts';
import { recordOf } from './disk.ts';
import type { Rules } from './rule.ts';

export const originRules: Rules<'sealed' | 'submit' | 'answered'> = {
  sealed(spec, replica, line) {
    const batch = partOf(line.batch);
    const { number, amount } = batch;
    demand(
      number.incarnation <= line.incarnation,
      'a batch is from this incarnation or is recorded',
      () => `${line.batch} is from a future incarnation`,
    );
    const record = recordOf(replica.disk, number);
    const isOnRecord = record?.amount === amount;
    const known = replica.seals.find(number);
    if (known !== undefined) {
      demand(
        known.amount === amount,
        'a batch number is never reused',
        () => `${numberText(number)} was sealed with ${known.amount}`,
      );
      known.run = line.incarnation;
    } else if (!isOnRecord || !replica.seals.isForgotten(number)) begins(replica, batch, line.incarnation);
    demand(
      number.incarnation === line.incarnation || isOnRecord || spec.isCounted(replica.node, number),
      'a batch is from this incarnation or is recorded',
      () => `the record has ${record?.amount ?? 'nothing'}`,
    );
    checkUnacknowledged(replica, number);
  },

  submit(spec, _site, line) {
    isSealed(spec, line.origin, partOf(line.batch));
  },

  answered(_spec, replica, line) {
    if (line.batch === null) return;
    const part = partOf(line.batch);
    if (line.status === 200) is200(replica, part, amountOf(line.value ?? ''), line.vote ?? '');
    else if (line.status === 202) is202(replica, part);
    checkUnacknowledged(replica, part.number);
  },
};

/** Batches that may have been evicted are not checked. */
export function isSealed(spec: CounterSpec, origin: NodeId, { number, amount }: Part): void {
  const { seals } = spec.replica(origin);
  const seal = seals.find(number);
  demand(
    seals.isForgotten(number) || seal?.amount === amount,
    'a batch matches what its origin sealed',
    () => `${origin} ${numberText(number)} is ${seal === undefined ? 'not sealed' : `+${seal.amount}`}`,
  );
}

/** The state of the chosen vote that a response cites, or null if it has been evicted. */
export function citedState({ spec, effective }: Replica, id: string): CounterState | null {
  const vote = votedOf(id);
  const { state } = spec.chosenContent(vote, 'a response cites a chosen vote');
  demand(
    compareVotes(vote, effective) <= 0,
    'an origin responds only after learning of the commit',
    () => `it has ${nameOf(effective)}`,
  );
  return state;
}

function begins({ spec, node, seals }: Replica, { number, amount }: Part, run: number): void {
  const last = seals.last && seals.find(seals.last);
  if (last != null) {
    demand(
      compareNumbers(number, last.number) > 0,
      'batch numbers increase',
      () => `${numberText(last.number)} was sealed before`,
    );
    demand(
      last.run < run || spec.isCounted(node, last.number),
      'only one batch is in flight',
      () => `${numberText(last.number)} is not counted`,
    );
  }
  seals.add(number, { number, amount, run, lastResult: null });
}

function is200(replica: Replica, { number, amount }: Part, value: bigint, vote: string): void {
  const state = citedState(replica, vote);
  const seal = replica.seals.find(number);
  if (state === null || seal === undefined) return;
  const counted = state.origins.get(replica.node);
  demand(
    counted !== undefined && compareNumbers(counted.number, number) === 0,
    'the cited vote includes the batch',
    () => `${vote} has no record of ${numberText(number)}`,
  );
  const before = seal.lastResult ?? counted.total - seal.amount;
  demand(
    value - amount >= before && value <= counted.total,
    'a result is the total after the increment',
    () => `${value} is outside the range ${before} + ${amount} to ${counted.total}`,
  );
  seal.lastResult = value;
}

function is202(replica: Replica, { number, amount }: Part): void {
  const { spec, node, disk, recorded } = replica;
  demand(
    recordOf(disk, number) !== null || spec.isCounted(node, number),
    'an increment acknowledged with 202 is durable',
    () => `${numberText(number)} is not durable`,
  );
  const order = recorded === null ? 1 : compareNumbers(number, recorded.number);
  if (order >= 0)
    replica.recorded = { number, amount: amount + (order === 0 ? (recorded?.amount ?? 0n) : 0n) };
}

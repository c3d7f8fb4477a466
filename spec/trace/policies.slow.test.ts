import test from 'ava';
import { compareNumbers } from '../../src/consensus/paxos/message.ts';
import { EMPTY_ACCOUNT } from '../../src/counter/accounts/credits.ts';
import { EMPTY_LEDGER } from '../../src/counter/accounts/ledger.ts';
import type { Meter } from '../../src/counter/limits/meters.ts';
import { plainAdd } from '../../src/counter/ops/add.ts';
import { type CounterState, type OperationBatch, zero } from '../../src/counter/state/state.ts';
import { operationsText } from '../../src/service/trace/events.ts';
import { check, describe } from './check.ts';
import { type Case, type Corruption, change, type Forged, idIn } from './forgery.ts';
import { acksOf, numberOf, operationsOf } from './names.ts';
import { seeds, testRejections } from './rejecting.ts';
import { checkTransition } from './rules/policies.ts';
import { recordPoliciesSeed, tracesOf } from './simulated.ts';
import { RuleViolation } from './violation.ts';

test('the trace checker allows every trace from simulated plan changes and period ends', (t) => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const { violation } = check(tracesOf(recordPoliciesSeed(seed)), { killed: true });
    t.is(violation && describe(violation), null, `seed ${seed}`);
  }
});

test('a plan can have a name that looks like a number', (t) => {
  for (const plan of ['5n', 'Infinity']) {
    const terms = {
      isBlocked: false,
      hasMax: false,
      billing: { plan, unit: 'hour', history: 1, overage: 5n, lowBalance: 0n },
    } as const;
    const operation = { ...plainAdd(1n), terms };
    t.deepEqual(operationsOf(operationsText([operation])), [operation]);
  }
});

const hasPlan = (line: Forged) => line.event === 'operations sealed' && line.assumed !== undefined;

const assumeAnother: Corruption = (lines) => {
  const seals = lines.filter(hasPlan);
  for (const seal of seals) Object.assign(seal, { assumed: 'another' });
  return lines.some((line) => line.status === 200 && seals.some(({ batch }) => batch === line.batch));
};

const acknowledges = (line: Forged, { node, batch }: Forged) =>
  line.event === 'acks' &&
  acksOf(line).origins.some(
    ({ origin, number }) => origin === node && compareNumbers(number, numberOf(String(batch))) > 0,
  );

/** A batch without keys was skipped if its origin goes on to assume another assignment, without having answered it. */
const answerSkipped: Corruption = (lines) =>
  lines.some((seal, from) => {
    if (
      !hasPlan(seal) ||
      String(seal.operations).includes('"key"') ||
      lines.some((line) => line.status !== undefined && line.batch === seal.batch)
    )
      return false;
    const isOwn = (line: Forged) => line.counter === seal.counter && line.incarnation === seal.incarnation;
    const next = lines.findIndex(
      (line, at) => at > from && isOwn(line) && hasPlan(line) && line.batch !== seal.batch,
    );
    // The origin has learned of the skip by the time that it acknowledges the batch.
    const passed = lines.findIndex((line, at) => at > from && acknowledges(line, seal));
    const end = passed < 0 ? next : Math.min(next, passed);
    const at = lines.findLastIndex(
      (line, index) => index < end && isOwn(line) && ['learned', 'merged'].includes(line.event),
    );
    if (at < from || lines[next]?.assumed === seal.assumed) return false;
    const response = {
      event: 'operations answered',
      status: 200,
      batch: seal.batch,
      position: 0,
      value: '1',
    };
    lines.splice(at + 1, 0, { ...lines[at], ...response, vote: idIn(lines[at]?.vote) } as Forged);
    return true;
  });

const corruptions: readonly Case[] = [
  [
    'a batch with a plan names no assignment',
    change('operations sealed', hasPlan, () => ({ assumed: undefined })),
    /names the assignment that it assumed/,
  ],
  [
    'a batch is applied under another assignment',
    assumeAnother,
    /the (total equals|state is) the base|stamp/,
  ],
  ['a skipped batch is answered', answerSkipped, /a skipped batch has no results/],
];

testRejections(corruptions, seeds(recordPoliciesSeed));

// No forged trace can break the following rules. That takes a bug in the state machine, which the checker shares.
const HOUR = 3_600_000;
const history = { periods: 2, status: 'ended' } as const;
const line = { plan: 'pro', included: 5n, credited: 0n, over: 0n };
const period: Meter = {
  type: 'calendar',
  id: 'hour/1/UTC',
  from: 0,
  ends: HOUR,
  used: 5n,
  count: 0n,
  overflow: 0n,
  tag: 0,
  history,
  ledger: { ...EMPTY_LEDGER, lines: [line] },
};
const relabeled = { ...period, ledger: { ...EMPTY_LEDGER, lines: [{ ...line, plan: 'free' }] } };
const grant = { tag: 1, expires: 2 * HOUR, amount: 1n, used: 0n, revoked: 0n, taken: 0n };
const before: CounterState = { ...zero, assignment: 'pro', meters: [period] };
const id = { origin: 'a', number: { incarnation: 1, sequence: 1 }, time: HOUR };
const batches = [{ ...id, before: zero, verdicts: '', isSkipped: true } as const];

const transitions: readonly (readonly [
  string,
  assumed: string,
  Partial<CounterState>,
  RegExp,
  valid?: [number, number],
])[] = [
  ['applies a batch after its plan has ended', 'pro', {}, /are skipped/, [0, HOUR]],
  ['applies a batch before its plan has begun', 'pro', {}, /are skipped/, [HOUR + 1, 2 * HOUR]],
  ['applies a stale batch', 'free', {}, /are skipped/],
  ['skips a current batch', 'pro', { batches }, /are skipped/],
  ['counts a skipped batch', 'free', { batches, total: 1n }, /are skipped/],
  ['forgets the assignment', 'pro', { assignment: '' }, /changes the plan/],
  ['loses a period', 'pro', { meters: [] }, /until it is dropped/],
  ['moves the end of a period', 'pro', { meters: [{ ...period, ends: HOUR + 1 }] }, /until it is dropped/],
  ['charges a closed period', 'pro', { meters: [{ ...period, used: 6n }] }, /changes a closed period/],
  ['changes a closed line', 'pro', { meters: [relabeled] }, /changes a closed period/],
  ['invents credits', 'pro', { account: { ...EMPTY_ACCOUNT, grants: [grant] } }, /only a grant/],
];

for (const [title, assumed, changes, guard, valid] of transitions) {
  test(`rejected: the state machine ${title}`, (t) => {
    const batch: OperationBatch = {
      ...id,
      type: 'ops',
      operations: [],
      keyed: [],
      assumed,
      ...(valid && { valid }),
    };
    const apply = () => checkTransition(before, batch, { ...before, ...changes }, HOUR);
    t.regex(t.throws(apply, { instanceOf: RuleViolation }).guard, guard);
  });
}

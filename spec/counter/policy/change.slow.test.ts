/** Random sequences of changes to one assignment. A change is decided in the engine's loop, where an exception stops the node. */
import { deepStrictEqual } from 'node:assert/strict';
import test from 'ava';
import * as fc from 'fast-check';
import { NO_ASSIGNMENT } from '../../../src/counter/limits/policy.ts';
import type { Assign } from '../../../src/counter/ops/assign.ts';
import { type Assigned, decodeAssignment, overridesAt } from '../../../src/counter/policy/assignment.ts';
import { overriding, subscribing } from '../../../src/counter/policy/change.ts';
import { parsePolicies } from '../../../src/counter/policy/file.ts';
import type { DefinedPolicy } from '../../../src/counter/policy/policies.ts';
import { InvalidBounds } from '../../../src/counter/policy/syntax.ts';
import { NOTHING } from '../../../src/counter/value.ts';

const policies = parsePolicies(`policies:
  api:
    prefix: api
    expire: never
    default: free
    history: 3
    plans:
      free: { limit: 100/month }
      pro: { limit: [1000/month, 50/day], rate: 9/1s }
      closed: { limit: 0/month, blocked: true }
  paid: { prefix: paid, expire: never, plans: { free: { rate: 1/1s }, pro: { limit: 9/week }, closed: { max: 0 } } }`);

const DAY = 86_400_000;
const START = Date.UTC(2027, 0, 10);
const DAYS = [-1, 1, 2, 3, 40].map((day) => START + day * DAY);

const SIZES = {
  limit: ['500/month', '7/week', '70/day', ['unlimited/day', '3/1m']],
  max: [9, 'unlimited'],
  rate: ['2/1s', '20/1s'],
  burst: [20],
  overage: [5, 'unlimited'],
};
const CYCLES = { anchor: [15, 'wed', '2027-01-31T18:30:00Z', null], zone: ['Asia/Tokyo', null] };

function some(values: Record<string, readonly unknown[]>) {
  const members = Object.entries(values).flatMap(([name, all]) => all.map((one) => [name, one] as const));
  return fc.array(fc.constantFrom(...members), { maxLength: 2 }).map((all) => Object.fromEntries(all));
}

const merged = (...parts: fc.Arbitrary<object>[]) =>
  fc.tuple(...parts).map((all) => Object.assign({}, ...all));
const until = fc.constantFrom(...DAYS.map((time) => new Date(time).toISOString()), 'period-end');
const plan = fc.record({ plan: fc.constantFrom('free', 'pro', 'closed') });
const phase = merged(plan, some({ ...SIZES, blocked: [true, false] }));
const subscription = merged(
  phase,
  some(CYCLES),
  fc.oneof(fc.constant({}), fc.record({ until, then: phase })),
);
const override = fc.record(
  { raise: some(SIZES), cap: some(SIZES), blocked: fc.constant(true), until },
  { requiredKeys: [] },
);

/** Without an ID, `json` is a subscription. */
interface Request {
  readonly id?: string;
  readonly json: object | null;
}

const request: fc.Arbitrary<Request> = fc.oneof(
  fc.record({ json: subscription }),
  fc.record({ id: fc.constantFrom('a', 'b', 'c'), json: fc.option(override) }),
);
const policy = fc.constantFrom('api', 'paid').map((name) => policies.match(name) as DefinedPolicy);

/** Returns `assignment` itself if the request is rejected. */
function after(policy: DefinedPolicy, assignment: string, { id, json }: Request, now: number): string {
  let operation: Assign;
  try {
    operation = id === undefined ? subscribing(policy, json) : overriding(policy, id, json);
  } catch (error) {
    if (error instanceof InvalidBounds) return assignment;
    throw error;
  }
  const verdict = operation.decide?.({ assignment, now, value: NOTHING });
  return verdict?.type === 'changed' ? verdict.assignment : assignment;
}

test('a change leaves the other owners their part, and an assignment that can be read at any time', async (t) => {
  const steps = fc.array(fc.tuple(request, fc.constantFrom(0, 0, 0, DAY)), { maxLength: 12, size: 'max' });
  const property = fc.property(policy, steps, (policy, all) => {
    let [assignment, now] = [NO_ASSIGNMENT, START];
    for (const [one, waits] of all) {
      now += waits;
      const others = () => {
        const assigned = decodeAssignment(assignment) as Assigned;
        const overrides = overridesAt(assigned, now).filter(({ id }) => id !== one.id);
        return [overrides, one.id !== undefined && assigned.subscription];
      };
      const before = others();
      assignment = after(policy, assignment, one, now);
      deepStrictEqual(others(), before);
      for (const time of DAYS)
        deepStrictEqual(policy.resolve(assignment, time).bounds.mode === 'plan unknown', false);
    }
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: 500 }));
});

test("the order of different owners' changes doesn't matter", async (t) => {
  const timed = (one: Request) => !JSON.stringify(one.json).includes('period-end');
  const requests = fc.uniqueArray(request.filter(timed), { selector: ({ id }) => id, minLength: 2 });
  const property = fc.property(policy, requests, (policy, all) => {
    const inOrder = (some: Request[]) =>
      some.reduce((assignment, one) => after(policy, assignment, one, START), NO_ASSIGNMENT);
    deepStrictEqual(inOrder(all), inOrder(all.toReversed()));
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: 300 }));
});

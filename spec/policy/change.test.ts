/** Random sequences of changes to one assignment. A change is decided in the engine's loop, where an exception stops the node. */
import test from 'ava';
import fc from 'fast-check';
import { NO_ASSIGNMENT, type Policy } from '../../src/counter/limits/policy.ts';
import type { Assign, ChangeVerdict } from '../../src/counter/ops/assign.ts';
import { NOTHING } from '../../src/counter/value.ts';
import { patching, replacing } from '../../src/policy/change.ts';
import { parsePolicies } from '../../src/policy/file.ts';
import {
  canonicalJson,
  decodeAssignment,
  type ParsedAssignment,
  phaseAt,
} from '../../src/policy/parsed-assignment.ts';
import { InvalidBounds } from '../../src/policy/syntax.ts';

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

type Json = Readonly<Record<string, unknown>>;

const VALUES = {
  plan: ['free', 'pro', 'closed'],
  blocked: [true, false],
  limit: ['500/month', '7/week', ['unlimited/month', '3/1m']],
  max: [9],
  rate: ['2/1s'],
  burst: [20],
  overage: [5, 'unlimited'],
  anchor: [15, 'wed'],
  zone: ['Asia/Tokyo'],
};
const members = Object.entries(VALUES).flatMap(([name, values]) =>
  [...values, null].map((value) => [name, value] as const),
);
const phase = fc.array(fc.constantFrom(...members), { maxLength: 2 }).map((all) => Object.fromEntries(all));
const schedule = fc.record(
  {
    until: fc.constantFrom(...DAYS.map((time) => new Date(time).toISOString()), 'period-end', null),
    then: fc.option(phase),
  },
  { requiredKeys: [] },
);
const steps = fc.array(
  fc.record({
    json: fc.tuple(phase, schedule).map(([first, rest]): Json => ({ ...first, ...rest })),
    isPatch: fc.constantFrom(true, true, true, false),
    waits: fc.constantFrom(0, 0, 0, DAY),
  }),
  { maxLength: 12, size: 'max' },
);

interface Step {
  readonly json: Json;
  readonly isPatch: boolean;
  readonly now: number;
  readonly before: ParsedAssignment;
  readonly after: ParsedAssignment;
}

/** Calls `check` for each change that is accepted. */
function forAllChanges(check: (step: Step) => void): void {
  const property = fc.property(fc.constantFrom('api', 'paid'), steps, (name, all) => {
    const policy = policies.match(name) as Policy;
    let [assignment, now] = [NO_ASSIGNMENT, START];
    for (const { json, isPatch, waits } of all) {
      now += waits;
      const change = isPatch ? patching : replacing;
      const context = { assignment, now, value: NOTHING };
      const verdict: ChangeVerdict | undefined = parsed(() => change(policy, json))?.change?.decide(context);
      if (verdict?.type !== 'changed') continue;
      const [before, after] = [decodeAssignment(assignment), decodeAssignment(verdict.assignment)];
      if (before === null || after === null) throw new Error(`can't read ${verdict.assignment}`);
      check({ json, isPatch, now, before, after });
      assignment = verdict.assignment;
      for (const time of DAYS) policy.resolve(assignment, time);
    }
  });
  fc.assert(property, { numRuns: 1_000 });
}

function parsed(parse: () => Assign): Assign | null {
  try {
    return parse();
  } catch (error) {
    if (error instanceof InvalidBounds) return null;
    throw error;
  }
}

function fieldAt(assignment: ParsedAssignment, field: string, time: number): string | undefined {
  const { plan, overrides } = phaseAt(assignment, time);
  return JSON.stringify(canonicalJson({ plan, overrides, until: Infinity })[field]);
}

test('every change gets a verdict, and leaves an assignment that can be read', (t) => {
  t.notThrows(() => forAllChanges(() => {}));
});

test('a patch of other fields changes neither the plan nor a block at any time, nor a lasting size', (t) => {
  const check = ({ json, isPatch, now, before, after }: Step) => {
    const { until, then, ...first } = json;
    const next = then as Json | null | undefined;
    const isOnlySchedule = until === null || next === null || (!next && Object.keys(first).length === 0);
    if (!isPatch || isOnlySchedule) return;
    const choosesPlan = next !== undefined && ('plan' in next || Object.keys(next).length === 0);
    for (const field of Object.keys(VALUES)) {
      if (field in first || field in (next ?? {}) || (choosesPlan && field !== 'blocked')) continue;
      const times = field === 'plan' || field === 'blocked' ? [now, ...DAYS] : [START + 99 * DAY];
      for (const time of times.filter((one) => one >= now))
        if (fieldAt(before, field, time) !== fieldAt(after, field, time))
          throw new Error(`${JSON.stringify(json)} changed ${field} at ${new Date(time).toISOString()}`);
    }
  };
  t.notThrows(() => forAllChanges(check));
});

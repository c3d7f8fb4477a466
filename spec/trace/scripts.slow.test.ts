import test from 'ava';
import { check, describe } from './check.ts';
import { type Case, type Corruption, change, type Forged } from './forgery.ts';
import type { Line } from './line.ts';
import { seeds, testRejections } from './rejecting.ts';
import { recordScriptsSeed, tracesOf } from './simulated.ts';

const isOutcome = (operations: unknown) => /^\[\{"expected":/.test(String(operations));

test('the trace checker allows every trace from simulated scripts, with their conflicts and reservations', (t) => {
  let outcomes = 0;
  const onEvent = (line: Line) => {
    if (line.event === 'operations sealed' && isOutcome(line.operations)) outcomes += 1;
  };
  for (const seed of [1, 2, 3]) {
    const { violation } = check(tracesOf(recordScriptsSeed(seed)), { killed: true, onEvent });
    t.is(violation && describe(violation), null, `seed ${seed}`);
  }
  t.true(outcomes > 100, `${outcomes} outcomes`);
});

/** Finds the first response with this status to an `if-unchanged` on the counter that all nodes contend for. */
function corruptOutcome(status: number, corrupt: (response: Forged, seals: Forged[]) => void): Corruption {
  return (lines) => {
    const sealsOf = ({ batch }: Forged) =>
      lines.filter(
        (line) => line.event === 'operations sealed' && line.batch === batch && isOutcome(line.operations),
      );
    const response = lines.find(
      (line) =>
        line.event === 'operations answered' &&
        line.counter === 'hot' &&
        line.status === status &&
        line.position === 0 &&
        sealsOf(line).length > 0,
    );
    if (response !== undefined) corrupt(response, sealsOf(response));
    return response !== undefined;
  };
}

const corruptions: readonly Case[] = [
  [
    'scripts are committed although they ran against another value',
    corruptOutcome(200, (_, seals) => {
      for (const seal of seals)
        Object.assign(seal, {
          operations: String(seal.operations).replace(/"total":[^,]+/, '"total":"-1n"'),
        });
    }),
    /the total equals the base plus the batches/,
  ],
  [
    'a conflict is reported as a success',
    corruptOutcome(409, (response) => Object.assign(response, { status: 200 })),
    /the result follows from the state before the batch/,
  ],
  [
    'a read confirms scripts that ran against an outdated value',
    change(
      'operation read',
      (line) => line.status === 409 && isOutcome(line.operation),
      () => ({ status: 200 }),
    ),
    /the result follows from the state that was read/,
  ],
];

testRejections(corruptions, seeds(recordScriptsSeed));

import test from 'ava';
import { check } from './check.ts';
import { recordSeed, tracesOf } from './simulated.ts';

const clean = recordSeed(11);

test('a missing or duplicated line is rejected at any position', (t) => {
  const gaps =
    /local numbers have no gaps|an incarnation begins with a started event|an incarnation follows the last event/;
  for (const [node, lines] of clean) {
    for (let position = 0; position < lines.length - 1; position += 7) {
      const forged = new Map(clean).set(node, lines.toSpliced(position, 1));
      const { violation } = check(tracesOf(forged), { killed: true });
      t.regex(violation?.guard ?? 'it passed', gaps, `${node}:${position + 1} ${lines[position]}`);
    }
  }
  const [node, lines] = [...clean][0] ?? ['', []];
  const doubled = new Map(clean).set(node, lines.toSpliced(3, 0, lines[3] ?? ''));
  t.regex(check(tracesOf(doubled), { killed: true }).violation?.guard ?? 'it passed', gaps);
});

test('a truncated trace is rejected unless the nodes may have been killed', (t) => {
  const { violation } = check(tracesOf(clean), { killed: false });
  t.is(violation?.guard, 'an incarnation ends with an ended event');
});

import { readFileSync } from 'node:fs';
import test from 'ava';
import { check } from './check.ts';

const read = (file: string) => readFileSync(new URL(`keys/${file}`, import.meta.url), 'utf8');

for (const [horizon, violation] of [
  ['latest', null],
  ['last', 'AppliedOnce'],
  ['none', 'AppliedOnce'],
] as const) {
  test.serial(`key eviction with horizon "${horizon}" violates ${violation ?? 'no invariant'}`, (t) => {
    const verdict = check(read('Keys.tla'), read(`${horizon}.cfg`));
    t.is(verdict.violation, violation, verdict.trace.at(-1));
    if (violation === null) t.true(verdict.distinct > 500);
  });
}

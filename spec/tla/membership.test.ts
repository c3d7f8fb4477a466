/** The design of changes of the nodes, before the code of it. README.md in membership/ has all models, and what they found. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { slowTest } from '../extent.ts';
import { check } from './check.ts';

function read(file: string): string {
  return readFileSync(new URL(`membership/${file}`, import.meta.url), 'utf8');
}

/** Those that take a second or two. */
for (const [module, model, distinct] of [
  ['Membership', 'swap', 887],
  ['Membership', 'shrink', 888],
  ['Membership', 'grow', 1_672],
  ['Leaver', 'leaver', 532],
  ['Moved', 'moved-pair', 70],
  ['Lists', 'lists', 418],
  ['Lists', 'lists-change', 1_344],
  ['Lists', 'lists-slow', 1_242],
  ['Return', 'return', 1_968],
  ['Twins', 'twins', 768],
  ['Newcomer', 'newcomer', 29],
] as const) {
  (distinct > 1_000 ? slowTest : test.serial)(`${model} holds in all its ${distinct} states`, (t) => {
    const verdict = check(read(`${module}.tla`), read(`${model}.cfg`));
    t.is(verdict.violation, null, verdict.trace.at(-1));
    t.is(verdict.distinct, distinct);
  });
}

/** Each has a rule as it was first written, or a simpler one. */
for (const [module, model, promise] of [
  ['Leaver', 'leaver-watermark-only', 'Includes202'],
  ['Moved', 'moved-as-written', 'MovedNodesServe'],
  ['Moved', 'moved-latest', 'MovedNodesServe'],
  ['Later', 'later-listed', 'NotAsEmpty'],
  ['Later', 'later-reached', 'NotAsEmpty'],
  ['Lists', 'lists-change-as-written', 'NoEmptyDatabaseBeside'],
  ['Lists', 'lists-slow-voters', 'CanBeMended'],
  ['Return', 'return-forgets', 'No200IsLost'],
  ['Twins', 'twins-as-written', 'NoTwoMajorities'],
  ['Twins', 'twins-asks-only', 'NoTwoMajorities'],
  ['Newcomer', 'newcomer-as-written', 'No200IsDropped'],
  ['Newcomer', 'newcomer-asked-once', 'NewcomersCanJoin'],
] as const) {
  slowTest(`${model} breaks ${promise}`, (t) => {
    t.is(check(read(`${module}.tla`), read(`${model}.cfg`)).violation, promise);
  });
}

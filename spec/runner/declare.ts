/**
 * AVA's `test`, with the rules that all of our tests follow:
 *
 * - The tests of a process run one at a time, so that they can't spend each other's timeouts. AVA's `serial` would also run one file at a time.
 * - `Math.random` starts from the seed in each test without a process, and every failure prints the seed.
 * - A test without a process fails if it uses real time.
 */
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import ava, { type ExecutionContext } from 'ava';
import { SeededRandom } from '../../testbed/random.ts';
import { SEED } from '../seed.ts';
import { kindOf } from './kinds.ts';
import { watchRealTime } from './real-time.ts';

type Implementation = (t: ExecutionContext, ...args: unknown[]) => PromiseLike<void> | void;

const ownFile = relative('.', fileURLToPath(ava.meta.file));
const assertNoRealTime = ['unit', 'slow'].includes(kindOf(ownFile)) ? watchRealTime() : null;
/** The file that is declaring its tests. In a shard, it isn't the one that AVA has started. */
let file = ownFile;
/** AVA starts the tests right after the first is declared, so these wait while a shard loads its other files. */
let postponed: (() => void)[] | null = null;

/** Adds the tests of other files to this process. */
export async function include(files: readonly string[]): Promise<void> {
  postponed = [];
  for (file of files) await import(`../../${file}`);
  for (const declare of postponed) declare();
}

function afterLoading<Args extends unknown[]>(declare: (...args: Args) => void): (...args: Args) => void {
  return (...args) => void (postponed?.push(() => declare(...args)) ?? declare(...args));
}

function declaring(declare: (title: string, implementation: Implementation) => void) {
  return (title: string, implementation: Implementation, ...args: unknown[]) => {
    const repeat = `To repeat: QUORATE_SEED=${SEED} npx ava ${file}`;
    const prefix = file === ownFile ? '' : `${file} › `;
    afterLoading(declare)(prefix + title, (t) => {
      // Teardowns run in reverse order, so these come last.
      t.teardown(() => void (t.passed || t.log(repeat)));
      if (assertNoRealTime !== null) {
        t.teardown(assertNoRealTime);
        Math.random = new SeededRandom(SEED).next;
      }
      return implementation(t, ...args);
    });
  };
}

/** AVA would run a hook for all files of a shard. The file fails alone too, so that its author notices. */
function rejectHook(): never {
  throw new Error(
    `${file} shares its process, so it can't have hooks. Use t.teardown, or rename it to *.solo.test.ts.`,
  );
}

const { serial, meta } = ava;
const { before, after, beforeEach, afterEach } = serial;
const hook = (declare: typeof before & Partial<Pick<typeof after, 'always'>>) =>
  Object.assign(afterLoading(declare), declare.always && { always: afterLoading(declare.always) });
const rejected = Object.assign(rejectHook, { always: rejectHook });
const hooks =
  kindOf(ownFile) === 'unit'
    ? { before: rejected, after: rejected, beforeEach: rejected, afterEach: rejected }
    : { before: hook(before), after: hook(after), beforeEach: hook(beforeEach), afterEach: hook(afterEach) };
const test = Object.assign(
  declaring(serial),
  { skip: declaring(serial.skip), only: declaring(serial.only), meta },
  hooks,
);

export default Object.assign(test, { serial: test });

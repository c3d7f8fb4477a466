/** What V8 does with the flags and the collections of a node, each in a process of its own. */
import { execFileSync } from 'node:child_process';
import test from 'ava';
import { v8Flags } from '../../../src/base/runtime/node-command.ts';
import { SOURCE_LAUNCHER } from '../../../testbed/built.ts';

const MIB = 1_048_576;

/** Pretends to have one core, prints the V8 flags that are set, and exits before the node opens anything. */
const ON_ONE_CORE = `data:text/javascript,
  const [os, v8, module] = ['os', 'v8', 'module'].map((name) => process.getBuiltinModule(name));
  os.availableParallelism = () => 1;
  v8.setFlagsFromString = (flag) => { console.log(flag); queueMicrotask(() => process.exit()); };
  module.syncBuiltinESMExports();`;

test('a node sets the flags for its number of cores', (t) => {
  const args = ['--import', ON_ONE_CORE, SOURCE_LAUNCHER, 'start', '1'];
  const flags = execFileSync(process.execPath, args, { encoding: 'utf8' }).split('\n');
  for (const flag of v8Flags(1)) t.true(flags.includes(flag), flag);
});

test('V8 knows every flag that a node sets', (t) => {
  t.notThrows(() => execFileSync(process.execPath, [...v8Flags(1), '--eval', ''], { stdio: 'pipe' }));
});

test('a collection returns the pages of a fragmented heap to the kernel', (t) => {
  const script = `
    import { anonymousMemory } from ${JSON.stringify(import.meta.resolve('../../../src/base/runtime/memory.ts'))};
    import { releaseGarbage } from ${JSON.stringify(import.meta.resolve('../../../src/base/runtime/memory-guard.ts'))};
    const strings = Array.from({ length: 10_000 }, () => Buffer.alloc(6_000).toString('latin1'));
    releaseGarbage();
    const before = anonymousMemory();
    for (const at of strings.keys()) if (at % 10 > 0) strings[at] = '';
    releaseGarbage();
    console.log(before - anonymousMemory());`;
  const freed = Number(execFileSync(process.execPath, ['--input-type=module', '--eval', script]));
  t.true(freed > 30e6, `${freed} bytes`);
});

test('V8 keeps the young generation at the governed size (Node.js 26.10)', (t) => {
  const script = `
    import { getHeapSpaceStatistics } from 'node:v8';
    import { governYoungGeneration } from ${JSON.stringify(import.meta.resolve('../../../src/base/runtime/young-generation.ts'))};
    const size = () => getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size;
    governYoungGeneration(0);
    const kept = new Array(30_000);
    for (let at = 0; at < 2e6; at += 1) kept[at % kept.length] = [at];
    console.log(size());`;
  const size = Number(execFileSync(process.execPath, ['--input-type=module', '--eval', script]));
  t.true(size <= 16 * MIB, `${size} bytes`);
});

test('full collections do not let the young generation grow', (t) => {
  const script = `
    import v8 from 'node:v8';
    import { syncBuiltinESMExports } from 'node:module';
    import { governYoungGeneration } from ${JSON.stringify(import.meta.resolve('../../../src/base/runtime/young-generation.ts'))};
    v8.setFlagsFromString = (flag) => console.log(flag);
    v8.getHeapSpaceStatistics = () => [{ space_name: 'new_space', space_size: 1 }];
    syncBuiltinESMExports();
    gc();
    governYoungGeneration(Infinity);
    for (const end = performance.now() + 600; performance.now() < end; await new Promise(setImmediate)) gc();`;
  const flags = execFileSync(process.execPath, ['--expose-gc', '--input-type=module', '--eval', script]);
  t.is(`${flags}`, '--semi-space-growth-factor=1\n');
});

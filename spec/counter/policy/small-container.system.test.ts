import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { MAX_PLANS, MAX_POLICIES, MIN_MEMORY_BYTES } from '../../../src/base/limits.ts';
import { temporaryDirectory } from '../../consensus/store/temporary.ts';
import { pausingWith } from '../../pausing.ts';

// The budgets are fixed when their module is loaded.
process.constrainedMemory = () => MIN_MEMORY_BYTES;
const { loadPolicies, PolicyReloader } = await import('../../../src/counter/policy/reload.ts');

function yaml(plans: number): string {
  const plan = (at: number) => `      plan${at}: { limit: [1000/month, 100/day], rate: 100/1s }\n`;
  const all = Array.from({ length: plans }, (_, at) => plan(at)).join('');
  const policy = (at: number) => `  p${at}:\n    prefix: "p${at}:"\n    expire: never\n    plans:\n${all}`;
  return `policies:\n${Array.from({ length: MAX_POLICIES }, (_, at) => policy(at)).join('')}`;
}

test('the smallest node reloads only a file that fits beside its load, and starts with a larger one', async (t) => {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  await writeFile(file, yaml(MAX_PLANS / MAX_POLICIES));
  const loaded = await loadPolicies(file);
  const disk = { namesUnder: () => [], save: async () => {} };
  const target = { policies: loaded.policies, isPolicyFileRejected: false };
  const reasons: unknown[] = [];
  const reloader = new PolicyReloader(
    loaded,
    target,
    disk,
    (level, _, fields) => {
      if (level === 'error') reasons.push(fields?.reason);
    },
    pausingWith(),
  );
  t.teardown(() => reloader.close());

  await writeFile(file, `${loaded.text}\n`);
  await reloader.reload();
  t.regex(reasons.join(), /more than \d+ MiB of memory; raise the memory limit/);
  t.is(target.policies, loaded.policies);

  await writeFile(file, yaml(3));
  await reloader.reload();
  t.is(target.policies.planCount, 3 * MAX_POLICIES);
});

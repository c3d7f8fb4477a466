import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { loadPolicies, PolicyReloader } from '../../src/policy/reload.ts';
import { quorate } from '../cli/quorate.ts';
import { temporaryDirectory } from '../store/temporary.ts';

const yaml = (max: string) => `policies:\n  a:\n    prefix: a\n    expire: 1h\n    max: ${max}`;

async function fileWith(t: ExecutionContext, max: string): Promise<string> {
  const file = join(await temporaryDirectory(t), 'policies.yaml');
  await writeFile(file, yaml(max));
  return file;
}

test('only a valid file that has stopped changing takes effect', async (t) => {
  const file = await fileWith(t, '5');
  const loaded = await loadPolicies(file);
  const target = { policies: loaded.policies, isPolicyFileRejected: false };
  const max = () => target.policies.match('a')?.resolve('', 0).bounds.max;
  const events: string[] = [];
  const laterWrites = ['10', '100'];
  class Reloader extends PolicyReloader {
    protected override async settle() {
      const next = laterWrites.shift();
      if (next !== undefined) await writeFile(file, yaml(next));
    }
  }
  const reloader = new Reloader(
    loaded,
    target,
    (_, message, fields) => void events.push(`${message}: ${fields?.reason ?? max()}`),
  );
  const after = async (change: Promise<void>) => {
    await change;
    await reloader.reload();
    await reloader.reload();
    return events.splice(0).join('\n');
  };
  t.is(await after(writeFile(file, yaml('1'))), 'policies read: 5\npolicies read: 100');
  t.regex(await after(writeFile(file, yaml('x'))), /^policies not read: .*yaml: line 5: max must be .*$/);
  t.true(target.isPolicyFileRejected);
  t.regex(await after(rm(file)), /^policies not read: .*ENOENT.*$/);
  t.is(max(), 100n);
  t.is(await after(writeFile(file, yaml('100'))), 'policies read: 100');
  t.false(target.isPolicyFileRejected);
  reloader.close();
  t.is(await after(writeFile(file, yaml('7'))), '');
});

test('a node says what to do when a reload turns on history, or changes the billing unit', async (t) => {
  const file = await fileWith(t, '5');
  const loaded = await loadPolicies(file);
  const warnings: string[] = [];
  class Reloader extends PolicyReloader {
    protected override async settle() {}
  }
  const target = { policies: loaded.policies, isPolicyFileRejected: false };
  const reloader = new Reloader(loaded, target, (level, message, fields) => {
    if (level === 'warn') warnings.push(`${message}: ${fields?.advice}`);
  });
  const after = async (limit: string, history = 'history: 2,') => {
    await writeFile(file, `policies: { a: { prefix: a, expire: never, ${history} limit: ${limit} } }`);
    await reloader.reload();
    return warnings.splice(0).join('\n');
  };
  t.regex(await after('5/month'), /^history turned on: .*`quorate usage --prefix a --retain`[^\n]*$/);
  t.is(await after('6/month'), '');
  t.regex(await after('6/week'), /^billing unit changed: .*from month to week/);
  t.regex(await after('6/week', ''), /^history turned off: .*credits/);
  t.is(await after('7/week', ''), '');
  reloader.close();
});

test('quorate policies check shows the name of a policy as counters spell it', async (t) => {
  const file = await fileWith(t, '5\n  login: { name: "e/ip=*/path=/login", expire: 1h }');
  const { output } = await quorate('policies', 'check', file, 'e/ip=1/path=%2Flogin');
  t.true(output.includes('has the policy login (name "e/ip=*/path=%2Flogin", mode enforce)'), output);
});

test('quorate policies check shows what each name gets, or the line of a mistake', async (t) => {
  const valid = await quorate('policies', 'check', await fileWith(t, '5'), 'ab', 'b');
  t.is(valid.code, 0);
  t.regex(
    valid.output,
    /1 policy, 1 plan, digest \w{16}\n\nab has the policy a .*\n.* max=5 expire=1h\n\nb has no policy\n$/,
  );
  const invalid = await quorate('policies', 'check', await fileWith(t, 'x'));
  t.is(invalid.code, 1);
  t.regex(invalid.errors, /line 5: max must be/);
});

import { existsSync, readFileSync } from 'node:fs';
import test from 'ava';

test('npm ci runs no install script of a dependency (see scripts/complete-lock.mjs)', (t) => {
  const lock = new URL('../package-lock.json', import.meta.url);
  const packages = Object.entries<Record<string, unknown>>(JSON.parse(readFileSync(lock, 'utf8')).packages);
  const withScripts = packages.filter(
    ([path, { hasInstallScript, gypfile }]) =>
      hasInstallScript || (gypfile !== false && existsSync(new URL(`./${path}/binding.gyp`, lock))),
  );
  t.deepEqual(
    withScripts.map(([path]) => path),
    [],
  );
});

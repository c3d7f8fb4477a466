import { existsSync, readFileSync } from 'node:fs';
import test from 'ava';
import manifest from '../package.json' with { type: 'json' };

// In an npm script, `node` is the one that `npm ci` installed. On a slim Debian, it starts only with the library in `native`.
test('every npm script that runs Node.js loads native/env.sh first, or uses the launcher', (t) => {
  const others = Object.entries(manifest.scripts).filter(
    ([name, command]) =>
      name !== 'prepare' &&
      !command.startsWith('. native/env.sh && ') &&
      !/\bexec bin\/quorate\b/.test(command),
  );
  t.deepEqual(others, []);
});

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

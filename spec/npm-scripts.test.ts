import test from 'ava';
import manifest from '../package.json' with { type: 'json' };

// In an npm script, `node` is the one that `npm ci` installed. On a slim Debian, it starts only with the library in `native`.
test('every npm script loads native/env.sh first, or uses the launcher', (t) => {
  const others = Object.entries(manifest.scripts).filter(
    ([, command]) => !command.startsWith('. native/env.sh && ') && !/\bexec bin\/quorate\b/.test(command),
  );
  t.deepEqual(others, []);
});

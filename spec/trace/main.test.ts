import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';

/** Runs `npm run trace` on a file with this content. */
function trace(t: ExecutionContext, content: string) {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-trace-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'a.ndjson');
  writeFileSync(file, content);
  return spawnSync(process.execPath, [join(import.meta.dirname, 'main.ts'), file], { encoding: 'utf8' });
}

test('the command fails if the files have no events', (t) => {
  for (const content of ['', 'not a trace\n']) {
    const { status, stderr } = trace(t, content);
    t.is(status, 1);
    t.regex(stderr, /no events/);
  }
});

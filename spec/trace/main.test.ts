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

test("the command reports that a peer's trace is missing", (t) => {
  const head = (number: number) => ({ node: 'a', incarnation: 1, number, clock: number });
  const lines = [
    { ...head(1), event: 'started', address: 'a:1', nodes: ['a', 'b:1'], store: 'a', after: null },
    { ...head(2), event: 'link up', peer: 'b' },
  ];
  const { status, stderr } = trace(t, lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
  t.is(status, 1);
  t.regex(stderr, /every node has a trace\n.*no file has the events of b/);
});

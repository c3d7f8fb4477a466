/** Tests of this code together with that of earlier versions. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { checkOut, hasCommit } from './check-out.ts';

export const VERSION_0_2_0 = '5cbee3d4';
export const VERSION_0_3_0 = 'ddf79449';
/** The last commit whose stores have format 7. */
export const FORMAT_7 = '1c6dd9ca';

/** `code`: the directory of the earlier code. */
type Body = (t: ExecutionContext, code: string) => Promise<void>;

/** A test of this code and that of `commit`. Skipped where the history is missing. */
export function testWithFormer(commit: string, title: string, body: Body): void {
  if (!hasCommit(commit)) {
    test.skip(`${title} (needs commit ${commit}, which is not in this copy of the repository)`, () => {});
    return;
  }
  test.serial(title, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-former-'));
    t.teardown(() => rmSync(directory, { recursive: true, force: true }));
    await body(t, checkOut(commit, directory));
  });
}

/** lmdb-js 2.9.4 can crash when an open fails (`EnvWrap::openEnv` in its env.cpp). The files here are sound, and the errors are injected. */

import fs from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { explain } from '../../../../src/base/observe/explain.ts';
import { FullDiskError, NoStoreError } from '../../../../src/consensus/store/errors.ts';
import { assertOpenable } from '../../../../src/consensus/store/lmdb/preflight.ts';
import { DATA_FILE } from '../../../../src/consensus/store/lmdb-store.ts';
import { checkStore } from '../../../../src/consensus/store/repair/offline.ts';
import { COUNTER_MACHINE } from '../../../../src/counter/machine.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

async function stopped(t: ExecutionContext) {
  const directory = await temporaryDirectory(t);
  const start = async () => (await openTestStore({ directory, durability: 'process' })).close();
  await start();
  t.teardown(() => mock.restoreAll());
  return { directory, start };
}

function failOpens(code: 'EBUSY' | 'EDQUOT', fails: (path: string) => boolean): void {
  const { openSync } = fs;
  mock.method(fs, 'openSync', (...args: Parameters<typeof openSync>) => {
    if (fails(String(args[0])))
      throw Object.assign(new Error(`${code}: injected`), { errno: -constants.errno[code] });
    return openSync(...args);
  });
}

test('a failure to open any of the files of LMDB is reported, and is not taken for damage', async (t) => {
  const { directory, start } = await stopped(t);
  for (const failing of [1, 2, 3]) {
    for (const action of [start, () => checkStore(COUNTER_MACHINE, directory)]) {
      let count = 0;
      failOpens('EBUSY', (path) => path.includes(DATA_FILE) && ++count === failing);
      const error = await t.throwsAsync(action, { instanceOf: NoStoreError });
      t.regex(explain(error), /quorate\.mdb: LMDB cannot open it: EBUSY: injected$/);
      mock.restoreAll();
    }
  }
  await t.notThrowsAsync(start);
});

test('an exceeded quota is reported as a full disk, although the file system has space', async (t) => {
  const { directory, start } = await stopped(t);
  failOpens('EDQUOT', (path) => path.includes(DATA_FILE));
  await t.throwsAsync(start, { instanceOf: FullDiskError, message: `${directory}: the disk is full` });
});

test("of the probe's errors, only that of its memory map prevents a start", async (t) => {
  const { directory, start } = await stopped(t);
  const files = fs.readdirSync(directory);
  const { exec } = DatabaseSync.prototype;
  let errcode = 13;
  mock.method(DatabaseSync.prototype, 'exec', function failing(this: DatabaseSync, sql: string) {
    exec.call(this, sql);
    if (sql.includes('WAL')) throw Object.assign(new Error('injected'), { errcode });
  });
  await start();
  errcode = 5_386;
  await t.throwsAsync(start, { message: /Use a local disk$/ });
  t.deepEqual(fs.readdirSync(directory), files);
});

test('the address space is checked', async (t) => {
  const { directory } = await stopped(t);
  const error = t.throws(() => assertOpenable(join(directory, DATA_FILE), false, 0));
  t.regex(explain(error), /Raise `ulimit -v`/);
});

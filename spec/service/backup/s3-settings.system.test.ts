/** The AWS SDK reads its settings in the background, where an unhandled rejection would stop a node. AVA fails on one too. */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { mock } from 'node:test';
import test from 'ava';
import { openArchive } from '../../../src/service/backup/archive/open.ts';
import { useEnvironment } from '../../../testbed/bucket.ts';
import { freePorts } from '../../../testbed/cluster/processes.ts';

const [closedPort] = await freePorts(1);
useEnvironment({
  AWS_ENDPOINT_URL: `http://127.0.0.1:${closedPort}`,
  AWS_MAX_ATTEMPTS: '1',
});

async function prepare(): Promise<void> {
  const archive = await openArchive('s3://backups');
  await archive.prepare().finally(() => archive.close());
}

test('a user without a home directory can connect to a bucket', async (t) => {
  delete process.env.HOME;
  // This is what happens if the user has no entry in /etc/passwd either.
  mock.method(os, 'homedir', () => {
    throw new Error('uv_os_homedir returned ENOENT');
  });
  syncBuiltinESMExports();
  await t.throwsAsync(prepare, { message: /ECONNREFUSED/ });
});

test('an invalid setting of the SDK fails only the request', async (t) => {
  process.env.AWS_DEFAULTS_MODE = 'nonsense';
  await t.throwsAsync(prepare, { message: /defaultsMode/ });
});

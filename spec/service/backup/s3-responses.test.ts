/** The endpoint may be a server that doesn't speak S3 at all. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import type { Archive } from '../../../src/service/backup/archive/archive.ts';
import { openArchive } from '../../../src/service/backup/archive/open.ts';

async function archiveAt(t: ExecutionContext, respond: RequestListener): Promise<Archive> {
  const server = createServer(respond).listen(0, '127.0.0.1');
  await once(server, 'listening');
  Object.assign(process.env, {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_ACCESS_KEY_ID: 'example-access-key',
    AWS_SECRET_ACCESS_KEY: 'example-secret-key',
    AWS_EC2_METADATA_DISABLED: 'true',
  });
  const archive = await openArchive('s3://backups');
  t.teardown(() => {
    archive.close();
    server.close().closeAllConnections();
  });
  return archive;
}

test.serial('a server that accepts every request does not pass for a bucket', async (t) => {
  for (const page of ['', '<html><body><h1>Welcome</h1></body></html>']) {
    const archive = await archiveAt(t, (_, response) => response.end(page));
    await t.throwsAsync(archive.prepare(), { message: /not a listing.*AWS_ENDPOINT_URL/ });
    await t.throwsAsync(archive.list(''), { message: /not a listing/ });
  }
});

test.serial('a huge response is not read into memory', async (t) => {
  const megabyte = Buffer.alloc(1_048_576, 'a');
  let sent = 0;
  const archive = await archiveAt(t, async (_, response) => {
    for (; sent < 100; sent += 1) if (!response.write(megabyte)) await once(response, 'drain');
    response.end();
  });
  await t.throwsAsync(archive.prepare(), { message: /response is too large/ });
  t.true(sent < 100);
});

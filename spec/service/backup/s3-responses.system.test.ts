/** The endpoint may be a server that doesn't speak S3 at all. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import type { Archive } from '../../../src/service/backup/archive/archive.ts';
import { openArchive, openToRestore } from '../../../src/service/backup/archive/open.ts';
import { useEnvironment } from '../../../testbed/bucket.ts';

async function archiveAt(t: ExecutionContext, respond: RequestListener): Promise<Archive> {
  const server = createServer(respond).listen(0, '127.0.0.1');
  await once(server, 'listening');
  useEnvironment({
    AWS_ENDPOINT_URL: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
  });
  const archive = await openArchive('s3://backups');
  t.teardown(() => {
    archive.close();
    server.close().closeAllConnections();
  });
  return archive;
}

test('a server that accepts every request does not pass for a bucket', async (t) => {
  for (const page of ['', '<html><body><h1>Welcome</h1></body></html>']) {
    const archive = await archiveAt(t, (_, response) => response.end(page));
    await t.throwsAsync(archive.prepare(), { message: /not a listing.*AWS_ENDPOINT_URL/ });
    await t.throwsAsync(archive.list(''), { message: /not a listing/ });
  }
});

test('a huge response is not read into memory', async (t) => {
  const megabyte = Buffer.alloc(1_048_576, 'a');
  let sent = 0;
  const archive = await archiveAt(t, async (_, response) => {
    for (; sent < 100; sent += 1) if (!response.write(megabyte)) await once(response, 'drain');
    response.end();
  });
  await t.throwsAsync(archive.prepare(), { message: /response is too large/ });
  t.true(sent < 100);
});

test('the first version of a file is found on a later page of the listing', async (t) => {
  const version = (id: string, size: number, isLatest = false) =>
    `<Version><Key>a</Key><VersionId>${id}</VersionId><IsLatest>${isLatest}</IsLatest><Size>${size}</Size><ETag>${id}</ETag>` +
    '<LastModified>2027-01-01T00:00:00Z</LastModified></Version>';
  const next =
    '<IsTruncated>true</IsTruncated><NextKeyMarker>a</NextKeyMarker><NextVersionIdMarker>second</NextVersionIdMarker>';
  await archiveAt(t, ({ url = '' }, response) => {
    const query = new URLSearchParams(url.split('?')[1]);
    if (query.has('versionId')) return response.end(query.get('versionId'));
    const versions =
      query.get('version-id-marker') === 'second'
        ? version('first', 5)
        : next + version('third', 1, true) + version('second', 2);
    const page = query.has('versions')
      ? versions
      : '<Contents><Key>a</Key><Size>1</Size><ETag>third</ETag></Contents>';
    return response.end(`<Result><Name>backups</Name>${page}</Result>`);
  });
  const archive = await openToRestore('s3://backups');
  t.teardown(() => archive.close());
  t.like(await archive.list(''), { files: [{ name: 'a', size: 5, hidden: 'overwritten' }] });
  t.is(`${Buffer.from(await archive.read('a', 0, 5))}`, 'first');
});

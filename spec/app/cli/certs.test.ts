import { X509Certificate } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { makeCertificates } from '../../../src/app/cli/certificates.ts';
import { FakeClock } from '../../fake-clock.ts';

test('certs creates a CA and node certificates, adds more later, and renews them', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-spec-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const dir = join(directory, 'certs');
  const make = (nodes: readonly string[][], renew = false) =>
    makeCertificates(nodes, { dir, renew, clock: new FakeClock() });
  const contents = async () =>
    Object.fromEntries(
      await Promise.all(
        (await readdir(dir)).map(async (name) => [name, await readFile(join(dir, name), 'utf8')] as const),
      ),
    );

  // Nodes on the same host share their files.
  await make([['10.0.0.1'], ['10.0.0.1:7778'], ['[fd00::1]:7778', 'node-2.example.com']]);
  const before = await contents();
  t.deepEqual(Object.keys(before).sort(), [
    '10.0.0.1-key.pem',
    '10.0.0.1.pem',
    'ca-key.pem',
    'ca.pem',
    'fd00--1-key.pem',
    'fd00--1.pem',
  ]);
  for (const name of Object.keys(before)) {
    const { mode } = await stat(join(dir, name));
    if (name.endsWith('-key.pem')) t.is(mode & 0o777, 0o600, name);
  }

  await t.throwsAsync(make([['10.0.0.3'], ['10.0.0.1', '10.0.1.1']]), {
    message: /already exists\. Run: quorate certs --renew 10\.0\.0\.1,10\.0\.1\.1$/,
  });
  await t.throwsAsync(make([['10.0.0.3']], true), {
    message: /does not exist\. Run: quorate certs 10\.0\.0\.3$/,
  });
  t.deepEqual(await contents(), before);

  await make([['10.0.0.3']]);
  await make([['fd00::1', 'db.example.com']], true);
  const after = await contents();
  const { '10.0.0.3.pem': added, '10.0.0.3-key.pem': _, 'fd00--1.pem': renewed, ...others } = after;
  const { 'fd00--1.pem': former, ...same } = before;
  t.deepEqual(others, same);
  t.not(renewed, former);

  const authority = new X509Certificate(after['ca.pem'] ?? '');
  for (const certificate of [added, renewed].map((text) => new X509Certificate(text ?? ''))) {
    t.true(certificate.checkIssued(authority) && certificate.verify(authority.publicKey));
    t.truthy(certificate.checkHost('localhost'));
  }
  const certificate = new X509Certificate(renewed ?? '');
  for (const host of ['node-2.example.com', 'db.example.com']) t.truthy(certificate.checkHost(host), host);
  t.truthy(certificate.checkIP('fd00::1'));
});

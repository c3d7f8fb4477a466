import test from 'ava';
import { chainsOf } from '../../../src/service/backup/archive/archive.ts';
import { until } from '../../until.ts';
import { MemoryArchive, storeId } from './archives.ts';
import { BackedUpCluster } from './backed-up.ts';

const HOUR = 3_600_000;
const A = storeId('a');

test('a chain ends by its age, and not after a fixed number of files', async (t) => {
  const archive = new MemoryArchive();
  const nodes = await BackedUpCluster.start(t, { archive });
  for (let file = 0; file < 400; file += 1) {
    await nodes.node('a').storeFile();
    nodes.clock.advance(10_000);
  }
  t.deepEqual(
    (await chainsOf(archive, A)).map(({ files }) => files.length),
    [400],
  );
  nodes.clock.advance(6 * HOUR - 400 * 10_000);
  await nodes.node('a').storeFile();
  await until(async () => (await chainsOf(archive, A))[1]);
  t.is(nodes.node('a').backup.health.error, null);
});

import test from 'ava';
import { chooseCluster } from '../../../src/app/cli/archives.ts';
import { type OpenBackup, sameSelection } from '../../../src/app/cli/open-backup.ts';
import { START_TIME } from '../../fake-clock.ts';
import { exported } from '../../protocols/http/harness.ts';
import { ChainWriter, MemoryArchive, storeId } from '../../service/backup/archives.ts';

const [A, B] = [storeId('a'), storeId('b')];
const HOUR = 3_600_000;

/** An archive with one cluster per store, whose only file has the given time. */
async function archiveOf(times: Record<string, number>) {
  const archive = new MemoryArchive();
  for (const [store, time] of Object.entries(times))
    await new ChainWriter(archive, store).add(time, exported([], { cluster: [store] }));
  return archive;
}

test('a location with two clusters asks for --cluster, even if only one has a backup that old', async (t) => {
  const archive = await archiveOf({ [A]: HOUR, [B]: 3 * HOUR });
  await t.throwsAsync(chooseCluster(archive, undefined, 2 * HOUR, START_TIME), {
    message: /2 clusters.*--cluster a\w+ +1970-01-01T01:.*--cluster b\w+ +nothing before 1970-01-01T03:/s,
  });
  t.true((await chooseCluster(archive, A, 2 * HOUR, START_TIME)).hasId(A));
  await t.throwsAsync(chooseCluster(archive, B, 2 * HOUR, START_TIME), {
    message: /The earliest is from 1970-01-01T03:/,
  });
});

test("a time in the future is refused, unless a backup shows that this machine's clock is behind", async (t) => {
  const now = START_TIME;
  await t.throwsAsync(chooseCluster(await archiveOf({ [A]: now - HOUR }), undefined, now + 9 * HOUR, now), {
    message: /is in the future.*offset/,
  });
  t.true((await chooseCluster(await archiveOf({ [A]: now + HOUR }), undefined, now + HOUR, now)).hasId(A));
});

test('the advice after an interruption names the cluster and the moment, which a later backup would change', (t) => {
  const backup = { cluster: '79c0da05', moment: '2027-02-01T09:30:00.000Z' } as OpenBackup;
  t.is(sameSelection(backup), ', with --cluster 79c0da05 --at 2027-02-01T09:30:00.000Z');
});

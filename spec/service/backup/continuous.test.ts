import { mock } from 'node:test';
import test from 'ava';
import { chainsOf } from '../../../src/service/backup/archive/archive.ts';
import { ContinuousBackup } from '../../../src/service/backup/continuous.ts';
import { eventually } from '../../cluster/processes.ts';
import { exported } from '../../protocols/http/harness.ts';
import { MemoryArchive, storeId } from './archives.ts';

const HOUR = 3_600_000;

test('a chain that reaches its length is followed by the next one at once, however long its full file took', async (t) => {
  const [archive, store] = [new MemoryArchive(), storeId('a')];
  const now = performance.now.bind(performance);
  let skipped = 0;
  mock.method(performance, 'now', () => now() + skipped);
  function* slowRecords() {
    skipped += HOUR;
    for (let row = 0; row < 10_000; row += 1) yield null;
    return 0;
  }
  const service = {
    now: 0,
    memberReadiness: () => ({ ready: true }),
    clockStatus: () => ({ isSynchronized: true }),
    configuration: () => ({ nodes: [] }),
  };
  const execute = (_: unknown, done: (result: unknown) => void) => {
    service.now += 1;
    done({
      ...exported([], { taken: { from: service.now, to: service.now } }),
      ...(service.now === 1 && { records: slowRecords() }),
    });
  };
  const backup = new ContinuousBackup({
    archive,
    localPaths: [],
    interval: 1,
    retention: HOUR,
    log: () => {},
  });
  t.teardown(() => backup.close());
  void backup.run({ service, execute, store } as unknown as Parameters<typeof backup.run>[0]);
  await eventually('a second chain starts', async () => (await chainsOf(archive, store))[1] ?? null, 15_000);
  t.is(backup.error, null);
});

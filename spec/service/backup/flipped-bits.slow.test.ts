import test from 'ava';
import { InvalidBackup } from '../../../src/service/backup/file.ts';
import { latestRecords, MemoryArchive } from './archives.ts';
import { A, write } from './written-chain.ts';

test('no flipped bit changes what a chain restores', async (t) => {
  const archive = new MemoryArchive();
  const path = (await write(archive, A, [10, 20]))[1] as string;
  const intact = archive.files.get(path) as Buffer;
  for (const [at, byte] of intact.entries()) {
    archive.files.set(path, Buffer.from(intact).fill(byte ^ (1 << (at % 8)), at, at + 1));
    const result = await latestRecords(archive, A).catch((error: unknown) => error);
    if (!(result instanceof InvalidBackup)) t.deepEqual(result, [{ name: 'n', value: '20' }], `byte ${at}`);
  }
});

/** `npm run challenge`: packs dist/challenge.tar.gz. */
import { readFile, stat } from 'node:fs/promises';
import type { Plugin } from 'rollup';
import { buildArchive, skeleton } from './archive.ts';

/** The challenge has no use for the AWS SDK, which would be most of the program's packages. */
const withoutS3: Plugin = {
  name: 'without-s3',
  load: (id) =>
    id.endsWith('/src/service/backup/archive/s3.ts')
      ? `export class BucketArchive {
          constructor() {
            throw new Error('this build has no S3 client, so --backup must be a directory');
          }
        }`
      : null,
};

export async function buildChallenge(target: string): Promise<void> {
  const input = 'src/app/cli/challenge/main.ts';
  const writeUp = {
    path: 'challenge.md',
    content: await readFile(new URL('../docs/challenge.md', import.meta.url)),
  };
  await buildArchive(target, {
    folder: 'challenge',
    input,
    files: [...(await skeleton()), writeUp],
    plugins: [withoutS3],
  });
}

if (import.meta.main) {
  const target = 'dist/challenge.tar.gz';
  await buildChallenge(target);
  console.log(`${target}: ${((await stat(target)).size / 1_000_000).toFixed(1)} MB`);
}

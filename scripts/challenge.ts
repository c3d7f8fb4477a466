/** `npm run challenge`: packs dist/challenge.tar.gz. */
import { readFile, stat } from 'node:fs/promises';
import { buildArchive, skeleton } from './archive.ts';

export async function buildChallenge(target: string): Promise<void> {
  const input = 'src/app/cli/challenge/main.ts';
  const writeUp = {
    path: 'challenge.md',
    content: await readFile(new URL('../docs/challenge.md', import.meta.url)),
  };
  await buildArchive(target, { folder: 'challenge', input, files: [...(await skeleton()), writeUp] });
}

if (import.meta.main) {
  const target = 'dist/challenge.tar.gz';
  await buildChallenge(target);
  console.log(`${target}: ${((await stat(target)).size / 1_000_000).toFixed(1)} MB`);
}

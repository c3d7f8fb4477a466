import { cp, rm, writeFile } from 'node:fs/promises';
import test from 'ava';
import { sized } from '../../../extent.ts';
import { copy, ends, openError, slotIn, template, WRITES } from './killed-store.ts';

/** The distance in bytes between the offsets that are tested. */
const STRIDE = sized(3, 1);

test('a torn last entry is ignored, wherever it was cut off', async (t) => {
  const { directory, file, content } = await copy(t);
  const [start = 0, end = 0] = ends.slice(-2);
  // Losing only bytes that are zero anyway leaves the entry intact.
  const last = content.subarray(0, end).findLastIndex((byte) => byte !== 0);
  t.true(last >= end - 3);
  for (let cut = start; cut <= last; cut += STRIDE) {
    await rm(directory, { recursive: true });
    await cp(`${template}-killed`, directory, { recursive: true });
    await writeFile(file, Buffer.from(content).fill(0, cut));
    t.is(await slotIn(directory), WRITES - 1, `cut after ${cut - start} bytes`);
  }
});

test('a flipped bit anywhere before the last entry is detected', async (t) => {
  const { directory, file, content } = await copy(t);
  const last = ends.at(-2) ?? 0;
  for (let at = 0; at < last; at += STRIDE) {
    const damaged = Buffer.from(content);
    damaged[at] = (content[at] ?? 0) ^ (1 << (at % 8));
    await writeFile(file, damaged);
    const message = await openError(t, directory);
    t.true(message.startsWith(`${file}: the journal is damaged: `), message);
    t.regex(message, /entry \d is damaged, entry \d is not/);
  }
});

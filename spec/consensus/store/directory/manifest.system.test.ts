/** The manifest and the records that describe a whole store can be damaged like any counter. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { inspectManifest, MANIFEST_FILE } from '../../../../src/consensus/store/directory/manifest.ts';
import { isDamage } from '../../../../src/consensus/store/errors.ts';
import { checkStore, withStoredSnapshot } from '../../../../src/consensus/store/repair/offline.ts';
import { openOrRepair } from '../../../../src/consensus/store/repair/repair.ts';
import { COUNTER_MACHINE as machine } from '../../../../src/counter/machine.ts';
import { damageCounter } from '../../../../testbed/cluster/damaging.ts';
import { sized } from '../../../extent.ts';
import { chosen, counterWrite, persist, sharedAt, writeOf } from '../samples.ts';
import { temporaryDirectory } from '../temporary.ts';
import { openTestStore } from '../test-store.ts';

async function write(directory: string, ...counters: Parameters<typeof writeOf>) {
  const store = await openTestStore({ directory, durability: 'process' });
  await persist(store, { ...writeOf(...counters), shared: sharedAt(9) });
  await store.close();
  return store;
}

async function stored(t: ExecutionContext) {
  const directory = join(await temporaryDirectory(t), '3');
  const store = await write(directory, counterWrite('apples', chosen(1)), counterWrite('pears', chosen(2)));
  return { directory, file: join(directory, MANIFEST_FILE), id: store.identity, position: store.position() };
}

function flip(file: string, original: Buffer, bit: number): void {
  const bytes = Buffer.from(original);
  (bytes[bit >> 3] as number) ^= 1 << (bit & 7);
  writeFileSync(file, bytes);
}

async function exported(directory: string) {
  const damages: string[] = [];
  const totals = await withStoredSnapshot(
    machine,
    directory,
    ({ message }) => damages.push(message),
    async (snapshot) =>
      [...snapshot.counters()].map(([name, { register }]) => `${name}=${register.chosen?.state.total}`),
  );
  return { totals, damages: damages.join('\n') };
}

test('any wrong bit in the manifest is either harmless, or reported as damage', async (t) => {
  const { directory, file } = await stored(t);
  const original = readFileSync(file);
  const rewrite = async () => {
    const { manifest, identification, damage, release } = inspectManifest(directory, false);
    try {
      if (manifest === null || identification === null) throw damage ?? new Error('it looks empty');
      const { format } = manifest;
      await manifest.write(identification);
      return { identification, format };
    } finally {
      release();
    }
  };
  const expected = await rewrite();
  // Most of the file is the empty middle of its pages. Every bit of its header is tried.
  const isNearContent = (at: number) =>
    original.subarray(Math.max(0, at - 4), at + 5).some((byte) => byte !== 0);
  const step = sized(11, 1);
  let damaged = 0;
  for (let bit = 0; bit < 8 * original.length; bit += bit < 8 * 108 ? 1 : step) {
    if (bit >= 8 * 108 && !isNearContent(bit >> 3)) continue;
    rmSync(`${file}-journal`, { force: true });
    flip(file, original, bit);
    const found = await rewrite().catch((error: unknown) => error);
    if (isDamage(found)) damaged += 1;
    else if (!isDeepStrictEqual(found, expected)) t.fail(`bit ${bit & 7} of byte ${bit >> 3}: ${found}`);
  }
  t.true(damaged > 200, `${damaged}`);
});

for (const [where, offsetIn] of Object.entries({
  header: () => 3,
  format: () => 63,
  identity: (bytes: Buffer) => bytes.lastIndexOf('"identity":"') + 12,
}))
  test(`after a wrong bit in the manifest's ${where}, every counter is exported, and the node repairs itself`, async (t) => {
    const { directory, file, id, position } = await stored(t);
    const original = readFileSync(file);
    flip(file, original, 8 * offsetIn(original));
    const { totals, damages } = await exported(directory);
    t.deepEqual(totals, ['apples=1', 'pears=2']);
    t.regex(damages, /quorate\.sqlite: not a valid Quorate manifest/);
    t.true((await checkStore(machine, directory)).damages.some(isDamage));
    const store = await openOrRepair({ machine, directory, durability: 'process' });
    await store.close();
    t.deepEqual(store.predecessor, { id, directory: '3.damaged', drainedAt: position });
  });

test('every counter is exported without the manifest', async (t) => {
  const { directory, file } = await stored(t);
  rmSync(file);
  t.deepEqual((await exported(directory)).totals, ['apples=1', 'pears=2']);
});

for (const key of ['node', 'generation', 'dictionary', 'shared', 'totals'])
  test(`every counter is exported without the record meta/${key}, with its writes in the journal`, async (t) => {
    const { directory } = await stored(t);
    const flipBack = await damageCounter(directory, key);
    t.deepEqual((await exported(directory)).totals, ['apples=1', 'pears=2']);
    await flipBack(directory);
    await write(directory, counterWrite('pears', chosen(3)));
    await flipBack(directory);
    const { totals, damages } = await exported(directory);
    t.deepEqual(totals, ['apples=1', 'pears=3']);
    t.regex(damages, /meta\//);
  });

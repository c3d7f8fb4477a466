import { idOf } from '../../consensus/store/samples.ts';
import { exported } from '../../protocols/http/harness.ts';
import { ChainWriter, type MemoryArchive, storeId } from './archives.ts';

export const [A, B, C, D] = [...'abcd'].map(storeId) as [string, string, string, string];

/** Writes a chain with a file at each of `times`, in which the counter `n` has that time as its value. Returns their paths. */
export async function write(
  archive: MemoryArchive,
  store: string,
  times: readonly number[],
  { cluster = [A, B], slotOf = (time: number) => time } = {},
): Promise<string[]> {
  const [writer, paths] = [new ChainWriter(archive, store), [] as string[]];
  for (const time of times) {
    const position = idOf(slotOf(time));
    paths.push(await writer.add(time, exported([{ name: 'n', value: `${time}` }], { cluster, position })));
  }
  return paths;
}

import test from 'ava';
import { MemoryGuard } from '../../../src/base/runtime/memory-guard.ts';

/** The sizes at which a guard collects, if each collection leaves `live`. All are in MB. */
function collectionsAt(limit: number, live: number, sizes: readonly number[]): number[] {
  const collections: number[] = [];
  let used = 0;
  const collect = () => {
    collections.push(used);
    used = live;
  };
  const guard = new MemoryGuard(limit * 1e6, () => used * 1e6, collect);
  for (used of sizes) guard.check();
  return collections;
}

test('a node collects its garbage whenever it comes near its limit', (t) => {
  t.deepEqual(collectionsAt(256, 170, [100, 215, 216, 215, 220]), [216, 220]);
  t.deepEqual(collectionsAt(4_000, 170, [200, 3_950, 3_960]), [3_960]);
});

test('if that frees too little, it collects again only once its memory has grown', (t) => {
  t.deepEqual(collectionsAt(256, 220, [221, 221, 227, 228, 150, 216]), [221, 228, 216]);
});

test('a node checks more often as it approaches its limit', (t) => {
  const waitAt = (used: number) => new MemoryGuard(1e9, () => used, t.fail).check();
  t.deepEqual([160e6, 950e6].map(waitAt), [800, 50]);
});

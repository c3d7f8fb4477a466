import test from 'ava';
import { encodeEntry, HEADER_BYTES } from '../../../../src/consensus/store/journal/entry-format.ts';
import { laterEntry } from '../../../../src/consensus/store/journal/search.ts';
import { SeededRandom } from '../../../../testbed/random.ts';

const GENERATION = 3;
const LOCATION = { directory: '', identity: 'store', durability: 'disk', bytes: 0 } as const;
/** From the shared state of a three-node cluster. It reads as the header of entry 165,122 of generation 3, with 17 MB of content. */
const OLD_ROW = Buffer.from('01010300010101030001010103000178000000000003000285020101', 'hex');

/** Fails if the search reads more than a few times the file's size. */
function search(content: Buffer, start: number, number: number) {
  let left = 8 * content.length;
  const read = (from: number, to: number) => {
    left -= to - from;
    if (left < 0) throw new Error('the search reads too much');
    return content.subarray(from, to);
  };
  return laterEntry(LOCATION, { size: content.length, read }, start, GENERATION, number);
}

function put(content: Buffer, at: number, number: number, transaction: Buffer) {
  const entry = content.subarray(at, at + HEADER_BYTES + transaction.length);
  encodeEntry(entry, LOCATION, GENERATION, number, transaction);
}

test('old rows that resemble headers neither multiply what a start reads nor hide an entry', (t) => {
  const content = Buffer.alloc(25_000_000).fill(OLD_ROW, 0, 1_000_000);
  t.is(search(content, 0, 0), null);
  put(content, 900_001, 7, Buffer.alloc(3_000_000, OLD_ROW));
  t.deepEqual(search(content, 0, 0), { number: 7, at: 900_001 });
});

test('the first valid entry with a higher number is found, whatever its offset and length', (t) => {
  const random = new SeededRandom(1);
  for (let at = 4_070; at < 4_110; at += 1) {
    const length = at % 5 === 0 ? 0 : random.below(50_000);
    const end = at + HEADER_BYTES + length;
    const content = Buffer.alloc(end + 20, OLD_ROW);
    put(content, 100, 4, Buffer.from('old'));
    put(content, at, 5, Buffer.alloc(length, `${at}`));
    put(content, end, 6, Buffer.from('last'));
    t.deepEqual(search(content, 0, 4), { number: 5, at });
    t.deepEqual(search(content, at, 4), { number: 5, at });
    t.deepEqual(search(content, at + 1, 4), { number: 6, at: end });
    t.is(search(content.subarray(0, -1), 0, 5), null);
    content[at + 4] = ~content.readUInt8(at + 4);
    t.deepEqual(search(content, 0, 4), { number: 6, at: end });
  }
});

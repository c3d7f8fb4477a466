/**
 * Encodes the entries of the journal: the first of a generation describes it, the others are transactions.
 */
import type { ByteReader, ByteWriter } from '../bytes.ts';
import type { Operation } from './table.ts';

export interface Beginning {
  readonly identity: string;
  /** Bytes of the file. */
  readonly room: number;
  /** Number of entries of the generation before. */
  readonly before: number;
}

export function encodeBeginning(to: ByteWriter, { identity, room, before }: Beginning): void {
  to.text(identity);
  to.natural(room);
  to.natural(before);
}

export function decodeBeginning(from: ByteReader): Beginning {
  return {
    identity: from.text('identity of a store'),
    room: from.natural('bytes of the journal'),
    before: from.natural('entries of the generation before'),
  };
}

/** The type of a key. MOVED: a name, and then a move. */
const [NAME, NUMBER, MOVED] = [0, 1, 2];

export function encodeOperations(to: ByteWriter, operations: readonly Operation[]): void {
  for (const { table, key, content, move } of operations) {
    to.text(table);
    if (typeof key === 'number') {
      to.natural(NUMBER);
      to.natural(key);
    } else {
      to.natural(move === null ? NAME : MOVED);
      to.text(key);
    }
    if (move !== null) {
      to.natural(move.from);
      to.natural(move.to);
    }
    to.optional(content, (bytes) => to.bytes(bytes));
  }
}

export function decodeOperations(from: ByteReader): Operation[] {
  const operations: Operation[] = [];
  while (!from.isAtEnd) {
    const table = from.text('table');
    const type = from.choice(3, 'kind of a key');
    const key = type === NUMBER ? from.natural('key') : from.text('key');
    const move = type === MOVED ? { from: from.natural('former change'), to: from.natural('change') } : null;
    const content = from.optional('whether there is a content', () => from.bytes('content'));
    operations.push({ table, key, content, move });
  }
  return operations;
}

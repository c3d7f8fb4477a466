/**
 * Replays what is left of a damaged journal, for `quorate check` and `quorate export --data`. No node may run on the result.
 *
 * A mutation replaces a whole record, so the entries after a lost one are as good as ever, unless they refer to a state in an earlier
 * record (see contents.ts). The lost entry may have replaced that record, and the offset would then point at another state.
 */
import { isUtf8 } from 'node:buffer';
import { ByteReader, ByteWriter, MalformedError } from '../../../base/bytes.ts';
import { compareVotes } from '../../paxos/ballot.ts';
import { ID_LENGTH } from '../../register/recent-entries.ts';
import type { CorruptStoreError } from '../errors.ts';
import { MAX_ENTRY_KEY_BYTES } from '../store.ts';
import { type RegisterLayout, registerLayout, withoutChosen } from '../tables/codec.ts';
import { type Contents, ENTRY, HAS_REFERENCE, META, PENDING, TAGS } from '../tables/contents.ts';
import { type JournalLocation, salvageGeneration } from './journal.ts';

/** The counters whose latest writes may be lost. The names come from damaged bytes, so there may be others. */
export interface Losses {
  readonly counters: readonly string[];
  /** Bytes that merely look like a name. They mean something only if the store has such a counter. */
  readonly guesses: ReadonlySet<string>;
}

interface Mutation {
  /** Without HAS_REFERENCE. */
  readonly tag: number;
  readonly key: Buffer;
  readonly content: Buffer;
  readonly reference: { readonly offset: number; readonly length: number } | null;
}

/** Use this instead of `restore`. `generation` is the first one that is not checkpointed. */
export function salvage(
  contents: Contents,
  location: JournalLocation,
  generation: number,
  onDamage: (error: CorruptStoreError) => void,
): Losses {
  const replay = new Salvage(contents);
  for (const each of [generation, generation + 1]) {
    salvageGeneration(location, each, (bytes, condition) => {
      if (condition === 'lost') replay.forgetOffsets();
      else replay.apply(bytes);
      if (condition !== 'intact') replay.suspect(bytes);
    });
  }
  contents.restore(onDamage, true);
  return replay.losses;
}

class Salvage {
  readonly #contents: Contents;
  /** The last record of each register, by `idOf`. */
  readonly #records = new Map<string, Buffer>();
  /** Those that are certainly the very records that the next references point into. */
  readonly #exact = new Set<string>();
  /** The records that have lost a write and have had no later one, by `idOf`. */
  readonly #lost = new Map<string, { readonly counter: string; readonly isGuess: boolean }>();
  readonly #writer = new ByteWriter();

  constructor(contents: Contents) {
    this.#contents = contents;
  }

  get losses(): Losses {
    const names = (isGuess: boolean) =>
      [...this.#lost.values()].filter((one) => one.isGuess === isGuess).map(({ counter }) => counter);
    return { counters: names(false), guesses: new Set(names(true)) };
  }

  apply(transaction: Buffer): void {
    for (const mutation of mutationsOf(transaction)) {
      const { tag, key, content } = mutation;
      this.#lost.delete(idOf(mutation));
      const record = tag < PENDING ? this.#register(mutation) : content;
      if (record === null) continue;
      // A transaction of this one mutation, with an empty header.
      const to = this.#writer.begin();
      to.natural(0);
      to.natural(tag);
      for (const field of [key, record]) {
        to.natural(field.length);
        to.raw(field);
      }
      this.#contents.replay(to.written, false);
    }
  }

  forgetOffsets(): void {
    this.#exact.clear();
  }

  /** Notes the counters that a damaged transaction appears to write. */
  suspect(bytes: Buffer): void {
    for (const mutation of mutationsOf(bytes)) this.#lose(mutation, false);
    // After a damaged length, a mutation may start anywhere.
    for (let at = 0; at + 2 < bytes.length; at += 1) {
      const [flags, low, high] = [bytes.readUInt8(at), bytes.readUInt8(at + 1), bytes.readUInt8(at + 2)];
      const [start, length] = low < 0x80 ? [at + 2, low] : [at + 3, low - 0x80 + 0x80 * high];
      if (flags < TAGS && length > 0 && length <= MAX_ENTRY_KEY_BYTES)
        this.#lose({ tag: flags % HAS_REFERENCE, key: bytes.subarray(start, start + length) }, true);
    }
  }

  #lose(mutation: Pick<Mutation, 'tag' | 'key'>, isGuess: boolean): void {
    const { tag, key } = mutation;
    const name = key.subarray(0, tag >= ENTRY ? -ID_LENGTH : undefined);
    if (tag === META || name.length === 0 || name.some((byte) => byte < 0x20) || !isUtf8(name)) return;
    const id = idOf(mutation);
    if (!isGuess || !this.#lost.has(id)) this.#lost.set(id, { counter: name.toString(), isGuess });
  }

  /** The register's new record, or null if the earlier one is the best that there is. */
  #register(mutation: Mutation): Buffer | null {
    const { content, reference } = mutation;
    const id = idOf(mutation);
    const earlier = this.#records.get(id);
    const keep = (record: Buffer) => {
      this.#records.set(id, record);
      return record;
    };
    if (reference === null) {
      this.#exact.add(id);
      return keep(Buffer.from(content));
    }
    const { offset, length } = reference;
    const { vote, chosen } = registerLayout(content);
    const state = this.#exact.has(id)
      ? earlier?.subarray(offset, offset + length)
      : stateOf(chosen ?? vote, earlier, length);
    if (state?.length === length) {
      this.#exact.add(id);
      return keep(Buffer.concat([content, state]));
    }
    this.#exact.delete(id);
    // The reference was to the chosen state, and the vote before it in the record supersedes that.
    if (chosen !== null && compareVotes(vote, chosen) > 0) return keep(withoutChosen(content));
    this.#lose(mutation, false);
    return null;
  }
}

/** The state of the vote `id` in `record`, if it has one. A vote's ID determines its state, whatever was written in between. */
function stateOf(id: RegisterLayout['vote'], record: Buffer | undefined, length: number): Buffer | undefined {
  if (record === undefined || record.length === 0) return undefined;
  const { vote, chosen, statesAt } = registerLayout(record);
  if (compareVotes(id, vote) === 0) return record.subarray(statesAt, statesAt + length);
  return compareVotes(id, chosen) === 0 ? record.subarray(-length) : undefined;
}

/** Identifies a record among those of all tables. */
function idOf({ tag, key }: Pick<Mutation, 'tag' | 'key'>): string {
  return `${tag < PENDING ? 0 : Math.min(tag, ENTRY)}/${key.toString('latin1')}`;
}

/** Ends at the first bytes that are no mutation. */
function* mutationsOf(transaction: Buffer): Generator<Mutation> {
  const from = new ByteReader(transaction);
  const field = (what: string) => transaction.subarray(from.skip(from.natural(what), what), from.position);
  try {
    field('highest vote');
    while (!from.isAtEnd) {
      const flags = from.choice(TAGS, 'mutation tag');
      const [key, content] = [field('key'), field('content')];
      const reference =
        flags < HAS_REFERENCE ? null : { offset: from.natural('offset'), length: from.natural('length') };
      yield { tag: flags % HAS_REFERENCE, key, content, reference };
    }
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
  }
}

import { ByteWriter } from '../../base/bytes.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import { decodeVoteId, encodeVoteId } from '../codec/protocol.ts';
import { compareVotes, higherVote, type NodeId, type VoteId, voteId } from '../paxos/ballot.ts';
import { compareNames, earliest, upperBound } from '../register/name-order.ts';
import type { NodeCodec } from '../register/node-id.ts';
import { EncodedKey, Memtable, type RecordAt } from '../store/tables/memtable.ts';

/** A name takes about this many bytes besides its record in the memtable. */
const OVERHEAD_BYTES = 32;
/** A search for the names above a vote ID also examines up to this many earlier ones. */
const NAMES_PER_MARK = 256;
const MAX_PREFIXES = 64;

const writer = new ByteWriter();

/** All matching names up to and including `until`, in no particular order. On the last page, `until` is null. */
export interface NamePage {
  readonly names: readonly string[];
  readonly until: string | null;
}

/**
 * The latest names that were added, each with a vote ID, in bounded memory. It keeps two generations. Of earlier ones it remembers
 * only where their names were, so that churn under one prefix doesn't make it useless for the others.
 */
export class RecentNames {
  readonly #maxNames: number;
  readonly #forgotten = new PrefixSummary();
  #floor: VoteId | null;
  #generations: Generation[] = [];

  /** Names with IDs up to `floor` may be missing. Tests pass `maxNames` to end each generation early. */
  constructor(floor: VoteId | null, maxNames = Infinity) {
    this.#floor = floor;
    this.#maxNames = maxNames;
  }

  /** A name's ID must never decrease. */
  add(name: string, id: VoteId): void {
    const [current, previous] = this.#generations;
    if (current !== undefined && !current.isFull && current.names.size < this.#maxNames)
      return void current.add(name, id);
    for (const { prefix, id } of previous?.summary.groups ?? []) this.#forgotten.add(prefix, id);
    const next = new Generation(previous?.names.recycle() ?? new Memtable());
    next.add(name, id);
    this.#generations = current === undefined ? [next] : [next, current];
  }

  raiseFloor(id: VoteId | null): void {
    this.#floor = higherVote(this.#floor, id);
  }

  /** Whether it has every name that starts with `prefix` and whose ID is above `since`. */
  covers(prefix: string, since: VoteId): boolean {
    return compareVotes(higherVote(this.#floor, this.#forgotten.highestUnder(prefix)), since) <= 0;
  }

  has(name: string, since: VoteId): boolean {
    return this.#generations.some((generation) => generation.has(name, since));
  }

  /** The names after `after` whose IDs are above `since`. It examines at most `limit` in each generation, and may go beyond `prefix`. */
  page(prefix: string, since: VoteId, after: string | null, limit: number): NamePage {
    const pages = this.#generations
      .filter(({ summary }) => compareVotes(summary.highestUnder(prefix), since) > 0)
      .map((generation) => generation.page(since, after, limit));
    return { names: pages.flatMap(({ names }) => names), until: earliest(pages.map(({ until }) => until)) };
  }
}

/** The names and their IDs are in a memtable, which sorts them as they arrive, and keeps them outside the JavaScript heap. */
class Generation {
  readonly names: Memtable;
  readonly summary = new PrefixSummary();
  /** The nodes whose ballots occur in the IDs. A record has an index into this list. */
  readonly #nodes: NodeId[] = [];
  readonly #nodeCodec: NodeCodec = {
    encode: (to, node) => {
      if (!this.#nodes.includes(node)) this.#nodes.push(node);
      to.natural(this.#nodes.indexOf(node));
    },
    decode: (from, what) => this.#nodes[from.natural(what)] as NodeId,
  };
  /** For each position in the memtable, the highest ID that was added at or before it. */
  readonly #marks: VoteId[] = [];
  #namesAtMark = NAMES_PER_MARK;

  constructor(names: Memtable) {
    this.names = names;
  }

  get isFull(): boolean {
    const { usedBytes, size } = this.names;
    // The marks grow even if the same few names keep coming.
    return usedBytes + OVERHEAD_BYTES * (size + this.#marks.length) >= MEMORY.changedRowsBytes;
  }

  add(name: string, id: VoteId): void {
    const marks = this.#marks;
    const highest = voteId(higherVote(marks.at(-1) ?? null, id) as VoteId);
    if (this.#namesAtMark === NAMES_PER_MARK) {
      marks.push(highest);
      this.#namesAtMark = 0;
    } else marks[marks.length - 1] = highest;
    this.#namesAtMark += 1;
    encodeVoteId(writer.begin(), id, this.#nodeCodec);
    this.names.set(EncodedKey.ofText(name), writer.written, 0, writer.length, marks.length - 1);
    this.summary.add(name, id);
  }

  page(since: VoteId, after: string | null, limit: number): NamePage {
    const { names } = this;
    const rows = names.from(after, upperBound(this.#marks, since, compareVotes)).take(limit);
    const records = Array.from(rows, (row) => names.recordOf(row));
    const last = records[limit - 1];
    return {
      names: records.filter((record) => this.#isAbove(record, since)).map((record) => names.keyOf(record)),
      until: last === undefined ? null : names.keyOf(last),
    };
  }

  has(name: string, since: VoteId): boolean {
    const record = this.names.find(EncodedKey.ofText(name));
    return record !== 0 && this.#isAbove(record, since);
  }

  #isAbove(record: RecordAt, id: VoteId): boolean {
    return compareVotes(decodeVoteId(this.names.read(record), this.#nodeCodec), id) > 0;
  }
}

interface Group {
  readonly prefix: string;
  id: VoteId;
}

/** Covers any number of names with at most MAX_PREFIXES prefixes, each with the highest ID of its names. */
class PrefixSummary {
  /** In byte order. No prefix starts with another. */
  readonly groups: Group[] = [];

  add(prefix: string, id: VoteId): void {
    const { groups } = this;
    const at = upperBound(groups, prefix, (group, name) => compareNames(group.prefix, name));
    const before = groups[at - 1];
    if (before !== undefined && prefix.startsWith(before.prefix)) {
      if (compareVotes(id, before.id) > 0) before.id = voteId(id);
      return;
    }
    const group = { prefix, id: voteId(id) };
    let end = at;
    for (; groups[end]?.prefix.startsWith(prefix); end += 1)
      group.id = higherVote(group.id, (groups[end] as Group).id) as VoteId;
    groups.splice(at, end - at, group);
    if (groups.length > MAX_PREFIXES) this.#mergeClosest();
  }

  /** An upper bound on the IDs of the names that start with `prefix`. */
  highestUnder(prefix: string): VoteId | null {
    let highest: VoteId | null = null;
    for (const group of this.groups)
      if (group.prefix.startsWith(prefix) || prefix.startsWith(group.prefix))
        highest = higherVote(highest, group.id);
    return highest;
  }

  /** Replaces the neighbors that have the longest prefix in common with that prefix. */
  #mergeClosest(): void {
    const { groups } = this;
    let [closest, longest] = [groups[0] as Group, -1];
    for (let at = 1; at < groups.length; at += 1) {
      const [{ prefix }, group] = [groups[at - 1] as Group, groups[at] as Group];
      let length = 0;
      while (length < prefix.length && prefix.charCodeAt(length) === group.prefix.charCodeAt(length))
        length += 1;
      if (length > longest) [closest, longest] = [group, length];
    }
    this.add(closest.prefix.slice(0, longest), closest.id);
  }
}

import { Sums } from '../load/sums.ts';

/** The TTL of holds and of short-lived counters. A fault can outlast it, so some commits are late. */
export const TTL_MS = 3_000;
export const TTL = `${TTL_MS / 1_000}s`;
/** Few enough counters for requests to contend. */
const SIZE = 20;

/** Counters without a TTL that one kind of operation writes. */
export class Pool {
  readonly sums = new Sums();
  readonly title: string;
  readonly prefix: string;
  readonly counters: readonly string[];

  constructor(title: string, prefix: string, size = SIZE) {
    this.title = title;
    this.prefix = prefix;
    this.counters = Array.from({ length: size }, (_, index) => `${prefix}${index}`);
  }
}

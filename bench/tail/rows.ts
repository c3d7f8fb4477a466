/** The rows of `tail`. */
import { randomUUID } from 'node:crypto';
import { InvalidArgumentError } from 'commander';
import { integer, number } from '../../spec/command-line.ts';
import type { SeededRandom } from '../../spec/history/random.ts';
import { CLIENTS, type KeySpaceSize } from '../load/key-space.ts';
import { encode } from '../peers/resp.ts';

export interface Row {
  readonly title: string;
  /** The default is this code. */
  readonly system?: 'against' | 'valkey';
  /** `limit` stands for `--limit`. All rows with that many counters share a cluster, because it is slow to fill. */
  readonly counters: KeySpaceSize | 'limit';
  /** Encodes a request. `sha` names rate-limit-redis's script. */
  readonly request: (
    name: string,
    context: { readonly random: SeededRandom; readonly sha: string },
  ) => string;
  /** The number of commands in a request, if not 1. */
  readonly commands?: number;
  /** What a write leaves behind. */
  readonly effect: 'increment' | 'expiring' | 'none';
  /** Requests per second, if not `--rate`. */
  readonly rate?: number;
  /** Its duration as a multiple of `--seconds`. */
  readonly stretch?: number;
  /** The number of connections, all to the leader or primary. By default, each node gets two. */
  readonly connections?: number;
  /** The name of its plot. By default, rows with the same rate share one. */
  readonly plot?: string;
  readonly needs?: 'script' | 'quick ACKs' | 'eviction';
}

/** Encodes the commands once, and returns a function that fills in each `?`. */
function template(...commands: string[]): (word: string) => string {
  const parts = commands.map(encode).join('').split('$1\r\n?');
  return (word) => parts.join(`$${word.length}\r\n${word}`);
}

const [get, incr, increx] = [template('GET ?'), template('INCR ?'), template('INCREX ? PX 1000')];
const transaction = (ttlMs: number) => template('MULTI', 'INCR ?', `PEXPIRE ? ${ttlMs}`, 'EXEC');

const HEADLINE = 'new counters';
const EXPIRING = { counters: 'new', effect: 'expiring' } as const;
const NEW = { ...EXPIRING, title: 'new counters, TTL 1 s', request: transaction(1_000), commands: 4 };
/** WAITAOF blocks its connection, so each request in flight needs one. */
const VALKEY = { ...NEW, plot: HEADLINE, system: 'valkey', connections: 900 } as const;
const EXISTING = { counters: 10_000, effect: 'increment', request: incr } as const;
const UNKEYED = { ...EXPIRING, title: 'INCREX without keys', request: increx, rate: 2_000, stretch: 1.5 };
const FULL = { ...EXPIRING, title: NEW.title, request: increx, rate: Infinity, connections: CLIENTS };
const LARGE = { ...EXISTING, counters: 'limit', rate: 1_000 } as const;

const ROWS = {
  new: { ...NEW, plot: HEADLINE },
  'new-against': { ...NEW, plot: HEADLINE, system: 'against' },
  existing: { ...EXISTING, title: '10,000 existing counters' },
  valkey: { ...VALKEY, title: 'Valkey' },
  'valkey-quickack': { ...VALKEY, title: 'Valkey with quick ACKs', needs: 'quick ACKs' },
  ttl60: { ...NEW, title: 'new counters, TTL 60 s', request: transaction(60_000), rate: 3_000 },
  script: {
    ...EXPIRING,
    title: "rate-limit-redis's script",
    request: (name, { sha }) => encode(['EVALSHA', sha, '1', name, '1000']),
    rate: 3_000,
    needs: 'script',
  },
  incr: { ...EXISTING, title: 'INCR on one connection', connections: 1 },
  mix: {
    ...EXISTING,
    title: 'GET and INCR on one connection',
    request: (name, { random }) => (random.below(2) === 0 ? get(name) : incr(name)),
    connections: 1,
  },
  unkeyed: UNKEYED,
  keyed: {
    ...UNKEYED,
    title: 'INCREX with new keys',
    request: (name) => encode(['INCREX', name, 'PX', '1000', 'IDMP', randomUUID()]),
  },
  full: { ...FULL, title: 'new counters, no TTL', request: incr, effect: 'increment' },
  'full-ttl': FULL,
  'full-ttl-against': { ...FULL, system: 'against' },
  warm: { ...LARGE, title: 'large store, warm' },
  evicted: { ...LARGE, title: 'large store, evicted', needs: 'eviction' },
  rejected: { title: 'rejections', counters: 1, request: template('INCREX ? UBOUND 1'), effect: 'none' },
} satisfies Record<string, Row>;

export type RowId = keyof typeof ROWS;

/** A row as it will run. */
export interface Planned extends Row {
  readonly id: RowId;
  readonly rate: number;
  readonly seconds: number;
}

/** Only rows with the same rate are compared, so `ttl60` and `script` need a baseline at theirs. */
export const ALL_ROWS = Object.keys(ROWS).flatMap((id) =>
  id === 'ttl60' ? [`new@${ROWS.ttl60.rate}`, id] : id,
);

/** Parses NAME[@RATE][:SECONDS]. */
export function plan(text: string, defaults: Pick<Planned, 'rate' | 'seconds'>): Planned {
  const [, id = '', rate, seconds] = /^([^@:]+)(?:@([^:]+))?(?::(.+))?$/.exec(text) ?? [];
  if (!Object.hasOwn(ROWS, id))
    throw new InvalidArgumentError(
      `Expected NAME[@RATE][:SECONDS] with one of ${Object.keys(ROWS).join(', ')}.`,
    );
  const row: Row = ROWS[id as RowId];
  return {
    ...row,
    id: id as RowId,
    rate: rate === undefined ? (row.rate ?? defaults.rate) : integer(1, 100_000)(rate),
    seconds: seconds === undefined ? defaults.seconds * (row.stretch ?? 1) : number(0.1, 1_000_000)(seconds),
  };
}

/** Returns `text`, or throws if it doesn't name a row. */
export function validRow(text: string): string {
  plan(text, { rate: 1, seconds: 1 });
  return text;
}

export function formatRate(rate: number): string {
  return Number.isFinite(rate) ? `${rate.toLocaleString('en')}/s` : 'full speed';
}

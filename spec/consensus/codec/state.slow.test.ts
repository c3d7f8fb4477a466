import test from 'ava';
import * as fc from 'fast-check';
import { ByteReader, MalformedError } from '../../../src/base/bytes.ts';
import {
  MAX_ENTRY_BYTES,
  MAX_KEPT_PERIODS,
  MAX_LINES,
  MAX_STORED_METERS,
  MAX_TIME_MS,
} from '../../../src/base/limits.ts';
import { decodeRows, encodeRows } from '../../../src/consensus/codec/protocol.ts';
import { EMPTY_REGISTER } from '../../../src/consensus/paxos/message.ts';
import { ID_LENGTH, rowsAbove } from '../../../src/consensus/register/recent-entries.ts';
import { dueAt, encodedState, entriesOf, readVote, withId } from '../../../src/consensus/register/vote.ts';
import { EMPTY_LEDGER } from '../../../src/counter/accounts/ledger.ts';
import { encodeContent } from '../../../src/counter/entries/entry.ts';
import { MAX_HOLD_GROUPS } from '../../../src/counter/holds/hold-groups.ts';
import { UNBOUNDED } from '../../../src/counter/limits/bounds.ts';
import { withLongerHistory } from '../../../src/counter/limits/retention.ts';
import { COUNTER_MACHINE, counterVote, decodeState } from '../../../src/counter/machine.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { apply, type CounterState, deadAt, zero } from '../../../src/counter/state/state.ts';
import { encodeState } from '../../../src/counter/state/state-format.ts';
import { digest } from '../../../src/service/trace/events.ts';
import { at, NO_ROWS, opsBatch } from '../../counter/batches.ts';
import * as arbitrary from './arbitraries.ts';
import { BY_NAME } from './numbered.ts';
import { fields, written } from './written.ts';

const origin = '0b1f7a52-6a5c-4f0e-9d0f-2f5a4a8f2f11';
const ballot = { epoch: 1, term: 1, round: 0, node: origin };
const NOW = 1_800_000_000_000;

function received(state: CounterState) {
  return readVote(COUNTER_MACHINE, ByteReader.ofLatin1(encodeState(state)), ballot, 1);
}

function sumOf(amount: bigint): CounterState {
  return apply(zero, { type: 'sum', origin, number: { incarnation: 1, sequence: 1 }, amount }, at(NOW));
}

test('a state survives a round trip, with the same digest in a trace', async (t) => {
  await fc.assert(
    fc.property(arbitrary.state, (state) => {
      const encoded = encodeState(state);
      const vote = readVote(COUNTER_MACHINE, ByteReader.ofLatin1(`less${encoded}more`).seek(4), ballot, 1);
      t.is(encodedState(COUNTER_MACHINE, vote), encoded);
      t.deepEqual(entriesOf(vote), state.entries);
      t.deepEqual(decodeState(encoded), state);
      t.is(digest(decodeState(encoded)), digest(state));
    }),
  );
});

test('the common states take 22 and 28 bytes', (t) => {
  const increment = (state: CounterState, sequence: number) =>
    apply(state, opsBatch(origin, sequence, int64Add(1n, 1)), at(NOW));
  t.is(encodeState(sumOf(1n)).length, 22);
  t.is(encodeState(increment(increment(zero, 1), 2)).length, 28);
});

/** Returns null if `read` throws a MalformedError. */
function unlessMalformed<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof MalformedError) return null;
    throw error;
  }
}

/** Unpacks the recent entries, which a node may have to send to a peer as rows. */
function sendRows({ entries }: CounterState): void {
  const bytes = written((to) => encodeRows(to, rowsAbove(entries, 'apples', null), BY_NAME));
  decodeRows(new ByteReader(bytes), BY_NAME);
}

test('validation accepts exactly what decoding accepts, and an accepted state never throws later', async (t) => {
  const byte = fc.oneof(fc.constantFrom(0, 1, 3, 0x7f, 0x80, 0xff), fc.nat(0xff));
  const edits = fc.array(fc.tuple(fc.oneof(fc.nat(40), fc.nat()), byte), { minLength: 1, maxLength: 3 });
  const seen = { accepted: 0, rejected: 0 };
  await fc.assert(
    fc.property(arbitrary.state, fc.array(edits, { minLength: 20, maxLength: 20 }), (original, variants) => {
      for (const variant of variants) {
        const bytes = Buffer.from(encodeState(original), 'latin1');
        for (const [offset, value] of variant) bytes[offset % bytes.length] = value;
        const valid = unlessMalformed(() =>
          encodedState(COUNTER_MACHINE, readVote(COUNTER_MACHINE, new ByteReader(bytes), ballot, 1)),
        );
        const whole = bytes.toString('latin1');
        t.is(unlessMalformed(() => decodeState(whole)) !== null, valid === whole);
        seen[valid === null ? 'rejected' : 'accepted'] += 1;
        if (valid === null) continue;
        const state = decodeState(valid);
        dueAt(COUNTER_MACHINE, {
          ...EMPTY_REGISTER,
          chosen: readVote(COUNTER_MACHINE, new ByteReader(bytes), ballot, 1),
        });
        sendRows(state);
        t.is(encodeState(decodeState(encodeState(state))), encodeState(state));
      }
    }),
  );
  t.true(seen.accepted > 100 && seen.rejected > 100, JSON.stringify(seen));
});

test('any command that decodes can be applied to any state that decodes, whatever its entries contain', async (t) => {
  const highest = {
    ...ballot,
    epoch: Number.MAX_SAFE_INTEGER,
    term: Number.MAX_SAFE_INTEGER,
    round: Number.MAX_SAFE_INTEGER,
  };
  const times = fc.oneof(fc.nat(), fc.constant(NOW));
  const property = fc.property(
    arbitrary.state,
    arbitrary.command,
    arbitrary.content,
    times,
    (state, command, content, now) => {
      const [group] = state.holds?.groups ?? [];
      // Random tags would never match.
      const found =
        content.type === 'hold' && group !== undefined
          ? { ...content, group: group.tag, meters: state.meters.map(({ tag }) => tag) }
          : content;
      const get = (_: string, id: string) => ({
        id,
        expiresAt: Number.MAX_SAFE_INTEGER,
        content: encodeContent(found),
      });
      const stored = { ...NO_ROWS, commitPoint: { ballot: highest, slot: 0 }, get };
      const timely = command.type === 'ops' ? { ...command, time: now } : command;
      const next = counterVote(highest, Number.MAX_SAFE_INTEGER, apply(state, timely, at(now, stored)));
      decodeState(encodedState(COUNTER_MACHINE, next));
    },
  );
  // An assertion inside the property would hide the seed of a failure.
  await t.notThrowsAsync(async () => fc.assert(property, { numRuns: 300 }));
});

test('a period with a hold is not sealed, even if an edited backup marks the hold as prepaid', (t) => {
  const history = { periods: 30, status: 'ended' } as const;
  const day = (daysAgo: number, tag: number) => {
    const from = NOW - daysAgo * 86_400_000;
    const times = { type: 'calendar', id: 'day/1/UTC', from, ends: from + 86_400_000 } as const;
    return { ...times, used: 1n, count: 0n, overflow: 0n, tag, history, ledger: EMPTY_LEDGER };
  };
  const metered = [{ tag: 7, isPrepaid: true, amount: 1n }];
  const groups = [{ tag: 1, ends: NOW + 60_000, count: 1, up: 1n, down: 0n, metered }];
  const meters = [day(21, 0), day(20, 7), day(2, 0)];
  const value = { total: 3n, exists: true, ttl: null, meters, holds: { generation: 0, groups } };
  const restored = apply(zero, opsBatch(origin, 1, { type: 'restore', value, overwrite: true }), at(NOW));
  const state = decodeState(encodedState(COUNTER_MACHINE, counterVote(ballot, 1, restored)));
  t.deepEqual(state.holds, value.holds);
  t.deepEqual(state.meters, meters.slice(1));
  t.truthy(state.sealed);
});

test('a window without history gets no lines, even if the bounds of an edited hold bill it', (t) => {
  const billing = { plan: 'pro', unit: 'day', history: 1, overage: 9n, lowBalance: 0n } as const;
  const bounds = {
    ...UNBOUNDED,
    limits: [{ type: 'calendar', max: 2n, calendar: 'day/1/UTC', ends: [NOW + 1, NOW + 2] }],
    terms: { isBlocked: false, hasMax: false, billing },
  } as const;
  for (const [amount, used] of [
    [-5n, 0n],
    [5n, 5n],
  ] as const) {
    const next = apply(zero, opsBatch(origin, 1, { ...int64Add(amount, 1), ...bounds }), at(NOW));
    const { total, meters, account } = decodeState(encodeState(next));
    t.deepEqual([total, meters[0]?.used ?? 0n, account], [amount, used, undefined]);
    t.deepEqual(meters, next.meters);
  }
});

test("a plan's history can't make a period unreadable, whatever its calendar is", (t) => {
  const billing = {
    plan: 'pro',
    unit: 'year',
    history: MAX_KEPT_PERIODS,
    overage: 0n,
    lowBalance: 0n,
  } as const;
  const history = { periods: 1, status: 'open' } as const;
  for (const id of ['no calendar', 'day/1/UTC']) {
    const period = {
      type: 'calendar',
      id,
      from: 0,
      ends: 1,
      used: 1n,
      count: 0n,
      overflow: 0n,
      tag: 0,
    } as const;
    const { meters } = withLongerHistory(
      { ...zero, meters: [{ ...period, history, ledger: EMPTY_LEDGER }] },
      billing,
    );
    t.is(decodeState(encodeState({ ...zero, meters })).meters[0]?.history?.periods, MAX_KEPT_PERIODS);
  }
});

/** The head of a state with one, or two, batch records. */
const [ONE, TWO] = [16, 32];
const [sum, batch] = [fields(0, 'a', 1, 1, 2), fields(2, 'a', 1, 1, 0)];
/** A state with metadata, up to the groups of its holds. It has one window, with or without the tag 7. */
const [tagged, untagged] = [fields(2, 0, 19, 1, 7, 9, 0, 0, 0), fields(2, 0, 19, 0, 9, 0, 0, 0)];
const groupOf = (after: number, count: number) => fields(1, after, count, 2, 0, 1, 0, 2);
/** A state with one period, up to its ledger, and one with only credits, up to those. */
const [withLedger, withCredits] = [fields(2, 0, 17, 12, 'day/1/UTC', 0, 0, 9, 0), fields(2, 0, 65_537)];
/** A state with recent entries, up to the number of their stamps. */
const recent = fields(8, 0, 0);
const stamp = fields(3, 'a', 1, 1, 0, 5);

/** The entries of one vote: a single one without content, whose header has these bytes. */
function entryWith(bytes: Readonly<Record<number, number>> = {}): Buffer {
  const header = Buffer.alloc(ID_LENGTH + 9).fill('k', 0, ID_LENGTH);
  return fields(header.length, Object.assign(header, bytes));
}

test('the building blocks of the malformed states below are valid', (t) => {
  const stateOf = (bytes: Buffer) => decodeState(bytes.toString('latin1'));
  t.is(stateOf(fields(tagged, 1, groupOf(5, 1), groupOf(5, 1))).holds?.groups.length, 2);
  t.is(stateOf(fields(recent, 2, stamp, entryWith(), 1, 6, entryWith())).entries.runs.length, 2);
});

for (const [what, bytes, message] of [
  ['a truncated record', fields(ONE, 2, 0, 'a', 1), /^sequence: expected more bytes/],
  ['a missing record', fields(TWO, 2, sum), /^batch record tag: expected more bytes/],
  ['an unknown tag', fields(ONE, 2, 32, 'a', 1, 1, 2), /^batch record tag: .* below 32/],
  [
    'two sums of one origin',
    fields(TWO, 4, sum, sum),
    /^state origins: expected each origin once, found "a"$/,
  ],
  ['two batches of one origin', fields(TWO, 4, batch, batch), /^state origins: expected each origin once/],
  [
    'one origin as both a UUID and text',
    fields(TWO, 4, 0, origin, 1, 1, 2, 1, Buffer.from(origin.replaceAll('-', ''), 'hex'), 1, 2, 4),
    /^state origins: expected each origin once/,
  ],
  [
    'a head beyond 512 records and all flags',
    fields(12 * 513 * ONE, 4),
    /^state head: expected an integer below 98496/,
  ],
  ['a zero-length total', fields(0, 1), /^state total: expected a minimal integer encoding/],
  ['a total that is longer than the input', fields(0, 2_000_001, 0), /^state total: expected more bytes/],
  ['a TTL beyond MAX_TIME_MS', fields(2, 0, 5, 5, 2 ** 52), /^length of a TTL: expected an integer below/],
  ['one meter too many', fields(2, 0, (MAX_STORED_METERS + 1) * 16), /^meters: expected at most 2048/],
  [
    'flags of a period that are out of range',
    fields(withLedger, (MAX_LINES + 1) * 4),
    /^flags of a period: expected an integer below/,
  ],
  ['a line whose plan was never named', fields(withLedger, 4, 0, 0, 1), /^plan: expected an integer below 1/],
  ['a run that no grant has paid', fields(withCredits, 0, 0, 1, 3), /^payer of a run: expected/],
  ['a run without an amount', fields(withCredits, 0, 0, 1, 0, 0, 'a', 0), /^run: expected a payment/],
  [
    'a grant after the lasting ones',
    fields(withCredits, 0, 2, 1, 0, 2, 0, 0, 0, 2, 1),
    /^expiry of credits: expected/,
  ],
  [
    'a negative usage',
    fields(2, 0, 17, 0, 9, 0, 5, Buffer.of(0, 1)),
    /^usage of a limit: expected at least 0/,
  ],
  ['too many hold groups', fields(tagged, MAX_HOLD_GROUPS), /^hold groups: expected an integer below 136/],
  ['an empty hold group', fields(tagged, 0, groupOf(5, 0)), /^holds in a group: expected at least 1/],
  [
    'two hold groups with one expiry',
    fields(tagged, 1, groupOf(5, 1), groupOf(0, 1)),
    /^group expiry: expected/,
  ],
  [
    'a hold group beyond MAX_TIME_MS',
    fields(tagged, 1, groupOf(2 ** 51, 1), groupOf(2 ** 51, 1)),
    /^group expiry: expected/,
  ],
  [
    'a hold in a meter without a tag',
    fields(untagged, 0, groupOf(5, 1)),
    /^meter of a group: expected a tag/,
  ],
  ['a stamp without a ballot', fields(recent, 1, 1, 5, entryWith()), /^stamp: expected a ballot/],
  [
    'a repeated stamp',
    fields(recent, 2, stamp, entryWith(), 1, 5, entryWith()),
    /^stamps: expected ascending order/,
  ],
  [
    'an entry ID that is not ASCII',
    fields(recent, 1, stamp, entryWith({ [ID_LENGTH - 1]: 0xe4 })),
    /^entry ID: expected/,
  ],
  [
    'an entry that expires after 2^53',
    fields(recent, 1, stamp, entryWith({ [ID_LENGTH]: 0x20 })),
    /^entry: expected/,
  ],
  [
    'an entry that is too long',
    fields(recent, 1, stamp, entryWith({ [ID_LENGTH + 7]: 1 + MAX_ENTRY_BYTES / 256 })),
    /^entry: expected/,
  ],
  [
    'an entry that overruns its vote',
    fields(recent, 1, stamp, entryWith({ [ID_LENGTH + 8]: 1 }), 0),
    /^entries of a vote: expected 32 bytes/,
  ],
] as const) {
  test(`a state with ${what} is rejected on arrival`, (t) => {
    const error = { instanceOf: MalformedError, message };
    t.throws(() => readVote(COUNTER_MACHINE, new ByteReader(bytes), ballot, 1), error);
    t.throws(() => decodeState(bytes.toString('latin1')), error);
  });
}

test('an origin can have both a sum and a batch', (t) => {
  const { origins, batches } = readVote(
    COUNTER_MACHINE,
    new ByteReader(fields(TWO, 4, sum, batch)),
    ballot,
    1,
  ).state;
  t.deepEqual([origins.nodes, batches.map((one) => one.origin)], [['a'], ['a']]);
});

test('a received vote keeps its state after the receive buffer is reused', (t) => {
  const bytes = Buffer.from(encodeState(sumOf(5n)), 'latin1');
  const vote = readVote(COUNTER_MACHINE, new ByteReader(bytes), ballot, 1);
  bytes.fill(0);
  t.deepEqual(vote.state, sumOf(5n));
});

test('a deep comparison of votes covers their states', (t) => {
  t.deepEqual(received(sumOf(5n)), counterVote(ballot, 1, sumOf(5n)));
  t.notDeepEqual(received(sumOf(5n)), received(sumOf(6n)));
});

test('a state is decoded once, also for the votes that withId derives from it', (t) => {
  const id = { ballot: { ...ballot, term: 2 }, slot: 9 };
  const vote = received(sumOf(5n));
  const derived = withId(vote, id);
  t.deepEqual(derived, counterVote(id.ballot, id.slot, sumOf(5n)));
  t.is(derived.state, vote.state);
  t.is(withId(derived, vote).state, vote.state);
  t.is(withId(vote, id).state, vote.state);
});

test('a vote that is a plain object is encoded like any other', (t) => {
  const plain = { ballot, slot: 1, state: sumOf(5n) };
  t.is(encodedState(COUNTER_MACHINE, plain), encodedState(COUNTER_MACHINE, received(plain.state)));
  t.deepEqual(withId(plain, { ballot, slot: 2 }), { ...plain, slot: 2 });
});

test('a record is due when its chosen state may be dead, or at once if it has none', async (t) => {
  t.is(dueAt(COUNTER_MACHINE, EMPTY_REGISTER), 0);
  await fc.assert(
    fc.property(arbitrary.state, (state) => {
      t.is(dueAt(COUNTER_MACHINE, { ...EMPTY_REGISTER, chosen: received(state) }), deadAt(state));
    }),
  );
});

test('the due time of a long state is read correctly after the longest head', (t) => {
  const ttl = { from: 0, ends: MAX_TIME_MS - 1 };
  const state = { ...zero, total: 10n ** 1_000n, exists: true, ttl, era: 1 };
  t.is(dueAt(COUNTER_MACHINE, { ...EMPTY_REGISTER, chosen: received(state) }), deadAt(state));
});

/** A voter stores a run's bytes as they are, so decoding its frame must find whatever is wrong with them. */
import assert from 'node:assert/strict';
import { mock } from 'node:test';
import test from 'ava';
import * as fc from 'fast-check';
import { ByteReader, MalformedError } from '../../../src/base/bytes.ts';
import { MAX_NAME_BYTES } from '../../../src/base/limits.ts';
import { encodeOne } from '../../../src/consensus/codec/messages.ts';
import { decodeRun, type Run, runOf } from '../../../src/consensus/register/run.ts';
import { encodedState, entriesOf } from '../../../src/consensus/register/vote.ts';
import { COUNTER_MACHINE, counterVote } from '../../../src/counter/machine.ts';
import { zero } from '../../../src/counter/state/state.ts';
import { holds } from '../paxos/properties.ts';
import { decodeMessages, nodeMessages } from '../transport/messages.ts';
import { fields } from './written.ts';

const TERM = { epoch: 1, term: 1, round: 0, node: '10.0.0.1' };
const LAST_SLOT = Number.MAX_SAFE_INTEGER;

const sized = (bytes: Buffer) => fields(bytes.length, bytes);
const STATE = { ...zero, total: 5n, exists: true };
/** Its bytes. */
const FIVE = fields(0, 10);
const record = (name: string | Buffer, state = FIVE) => fields(name, sized(state));
/** The payload of a frame with one run, in TERM unless `round` is given. */
const frameOf = (bytes: Buffer, from = 7, round = 0) => fields(55, 1, 1, round, 1, from, sized(bytes));
const received = (payload: Buffer) => decodeMessages(payload)[0] as Run;

test('a run has one record per slot: the name, and then the state with its length', (t) => {
  const votes = ['a', 'äb'].map((counter, at) => ({
    counter,
    vote: counterVote(TERM, 8 + at, STATE),
  }));
  const run = runOf(COUNTER_MACHINE, TERM, 7, votes);
  t.is(run.bytes.toString('hex'), '016102000a03c3a46202000a');
  t.deepEqual(decodeMessages(frameOf(run.bytes)), [run]);
});

test('decoding gives every name, slot and state, and encoding those gives the same bytes', async (t) => {
  await holds(
    fc.property(nodeMessages.run, ({ ballot, from, bytes, votes }) => {
      const decoded = decodeRun(COUNTER_MACHINE, ballot, from, bytes);
      t.is(decoded.to, from + votes.length);
      const opened = (run: Run['votes']) =>
        run.map(({ counter, vote }) => [counter, vote.ballot, vote.slot, entriesOf(vote), vote.state]);
      t.deepEqual(opened(decoded.votes), opened(votes));
      assert.deepEqual(runOf(COUNTER_MACHINE, ballot, from, decoded.votes).bytes, bytes);
    }),
    100,
  );
});

test('a run keeps its bytes when the next one is encoded, and when its frame is overwritten', (t) => {
  const runFor = (counter: string) =>
    runOf(COUNTER_MACHINE, TERM, 7, [{ counter, vote: counterVote(TERM, 8, STATE) }]);
  const [first] = [runFor('a'), runFor('b')];
  const frame = frameOf(record('a'));
  const decoded = received(frame);
  frame.fill(0);
  for (const { bytes, votes } of [first, decoded])
    t.deepEqual([bytes, votes[0]?.vote.state.total], [record('a'), 5n]);
});

test("a run's states stay encoded until they are used", (t) => {
  const builds = mock.method(COUNTER_MACHINE, 'buildState').mock;
  t.teardown(() => builds.restore());
  const { votes } = received(frameOf(fields(record('a'), record('b'))));
  t.is(builds.callCount(), 0);
  t.deepEqual([votes[1]?.vote.state.total, builds.callCount()], [5n, 1]);
});

test('a run can have the longest name, and end in the highest slot', (t) => {
  const name = 'x'.repeat(MAX_NAME_BYTES);
  t.like(received(frameOf(fields(record('a'), record(name)), LAST_SLOT - 2)), {
    to: LAST_SLOT,
    votes: [{ vote: { slot: LAST_SLOT - 1 } }, { counter: name, vote: { slot: LAST_SLOT } }],
  });
});

const badRecords: readonly [string, Buffer, RegExp][] = [
  ['an empty name', record(''), /^counter: expected at least 1 byte/],
  ['an oversized name', record('x'.repeat(MAX_NAME_BYTES + 1)), /^counter: expected at most 512 bytes/],
  ['a name with invalid UTF-8', record(Buffer.from([2, 0xc3, 0x28])), /^counter: expected UTF-8/],
  ['a truncated name', fields(5, Buffer.from('ab')), /^counter: expected more bytes/],
  ['a name without a state', fields('b'), /^state length: expected more bytes/],
  ['an empty state', fields('b', 0), /^state head: expected more bytes/],
  ['a truncated state', fields('b', 2, 0), /^state total: expected more bytes/],
  ['an invalid state', record('b', fields(0, 1)), /^state total: expected a minimal integer encoding/],
  ['a state that is longer than its length', fields('b', 1, FIVE), /^state: expected its end at/],
  ['a state with a trailing byte', record('b', fields(FIVE, 0)), /^state: expected its end at/],
  ['a state length that exceeds the input', fields('b', 2 ** 40, FIVE), /^state: expected its end at/],
  ['an overlong state length', fields('b', Buffer.from([0x82, 0]), FIVE), /^state length: /],
];

const badFrames: readonly [string, Buffer, RegExp][] = [
  ['an empty run', frameOf(fields()), /^counter: expected more bytes/],
  ['a run in a per-register ballot', frameOf(record('a'), 7, 1), /^run ballot: expected round 0/],
  ['a run whose length exceeds the frame', fields(55, 1, 1, 0, 1, 7, 2 ** 40, record('a')), /^run: /],
  ['a run that starts at slot 2^53', frameOf(record('a'), LAST_SLOT), /^run: expected slots below 2\^53/],
  [
    'a run that reaches slot 2^53',
    frameOf(fields(record('a'), record('b')), LAST_SLOT - 1),
    /^run: expected slots below 2\^53/,
  ],
  [
    'a run after a slot beyond 2^53',
    fields(55, 1, 1, 0, 1, Buffer.from([...Array(7).fill(0x80), 0x10]), sized(record('a'))),
    /^slot before a run: /,
  ],
  [
    'a state that goes on after its run',
    fields(frameOf(fields('a', 2, 0)), 10),
    /^state total: expected more bytes/,
  ],
];

for (const [what, bytes, message] of badRecords)
  test(`a frame is rejected if the first or the last record of its run has ${what}`, (t) => {
    for (const run of [bytes, fields(record('a'), bytes)])
      t.throws(() => decodeMessages(frameOf(run)), { instanceOf: MalformedError, message });
  });

for (const [what, payload, message] of badFrames)
  test(`a frame with ${what} is rejected`, (t) => {
    t.throws(() => decodeMessages(payload), { instanceOf: MalformedError, message });
  });

test('a damaged run is either rejected with its frame, or all of it can be read and stored', async (t) => {
  const outcomes = { rejected: 0, accepted: 0 };
  const damages = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 2 });
  await holds(
    fc.property(nodeMessages.run, damages, (sent, changes) => {
      const bytes = Buffer.from(sent.bytes);
      for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
      let run: Run;
      try {
        run = received(encodeOne({ ...sent, from: 7, bytes } as Run, COUNTER_MACHINE));
      } catch (error) {
        t.true(error instanceof MalformedError, String(error));
        outcomes.rejected += 1;
        return;
      }
      outcomes.accepted += 1;
      assert.deepEqual(runOf(COUNTER_MACHINE, run.ballot, run.from, run.votes).bytes, bytes);
      for (const { vote } of run.votes) {
        const built = COUNTER_MACHINE.buildState(ByteReader.ofLatin1(encodedState(COUNTER_MACHINE, vote)));
        assert.deepEqual([entriesOf(vote), vote.state], [built.entries, built]);
      }
    }),
  );
  t.true(outcomes.rejected > 30 && outcomes.accepted > 30, JSON.stringify(outcomes));
});

import { evicted, rowsAbove } from '../../src/consensus/register/recent-entries.ts';
import { usageOf } from '../../src/counter/limits/usage.ts';
import { counterVote, decodeState } from '../../src/counter/machine.ts';
import { unsealed } from '../../src/counter/state/sealed.ts';
import {
  type apply,
  type Command,
  deadAt,
  valueIn,
  withEntries,
  zero,
} from '../../src/counter/state/state.ts';
import { encodeState } from '../../src/counter/state/state-format.ts';
import { summaryOf, type Value } from '../../src/counter/value.ts';
import { at, FakeRows, loaded, resultsIn } from './batches.ts';

export const [HOUR, DAY] = [3_600_000, 86_400_000];
const BALLOT = { epoch: 1, term: 1, round: 0, node: 'a' };

/** One replica of a customer, whose every state goes through the encoding. */
export class Replica {
  readonly rows = new FakeRows();
  readonly #apply: typeof apply;
  state = zero;

  constructor(applyWith: typeof apply) {
    this.#apply = applyWith;
  }

  /** Returns everything that a client could learn. */
  run(command: Command, now: number) {
    const { rows } = this;
    const before = withEntries(this.state, evicted(this.state.entries, rows.commitPoint));
    const vote = counterVote(BALLOT, command.number.sequence, this.#apply(before, command, at(now, rows)));
    for (const row of rowsAbove(vote.state.entries, 'apples', rows.commitPoint)) rows.rows.set(row.id, row);
    rows.commitPoint = { ballot: BALLOT, slot: vote.slot };
    const state = decodeState(encodeState(vote.state));
    this.state = state;
    const whole = loaded(state, rows);
    const results = command.type === 'ops' ? resultsIn(state, command) : [];
    return {
      results: results?.map((one) => ('value' in one ? { ...one, value: shown(one.value, now) } : one)),
      value: sorted(valueIn(unsealed(whole))),
      read: shown(valueIn(state), now),
      usage: usageOf(whole, now)
        .map((row) => Object.values(row).join())
        .sort(),
      deadAt: deadAt(state),
    };
  }
}

function sorted(value: Value): Value {
  const text = (one: object) => JSON.stringify(one, (_, x) => (typeof x === 'bigint' ? `${x}` : x));
  return { ...value, meters: value.meters.toSorted((a, b) => text(a).localeCompare(text(b))) };
}

/** A response keeps one of the closed periods, but shows none. */
function shown(value: Value, now: number): Value {
  const summary = summaryOf(value, now, true);
  return sorted({
    ...summary,
    meters: summary.meters.filter(({ history }) => history?.status === 'open' || !history),
  });
}

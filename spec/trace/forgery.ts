/** Corrupts traces, to test that the checker notices. */
import type { NodeId } from '../../src/consensus/paxos/ballot.ts';
import { type Line, parse } from './line.ts';
import type { Recorded } from './simulated.ts';

export type Event = Line['event'];
/** A mutable trace line. */
export type Forged = Line & { vote?: unknown; total?: unknown } & Record<string, unknown>;

/** Changes a trace. Returns true if it found something to change. */
export type Corruption = (lines: Forged[], node: NodeId, all: ReadonlyMap<NodeId, Forged[]>) => boolean;

/** A test case. `guard` matches the rule that must reject the corrupted trace. */
export type Case = readonly [title: string, corrupt: Corruption, guard: RegExp];

/** Renumbers the lines and their clocks, so that the corruption can't be detected from gaps alone. */
function renumbered(lines: readonly Forged[]): Forged[] {
  const numbers = new Map<number, number>();
  let clock = 0;
  return lines.map((line) => {
    const number = (numbers.get(line.incarnation) ?? 0) + 1;
    numbers.set(line.incarnation, number);
    clock = Math.max(line.clock, clock + 1);
    const after = line.event === 'started' && line.after !== null ? { after: lastOf(numbers, line) } : {};
    return { ...line, ...after, number, clock };
  });
}

function lastOf(numbers: ReadonlyMap<number, number>, { incarnation }: Line): string | null {
  const before = [...numbers].filter(([run]) => run < incarnation).at(-1);
  return before === undefined ? null : before.join('.');
}

/** Applies `corrupt` to the first node's trace that it fits. Returns null if it fits none. */
export function corrupted(recorded: Recorded, corrupt: Corruption, isHidden = true): Recorded | null {
  const all = new Map(
    [...recorded].map(([node, lines]) => [node, lines.map((line) => parse(line) as Forged)]),
  );
  for (const [node, lines] of all) {
    if (!corrupt(lines, node, all)) continue;
    const forged = new Map(
      [...all].map(([one, its]) => [
        one,
        (isHidden ? renumbered(its) : its).map((line) => JSON.stringify(line)),
      ]),
    );
    return forged;
  }
  return null;
}

/** The trace that `--trace-sample` would have produced if it had picked only `sampled`. */
export function sampleOf(recorded: Recorded, sampled: string): Recorded {
  const traces = corrupted(recorded, (_lines, _node, all) => {
    for (const lines of all.values())
      lines.splice(0, Infinity, ...lines.filter(({ counter = sampled }) => counter === sampled));
    return true;
  });
  return traces ?? recorded;
}

const indexOf = (lines: readonly Forged[], event: Event, which: (line: Forged) => boolean = () => true) =>
  lines.findIndex((line) => line.event === event && which(line));

export const change =
  (event: Event, which: (line: Forged) => boolean, fields: (line: Forged) => object): Corruption =>
  (lines) => {
    const line = lines.find((one) => one.event === event && which(one));
    if (line !== undefined) Object.assign(line, fields(line));
    return line !== undefined;
  };

/** Changes the first event of a kind that follows one for which `had` is true. */
export const changeAfter =
  (event: Event, had: (line: Forged) => boolean, fields: (line: Forged) => object): Corruption =>
  (lines) => {
    // Stay within one run, because a crash may have lost the earlier event.
    const alike = lines.filter((one) => one.event === event && had(one));
    const line = alike.find(({ counter, incarnation }, position) =>
      alike.slice(0, position).some((one) => one.counter === counter && one.incarnation === incarnation),
    );
    if (line !== undefined) Object.assign(line, fields(line));
    return line !== undefined;
  };

/** The first two accepts of one counter in one ballot. */
export function accepts(lines: readonly Forged[]): readonly [first: number, second: number] | null {
  for (const [first, line] of lines.entries()) {
    if (line.event !== 'accept' || line.batches.length === 0) continue;
    const second = lines.findIndex(
      (one, position) => position > first && one.event === 'accept' && one.counter === line.counter,
    );
    if (second >= 0 && ballotIn(lines[second]?.vote) === ballotIn(line.vote)) return [first, second];
  }
  return null;
}

/** Removes the first matching event. */
export const omit =
  (event: Event, which: (line: Forged) => boolean = any): Corruption =>
  (lines) => {
    const index = indexOf(lines, event, which);
    if (index >= 0) lines.splice(index, 1);
    return index >= 0;
  };

/** Removes the matching events, as if the node had skipped those steps. */
export const omitAll =
  (which: (line: Forged) => boolean): Corruption =>
  (lines) =>
    lines.splice(0, Infinity, ...lines.filter((line) => !which(line))).length > lines.length;

/** Duplicates an event in place, overriding some of its fields. */
export const repeat =
  (event: Event, which: (line: Forged) => boolean, fields: (line: Forged) => object): Corruption =>
  (lines) => {
    const index = indexOf(lines, event, which);
    const line = lines[index];
    if (line !== undefined) lines.splice(index + 1, 0, { ...line, ...fields(line) } as Forged);
    return line !== undefined;
  };

/** Moves the first `event` in front of the `before` event that precedes it. */
export const advance =
  (event: Event, before: Event, which: (line: Forged) => boolean = () => true): Corruption =>
  (lines) => {
    const from = lines.findIndex((line) => line.event === before);
    const index = lines.findIndex((line, position) => position > from && line.event === event && which(line));
    const target = lines.findLastIndex((line, position) => position < index && line.event === before);
    const [line] = index < 0 || target < 0 ? [] : lines.splice(index, 1);
    if (line !== undefined) lines.splice(target, 0, line);
    return line !== undefined;
  };

/** Restricts a corruption to one node's trace. */
export const at =
  (only: NodeId, corrupt: Corruption): Corruption =>
  (lines, node, all) =>
    node === only && corrupt(lines, node, all);

export const together =
  (...corruptions: readonly Corruption[]): Corruption =>
  (...traces) =>
    corruptions.every((corrupt) => corrupt(...traces));

export const text = (value: unknown) => String(value ?? '');
export const slotUp = (vote: unknown, by = 1) =>
  text(vote).replace(/\/(\d+)/, (_, slot) => `/${Number(slot) + by}`);
export const forge = (vote: unknown) => text(vote).replace(/#.*/, '#forged');
export const idIn = (vote: unknown) => text(vote).replace(/#.*/, '');
export const ballotIn = (vote: unknown) => text(vote).replace(/\/.*/, '');
/** Whether a ballot or a vote is in a term ballot. */
export const isInTerm = (name: unknown) => /^[\d:]+\.0\./.test(text(name));
/** Matches a read of the same counter and run that is still in flight at index `position`. */
export const isOpenRead = (lines: readonly Forged[], position: number) => (begun: Forged) =>
  begun.event === 'read begun' &&
  begun.counter === lines[position]?.counter &&
  begun.incarnation === lines[position]?.incarnation &&
  !lines.slice(0, position).some((line) => line.event === 'read finished' && line.round === begun.round);
/** Matches an accept that depends on the promises that it lists, because its ballot is not an established term. */
export const followsPhase1 = (lines: readonly Forged[]) => (line: Forged) =>
  line.event === 'accept' &&
  line.promised !== null &&
  !lines.some(
    (one) => one.event === 'term established' && one.ballot === ballotIn(line.vote) && one.clock < line.clock,
  );
export const about = (counter: string) => (line: Forged) => line.counter === counter;
export const by = (reason: string) => (line: Forged) => line.by === reason;
export const hasVote = (line: Forged) => line.vote !== null;
export const any = () => true;

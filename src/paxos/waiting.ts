import { type Ballot, compareVotes } from './ballot.ts';
import { type Effect, send } from './effects.ts';
import type { Machine } from './environment.ts';
import type { PiggybackedRead, Shape, VoteOf } from './message.ts';

/** The queue of a proposer: commands that no chosen state counts yet, and reads for the next accept. */
export class Waiting<T extends Shape> {
  readonly #machine: Machine<T>;
  /** One per lane. A command stays until a chosen state counts it, even if an accept fails. */
  #commands: T['command'][] = [];
  /** One per reader. */
  #reads: readonly PiggybackedRead[] = [];

  constructor(machine: Machine<T>) {
    this.#machine = machine;
  }

  get isEmpty(): boolean {
    return this.#commands.length === 0 && this.#reads.length === 0;
  }

  get commands(): readonly T['command'][] {
    return this.#commands;
  }

  get hasReads(): boolean {
    return this.#reads.length > 0;
  }

  /** Adds `command`. Only the latest command of each lane is kept. */
  submit(command: T['command']): void {
    const at = this.#commands.findIndex((other) => this.#machine.areOfOneLane(command, other));
    // Not `[-1]`: V8 would look that up as a name.
    const other = at < 0 ? undefined : this.#commands[at];
    if (other === undefined) this.#commands.push(command);
    else if (this.#machine.isLater(command, other)) this.#commands[at] = command;
  }

  /** Removes the commands that are not `kept`. */
  keep(isKept: (command: T['command']) => boolean): void {
    this.#commands = this.#commands.filter(isKept);
  }

  piggyback(read: PiggybackedRead): void {
    this.#reads = withRead(this.#reads, read);
  }

  /** Takes back the reads of a failed accept. A later read of the same reader replaces an earlier one. */
  piggybackAgain(reads: readonly PiggybackedRead[]): void {
    this.#reads = this.#reads.reduce(withRead, reads);
  }

  /** Removes the waiting reads and returns them, for an accept that will answer them. */
  takeReads(): readonly PiggybackedRead[] {
    const reads = this.#reads;
    this.#reads = [];
    return reads;
  }

  /**
   * Applies all commands to `base`. Those that it has no room for are removed, and their origins are told: the
   * commands would be applied in vain again and again. Without a synchronized clock, those that need it are dropped
   * like lost messages. Their origins send them again, and take over if this node still doesn't answer.
   */
  applied(base: T['state'], slot: number, time: number, isSynchronized: boolean) {
    const { apply, needsTime, counts, outcome, origin } = this.#machine;
    const declined: Effect<T>[] = [];
    let state = base;
    this.keep((command) => {
      if (!isSynchronized && needsTime(state, command)) return false;
      const before = state;
      state = apply(before, command, time);
      if (state !== before || counts(state, command)) return true;
      const told = outcome(state, command);
      if (told !== null) declined.push(send(origin(command), { type: 'counted', slot, outcome: told }));
      return false;
    });
    return { state, declined };
  }

  /** Removes the commands that `chosen` counts, and returns the results for their origins. */
  counted(chosen: VoteOf<T>) {
    const told = [];
    const left = [];
    for (const command of this.#commands) {
      if (this.#machine.counts(chosen.state, command)) {
        const outcome = this.#machine.outcome(chosen.state, command);
        const origin = this.#machine.origin(command);
        if (outcome !== null) told.push(send(origin, { type: 'counted', slot: chosen.slot, outcome }));
      } else left.push(command);
    }
    this.#commands = left;
    return told;
  }

  /**
   * Answers commands that were counted before. Their origins may have missed the chosen vote too, and need it
   * to settle pending increments.
   */
  countedAgain(base: VoteOf<T>, chosen: VoteOf<T> | null): Effect<T>[] {
    const counted = this.counted(base);
    if (chosen === null || compareVotes(chosen, base) < 0) return counted;
    return [...counted, ...counted.map(({ to }) => send(to, { type: 'learn', chosen }))];
  }

  /** Sends all commands and reads to another leader, and removes them here. */
  handOver(leader: Ballot): Effect<T>[] {
    const commands = this.#commands.map((command) => send(leader.node, { type: 'submit', leader, command }));
    const reads = this.takeReads().map((read) =>
      send(leader.node, { type: 'piggybackedRead', leader, ...read }),
    );
    this.#commands = [];
    return [...commands, ...reads];
  }
}

/** Adds `read`, which replaces an earlier one of the same reader. */
export function withRead(
  reads: readonly PiggybackedRead[],
  read: PiggybackedRead,
): readonly PiggybackedRead[] {
  return [...reads.filter(({ reader }) => reader !== read.reader), read];
}

import { type Ballot, compareVotes, type NodeId } from './ballot.ts';
import type { Context } from './environment.ts';
import type { Message, PiggybackedRead, TypeConfig, VoteOf } from './message.ts';
import { deservesReservation, VoteReservation } from './reservation.ts';

const NONE: readonly never[] = [];

/**
 * The work that waits for a proposer's next vote. It is only in memory, and any of it may be dropped, because origins and readers
 * resend it until they learn of a chosen vote.
 */
export class Backlog<T extends TypeConfig> {
  /** One per lane. A command stays queued until a chosen state includes it, even if an accept fails. */
  commands: readonly T['command'][] = NONE;
  /** Reads waiting for a chosen vote at or above their `highest`, at most one per reader. */
  reads: readonly PiggybackedRead[] = NONE;
  /** While this is set, no further vote is proposed. */
  reservation: VoteReservation<T> | null = null;
  readonly #context: Context<T, unknown>;

  constructor(context: Context<T, unknown>) {
    this.#context = context;
  }

  get isEmpty(): boolean {
    return this.commands.length === 0 && this.reads.length === 0;
  }

  /** Queues `command`, unless a later one of its lane is queued. Returns false if its origin is not a member. */
  add(command: T['command']): boolean {
    if (!this.#isFromMember(command)) return false;
    const { machine } = this.#context;
    const { commands } = this;
    const at = commands.findIndex((other) => machine.isSameLane(command, other));
    if (this.reservation?.isRetry(command)) {
      this.reservation = null;
      this.commands = [command, ...commands.filter((other) => !machine.isSameLane(command, other))];
    } else if (at < 0) this.commands = commands.length === 0 ? [command] : [...commands, command];
    else if (machine.isLater(command, commands[at])) this.commands = commands.with(at, command);
    return true;
  }

  /** Replaces any earlier read from the same reader. */
  addRead({ reader, round, highest }: PiggybackedRead): void {
    this.reads = [...this.reads.filter((other) => other.reader !== reader), { reader, round, highest }];
  }

  /** A former member's command may have been applied and then forgotten. */
  #isFromMember(command: T['command']): boolean {
    const { machine, environment } = this.#context;
    const origin = machine.origin(command);
    return environment.nodes.includes(origin) || environment.leavers.includes(origin);
  }

  /** Applies the commands that `base` doesn't include yet, to the register `name` at `time`. Returns `base` itself if there are none. */
  applyTo(base: T['state'], time: number, name: string): T['state'] {
    const { machine } = this.#context;
    let state = base;
    for (const command of this.commands) {
      if (this.#mustDrop(state, command, time))
        this.commands = this.commands.filter((other) => other !== command);
      else if (!machine.counts(state, command) && this.#mayGoNow(state, command, time))
        state = machine.apply(state, command, time, name);
    }
    return state;
  }

  /**
   * An acknowledged command is dropped only now, because the base may have lost its record while it was queued. If the clock is
   * not synchronized, or is behind the closed time, a command that needs it is dropped like a lost message. Its origin resends
   * it, and takes over if this node still doesn't reply.
   */
  #mustDrop(state: T['state'], command: T['command'], time: number): boolean {
    const { machine, environment } = this.#context;
    if (machine.isAcknowledged(command, environment)) return true;
    return (
      machine.needsTime(state, command) && (!environment.isSynchronized || time < environment.closedTime)
    );
  }

  /** The first command that conflicts gets the reservation. Any others wait for a vote in which they can get it. */
  #mayGoNow(state: T['state'], command: T['command'], time: number): boolean {
    if (!deservesReservation(this.#context, state, command, time)) return true;
    if (this.reservation !== null) return false;
    this.reservation = new VoteReservation(this.#context, command);
    return true;
  }

  /** Removes the work that `chosen` completes, and notifies its origins and readers. The nodes in `asked` have its state. */
  complete(chosen: VoteOf<T>, asked: readonly NodeId[]): void {
    const { machine, environment, effects } = this.#context;
    let remaining: readonly T['command'][] = NONE;
    for (const command of this.commands) {
      const origin = machine.origin(command);
      if (!machine.counts(chosen.state, command)) remaining = [...remaining, command];
      else if (origin !== environment.self) effects.send(origin, noticeOf(chosen, asked.includes(origin)));
    }
    this.commands = remaining;
    if (this.reads.length === 0) return;
    const isAnswered = ({ highest }: PiggybackedRead) => compareVotes(chosen, highest) >= 0;
    for (const { reader, round } of this.reads.filter(isAnswered))
      effects.send(reader, { type: 'piggybackedReply', round, vote: chosen });
    this.reads = this.reads.filter((read) => !isAnswered(read));
  }

  /** Forwards everything to another leader. */
  handOver(leader: Ballot): void {
    const { effects } = this.#context;
    for (const command of this.commands) effects.send(leader.node, { type: 'submit', leader, command });
    for (const read of this.reads) effects.send(leader.node, { type: 'piggybackedRead', leader, ...read });
    this.#clear();
  }

  /** Sends only this node's own commands to a `deputy` that isn't known to lead, which rules out loops, and drops the rest. */
  delegate(deputy: NodeId): void {
    const { machine, environment, effects } = this.#context;
    for (const command of this.commands)
      if (machine.origin(command) === environment.self)
        effects.send(deputy, { type: 'submit', leader: null, command });
    this.#clear();
  }

  enterEpoch(): void {
    const { isVoter } = this.#context.environment;
    this.commands = this.commands.filter((command) => isVoter && this.#isFromMember(command));
    // The readers start new rounds in the new epoch.
    this.reads = NONE;
    this.reservation = null;
  }

  #clear(): void {
    this.commands = NONE;
    this.reads = NONE;
    this.reservation = null;
  }
}

/** A node that was sent the accept needs only the vote's ID. Any other node needs its state too. */
export function noticeOf<T extends TypeConfig>(chosen: VoteOf<T>, hasState: boolean): Message<T> {
  return hasState ? { type: 'chosen', ballot: chosen.ballot, slot: chosen.slot } : { type: 'learn', chosen };
}

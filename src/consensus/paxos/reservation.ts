import type { Context } from './environment.ts';
import type { TypeConfig } from './message.ts';

/**
 * Keeps a register's next vote for the retry of a command that has conflicted (docs/internals/protocol.md, "Reservations").
 *
 * A command conflicts if its origin computed it from a state that has changed since, like a compare-and-set. On a busy register,
 * the state would change again before every retry, so the proposer pauses until the retry arrives or the time is up. That only
 * delays and reorders commands, as the network may, so it has no effect on safety.
 */
export class VoteReservation<T extends TypeConfig> {
  /** The tick at which the proposer stops waiting. */
  until: number;
  readonly #context: Context<T, unknown>;
  readonly #conflict: T['command'];

  constructor(context: Context<T, unknown>, conflict: T['command']) {
    this.#context = context;
    this.#conflict = conflict;
    this.until = context.environment.now;
  }

  /** Starts the wait. The origin can't retry until the vote that rejects its command is chosen. */
  start(): void {
    const { machine, environment } = this.#context;
    this.until = environment.now + environment.reservation(machine.origin(this.#conflict));
  }

  isRetry(command: T['command']): boolean {
    const { machine } = this.#context;
    return machine.isSameLane(command, this.#conflict) && machine.isLater(command, this.#conflict);
  }
}

/** Whether `command` conflicts with `state` at `time`, and its origin is near enough that other writers won't wait in vain. */
export function deservesReservation<T extends TypeConfig>(
  { machine, environment }: Context<T, unknown>,
  state: T['state'],
  command: T['command'],
  time: number,
): boolean {
  const origin = machine.origin(command);
  return machine.conflicts(state, command, time) && environment.lag(origin) < environment.reservation(origin);
}

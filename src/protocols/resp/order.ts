/**
 * Decides when the commands of one connection may start, so that those on each counter take effect in order.
 *
 * A node preserves the order of requests only within a lane. So each counter works like a fair lock that the commands of
 * one lane can share, and a command starts once it has the locks of all its counters. Commands join all their queues at
 * once, which rules out deadlock.
 *
 * Each change of lane costs a round trip to a majority. So a command that can also run in the current lane joins it as a guest.
 */
import type { Action } from './actions.ts';

export type CommandLane = 'read' | 'write' | 'keyed write' | 'script';

export interface Ordered {
  /** Empty before the command is added, and after it has finished. */
  actions: readonly Action[];
  /** Only `CommandOrder` changes these: the command's place at each counter, and how many it is still waiting for. */
  claims: readonly Claim<this>[] | null;
  missing: number;
}

interface Claim<C> {
  readonly command: C;
  readonly lock: Lock<C>;
  lane: CommandLane;
  /** Whether `lane` is not the command's own. */
  isGuest: boolean;
  /** The idempotency key. A retry needs its stored result, which the key's next number would replace. */
  readonly key: string | undefined;
  isGranted: boolean;
}

interface Lock<C> {
  readonly counter: string;
  /** The claims of commands in flight, which are all in one lane. */
  readonly holders: Claim<C>[];
  readonly queue: Claim<C>[];
}

/** Whether the actions of `command` on `counter` can run in `lane`, which is not their own. */
type MayJoin<C> = (command: C, counter: string, lane: CommandLane) => boolean;

export const NO_ACTIONS: readonly Action[] = [];

function keyOf(action: Action): string | undefined {
  return action.type === 'operation' ? action.operation.key?.id : undefined;
}

function laneOf(action: Action): CommandLane {
  if (action.type === 'read' || action.type === 'script') return action.type;
  return keyOf(action) === undefined ? 'write' : 'keyed write';
}

/** One action for each counter, which determines the lane. The other commands on a script's key run together with it. */
function onePerCounter(actions: readonly Action[]): readonly Action[] {
  if (actions.length === 1) return actions;
  const chosen = new Map<string, Action>();
  for (const action of actions)
    if (action.type === 'script' || !chosen.has(action.counter)) chosen.set(action.counter, action);
  return [...chosen.values()];
}

export class CommandOrder<C extends Ordered> {
  /** The number of commands that were added and have not finished. */
  size = 0;
  readonly #commands: readonly C[];
  readonly #mayJoin: MayJoin<C>;
  readonly #locks = new Map<string, Lock<C>>();
  readonly #ready: C[] = [];
  /** Set while all commands are in this lane. None has to wait then, so a uniform pipeline doesn't pay for locks. */
  #onlyLane: CommandLane | null = null;

  /** `commands` is the connection's own list, oldest first. It must contain every unfinished command. */
  constructor(commands: readonly C[], mayJoin: MayJoin<C>) {
    this.#mayJoin = mayJoin;
    this.#commands = commands;
  }

  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  /** Adds a command with at least one action. Returns true if it must start now. Otherwise `next` returns it later. */
  add(command: C, actions: readonly Action[]): boolean {
    if (this.size === 0) this.#onlyLane = laneOf(actions[0] as Action);
    if (this.#onlyLane !== null && !this.#fitsOnlyLane(actions)) this.#startLocking();
    this.size += 1;
    command.actions = actions;
    if (this.#onlyLane !== null) return true;
    this.#enqueue(command);
    return false;
  }

  /** The next command to start, if `hasReady`. It must submit all its actions before another one starts. */
  next(): C {
    const command = this.#ready.shift() as C;
    for (const { lock } of command.claims ?? []) {
      lock.holders.push(lock.queue.shift() as Claim<C>);
      this.#grant(lock);
    }
    return command;
  }

  /** Releases the counters of a command that has started. Does nothing if it has none. */
  finish(command: C): void {
    if (command.actions.length === 0) return;
    command.actions = NO_ACTIONS;
    this.size -= 1;
    if (command.claims === null) return;
    for (const claim of command.claims) {
      const { lock } = claim;
      lock.holders.splice(lock.holders.indexOf(claim), 1);
      if (lock.queue.length > 0) this.#grant(lock);
      else if (lock.holders.length === 0) this.#locks.delete(lock.counter);
    }
    command.claims = null;
  }

  #fitsOnlyLane(actions: readonly Action[]): boolean {
    for (const action of actions) if (laneOf(action) !== this.#onlyLane) return false;
    return this.#onlyLane !== 'keyed write';
  }

  /** Gives the commands in flight the locks that they have done without. */
  #startLocking(): void {
    this.#onlyLane = null;
    for (const command of this.#commands) {
      if (command.actions.length === 0) continue;
      this.#enqueue(command);
      this.next();
    }
  }

  #enqueue(command: C): void {
    const actions = onePerCounter(command.actions);
    command.missing = actions.length;
    command.claims = actions.map((action) => {
      const lock = this.#lockOf(action.counter);
      const claim = {
        command,
        lock,
        lane: laneOf(action),
        key: keyOf(action),
        isGuest: false,
        isGranted: false,
      };
      if (lock.queue.push(claim) === 1) this.#grant(lock);
      return claim;
    });
  }

  #lockOf(counter: string): Lock<C> {
    let lock = this.#locks.get(counter);
    if (lock === undefined) {
      lock = { counter, holders: [], queue: [] };
      this.#locks.set(counter, lock);
    }
    return lock;
  }

  /** A granted claim stays at the head of its queue until its command starts, so that nothing overtakes it. */
  #grant({ counter, holders, queue }: Lock<C>): void {
    const claim = queue[0];
    if (claim === undefined || claim.isGranted) return;
    const { lane } = holders[0] ?? claim;
    if (lane !== claim.lane) {
      // Guests alone don't keep a lane open, or a stream of reads would never return to its own.
      if (holders.every(({ isGuest }) => isGuest) || !this.#mayJoin(claim.command, counter, lane)) return;
      claim.lane = lane;
      claim.isGuest = true;
    }
    if (claim.key !== undefined && holders.some(({ key }) => key === claim.key)) return;
    claim.isGranted = true;
    claim.command.missing -= 1;
    if (claim.command.missing === 0) this.#ready.push(claim.command);
  }
}

/**
 * Makes scripts atomic and linearizable with optimistic concurrency control (Kung and Robinson, On Optimistic Methods for
 * Concurrency Control, 1981). The waiting scripts of a counter run against this node's latest value, and their net effect
 * is committed only if the counter still has that value. Otherwise they run again (docs/internals/state-machine.md, "Scripts").
 */

import type { Clock } from '../../../base/clock.ts';
import { SCRIPT_QUEUE_TIMEOUT_MS } from '../../../base/limits.ts';
import { MEMORY } from '../../../base/runtime/memory.ts';
import { NameMap } from '../../../consensus/index.ts';
import { isWriteOperation } from '../../../counter/operation.ts';
import { type IfUnchanged, observed } from '../../../counter/ops/if-unchanged.ts';
import type { OperationResult } from '../../../counter/result.ts';
import { NOTHING, type Value } from '../../../counter/value.ts';
import type { Result, Unavailable, Unknown } from '../../../service/api/execute.ts';
import { OVERLOADED, unavailable } from '../../../service/api/reasons.ts';
import type { Api } from '../../../service/api/service.ts';
import type { Client } from '../../../service/auth/access.ts';
import type { ScriptMetrics } from '../../../service/statistics/metrics.ts';
import type { Failures, Interpreter, Job, JobOutcome, RoundOutcome, ThreadName } from './round.ts';

/** The scripts of one counter that run and are committed together. */
export const SCRIPTS_PER_ROUND = 256;
/** A round on the slow thread that takes longer can't reserve its counter, because all other writers would wait for it. */
export const MAX_RESERVING_ROUND_MS = 50;

/** A connection that sends scripts. */
export class ScriptCaller {
  readonly id: number;
  /** Called when `bytes` has grown. */
  readonly onGrowth: () => void;
  /** The size of its replies that are waiting for their commit. */
  bytes = 0;
  /** Its tasks on the slow thread. Later ones on the same counter follow them there, so that they stay in order. */
  slowTasks = 0;
  /** Set when the node closes the connection to free memory. Its scripts that haven't run yet are then dropped. */
  isEvicted = false;

  constructor(id: number, onGrowth: () => void) {
    this.id = id;
    this.onGrowth = onGrowth;
  }
}

type Results = readonly (string | OperationResult)[];

export type ScriptOutcome =
  /** One result per step. `time` is when they ran, as Unix time in milliseconds. */
  | { readonly type: 'done'; readonly results: Results; readonly time: number }
  /** Only without a counter: the script tried to use this one, and has to be submitted again for it. */
  | { readonly type: 'needs key'; readonly counter: string }
  | Unavailable
  | Unknown;

/** The steps of one command or transaction on one counter. */
export interface Submission {
  readonly caller: ScriptCaller;
  readonly client: Client;
  /** Null if it isn't known which counter the script uses, if any. */
  readonly counter: string | null;
  readonly steps: Job['steps'];
  /** Called exactly once, possibly before `submit` returns. */
  readonly done: (outcome: ScriptOutcome) => void;
}

interface Task extends Submission {
  /** By `Clock.monotonic`. After that, the task fails instead of running. */
  readonly deadline: number;
  /** Whether it has run out of time on the fast thread. */
  isSlow: boolean;
  /** The results of its last run, while they wait for their commit. */
  results: Results;
  failures: Failures | undefined;
}

/** The tasks of one counter on one thread. It has one round in flight for as long as it exists. */
interface TaskQueue {
  readonly counter: string | null;
  readonly thread: ThreadName;
  queue: Task[];
}

/** The value that a round runs against. */
interface Basis {
  readonly value: Value;
  readonly time: number;
  /**
   * A `guess` has to be validated. A `read` value was current after the tasks had arrived, so results that write nothing
   * are final. A `reserved` value stays current until this node sends its next operation, which it must do.
   */
  readonly source: 'guess' | 'read' | 'reserved';
}

interface RunnerOptions extends Api {
  readonly interpreter: Interpreter;
  readonly metrics: ScriptMetrics;
  readonly onError: (error: unknown) => void;
}

/** Calls `run` at the end of this turn of the event loop. The simulation replaces it. */
type Schedule = (run: () => void) => void;

const TIMED_OUT = unavailable(
  `the script waited over ${SCRIPT_QUEUE_TIMEOUT_MS} ms for other scripts or writes; nothing was changed`,
);
const DROPPED = unavailable('the connection is closed; nothing was changed');
const NO_RESULTS: Results = [];

export class ScriptRunner {
  /** The steps of the tasks that run on the slow thread, or wait for it. */
  slowSteps = 0;
  readonly #options: RunnerOptions;
  readonly #clock: Clock;
  readonly #schedule: Schedule;
  /** Scripts without a counter go by the empty name, which no counter has. */
  readonly #lanes = { fast: new NameMap<TaskQueue>(), slow: new NameMap<TaskQueue>() };
  /** The lanes that start at the end of this turn of the event loop, with all the tasks that have arrived by then. */
  #starting: TaskQueue[] = [];
  #waiting = 0;
  #isClosed = false;

  constructor(options: RunnerOptions, schedule: Schedule = setImmediate) {
    this.#options = options;
    this.#clock = options.service.clock;
    this.#schedule = schedule;
  }

  submit({ caller, client, counter, steps, done }: Submission): void {
    // The round ahead of it and its own first attempt may both have to travel.
    const timeout = Math.max(SCRIPT_QUEUE_TIMEOUT_MS, 2 * this.#options.service.minTimeout);
    const deadline = this.#clock.monotonic() + timeout;
    const task = {
      caller,
      client,
      counter,
      steps,
      done,
      deadline,
      isSlow: false,
      results: NO_RESULTS,
      failures: undefined,
    };
    const rejection =
      this.#waiting + steps.length > MEMORY.requests ? OVERLOADED : client.acquire(steps.length);
    if (rejection !== null) this.#report(task, rejection);
    else {
      this.#waiting += steps.length;
      this.#enqueue(task, 'fast');
    }
  }

  /** Starts no more rounds. Call it once all connections are closed. */
  close(): void {
    this.#isClosed = true;
  }

  #enqueue(task: Task, thread: ThreadName): void {
    const { counter } = task;
    if (thread === 'slow') this.#countSlow(task, 1);
    const lane = this.#lanes[thread].get(counter ?? '');
    if (lane !== undefined) {
      lane.queue.push(task);
      return;
    }
    const created = { counter, thread, queue: [task] };
    this.#lanes[thread].set(counter ?? '', created);
    this.#startLater(created);
  }

  #countSlow({ caller, steps }: Task, change: 1 | -1): void {
    caller.slowTasks += change;
    this.slowSteps += change * steps.length;
  }

  #startLater(lane: TaskQueue): void {
    if (this.#starting.push(lane) === 1) this.#schedule(this.#startLanes);
  }

  readonly #startLanes = (): void => {
    const lanes = this.#starting;
    this.#starting = [];
    for (const lane of lanes) this.#next(lane, null);
  };

  /** Starts a round for the lane's next tasks, or drops the lane if it has none. */
  #next(lane: TaskQueue, basis: Basis | null): void {
    if (lane.thread === 'slow' && basis === null) this.#returnFollowers(lane);
    const tasks = this.#take(lane);
    if (tasks.length === 0) this.#lanes[lane.thread].delete(lane.counter ?? '');
    else this.#run(lane, tasks, basis);
  }

  /** Empties a slow lane that has no slow task left. Otherwise a busy connection would keep following itself there. */
  #returnFollowers(lane: TaskQueue): void {
    if (lane.queue.some(({ isSlow }) => isSlow)) return;
    const fast = this.#lanes.fast.get(lane.counter ?? '');
    const later = fast?.queue.splice(0) ?? [];
    for (const task of lane.queue.splice(0)) {
      this.#countSlow(task, -1);
      this.#enqueue(task, 'fast');
    }
    for (const task of later) this.#enqueue(task, 'fast');
  }

  /**
   * Removes the tasks of the next round from the queue, and moves slow ones to their own lane. No task overtakes an earlier
   * one of its caller. A round is one request, so all of its tasks must have the same token, whose allowances apply to it.
   */
  #take(lane: TaskQueue): Task[] {
    const [taken, left]: [Task[], Task[]] = [[], []];
    const blocked = new Set<ScriptCaller>();
    const counts = new Map<ScriptCaller, number>();
    const queue = this.#dropExpired(lane, lane.queue);
    const share = shareOf(queue);
    for (const task of queue) {
      const { caller, client } = task;
      const count = counts.get(caller) ?? 0;
      const moves = lane.thread === 'fast' && (task.isSlow || this.#mayOvertake(task));
      const mustWait = moves
        ? count > 0
        : count === share || taken.length === SCRIPTS_PER_ROUND || client !== (taken[0] ?? task).client;
      if (mustWait || blocked.has(caller)) {
        blocked.add(caller);
        left.push(task);
      } else if (moves) this.#enqueue(task, 'slow');
      else {
        taken.push(task);
        counts.set(caller, count + 1);
      }
    }
    lane.queue = left;
    return taken;
  }

  /** Whether an earlier task of the same caller and counter may still be on the slow thread. */
  #mayOvertake({ caller, counter }: Task): boolean {
    return caller.slowTasks > 0 && this.#lanes.slow.has(counter ?? '');
  }

  /** Fails the tasks that must not run anymore, and returns the others. */
  #dropExpired(lane: TaskQueue, tasks: readonly Task[]): Task[] {
    const now = this.#clock.monotonic();
    const left: Task[] = [];
    for (const task of tasks) {
      if (this.#isClosed || task.caller.isEvicted) this.#end(lane, task, DROPPED);
      // A read waits only for scripts, which do time out.
      else if (task.deadline <= now && !isPlainRead(task)) this.#end(lane, task, TIMED_OUT);
      else left.push(task);
    }
    return left;
  }

  #run(lane: TaskQueue, tasks: readonly Task[], given: Basis | null): void {
    const { counter, thread } = lane;
    const { client } = tasks[0] as Task;
    const basis = given ?? this.#guess(counter);
    const round = {
      counter,
      value: basis.value,
      time: basis.time,
      mayRead: counter === null || client.may('read', counter),
      mayWrite: counter === null || client.may('add', counter),
      hasPolicy: counter !== null && this.#options.service.policyOf(counter) !== null,
      jobs: tasks.map(({ caller, steps }) => ({ caller: caller.id, steps })),
    };
    this.#options.metrics.rounds[thread] += 1;
    const start = thread === 'slow' ? this.#clock.monotonic() : null;
    this.#options.interpreter.run(round, thread, (outcome) => {
      // Short scripts follow a slow one to its thread. They must not starve there.
      const mayReserve = start === null || this.#clock.monotonic() - start <= MAX_RESERVING_ROUND_MS;
      const finished = this.#sort(lane, tasks, outcome.jobs, basis.time);
      this.#commit(lane, client, finished, basis, outcome, mayReserve);
    });
  }

  /** Any value will do if this node has none, because a conflict returns the right one. */
  #guess(counter: string | null): Basis {
    const { service } = this.#options;
    const known = counter === null ? null : service.peek(counter);
    return { value: known?.value ?? NOTHING, time: known?.time ?? service.now, source: 'guess' };
  }

  /** Returns the tasks whose results depend on the counter. It ends the others, or queues them again. */
  #sort(lane: TaskQueue, tasks: readonly Task[], outcomes: readonly JobOutcome[], time: number): Task[] {
    const [finished, postponed]: [Task[], Task[]] = [[], []];
    for (const [at, task] of tasks.entries()) {
      const outcome = outcomes[at] as JobOutcome;
      if (outcome.type === 'done') task.failures = outcome.failures;
      if (outcome.type === 'needs key') this.#end(lane, task, outcome);
      else if (outcome.type !== 'done') {
        task.isSlow ||= outcome.type === 'slow';
        postponed.push(task);
      } else if (outcome.usedKey) {
        setResults(task, outcome.results);
        finished.push(task);
      } else this.#end(lane, task, { type: 'done', results: outcome.results, time });
    }
    if (postponed.length > 0) lane.queue = [...postponed, ...lane.queue];
    return finished;
  }

  #commit(
    lane: TaskQueue,
    client: Client,
    tasks: readonly Task[],
    basis: Basis,
    { writes }: RoundOutcome,
    mayReserve: boolean,
  ): void {
    const isReserved = basis.source === 'reserved';
    if (!isReserved && writes.length === 0 && (tasks.length === 0 || basis.source === 'read')) {
      this.#finish(lane, tasks, basis.time);
      return;
    }
    const reserves = mayReserve && (isReserved || writes.length > 0);
    const operation = { type: 'if-unchanged', expected: observed(basis.value), writes, reserves } as const;
    this.#execute(lane.counter as string, client, operation, tasks.length, (result) => {
      const reply = result.type === 'applied' ? result.replies[0] : undefined;
      if (reply?.type !== 'applied') {
        // If the writes are rejected, as on a full disk, the reads that joined them must still succeed.
        const reads = result.type === 'unavailable' && writes.length > 0 ? tasks.filter(isPlainRead) : [];
        for (const task of tasks)
          if (!reads.includes(task)) this.#end(lane, task, result as Unavailable | Unknown);
        if (reads.length > 0) this.#run(lane, reads, null);
        else this.#startLater(lane);
      } else if (reply.result.type === 'counted') this.#finish(lane, tasks, basis.time);
      else {
        const source = reserves && reply.number !== null ? 'reserved' : 'read';
        this.#retry(lane, tasks, { value: reply.result.value, time: reply.time, source });
      }
    });
  }

  #execute(
    counter: string,
    client: Client,
    operation: IfUnchanged,
    merged: number,
    done: (result: Result<'operations'>) => void,
  ): void {
    try {
      const request = {
        type: 'operations',
        counter,
        operations: [operation],
        merged,
        isAcquired: true,
      } as const;
      this.#options.execute(request, done, client);
    } catch (error) {
      this.#options.onError(error);
      done({ type: 'unknown', reason: 'internal error' });
    }
  }

  #finish(lane: TaskQueue, tasks: readonly Task[], time: number): void {
    for (const task of tasks) this.#end(lane, task, { type: 'done', results: task.results, time });
    this.#next(lane, null);
  }

  /** Runs `tasks` again after a conflict. `found` is the value that their operation found. */
  #retry(lane: TaskQueue, tasks: readonly Task[], found: Basis): void {
    const { metrics, service } = this.#options;
    metrics.conflicts += 1;
    for (const task of tasks) setResults(task, NO_RESULTS);
    if (found.source === 'reserved') {
      // Tasks that have arrived since join this attempt, because it is certain to be committed.
      lane.queue = [...tasks, ...lane.queue];
      // If only this node's clock says that the counter has expired, every retry would conflict until the proposer agrees.
      const isExpiring = service.now >= (found.value.ttl?.ends ?? Infinity);
      // The vote may have gone on to apply other nodes' writes.
      const latest = service.peek(lane.counter as string, isExpiring ? found.time : undefined);
      this.#next(lane, { ...found, ...latest });
      return;
    }
    // Later tasks can't join, because the value may have changed before they arrived.
    const left = this.#dropExpired(lane, tasks);
    if (left.length === 0) this.#next(lane, null);
    else this.#run(lane, left, found);
  }

  #end({ thread }: TaskQueue, task: Task, outcome: ScriptOutcome): void {
    if (thread === 'slow') this.#countSlow(task, -1);
    this.#waiting -= task.steps.length;
    task.client.release(task.steps.length);
    setResults(task, NO_RESULTS);
    this.#report(task, outcome);
  }

  #report({ steps, done, failures }: Task, outcome: ScriptOutcome): void {
    const { outcomes } = this.#options.metrics;
    for (const [at, { type }] of steps.entries()) {
      if (type !== 'script' || outcome.type === 'needs key') continue;
      if (outcome.type === 'done') {
        const isError = (outcome.results[at] as string).startsWith('-');
        outcomes[failures?.[at] ?? (isError ? 'error' : 'ok')] += 1;
      } else outcomes[outcome === TIMED_OUT ? 'queue-timeout' : outcome.type] += 1;
    }
    done(outcome);
  }
}

function isPlainRead({ steps }: Task): boolean {
  return steps.every((step) => step.type !== 'script' && !isWriteOperation(step));
}

/** How many tasks each caller may have in a round, so that a long pipeline doesn't make other connections wait behind it. */
function shareOf(queue: readonly Task[]): number {
  if (queue.length <= SCRIPTS_PER_ROUND) return SCRIPTS_PER_ROUND;
  return Math.max(1, Math.floor(SCRIPTS_PER_ROUND / new Set(queue.map(({ caller }) => caller)).size));
}

/** Replaces the task's uncommitted results, which count toward the memory of its connection. */
function setResults(task: Task, results: Results): void {
  const { caller } = task;
  const growth = sizeOf(results) - sizeOf(task.results);
  task.results = results;
  caller.bytes += growth;
  if (growth > 0) caller.onGrowth();
}

function sizeOf(results: Results): number {
  let bytes = 0;
  for (const result of results) if (typeof result === 'string') bytes += result.length;
  return bytes;
}

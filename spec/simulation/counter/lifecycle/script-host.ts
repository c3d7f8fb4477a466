/** Runs the real script runner on a simulated node. Functions stand in for Lua, and the ledger is the oracle. */

import { NO_EFFECT, withOperation, writesOf } from '../../../../src/counter/net-effect.ts';
import { applyOperation, type Operation } from '../../../../src/counter/operation.ts';
import type { ScriptWrite } from '../../../../src/counter/ops/if-unchanged.ts';
import { valueIn } from '../../../../src/counter/state/state.ts';
import { latestValue, type Value, visibleValue } from '../../../../src/counter/value.ts';
import type {
  Interpreter,
  Job,
  JobOutcome,
  RoundOutcome,
  ScriptCall,
  ScriptRound,
  ThreadName,
} from '../../../../src/protocols/resp/scripts/round.ts';
import {
  type ScriptCaller,
  type ScriptOutcome,
  ScriptRunner,
} from '../../../../src/protocols/resp/scripts/runner.ts';
import type { Execute, Result, WriteRequest } from '../../../../src/service/api/execute.ts';
import { resultOf, unavailable } from '../../../../src/service/api/reasons.ts';
import type { NodeService } from '../../../../src/service/api/service.ts';
import { type Client, NO_TOKENS } from '../../../../src/service/auth/access.ts';
import { ScriptMetrics } from '../../../../src/service/statistics/metrics.ts';
import type { SeededRandom } from '../../../../testbed/random.ts';
import type { CounterCluster, CounterHost, CounterProcess } from '../cluster.ts';
import type { Clients, LifecycleWorld } from './clients.ts';
import { REASONS } from './coordinators.ts';

/** Returns the commands that a script sends after it has read `value`. */
export type Program = (value: Value) => readonly Operation[];

/** One execution of a round. */
export interface Attempt {
  readonly before: Value;
  after: Value;
  /** Identifies the attempt in the ledger. */
  writes: readonly ScriptWrite[];
}

/** One EVAL. */
export interface Evaluation {
  readonly name: string;
  readonly counter: string;
  readonly program: Program;
  /** Whether it runs out of time on the fast thread. */
  readonly isSlow: boolean;
  /** The attempts that it has completed in. Its reply is the index of one. */
  readonly attempts: Attempt[];
}

/** Probabilities per round. They apply until the faults stop. */
export interface ScriptFaults {
  /** The thread stalls for longer than a reservation lasts. */
  readonly stalls: number;
  /** The round runs out of time before its last jobs. */
  readonly postpones: number;
  /** An allowance rejects the round's operation, so a reservation may go unused. */
  readonly rejects: number;
}

const MAX_ROUND_MS = 1;
const MAX_STALL_MS = 400;

/** The scripts of one run of a node's process. */
export class ScriptHost {
  readonly #world: LifecycleWorld;
  readonly #cluster: CounterCluster;
  readonly #host: CounterHost;
  readonly #proc: CounterProcess;
  readonly #faults: ScriptFaults;
  readonly #random: SeededRandom;
  readonly #runner: ScriptRunner;
  readonly #evaluations = new WeakMap<object, Evaluation>();

  constructor(
    world: LifecycleWorld,
    cluster: CounterCluster,
    clients: Clients,
    host: CounterHost,
    faults: ScriptFaults,
  ) {
    this.#world = world;
    this.#cluster = cluster;
    this.#host = host;
    this.#proc = host.proc as CounterProcess;
    this.#faults = faults;
    this.#random = world.rng(`scripts of ${host.node} ${this.#proc.store.incarnation}`);
    const execute = (
      { counter, operations }: WriteRequest & { type: 'operations' },
      done: (result: Result) => void,
    ) => {
      if (this.#happens('rejects')) done(unavailable('over allowance'));
      else
        clients.apply(host, counter, operations[0] as Operation, (reply) => done(resultOf(reply, REASONS)));
    };
    const peek: NodeService['peek'] = (counter, now = host.time) => {
      const state = this.#proc.core.peek(counter);
      return state === null ? null : latestValue(valueIn(state), now);
    };
    const policyOf: NodeService['policyOf'] = () => null;
    const run: Interpreter['run'] = (round, thread, done) => {
      const takes = this.#random.next() * (this.#happens('stalls') ? MAX_STALL_MS : MAX_ROUND_MS);
      this.#after(takes, () => done(this.#run(round, thread)));
    };
    const clock = { monotonic: () => world.agenda.now };
    const options = {
      execute: execute as Execute,
      service: Object.defineProperty({ peek, policyOf, clock, minTimeout: 0 }, 'now', {
        get: () => host.time,
      }) as NodeService,
      interpreter: { run } as Interpreter,
      metrics: new ScriptMetrics(),
      onError(error: unknown) {
        throw error;
      },
    };
    this.#runner = new ScriptRunner(options, (act) => this.#after(0, act));
  }

  /** `done` is never called if the process ends first. */
  evaluate(caller: ScriptCaller, evaluation: Evaluation, done: (outcome: ScriptOutcome) => void): void {
    const { name, counter } = evaluation;
    const script = { sha: name, source: '' };
    const call: ScriptCall = {
      type: 'script',
      script,
      keys: [counter],
      args: [],
      version: 2,
      isReadOnly: false,
    };
    this.#evaluations.set(call, evaluation);
    this.#host.run(this.#proc, () =>
      this.#runner.submit({
        caller,
        client: NO_TOKENS.anonymous as Client,
        counter,
        steps: [call],
        done,
      }),
    );
  }

  #run({ value, time, jobs }: ScriptRound, thread: ThreadName): RoundOutcome {
    const attempt: Attempt = { before: value, after: value, writes: [] };
    const limit = this.#happens('postpones') ? 1 + this.#random.below(jobs.length) : Infinity;
    const slowCallers = new Set<number>();
    let effect = NO_EFFECT;
    const outcomeOf = ({ caller, steps }: Job, at: number): JobOutcome => {
      const { program, isSlow, attempts } = this.#evaluations.get(steps[0] as object) as Evaluation;
      if (at >= limit) return { type: 'postponed' };
      if (isSlow && thread === 'fast') slowCallers.add(caller);
      if (slowCallers.has(caller)) return { type: 'slow' };
      for (const operation of program(attempt.after)) {
        const result = applyOperation(attempt.after, operation, time);
        effect = withOperation(effect, operation, attempt.after, result, time);
        attempt.after = visibleValue(result.value, time);
      }
      return { type: 'done', results: [`${attempts.push(attempt) - 1}`], usedKey: true };
    };
    const outcomes = jobs.map(outcomeOf);
    attempt.writes = writesOf(effect);
    return { jobs: outcomes, writes: attempt.writes };
  }

  #happens(fault: keyof ScriptFaults): boolean {
    const happens = !this.#cluster.isHealed && this.#random.chance(this.#faults[fault]);
    if (happens) this.#world.history.count(`script runner ${fault}`);
    return happens;
  }

  #after(delay: number, act: () => void): void {
    this.#world.agenda.after(delay, () => this.#host.run(this.#proc, act));
  }
}

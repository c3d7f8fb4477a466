/** Runs rounds and compiles scripts. Each of the two threads has one executor. */

import {
  MAX_SCRIPT_REPLY_DEPTH,
  MAX_SCRIPT_STRING_BYTES,
  SCRIPT_CPU_LIMIT_MS,
} from '../../../base/limits.ts';
import { MEMORY } from '../../../base/runtime/memory.ts';
import type { NetEffect } from '../../../counter/net-effect.ts';
import type { OperationResult } from '../../../counter/result.ts';
import { LimitExceeded, type LuaModule } from '../../lua/machine.ts';
import { type LuaOutcome, Sandbox } from '../../lua/sandbox.ts';
import { error } from '../reply.ts';
import type { Budget } from './budget.ts';
import { SCRIPT_STEPS_PER_ROUND } from './budget.ts';
import { errorOf, ReplyWriter } from './conversions.ts';
import { Draft } from './draft.ts';
import { type Execution, librariesFor } from './redis-library.ts';
import type { Failures, Job, JobOutcome, Script, ScriptCall, ScriptRound, ThreadName } from './round.ts';
import { programOf } from './shebang.ts';

/** The Lua heap of the fast thread. */
const FAST_SCRIPT_HEAP_BYTES = 4_194_304;

export interface Executed {
  readonly jobs: readonly JobOutcome[];
  readonly effect: NetEffect;
}

const SLOW = { type: 'slow' } as const;
const POSTPONED = { type: 'postponed' } as const;

const LIMITS: Readonly<Record<LimitExceeded['limit'], string>> = {
  time: `the script exceeded its time limit of ${SCRIPT_CPU_LIMIT_MS} ms`,
  memory: `the script exceeded its memory limit of ${MEMORY.scriptHeapBytes} bytes`,
  engine: 'the script made the Lua engine fail',
  stack: 'the script caused a stack overflow',
  size: `the script exceeded the size limit of ${MAX_SCRIPT_STRING_BYTES} bytes and ${MAX_SCRIPT_REPLY_DEPTH} levels for a reply or argument`,
};

function failure(reason: string): string {
  return error(`ERR ${reason}; nothing was changed`);
}

function syntaxError(message: string): string {
  return errorOf(`ERR Error compiling script (new function): ${message}`);
}

export class Executor {
  readonly #thread: ThreadName;
  readonly #budget: Budget;
  readonly #sandbox: Sandbox;
  #execution: Execution | null = null;
  /** The steps of the current round. */
  #steps = 0;
  /** The limit that the current job has exceeded. Its remaining scripts fail without running. */
  #exceeded: LimitExceeded | null = null;
  /** The size of the current job's replies. */
  #replyBytes = 0;

  constructor(engine: LuaModule, thread: ThreadName, budget: Budget) {
    this.#thread = thread;
    this.#budget = budget;
    this.#sandbox = new Sandbox(
      engine,
      librariesFor(() => this.#execution as Execution),
      {
        heapBytes: thread === 'fast' ? FAST_SCRIPT_HEAP_BYTES : MEMORY.scriptHeapBytes,
        spend: (steps) => {
          this.#steps += steps;
          budget.spend(steps);
        },
      },
    );
  }

  /** Returns null if the script compiles, and otherwise the RESP error. */
  compile(script: Script): string | null | typeof SLOW {
    const program = programOf(script);
    if (typeof program === 'string') return errorOf(program);
    this.#budget.begin(null, 1);
    try {
      const message = this.#sandbox.compile(program);
      return message === null ? null : syntaxError(message);
    } catch (thrown) {
      if (!(thrown instanceof LimitExceeded)) throw thrown;
      return this.#thread === 'fast' ? SLOW : failure(LIMITS[thrown.limit]);
    }
  }

  run(round: ScriptRound): Executed {
    const draft = new Draft(round);
    let slowCallers: Set<number> | undefined;
    this.#steps = 0;
    const jobs = round.jobs.map((job) => {
      if (slowCallers?.has(job.caller)) return SLOW;
      if (this.#steps > SCRIPT_STEPS_PER_ROUND) return POSTPONED;
      const { value, effect } = draft;
      const outcome = this.#runJob(job, draft);
      if (outcome.type !== 'done') Object.assign(draft, { value, effect });
      if (outcome === SLOW) slowCallers = (slowCallers ?? new Set()).add(job.caller);
      return outcome;
    });
    return { jobs, effect: draft.effect };
  }

  #runJob({ caller, steps }: Job, draft: Draft): JobOutcome {
    const results: (string | OperationResult)[] = [];
    let outcome: JobOutcome | null = null;
    let failures: Failures | undefined;
    draft.usedKey = false;
    this.#exceeded = null;
    this.#replyBytes = 0;
    this.#budget.begin(caller, steps.length);
    for (const step of steps) {
      const result = step.type === 'script' ? this.#runScript(step, draft) : draft.apply(step);
      if (result instanceof LimitExceeded) {
        const { limit } = result;
        failures ??= {};
        if (limit === 'time' || limit === 'memory') failures[results.length] = `${limit}-limit`;
        results.push(failure(LIMITS[limit]));
      } else if (typeof result === 'string' || (result.type !== 'slow' && result.type !== 'needs key'))
        results.push(result);
      else {
        outcome = result;
        break;
      }
    }
    this.#budget.end(this.#exceeded !== null);
    const done = { type: 'done', results, usedKey: draft.usedKey } as const;
    return outcome ?? (failures === undefined ? done : { ...done, failures });
  }

  /** Returns the reply, the limit that ended the script, or the reason why the job has to run again. */
  #runScript(
    call: ScriptCall,
    draft: Draft,
  ): string | LimitExceeded | Extract<JobOutcome, { type: 'slow' | 'needs key' }> {
    const program = programOf(call.script);
    if (typeof program === 'string') return errorOf(program);
    if (call.isReadOnly && program.declares === 'writes')
      return error('ERR Can not execute a script with write flag using *_ro command.');
    const isReadOnly = call.isReadOnly || program.declares === 'no-writes';
    const execution: Execution = { draft, isReadOnly, version: 2, halt: null };
    const { value, effect, usedKey } = draft;
    this.#execution = execution;
    const outcome = this.#withinLimits(() =>
      this.#sandbox.run(program, call.keys, call.args, (lua, L) =>
        new ReplyWriter(lua, L, call.version, execution.version).pop(),
      ),
    );
    const { halt } = execution;
    if (halt === null && !(outcome instanceof LimitExceeded) && outcome.type === 'returned')
      return outcome.value;
    Object.assign(draft, { value, effect });
    // Like a timeout, this error says nothing about the value. Validating it would rerun an endless script on a busy counter.
    if (outcome instanceof LimitExceeded) draft.usedKey = usedKey;
    if (halt !== null)
      return 'reason' in halt ? failure(halt.reason) : { type: 'needs key', counter: halt.needsKey };
    if (outcome instanceof LimitExceeded) return this.#thread === 'fast' ? SLOW : outcome;
    if (outcome.type === 'invalid') return syntaxError(outcome.message);
    const { message, position } = outcome as LuaOutcome<string> & { type: 'raised' };
    return errorOf(position === null ? message : `${message} script: ${program.id}, on ${position}.`);
  }

  #withinLimits(run: () => LuaOutcome<string>): LuaOutcome<string> | LimitExceeded {
    if (this.#exceeded !== null) return this.#exceeded;
    try {
      // Throws if the caller has no budget at all, which spares the machine.
      this.#budget.spend(0);
      const outcome = run();
      this.#replyBytes += (outcome.type === 'returned' ? outcome.value : outcome.message).length;
      if (this.#replyBytes > MAX_SCRIPT_STRING_BYTES) throw new LimitExceeded('size');
      return outcome;
    } catch (thrown) {
      if (!(thrown instanceof LimitExceeded)) throw thrown;
      this.#exceeded = thrown;
      return thrown;
    }
  }
}

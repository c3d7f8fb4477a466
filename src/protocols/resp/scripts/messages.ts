/**
 * The messages between the main thread and a script thread. Each is one flat array for many requests, because copying
 * nested objects between threads would cost more than running their scripts.
 */

import { MEMORY } from '../../../base/runtime/memory.ts';
import { NO_EFFECT, writesOf } from '../../../counter/net-effect.ts';
import { NOTHING, type Value } from '../../../counter/value.ts';
import type { Executed } from './executor.ts';
import type { Job, JobOutcome, RoundOutcome, Script, ScriptRound } from './round.ts';

export type ThreadMessage = unknown[];

/** A round to run, or a script to compile. */
export type ThreadRequest = ScriptRound | Script;

export class MessageReader {
  readonly #message: ThreadMessage;
  #at = 0;

  constructor(message: ThreadMessage) {
    this.#message = message;
  }

  get isDone(): boolean {
    return this.#at === this.#message.length;
  }

  next<T>(): T {
    return this.#message[this.#at++] as T;
  }

  /** Reads a length and that many items. */
  list<T>(read: () => T = () => this.next<T>()): T[] {
    const items: T[] = [];
    for (let left = this.next<number>(); left > 0; left -= 1) items.push(read());
    return items;
  }
}

/** What an empty script counts toward MEMORY.threadScriptBytes. */
const SCRIPT_OVERHEAD_BYTES = 256;

/** Sends each script once, and refers to it by number afterward. When the table is full, the numbers start over. */
export class RequestWriter {
  readonly #numbers = new Map<string, number>();
  #bytes = 0;

  write(to: ThreadMessage, request: ThreadRequest): void {
    if (!('jobs' in request)) {
      to.push(false);
      this.#script(to, request);
      return;
    }
    const { counter, value, time, mayRead, mayWrite, hasPolicy, jobs } = request;
    to.push(true, counter, time, mayRead, mayWrite, hasPolicy);
    writeValue(to, value);
    to.push(jobs.length);
    for (const { caller, steps } of jobs) {
      to.push(caller, steps.length);
      for (const step of steps) {
        if (step.type !== 'script') to.push(step);
        else {
          const { version, isReadOnly, keys, args } = step;
          to.push(version, isReadOnly, keys.length, ...keys, args.length, ...args);
          this.#script(to, step.script);
        }
      }
    }
  }

  #script(to: ThreadMessage, script: Script): void {
    const number = this.#numbers.get(script.sha);
    if (number !== undefined) {
      to.push(number);
      return;
    }
    const isFull = this.#bytes > MEMORY.threadScriptBytes;
    if (isFull) this.#numbers.clear();
    this.#bytes = (isFull ? 0 : this.#bytes) + script.source.length + SCRIPT_OVERHEAD_BYTES;
    to.push(script.sha, script.source, this.#numbers.size);
    this.#numbers.set(script.sha, this.#numbers.size);
  }
}

export class RequestReader {
  readonly #scripts: Script[] = [];

  read(from: MessageReader): ThreadRequest {
    if (!from.next<boolean>()) return this.#script(from);
    return {
      counter: from.next(),
      time: from.next(),
      mayRead: from.next(),
      mayWrite: from.next(),
      hasPolicy: from.next(),
      value: readValue(from),
      jobs: from.list(() => ({ caller: from.next<number>(), steps: from.list(() => this.#step(from)) })),
    };
  }

  #step(from: MessageReader): Job['steps'][number] {
    const first = from.next<2 | 3 | Job['steps'][number]>();
    if (typeof first !== 'number') return first;
    const isReadOnly = from.next<boolean>();
    const [keys, args] = [from.list<string>(), from.list<string>()];
    return { type: 'script', script: this.#script(from), keys, args, version: first, isReadOnly };
  }

  #script(from: MessageReader): Script {
    const first = from.next<number | string>();
    if (typeof first === 'number') return this.#scripts[first] as Script;
    const script = { sha: first, source: from.next<string>() };
    this.#scripts.length = from.next();
    this.#scripts.push(script);
    return script;
  }
}

/** Only the values that Redis commands create are flattened. */
function writeValue(to: ThreadMessage, value: Value): void {
  const { total, exists, ttl, meters, holds } = value;
  if (meters.length > 0 || holds !== null || ttl?.kind !== undefined) to.push(value);
  else if (ttl === null) to.push(exists, total, null);
  else to.push(exists, total, ttl.from, ttl.ends);
}

function readValue(reader: MessageReader): Value {
  const exists = reader.next<boolean | Value>();
  if (typeof exists !== 'boolean') return exists;
  const [total, from] = [reader.next<bigint>(), reader.next<number | null>()];
  const ttl = from === null ? null : { from, ends: reader.next<number>() };
  return { total, exists, ttl, meters: NOTHING.meters, holds: null };
}

export function writeOutcome(to: ThreadMessage, { jobs, effect }: Executed): void {
  to.push(jobs.length);
  for (const job of jobs) {
    if (job.type === 'done' && job.failures === undefined)
      to.push(job.usedKey, job.results.length, ...job.results);
    else to.push(job);
  }
  if (effect === NO_EFFECT) to.push(null);
  else to.push(effect.deletes, effect.expires, effect.amount, effect.replaces, effect.expiry);
}

export function readOutcome(from: MessageReader): RoundOutcome {
  const jobs = from.list((): JobOutcome => {
    const first = from.next<boolean | JobOutcome>();
    return typeof first === 'boolean' ? { type: 'done', results: from.list(), usedKey: first } : first;
  });
  const deletes = from.next<boolean | null>();
  if (deletes === null) return { jobs, writes: [] };
  const writes = writesOf({
    deletes,
    expires: from.next(),
    amount: from.next(),
    replaces: from.next(),
    expiry: from.next(),
  });
  return { jobs, writes };
}

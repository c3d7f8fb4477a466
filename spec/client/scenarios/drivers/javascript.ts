/** The driver for the JavaScript client. See ../README.md. */
import { createInterface } from 'node:readline';
import { Mismatch, NotCounted, OutOfBounds, Quorate, Unknown } from '../../../../clients/js/src/quorate.ts';
import type { Command, Reply } from '../driver.ts';

type Ending = Extract<Command, { op: 'finish' }>;

const FAILURE = new Error('the work failed');
let quorate: Quorate;
let finish: (ending: Ending) => Promise<unknown>;

function boundsOf(limit: string | undefined) {
  const [max = '', window] = limit?.split('/') ?? [];
  return limit === undefined ? {} : { limits: [{ max: BigInt(max), window: window as '1h' }] };
}

function start({ name, amount, ttlMs, limit }: Extract<Command, { op: 'start' }>): Promise<unknown> {
  const [started, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<Ending>()];
  const job = quorate.withHold(name, BigInt(amount), { ttl: ttlMs, ...boundsOf(limit) }, async (holding) => {
    started.resolve();
    const { report, fails } = await ended.promise;
    if (report !== undefined) holding.report(BigInt(report));
    if (fails) throw FAILURE;
  });
  finish = (ending) => {
    ended.resolve(ending);
    return job.catch((error) => (error === FAILURE ? null : Promise.reject(error)));
  };
  return Promise.race([started.promise, job]);
}

async function perform(command: Command): Promise<Reply> {
  if (command.op === 'add') {
    const { name, amount, key, limit } = command;
    const { value } = await quorate.add(name, BigInt(amount), { key, ...boundsOf(limit) });
    return { outcome: 'ok', value: `${value}` };
  }
  if (command.op === 'connect') {
    const { nodes, token, timeoutMs, attemptTimeoutMs } = command;
    quorate = new Quorate({ nodes, token, timeout: timeoutMs, attemptTimeout: attemptTimeoutMs });
  } else await (command.op === 'start' ? start(command) : finish(command as Ending));
  return { outcome: 'ok' };
}

function replyTo(error: unknown): Reply {
  if (error instanceof OutOfBounds)
    return { outcome: 'rejected', code: error.code, replayed: error.replayed, retryAfter: error.retryAfter };
  if (error instanceof NotCounted) return { outcome: 'not-counted' };
  if (error instanceof Mismatch) return { outcome: 'mismatch' };
  if (error instanceof Unknown) return { outcome: 'unknown' };
  throw error;
}

for await (const line of createInterface(process.stdin))
  console.log(JSON.stringify(await perform(JSON.parse(line)).catch(replyTo)));

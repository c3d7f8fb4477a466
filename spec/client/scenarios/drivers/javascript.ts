/** The driver for the JavaScript client. See ../README.md. */
import { createInterface } from 'node:readline';
import {
  Contention,
  type Holding,
  Mismatch,
  NotCounted,
  OutOfBounds,
  Quorate,
  Unknown,
} from '../../../../clients/js/src/quorate.ts';
import type { Charge, Command, Reply } from '../driver.ts';

type Of<Op> = Extract<Command, { op: Op }>;

const OK = { outcome: 'ok' } as const;
const FAILURE = new Error('the work failed');
let quorate: Quorate;
let holding: Holding;
let finish: (ending: Of<'finish'>) => Promise<unknown>;

function boundsOf(limit: string | undefined) {
  const [max = '', window] = limit?.split('/') ?? [];
  return limit === undefined ? {} : { limits: [{ max: BigInt(max), window: window as '1h' }] };
}

const chargeOf = <T extends Charge>({ amount, min, max, ...rest }: T) => ({
  ...rest,
  amount: BigInt(amount),
  ...(min !== undefined && { min: BigInt(min) }),
  ...(max !== undefined && { max: BigInt(max) }),
});

function start({ name, amount, ttlMs, limit }: Of<'start'>): Promise<unknown> {
  const [started, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<Of<'finish'>>()];
  const job = quorate.withHold(name, BigInt(amount), { ttl: ttlMs, ...boundsOf(limit) }, async (given) => {
    holding = given;
    started.resolve();
    const { report, fails } = await ended.promise;
    if (report !== undefined) given.report(BigInt(report));
    if (fails) throw FAILURE;
  });
  finish = (ending) => {
    ended.resolve(ending);
    return job.catch((error) => (error === FAILURE ? null : Promise.reject(error)));
  };
  return Promise.race([started.promise, job]);
}

const valued = (value: bigint): Reply => ({ ...OK, value: `${value}` });
const done = (call: Promise<unknown>): Promise<Reply> => call.then(() => OK);
const each = (results: readonly ({ value: bigint } | Error | null)[]): Reply => ({
  ...OK,
  replies: results.map((one) => (one instanceof Error ? replyTo(one) : valued(one?.value ?? 0n))),
});

const COMMANDS: { [Op in Command['op']]: (command: Of<Op>) => Promise<Reply> } = {
  async connect({ nodes, token, timeoutMs, attemptTimeoutMs }) {
    quorate = new Quorate({ nodes, token, timeout: timeoutMs, attemptTimeout: attemptTimeoutMs });
    return OK;
  },
  add: async ({ name, amount, key, limit }) =>
    valued((await quorate.add(name, BigInt(amount), { key, ...boundsOf(limit) })).value),
  addAll: ({ counters, key }) => done(quorate.addAll(counters.map(chargeOf), { key })),
  addMany: ({ counters }) => quorate.addMany(counters.map(chargeOf)).then(each),
  get: ({ name }) => quorate.consistentValue(name).then(valued),
  getMany: ({ names }) => quorate.getMany(names).then(each),
  set: ({ name, value }) => done(quorate.set(name, BigInt(value))),
  delete: ({ name }) => done(quorate.delete(name)),
  list: async ({ prefix }) => ({
    ...OK,
    names: await Array.fromAsync(quorate.list({ prefix }), ({ name }) => name),
  }),
  sum: ({ prefix }) => quorate.sum({ prefix }).then(valued),
  available: async ({ name }) => valued((await quorate.available(name)).available),
  async watch({ name, until }) {
    for await (const { value } of quorate.watch(name)) if (`${value}` === until) break;
    return OK;
  },
  hold: ({ name, amount, id, ttlMs, limit }) =>
    done(quorate.hold(name, BigInt(amount), { id, ttl: ttlMs, ...boundsOf(limit) })),
  setPlan: async ({ name, plan, key }) => ({
    ...OK,
    replayed: (await quorate.setPlan(name, { plan }, { key })).replayed,
  }),
  block: ({ name, id }) => done(quorate.setOverride(name, id, { blocked: true })),
  unblock: ({ name, id }) => done(quorate.endOverride(name, id)),
  grant: ({ name, id, amount }) =>
    done(quorate.grantCredits(name, id, BigInt(amount), { expires: 'period-end' })),
  usage: async ({ name }) =>
    valued((await quorate.usage(name)).periods.reduce((sum, { used }) => sum + used, 0n)),
  start: (command) => done(start(command)),
  async report({ amount }) {
    holding.report(BigInt(amount));
    return OK;
  },
  finish: (command) => done(finish(command)),
  close: () => done(quorate.flush({ signal: AbortSignal.timeout(20_000) })),
  together: async ({ commands }) => ({ ...OK, replies: await Promise.all(commands.map(perform)) }),
};

function perform(command: Command): Promise<Reply> {
  return (COMMANDS[command.op] as (command: Command) => Promise<Reply>)(command).catch(replyTo);
}

function replyTo(error: unknown): Reply {
  if (error instanceof OutOfBounds)
    return { outcome: 'rejected', code: error.code, replayed: error.replayed, retryAfter: error.retryAfter };
  if (error instanceof Contention) return { outcome: 'contention' };
  if (error instanceof NotCounted) return { outcome: 'not-counted' };
  if (error instanceof Mismatch) return { outcome: 'mismatch' };
  if (error instanceof Unknown) return { outcome: 'unknown', key: error.key };
  throw error;
}

for await (const line of createInterface(process.stdin))
  console.log(JSON.stringify(await perform(JSON.parse(line))));

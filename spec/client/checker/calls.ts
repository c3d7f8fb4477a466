/** The calls that the checker makes, and what each outcome promises about the counters. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Hold, Quorate, Unknown, Work } from '../../../clients/js/src/quorate.ts';
import type { SeededRandom } from '../../../testbed/random.ts';

/** What a call has left on a counter in the end, in multiples of its unit. */
export type Effect = `counted ${number}, held ${number}`;

export const NOTHING: Effect = 'counted 0, held 0';
const COUNTED: Effect = 'counted 1, held 0';
/** A hold is for two units and a commit for one, so that committing the wrong amount shows. */
const HELD: Effect = 'counted 0, held 2';

/** The bound of all calls. Only the checker's own hold fills it. */
export const MAX = 10n ** 29n;
/** No hold expires during a run, except those of jobs. */
const HOLD = { ttl: '1h' };
/** Jobs take long enough for faults to begin while they run. */
const MAX_JOB_MS = 600;

export interface Context {
  readonly quorate: Quorate;
  readonly random: SeededRandom;
  /** Two counters that all calls of a group share. */
  readonly shared: readonly [string, string];
  /** A name that no other call uses, for a counter, a key or a hold. */
  readonly own: string;
  /** The call's digit in the totals. */
  readonly unit: bigint;
}

export interface Claim {
  /** What the client reported: `ok`, or the name of an error. */
  readonly outcome: string;
  /** Each of these counters must end with one of the `allowed` effects, and all others with none. */
  readonly counters: readonly string[];
  readonly allowed: readonly Effect[];
  /** The first counter's value right after the call, if the client reported it. */
  readonly value?: bigint | undefined;
  /** Replaces the claim by asking again, once the faults have stopped. */
  readonly settle?: (quorate: Quorate) => Promise<Claim>;
}

interface Ending<T> {
  readonly outcome: string;
  readonly result?: T;
  readonly error?: unknown;
  /** The key that makes a retry safe after `Unknown`. */
  readonly key?: string | undefined;
}

const DEFINITE = ['NotCounted', 'Contention', 'OutOfBounds', 'HoldEnded'];

async function ending<T>(call: Promise<T>): Promise<Ending<T>> {
  try {
    return { outcome: 'ok', result: await call };
  } catch (error) {
    const { name, key } = error as Unknown;
    return { outcome: name, error, key: key ?? undefined };
  }
}

/** Usually follows the advice to call again after `Unknown`. The last outcome must then be true for all of the calls. */
async function retrying<T>(random: SeededRandom, call: (key?: string) => Promise<T>, key?: string) {
  let last = await ending(call(key));
  for (let left = random.below(3); left > 0 && last.key !== undefined; left -= 1)
    last = await ending(call(last.key));
  return last;
}

/** The claim of a call that takes its counters from one effect to another. An unexpected error allows neither. */
function claimOf({ outcome }: Ending<unknown>, counters: readonly string[], from: Effect, to: Effect): Claim {
  const allowed = DEFINITE.includes(outcome) ? [from] : ({ ok: [to], Unknown: [from, to] }[outcome] ?? []);
  return { outcome, counters, allowed };
}

async function add({ quorate, random, shared: [name], unit }: Context, key?: string | null, max?: bigint) {
  const last = await retrying(random, () => quorate.add(name, unit, { key, max }));
  return { ...claimOf(last, [name], NOTHING, COUNTED), value: last.result?.value };
}

/** Uses a key again for a different amount. The error must not deny what the key has counted. */
async function reuseKey(context: Context): Promise<Claim> {
  const { quorate, shared, own, unit } = context;
  const first = await add(context, own);
  if (first.outcome !== 'ok') return first;
  const { outcome } = await ending(quorate.add(shared[0], 2n * unit, { key: own }));
  return { ...first, outcome, allowed: ['Mismatch', 'Unknown'].includes(outcome) ? [COUNTED] : [NOTHING] };
}

const chargesOf = (names: readonly string[], amount: bigint) =>
  names.map((name) => ({ name, amount, max: MAX }));

async function addAll({ quorate, random, shared, own, unit }: Context): Promise<Claim> {
  const call = (client: Quorate, key?: string) => client.addAll(chargesOf(shared, unit), { key });
  const last = await retrying(random, (key) => call(quorate, key), random.chance(0.5) ? own : undefined);
  const claim = (of: Ending<unknown>) => claimOf(of, shared, NOTHING, COUNTED);
  if (last.key === undefined) return claim(last);
  return { ...claim(last), settle: async (client) => claim(await ending(call(client, last.key))) };
}

async function hold({ quorate, random, shared: [name], own, unit }: Context): Promise<Claim> {
  const place = (id?: string) => quorate.hold(name, 2n * unit, { ...HOLD, max: MAX, id });
  const placed = await retrying(random, place, random.chance(0.5) ? own : undefined);
  const { result } = placed;
  if (result === undefined || random.chance(0.2)) return claimOf(placed, [name], NOTHING, HELD);
  const [finish, effect] = random.pick<[() => Promise<Hold>, Effect]>([
    [() => quorate.commit(result, unit), COUNTED],
    [() => quorate.commit(result, 3n * unit), 'counted 3, held 0'],
    [() => quorate.void(result), NOTHING],
    [() => quorate.extend(result, '2h'), HELD],
    [() => quorate.resize(result, 3n * unit), 'counted 0, held 3'],
  ]);
  return claimOf(await retrying(random, finish), [name], HELD, effect);
}

async function holdAll({ quorate, random, shared, unit }: Context): Promise<Claim> {
  const place = (id?: string) => quorate.holdAll(chargesOf(shared, 2n * unit), { ...HOLD, id });
  return claimOf(await retrying(random, place), shared, NOTHING, HELD);
}

async function withHolds({ quorate, random, shared, unit }: Context): Promise<Claim> {
  const [reports, throws, isSingle] = [random.chance(0.7), random.chance(0.5), random.chance(0.5)];
  const ttl = random.pick(['1s', '1m', '1h']);
  const counters = isSingle ? [shared[0]] : shared;
  let hasRun = false;
  const durationMs = random.below(MAX_JOB_MS);
  const work: Work<void> = async ({ report }) => {
    hasRun = true;
    await pause(durationMs);
    if (reports) report(unit);
    if (throws) throw new DOMException('the work was canceled', 'AbortError');
  };
  const last = await ending(
    isSingle
      ? quorate.withHold(shared[0], 2n * unit, { ttl, max: MAX }, work)
      : quorate.withHolds(chargesOf(shared, 2n * unit), { ttl }, work),
  );
  const { outcome } = last;
  if (!hasRun) return { outcome, counters, allowed: outcome === 'ok' ? [] : [NOTHING] };
  // Whatever has failed, a job that has run ends as its function did, and is billed exactly once.
  const effect: Effect = reports ? COUNTED : throws ? NOTHING : 'counted 2, held 0';
  return { outcome, counters, allowed: outcome === (throws ? 'AbortError' : 'ok') ? [effect] : [] };
}

async function setAndDelete({ quorate, random, own, unit }: Context): Promise<Claim> {
  const set = await ending(quorate.set(own, unit));
  if (set.outcome !== 'ok' || random.chance(0.3)) return claimOf(set, [own], NOTHING, COUNTED);
  return claimOf(await ending(quorate.delete(own)), [own], COUNTED, NOTHING);
}

export const CALLS = {
  'merged add': (context) => add(context),
  'merged add without a key': (context) => add(context, null),
  'bounded add': (context) => add(context, undefined, MAX),
  'bounded add without a key': (context) => add(context, null, MAX),
  'keyed add': (context) => add(context, context.own, MAX),
  'reused key': reuseKey,
  addAll,
  hold,
  holdAll,
  withHolds,
  'set and delete': setAndDelete,
} satisfies Record<string, (context: Context) => Promise<Claim>>;

/** Validates the options of `startNode`, which may come from plain JavaScript. */
import { inspect, types } from 'node:util';
import * as z from 'zod';
import { MAX_EMBEDDED_NODES } from '../../base/limits.ts';
import { millisecondsIn, timeIn } from '../../counter/policy/syntax.ts';
import { portsProblem } from '../node/local-ports.ts';
import type { ServerOptions } from './types.ts';

const integer = (min: number, max: number) =>
  z.int(`must be an integer from ${min} to ${max}`).min(min).max(max);

/** Port 0 conventionally means any free port. */
const port = integer(0, 65_535)
  .transform((number) => number || undefined)
  .optional();

const path = (kind: string) =>
  z
    .string(`must be the path of a ${kind}`)
    .refine((text) => text !== '' && !/[\0\r]/.test(text), `must be the path of a ${kind}`)
    .optional();

const TIME = "a Date or a string like '2027-01-31T12:00:00Z', in the years 1971 to 2999";
const isInRange = (time: number) => time >= Date.UTC(1971, 0) && time < Date.UTC(3000, 0);

/** NaN if it is not a time. Test runners can have a `Date` class of their own, so `instanceof` won't do. */
function timeOf(given: unknown): number {
  if (types.isDate(given)) return given.getTime();
  return typeof given === 'string' ? timeIn(given) : Number.NaN;
}

const fields = {
  nodes: integer(1, MAX_EMBEDDED_NODES).default(1),
  data: path('directory'),
  port,
  redisPort: port,
  grpcPort: integer(0, 65_535).optional(),
  durability: z.enum(['disk', 'process'], "must be 'disk' or 'process'").default('disk'),
  policies: path('file'),
  time: z
    .custom((given) => isInRange(timeOf(given)), `must be ${TIME}`)
    .transform(timeOf)
    .optional(),
  onLog: z
    .custom<NonNullable<ServerOptions['onLog']>>((value) => typeof value === 'function', 'must be a function')
    .optional(),
} satisfies Record<keyof ServerOptions, z.ZodType>;

const schema = z.strictObject(fields, 'must be an object');

export type Options = z.output<typeof schema>;

/** Throws a TypeError with the code `invalid-argument`. */
export function parseOptions(options: unknown): Options {
  const result = schema.safeParse(options, { reportInput: true });
  if (!result.success) throw invalid([...new Set(result.error.issues.map(describe))].join('; '));
  const problem = portsProblem(result.data);
  if (problem !== null) throw invalid(problem);
  return result.data;
}

/** The Unix time in milliseconds that `advanceTime` moves to. Throws like `parseOptions`. */
export function advancedTime(now: number, given: unknown): number {
  const step = typeof given === 'string' ? millisecondsIn(given) : given;
  const time = typeof step === 'number' && Number.isFinite(step) ? now + Math.ceil(step) : timeOf(given);
  if (!isInRange(time))
    throw invalid(
      `advanceTime takes milliseconds, a duration like '31d', or ${TIME}, not ${inspect(given, { depth: 0 })}`,
    );
  if (time < now)
    throw invalid(
      `advanceTime cannot go back from ${new Date(now).toISOString()} to ${new Date(time).toISOString()}`,
    );
  return time;
}

function describe(issue: z.core.$ZodIssue): string {
  if (issue.code === 'unrecognized_keys')
    return `unknown option ${issue.keys.join(', ')}; the options are ${Object.keys(fields).join(', ')}`;
  return `${issue.path.join('.') || 'options'} ${issue.message}, not ${inspect(issue.input, { depth: 0 })}`;
}

function invalid(message: string): TypeError {
  return Object.assign(new TypeError(message), { code: 'invalid-argument' });
}

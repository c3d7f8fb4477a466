/** Reports how much of a request's limits is left: in responses to writes, in rejections, and on the quota route. */

import { admit, type Bounds, boundsAt, roomBelow } from '../../../counter/limits/bounds.ts';
import { partsOf } from '../../../counter/limits/calendar.ts';
import { type Plan, type Policy, underPlan } from '../../../counter/limits/policy.ts';
import { spanOf } from '../../../counter/policy/syntax.ts';
import type { Notices, Rejected } from '../../../counter/result.ts';
import { type Value, valueAt } from '../../../counter/value.ts';
import type { Read } from '../../../service/api/execute.ts';
import {
  type Charge,
  explainRejection,
  hasSize,
  MAX_UNITS,
  NO_PLAN,
  type Quota,
  quotasOf,
  type ReplyTiming,
  rateLimitHeaders,
  remainingIn,
} from '../../../service/api/quotas.ts';
import { type Headers, type HttpResponse, NO_HEADERS, problem } from '../response.ts';
import { heldOf, type NodeInfo, planUnknownResponse, readResponse, type ValueResponse } from './values.ts';

/** What is left of a request's bounds, as the headers and JSON fields of its response. */
interface Headroom {
  readonly headers: Headers;
  readonly json: { readonly remaining: string; readonly limits: readonly object[] };
}

/** Null if `bounds` has neither `max` nor a limit with a size. `now` is the time of `value`, as Unix time in milliseconds. */
export function headroomOf(bounds: Bounds, value: Value, now: number): Headroom | null {
  if (bounds.max === null && !bounds.limits.some(hasSize)) return null;
  const quotas = quotasOf(bounds, value, now);
  let room = bounds.max === null ? remainingIn(quotas[0] as Quota) : roomBelow(value, bounds.max);
  for (const one of quotas) {
    const remaining = remainingIn(one);
    if (remaining < room) room = remaining;
  }
  const limits = quotas.map((one) => quotaJson(one, now));
  return { headers: rateLimitHeaders(quotas, now), json: { remaining: room > 0n ? `${room}` : '0', limits } };
}

function quotaJson(one: Quota, now: number): object {
  return {
    policy: one.policy,
    max: `${one.max}`,
    used: `${one.used}`,
    held: `${one.held}`,
    remaining: `${remainingIn(one)}`,
    resetsInMs: one.resetsAt === null ? null : Math.ceil(one.resetsAt - now),
  };
}

export const OVER_LIMIT: Headers = { 'Counter-Over-Limit': 'true' };

/** Adds the plan that admitted a write, and the write's notices, to its response. */
export function annotate(
  { headers, json }: Pick<ValueResponse, 'headers'> & Pick<HttpResponse, 'json'>,
  plan: Plan | undefined,
  notices: Notices | undefined,
): void {
  const fields = json as Record<string, unknown>;
  if (plan !== undefined) fields.plan = plan.name;
  if (notices === undefined) return;
  if (notices.isOverLimit) {
    Object.assign(headers, OVER_LIMIT);
    fields.overLimit = true;
  }
  if (notices.isLowBalance) {
    headers['Counter-Low-Balance'] = 'true';
    fields.lowBalance = true;
  }
  if (notices.thresholds.length === 0) return;
  const thresholds = notices.thresholds.map(({ window, percent }) => ({
    policy: typeof window === 'number' ? spanOf(window) : partsOf(window).unit,
    percent,
  }));
  headers['Counter-Threshold'] = thresholds.map((one) => `"${one.policy}";percent=${one.percent}`).join(', ');
  fields.thresholds = thresholds;
}

/** The response of the quota route, for the bounds that an addition with the `requested` ones would get. `charged` has their meters. */
export function quotaResponse(
  name: string,
  node: NodeInfo,
  requested: Charge,
  policy: Policy | undefined,
  read: Read,
  charged: Value = read.state,
): HttpResponse {
  const { self } = node;
  const { time: now } = read;
  const { assignment } = read.state;
  const plan = policy?.resolve(assignment, now);
  const bounds = boundsAt(plan ? underPlan(requested, plan) : requested, now);
  if (bounds.mode === 'no plan') return problem('no-plan', NO_PLAN, NO_HEADERS, { name });
  if (bounds.mode === 'plan unknown') return planUnknownResponse(node, assignment);
  const value = valueAt(charged, now);
  const headroom = headroomOf(bounds, value, now);
  // Admission has more rules than these, such as the lower bound.
  const admitted = (room: bigint) =>
    room > 0n && admit(value, room, bounds, now).type === 'admitted' ? `${room}` : '0';
  // Callers that predate the policy expect a number even for an unlimited plan.
  const remaining =
    headroom === null
      ? `${bounds.terms?.isBlocked ? 0 : MAX_UNITS}`
      : admitted(BigInt(headroom.json.remaining));
  const { headers, json } = readResponse(name, self, read, 'linearizable');
  return {
    status: 200,
    headers: { ...headers, ...headroom?.headers },
    text: remaining,
    json: { ...json, remaining, limits: headroom?.json.limits ?? [], ...(plan && { plan: plan.name }) },
  };
}

export function rejectionResponse(
  name: string,
  charge: Charge,
  result: Rejected,
  timing: ReplyTiming,
): HttpResponse {
  const { min, max, plan } = charge;
  const { type, value } = result;
  const { code, reason, headers, policies } = explainRejection(charge, result, timing);
  const bounds = { ...(min === null ? {} : { min: `${min}` }), ...(max === null ? {} : { max: `${max}` }) };
  const known = type === 'too large' ? {} : { value: `${value.total}`, held: heldOf(value) };
  const violated = code === 'quota-exceeded' ? { 'violated-policies': policies } : {};
  return problem(code, `${reason}; nothing was changed`, headers, {
    name,
    ...known,
    ...bounds,
    ...violated,
    ...(plan && { plan: plan.name }),
  });
}

/**
 * The node that receives a calendar limit computes its periods, and proposers take them as they are. After a start, its wall
 * clock stands in for cluster time. If that is a year ahead, a monthly limit would not reset for a year.
 */

import type { ClusterTime } from '../cluster/clocks.ts';
import { periodEnds } from '../counter/limits/calendar.ts';
import type { Limit } from '../counter/limits/meters.ts';
import { boundsIn } from '../counter/operation.ts';
import { COMMIT_TIMEOUT_TICKS, MAX_AWAITING_TIME } from '../limits.ts';
import { isWrite } from './creations.ts';
import type { Execute, Request, Result } from './execute.ts';
import { NO_TIME, unavailable } from './reasons.ts';

type Clock = Pick<ClusterTime, 'now' | 'isSet' | 'hasFailed'>;
type CalendarLimit = Extract<Limit, { readonly type: 'calendar' }>;

interface Waiting {
  readonly request: Request;
  readonly done: (result: Result) => void;
  readonly deadline: number;
}

/** Holds writes with calendar limits until the node has cluster time, and rejects those whose periods turn out to be wrong. */
export class PeriodCheck {
  readonly #clock: Clock;
  readonly #next: Execute;
  readonly #waiting: Waiting[] = [];
  #ticks = 0;

  constructor(clock: Clock, next: Execute) {
    this.#clock = clock;
    this.#next = next;
  }

  readonly execute: Execute = (request, done) => {
    const respond = done as Waiting['done'];
    if (this.#clock.isSet) {
      // A large batch takes several turns to parse, so its periods may predate cluster time too.
      if (hasCalendarLimit(request, this.#isAhead)) respond(unavailable(NO_TIME));
      else this.#next(request, done);
    } else if (!hasCalendarLimit(request, () => true)) this.#next(request, done);
    else if (this.#clock.hasFailed || this.#waiting.length >= MAX_AWAITING_TIME)
      respond(unavailable(NO_TIME));
    else this.#waiting.push({ request, done: respond, deadline: this.#ticks + COMMIT_TIMEOUT_TICKS });
  };

  /** Call this every TICK_MS. */
  tick(): void {
    this.#ticks += 1;
    const { isSet } = this.#clock;
    for (const one of this.#waiting.splice(0)) {
      if (isSet && !hasCalendarLimit(one.request, this.#isWrong)) this.#next(one.request, one.done);
      else if (isSet || this.#ticks >= one.deadline) one.done(unavailable(NO_TIME));
      else this.#waiting.push(one);
    }
  }

  readonly #isAhead = (limit: CalendarLimit) => limit.ends[0] > this.#currentEnd(limit);
  readonly #isWrong = (limit: CalendarLimit) => limit.ends[0] !== this.#currentEnd(limit);

  #currentEnd({ calendar, ends }: CalendarLimit): number {
    return (periodEnds(calendar, this.#clock.now) ?? ends)[0];
  }
}

function hasCalendarLimit(request: Request, holds: (limit: CalendarLimit) => boolean): boolean {
  if (!isWrite(request) || request.type === 'sum') return false;
  const matches = (limit: Limit) => limit.type === 'calendar' && holds(limit);
  return request.type === 'all or nothing'
    ? request.parts.some(({ limits }) => limits.some(matches))
    : request.operations.some((operation) => boundsIn(operation)?.limits.some(matches));
}

/**
 * The node that receives a calendar limit computes its periods, and proposers take them as they are. After a start, its wall
 * clock stands in for cluster time. If that is a year ahead, a monthly limit would not reset for a year.
 */

import { COMMIT_TIMEOUT_TICKS } from '../../base/limits.ts';
import type { ClusterTime } from '../../consensus/cluster/clocks.ts';
import { periodEnds } from '../../counter/limits/calendar.ts';
import type { Limit } from '../../counter/limits/meters.ts';
import { boundsIn } from '../../counter/operation.ts';
import { isWrite } from './creations.ts';
import type { Execute, Request, Result, Unavailable } from './execute.ts';
import { isolated, NO_TIME, unavailable } from './reasons.ts';
import type { NodeService } from './service.ts';

/** The writes with calendar limits that may wait for a starting node to get cluster time. */
export const MAX_AWAITING_TIME = 1_000;

type Clock = Pick<ClusterTime, 'now' | 'isSet' | 'hasFailed'>;
type Node = Pick<NodeService, 'isolation'>;
type CalendarLimit = Extract<Limit, { readonly type: 'calendar' }>;

interface Waiting {
  readonly request: Request;
  readonly done: (result: Result) => void;
  readonly deadline: number;
}

/** Holds writes with calendar limits until the node has cluster time, and rejects those whose periods turn out to be wrong. */
export class PeriodCheck {
  readonly #clock: Clock;
  readonly #node: Node;
  readonly #next: Execute;
  /** In order of arrival, and so of their deadlines. */
  readonly #waiting: Waiting[] = [];
  #ticks = 0;

  constructor(clock: Clock, node: Node, next: Execute) {
    this.#clock = clock;
    this.#node = node;
    this.#next = next;
  }

  readonly execute: Execute = (request, done) => {
    const respond = done as Waiting['done'];
    this.#release();
    if (this.#clock.isSet) {
      // A large batch takes several turns to parse, so its periods may predate cluster time too.
      if (hasCalendarLimit(request, this.#isAhead)) respond(unavailable(NO_TIME));
      else this.#next(request, done);
    } else if (!hasCalendarLimit(request) && !this.#wouldOvertake(request)) this.#next(request, done);
    else if (this.#waiting.length >= MAX_AWAITING_TIME) respond(unavailable(NO_TIME));
    else {
      this.#waiting.push({ request, done: respond, deadline: this.#ticks + COMMIT_TIMEOUT_TICKS });
      this.#release();
    }
  };

  /** Call this every TICK_MS. */
  tick(): void {
    this.#ticks += 1;
    this.#release();
  }

  /** Executes or rejects the writes at the front of the queue, up to the first one that must go on waiting. */
  #release(): void {
    for (let one = this.#waiting[0]; one !== undefined; one = this.#waiting[0]) {
      const verdict = this.#verdictOf(one);
      if (verdict === 'wait') return;
      this.#waiting.shift();
      if (verdict === 'execute') this.#next(one.request, one.done);
      else one.done(verdict);
    }
  }

  #verdictOf({ request, deadline }: Waiting): Unavailable | 'execute' | 'wait' {
    if (this.#clock.isSet) return hasCalendarLimit(request, this.#isWrong) ? unavailable(NO_TIME) : 'execute';
    if (!hasCalendarLimit(request)) return 'execute';
    // Clients and gateways must learn at once that they need another node.
    const isolation = this.#node.isolation();
    if (isolation !== null) return isolated(isolation.reason);
    return this.#clock.hasFailed || this.#ticks >= deadline ? unavailable(NO_TIME) : 'wait';
  }

  /** The operations that a client pipelines for one counter must take effect in order. */
  #wouldOvertake(request: Request): boolean {
    if (request.type !== 'operations') return false;
    return this.#waiting.some(
      (one) => one.request.type === 'operations' && one.request.counter === request.counter,
    );
  }

  readonly #isAhead = (limit: CalendarLimit) => limit.ends[0] > this.#currentEnd(limit);
  readonly #isWrong = (limit: CalendarLimit) => limit.ends[0] !== this.#currentEnd(limit);

  #currentEnd({ calendar, ends }: CalendarLimit): number {
    return (periodEnds(calendar, this.#clock.now) ?? ends)[0];
  }
}

function hasCalendarLimit(request: Request, holds = (_: CalendarLimit) => true): boolean {
  if (!isWrite(request) || request.type === 'sum') return false;
  const matches = (limit: Limit) => limit.type === 'calendar' && holds(limit);
  return request.type === 'all or nothing'
    ? request.parts.some(({ limits }) => limits.some(matches))
    : request.operations.some((operation) => boundsIn(operation)?.limits.some(matches));
}

/** Usage by calendar period: of one counter, and as a streamed report of many. */

import { checkOptions, instantOf, queryOf } from './arguments.ts';
import type { Clock } from './clock.ts';
import type { CalendarUnit } from './durations.ts';
import { QuorateError } from './errors.ts';
import { serializable } from './json.ts';
import { MAX_EVENT_LENGTH, REPORT_IDLE_TIMEOUT_MS } from './limits.ts';
import type { Attempt, Node } from './node.ts';
import type { Nodes } from './nodes.ts';
import { codeOf, integerIn, isFinal, parseObject, type Reply } from './reply.ts';
import { type Streamed, textOf } from './transport.ts';

/** The usage in one calendar period under one plan. */
export interface Period {
  /** The plan under which the usage was admitted; null unless the period is of a policy's billing unit. */
  readonly plan: string | null;
  readonly unit: CalendarUnit;
  readonly zone: string;
  readonly start: Date;
  readonly end: Date;
  /** The sum of `included`, `credited` and `over`. */
  readonly used: bigint;
  /** What live holds have reserved in the period. Only its last row has it. */
  readonly held: bigint;
  /** Whether new writes can be charged to it. */
  readonly open: boolean;
  /** Whether it has ended and its holds are settled, so that it can be billed. */
  readonly final: boolean;
  /** What the plan's allowance paid for. */
  readonly included: bigint;
  /** What credits paid for. */
  readonly credited: bigint;
  /** The overage. A refund can make it negative. */
  readonly over: bigint;
}

export interface Usage {
  readonly name: string;
  /** The counter's current plan. */
  readonly plan: string | null;
  /** One row for each plan of each open and closed period, ordered by their ends. */
  readonly periods: readonly Period[];
}

export type UsageRow = Pick<Usage, 'name'> & Period;

/** An instant is a Date or an RFC 3339 string. */
export interface UsageReportOptions {
  /** Reports only counters whose names start with this prefix. */
  readonly prefix?: string | undefined;
  readonly unit?: Period['unit'] | undefined;
  /** Selects the periods that contain this instant. */
  readonly at?: Date | string | undefined;
  /** Selects the periods with `from < end <= to`, given as `[from, to]` or `'FROM..TO'`. With `'..TO'`, it goes back as far as `history` does. Every node must be reachable. */
  readonly ended?: readonly [from: Date | string, to: Date | string] | string | undefined;
  /** Ranks the counters by `used`, with one row each, which adds up all plans and selected periods of one unit. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** With `order`: the number of counters, up to 1,000, which is the default. */
  readonly limit?: number | undefined;
}

export function usageOf({ json: { name, plan, periods }, reason }: Reply): Usage {
  if (!Array.isArray(periods)) throw new QuorateError('bad-response', `expected periods, but ${reason}`);
  return {
    name,
    plan,
    periods: periods.map((period) => parsed<Period>(period, reason)),
  } as Usage;
}

function parsed<T extends Period>(json: Reply['json'], reason: string): T {
  const { used, included, credited, over } = json;
  return serializable({
    ...json,
    start: new Date(String(json.start)),
    end: new Date(String(json.end)),
    used: integerIn(used, { reason }),
    held: integerIn(json.held, { reason }),
    included: integerIn(included, { reason }),
    credited: integerIn(credited, { reason }),
    over: integerIn(over, { reason }),
  } as T);
}

/** A report comes from one snapshot, so it fails over only until its first row. */
export async function* usageReport(
  nodes: Nodes,
  timeoutMs: number,
  options: UsageReportOptions,
): AsyncGenerator<UsageRow> {
  const path = pathOf(options);
  let failure: QuorateError | null = null;
  for await (const attempt of attemptsAtEach(nodes, options.prefix ?? '', timeoutMs)) {
    const { url } = attempt.node;
    let hasRows = false;
    const stream = new Stream(nodes.clock);
    try {
      const { response, detail } = await stream.open(nodes, attempt, path);
      const { status, headers } = response;
      if (detail === null) {
        for await (const row of rowsOf(stream.lines(response))) {
          hasRows = true;
          yield row;
        }
        return;
      }
      failure = new QuorateError(codeOf(headers), `${url} returned ${status}: ${detail}`);
      if (isFinal(status)) break;
    } catch (cause) {
      const reason = `the report from ${url} failed: ${(cause as Error).message}`;
      if (hasRows) throw new QuorateError('report-incomplete', reason, { cause });
      // A node's own explanation is more useful, because it names the member that is missing.
      failure ??= new QuorateError('no-response', reason, { cause });
    } finally {
      stream.close();
    }
  }
  throw failure ?? new QuorateError('no-response', `no node responded within ${timeoutMs} ms`);
}

/** A node that has just lost its peers takes seconds to say so. That can use up the timeout, so the others then get a new one. */
async function* attemptsAtEach(nodes: Nodes, name: string, timeoutMs: number): AsyncGenerator<Attempt> {
  const tried = new Set<Node>();
  for (;;) {
    const earlier = new Set(tried);
    for await (const attempt of nodes.attempts(name, nodes.clock.monotonic() + timeoutMs)) {
      if (earlier.has(attempt.node)) continue;
      tried.add(attempt.node);
      yield attempt;
      if (earlier.size > 0 && tried.size === nodes.size) return;
    }
    if (tried.size === earlier.size || tried.size === nodes.size) return;
  }
}

/** Throws unless the last line is a trailer that counts the others. A proxy can end a broken response as if it were whole. */
async function* rowsOf(lines: AsyncIterable<string>): AsyncGenerator<UsageRow> {
  let [rows, isComplete] = [0, false];
  for await (const line of lines) {
    const json = parseObject(line);
    isComplete = json.rows === rows;
    if ('rows' in json) continue;
    rows += 1;
    yield parsed<UsageRow>(json, 'a row has none');
  }
  if (!isComplete) throw new Error('its trailer is missing or does not match');
}

function pathOf(options: UsageReportOptions): string {
  checkOptions(options, ['prefix', 'unit', 'at', 'ended', 'order', 'limit']);
  const { prefix, unit, at, ended, order, limit } = options;
  const instants = (what: string, given: typeof at | typeof ended) =>
    given === undefined
      ? undefined
      : [given]
          .flat()
          .map((one) => instantOf(what, one))
          .join('..');
  const periods = { unit, at: instants('at', at), ended: instants('ended', ended) };
  return `/usage${queryOf({ prefix, ...periods, order, limit: limit?.toString(), format: 'ndjson' })}&trailer`;
}

/** One response, with a time limit on each wait for the node. The time that the caller spends on a row doesn't count. */
class Stream {
  readonly #clock: Clock;
  readonly #controller = new AbortController();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** `detail` is the error message, or null if the response is a report. */
  async open(nodes: Nodes, attempt: Attempt, path: string) {
    // A report can take long to start, so only a cheap request can tell in time that the node is hung.
    const { status, reason } = await nodes.request(attempt, { method: 'GET', path: '/livez', headers: {} });
    if (status === 0) throw new Error(reason);
    const request = { method: 'GET', path, headers: { Accept: 'application/json' } } as const;
    const response = await this.within(attempt.node.open(attempt, request, this.#controller.signal));
    if (response.status === 200 && response.headers.get('Content-Type')?.includes('ndjson'))
      return { response, detail: null };
    const { detail = 'no report' } = parseObject(await this.within(textOf(response)));
    return { response, detail: String(detail) };
  }

  async *lines({ pieces }: Streamed): AsyncGenerator<string> {
    const reader = pieces[Symbol.asyncIterator]();
    for (let rest = ''; ;) {
      const { done, value } = await this.within(reader.next());
      if (done && rest !== '') throw new Error('it ended in the middle of a row');
      if (done) return;
      const lines = `${rest}${value}`.split('\n');
      rest = lines.pop() ?? '';
      if (rest.length > MAX_EVENT_LENGTH) throw new Error(`a row exceeded ${MAX_EVENT_LENGTH} characters`);
      yield* lines.filter((line) => line !== '');
    }
  }

  within<T>(wait: Promise<T>): Promise<T> {
    const timer = this.#clock.setTimeout(() => this.close(), REPORT_IDLE_TIMEOUT_MS);
    return wait.finally(() => this.#clock.clear(timer));
  }

  close(): void {
    this.#controller.abort();
  }
}

/** Usage by calendar period: of one counter, and as a streamed report of many. */
import { checkOptions, instantOf, queryOf } from './arguments.ts';
import type { CalendarUnit } from './durations.ts';
import { QuorateError } from './errors.ts';
import { serializable } from './json.ts';
import { MAX_EVENT_LENGTH, REPORT_IDLE_TIMEOUT_MS } from './limits.ts';
import { type Attempt, codeOf, integerIn, isFinal, type Nodes, parseObject, type Reply } from './nodes.ts';

export interface Period {
  readonly unit: CalendarUnit;
  readonly zone: string;
  readonly start: Date;
  readonly end: Date;
  readonly used: bigint;
  /** What live holds have reserved in it. */
  readonly held: bigint;
  /** Whether new writes can be charged to it. */
  readonly open: boolean;
  /** Whether it has ended and its holds are settled, so that it can be billed. */
  readonly final: boolean;
}

export interface Usage {
  readonly name: string;
  /** The counter's current plan. Past plans aren't stored. */
  readonly plan: string | null;
  /** The open and the closed periods, ordered by their ends. */
  readonly periods: readonly Period[];
}

export type UsageRow = Omit<Usage, 'periods'> & Period;

/** An instant is a Date or an RFC 3339 string. */
export interface UsageReportOptions {
  /** Reports only counters whose names start with this prefix. */
  readonly prefix?: string | undefined;
  readonly unit?: Period['unit'] | undefined;
  /** Selects the periods that contain this instant. */
  readonly at?: Date | string | undefined;
  /** Selects the periods with `from < end <= to`, given as `[from, to]` or `'FROM..TO'`. Every node must be reachable. */
  readonly ended?: readonly [from: Date | string, to: Date | string] | string | undefined;
}

export function usageOf({ json: { name, plan, periods }, reason }: Reply): Usage {
  if (!Array.isArray(periods)) throw new QuorateError('bad-response', `expected periods, but ${reason}`);
  return { name, plan, periods: periods.map((period) => parsed<Period>(period, reason)) } as Usage;
}

function parsed<T extends Period>(json: Reply['json'], reason: string): T {
  return serializable({
    ...json,
    start: new Date(String(json.start)),
    end: new Date(String(json.end)),
    used: integerIn(json.used, { reason }),
    held: integerIn(json.held, { reason }),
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
  for await (const attempt of nodes.attempts(options.prefix ?? '', performance.now() + timeoutMs)) {
    const { url } = attempt.node;
    let hasRows = false;
    const stream = new Stream();
    try {
      const response = await stream.open(nodes, attempt, path);
      const { status, headers } = response;
      if (status === 200 && headers.get('Content-Type')?.includes('ndjson')) {
        for await (const line of stream.lines(response)) {
          const row = parsed<UsageRow>(parseObject(line), 'a row has none');
          hasRows = true;
          yield row;
        }
        return;
      }
      const { detail = 'no report' } = parseObject(await stream.within(response.text()));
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

function pathOf(options: UsageReportOptions): string {
  checkOptions(options, ['prefix', 'unit', 'at', 'ended']);
  const { prefix, unit, at, ended } = options;
  const instants = (what: string, given: typeof at | typeof ended) =>
    given === undefined
      ? undefined
      : [given]
          .flat()
          .map((one) => instantOf(what, one))
          .join('..');
  return `/usage${queryOf({ prefix, unit, at: instants('at', at), ended: instants('ended', ended), format: 'ndjson' })}`;
}

/** One response, with a time limit on each wait for the node. The time that the caller spends on a row doesn't count. */
class Stream {
  readonly #controller = new AbortController();

  async open(nodes: Nodes, attempt: Attempt, path: string): Promise<Response> {
    // A report can take long to start, so only a cheap request can tell in time that the node is hung.
    const { status, reason } = await nodes.request(attempt, { method: 'GET', path: '/livez', headers: {} });
    if (status === 0) throw new Error(reason);
    const headers = { Accept: 'application/json' };
    return this.within(nodes.open(attempt.node, { method: 'GET', path, headers }, this.#controller.signal));
  }

  async *lines({ body }: Response): AsyncGenerator<string> {
    if (body === null) return;
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ''; ; ) {
      const { done, value } = await this.within(reader.read());
      if (done && rest !== '') throw new Error('it ended in the middle of a row');
      if (done) return;
      const lines = `${rest}${value}`.split('\n');
      rest = lines.pop() ?? '';
      if (rest.length > MAX_EVENT_LENGTH) throw new Error(`a row exceeded ${MAX_EVENT_LENGTH} characters`);
      yield* lines.filter((line) => line !== '');
    }
  }

  within<T>(wait: Promise<T>): Promise<T> {
    const timer = setTimeout(() => this.close(), REPORT_IDLE_TIMEOUT_MS);
    return wait.finally(() => clearTimeout(timer));
  }

  close(): void {
    this.#controller.abort();
  }
}

import { openCounting, type RunningResp } from '../peers/resp.ts';
import { run } from '../peers/servers.ts';
import type { Kept, OwnLoad } from './alternate.ts';
import { Durations } from './histogram.ts';
import type { LoadTime, Measured } from './measured.ts';
import { WrongSum } from './sums.ts';

/** The assumed increments a second for the first run, which measures the real rate. */
const FIRST_GUESS = 50_000;

export interface RedisBenchmarkOptions {
  /** The path of redis-benchmark. */
  readonly program: string;
  readonly name: string;
  readonly running: RunningResp;
  readonly clients: number;
  readonly counters: number;
  /** Increments that a client sends at once, before it waits for their answers. */
  readonly pipeline: number;
}

let made = 0;

/** Increments by redis-benchmark. It chooses the counters at random, so only the sum of all of them is known. */
export class RedisBenchmark implements OwnLoad, Kept {
  readonly name: string;
  readonly counters: readonly string[];
  readonly isKept = true;
  readonly #options: RedisBenchmarkOptions;
  readonly #prefix: string;
  #perSecond = FIRST_GUESS;
  #sent = 0;

  constructor(options: RedisBenchmarkOptions) {
    made += 1;
    this.name = options.name;
    this.#options = options;
    this.#prefix = `k${made}:`;
    this.counters = Array.from(
      { length: options.counters },
      (_, index) => `${this.#prefix}${String(index).padStart(12, '0')}`,
    );
  }

  get pids(): readonly number[] {
    return this.#options.running.pids;
  }

  get sums() {
    return { counters: this.counters, total: BigInt(this.#sent), recorded: 0 };
  }

  async measure({ seconds, warmUp, cpu }: LoadTime): Promise<Measured> {
    if (warmUp > 0) await this.#run(warmUp);
    const before = cpu();
    const told = await this.#run(seconds);
    const { servers, generator } = cpu();
    const used = { servers: servers - before.servers, generator: generator - before.generator };
    return { ...told, operations: told.durations.count, beside: 0, cpu: used };
  }

  async close(): Promise<void> {
    const client = await openCounting(this.#options.running.address);
    let sum = 0n;
    for (const counter of this.counters) sum += await client.read(counter);
    await client.close();
    if (sum === BigInt(this.#sent)) return;
    throw new WrongSum(`${this.name}: the sum is ${sum}, but ${this.#sent} were acknowledged`);
  }

  /** Runs for about `seconds`: redis-benchmark takes a number of increments, not a time. */
  async #run(seconds: number): Promise<Told> {
    const { program, running, clients, pipeline, counters } = this.#options;
    // redis-benchmark sends whole pipelines, and each client needs at least one.
    const rounds = Math.ceil((this.#perSecond * seconds) / (clients * pipeline));
    const count = Math.max(1, rounds) * clients * pipeline;
    const { host, port } = running.address;
    const settings = { h: host, p: port, c: clients, P: pipeline, n: count, r: counters };
    const flags = Object.entries(settings).flatMap(([flag, value]) => [`-${flag}`, String(value)]);
    const { stdout } = await run(program, [...flags, 'INCR', `${this.#prefix}__rand_int__`]);
    this.#sent += count;
    const told = parse(stdout);
    this.#perSecond = count / told.seconds;
    return told;
  }
}

type Told = Pick<Measured, 'durations' | 'seconds'>;

/** Parses the cumulative latency tables of redis-benchmark. An answer counts at the first line that includes it. */
export function parse(output: string): Told {
  const lines = [...output.matchAll(/% <= ([\d.]+) milliseconds \(cumulative count (\d+)\)/g)]
    .map(([, ms, count]) => ({ ms: Number(ms), count: Number(count) }))
    .sort((a, b) => a.ms - b.ms || a.count - b.count);
  const perSecond = Number(/throughput summary: ([\d.]+)/.exec(output)?.[1]);
  const durations = new Durations();
  for (const { ms, count } of lines) while (durations.count < count) durations.record(ms);
  if (durations.count === 0 || !(perSecond > 0))
    throw new Error(`redis-benchmark tells no figures: ${output}`);
  return { durations, seconds: durations.count / perSecond };
}

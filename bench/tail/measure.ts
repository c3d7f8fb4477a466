/** Measures, reports and verifies one row of `tail`. */
import type { ProcessCluster } from '../../spec/cluster/processes.ts';
import { SeededRandom } from '../../spec/history/random.ts';
import type { Settings } from '../benches/bench.ts';
import type { KeySpace } from '../load/key-space.ts';
import { Meter } from '../load/measured.ts';
import { anonymousOf, cpuOf, peakRssOf, stolenSeconds } from '../load/process-stats.ts';
import { WrongSum } from '../load/sums.ts';
import { type Address, encode, type RunningResp } from '../peers/resp.ts';
import type { LineOf } from '../report/line.ts';
import type { Report } from '../report/report.ts';
import { activityOf, activitySince, generationsOf } from './activity.ts';
import { Generator } from './generator.ts';
import { formatRate, type Planned } from './rows.ts';
import { QUANTITIES, type Result } from './targets.ts';

const MB = 1e6;

/** A row, and the servers that it runs on. */
export interface Subject {
  readonly name: string;
  readonly row: Planned;
  readonly server: RunningResp;
  /** One per connection. */
  readonly addresses: readonly Address[];
  readonly keys: KeySpace;
  /** Quorate's nodes. */
  readonly cluster?: ProcessCluster;
  readonly sha?: string;
  /** The commands that follow each request to make it durable. */
  readonly waits?: readonly string[];
}

export async function measure(subject: Subject, settings: Settings, report: Report): Promise<Result> {
  const { name, row, server, cluster } = subject;
  const generator = generatorOf(subject, settings.seed);
  const meter = new Meter(
    () => cpuOf(server.pids),
    () => performance.now(),
  );
  const warm = Promise.withResolvers<void>();
  let stolenBefore = 0;
  const onWarm = () => {
    stolenBefore = stolenSeconds();
    meter.start();
    warm.resolve();
  };
  report.progress.show(name, () => `of ${settings.burnIn + row.seconds}`);
  const { points, anonymous, stop } = watch(subject, generator, settings, report);
  const [before] = await Promise.all([
    warm.promise.then(() => cluster && activityOf(cluster)),
    generator.run(row.rate, settings.burnIn, row.seconds, onWarm),
  ]).finally(stop);
  const { durations, lateness, counts, firstError } = generator;
  const measured = { ...meter.stop(), durations, operations: durations.count };
  const plot = row.plot ?? formatRate(row.rate);
  report.measurement(name, measured, { row: row.id });
  report.timeline({ name, plot, points });
  if (row.system === undefined) report.atMost(0, `${name}: failed requests`, counts.failed);
  else report.figure(`${name}: failed requests`, counts.failed, '');
  if (firstError !== null) {
    report.figure(`${name}: failed during the warm-up`, counts.failedInWarmUp, '');
    report.print(`first error: ${firstError}`);
  }
  if (lateness.count > 0) report.figure(`${name}: p99 of the generator's lag`, lateness.at(99), 'ms');
  // A few percent are enough to set the p99, so rows that differ in this can't be compared.
  report.figure(`${name}: CPU steal time`, (100 * (stolenSeconds() - stolenBefore)) / row.seconds, '%');
  const memory = Math.max(...server.pids.map(peakRssOf));
  report.figure(`${name}: peak memory per node`, memory / MB, 'MB');
  report.figure(`${name}: peak anonymous memory`, anonymous() / MB, 'MB');
  const activity = before && cluster ? await activitySince(before, cluster) : null;
  const result = { ...measured, row, memory, activity };
  reportActivity(subject, result, report);
  await verify(subject, generator, report);
  return result;
}

function generatorOf({ row, addresses, keys, sha = '', waits = [] }: Subject, seed: number): Generator {
  // A row that repeated the picks of an earlier one on the same cluster would find them all in the memtable.
  const context = { random: new SeededRandom(seed + Number(keys.total)), sha };
  const suffix = waits.map(encode).join('');
  return new Generator({
    addresses,
    isBlocking: waits.length > 0,
    next: () => row.request(keys.pick(context.random), context) + suffix,
    replies: (row.commands ?? 1) + waits.length,
    expected: row.counters === 'new' || row.effect === 'none' ? 1 : undefined,
  });
}

/** Samples latency and memory every second. */
function watch(
  { row, server, cluster }: Subject,
  { recent, counts }: Generator,
  settings: Settings,
  report: Report,
) {
  const points: LineOf<'timeline'>['points'] = [];
  const since = performance.now();
  let peak = 0;
  const anonymous = () => Math.max(peak, ...server.pids.map(anonymousOf));
  const sample = () => {
    const at = Math.round((performance.now() - since) / 1_000 - settings.burnIn);
    const ms = (percentile: number) => Number(recent.at(percentile).toPrecision(3));
    if (recent.count > 0 && at > 0) points.push([at, ms(99)]);
    try {
      peak = anonymous();
    } catch {
      // A server has exited, which fails the row when it ends.
      return;
    }
    if (settings.everySecond) {
      const latency = `p50 ${ms(50)}, p99 ${ms(99)}, max ${ms(100)} ms`;
      const generations = cluster ? `; generations ${generationsOf(cluster).join(' ')}` : '';
      report.progress.clear();
      report.print(
        `  ${row.id} ${at} s: ${recent.count} responses, ${latency}; ${counts.failed} failed${generations}`,
      );
    }
    recent.reset();
  };
  const timer = setInterval(sample, 1_000);
  const stop = () => {
    clearInterval(timer);
    sample();
  };
  return { points, anonymous, stop };
}

function reportActivity({ name, row, server }: Subject, result: Result, report: Report): void {
  if (result.activity === null) return;
  const { flushes, terms, checkpoints, writtenBytes, readBytes } = result.activity;
  const nodes = server.pids.length;
  const perRequest = (total: number) => total / result.operations;
  if (row.effect === 'none') report.atMost(0.01, `${name}: flushes per request`, perRequest(flushes));
  else report.figure(`${name}: flushes per request`, perRequest(flushes), '');
  if (row.needs === 'eviction') report.atMost(0, `${name}: new terms`, terms);
  else report.figure(`${name}: new terms`, terms, '');
  report.figure(`${name}: checkpoints per node`, checkpoints / nodes, '');
  if (checkpoints > 0) {
    report.figure(`${name}: written per checkpoint`, QUANTITIES['bytes per checkpoint'](result) / MB, 'MB');
    report.figure(`${name}: written per request and node`, perRequest(writtenBytes) / nodes, 'bytes');
  }
  if (row.counters === 'limit')
    report.figure(`${name}: read per request and node`, perRequest(readBytes) / nodes, 'bytes');
}

async function verify(
  { name, row, server, keys }: Subject,
  { counts }: Generator,
  report: Report,
): Promise<void> {
  if (counts.wrong > 0) throw new WrongSum(`${name}: ${counts.wrong} requests returned a value other than 1`);
  // Expired counters can't be read back.
  if (row.effect === 'expiring') return report.figure(`${name}: responses verified`, counts.returned, '');
  if (row.effect === 'increment') keys.acknowledge(counts.returned, counts.failed);
  report.progress.show(`${name}: verifying the sum`);
  await keys.verify(server);
  report.sums(name, keys);
}

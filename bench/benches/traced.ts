import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { readTrace } from '../../spec/trace/read.ts';
import { monotonicMs } from '../../src/trace/file.ts';
import { type Breakdown, breakdowns, type Exchange, type TimedEvent, typical } from '../load/breakdown.ts';
import type { Durability, RunningQuorate } from '../load/quorate.ts';
import { Sums } from '../load/sums.ts';
import type { Report } from '../report/report.ts';
import { type Settings, withQuorate } from './bench.ts';

const WARM_UP = 200;
const COUNTER = 'traced';

/**
 * Breaks latency down using the traces of a separate cluster, because tracing adds overhead. Also checks those traces
 * and the client's responses.
 */
export async function breakDown(durability: Durability, settings: Settings, report: Report): Promise<void> {
  const { nodes, seconds } = settings;
  const name = `${durability}: latency breakdown`;
  await withQuorate({ ...settings, isTraced: true }, { nodes, durability }, async (running) => {
    const sums = new Sums();
    for (const [index, where] of ['the leader', 'a follower'].entries()) {
      report.progress.show(name);
      const exchanges = await follow(index, running, sums, seconds / 2);
      const all = breakdowns(eventsOf(running), exchanges);
      reportBreakdown(`${durability}, increment at ${where}`, all, report, { durability, where });
    }
    report.sums(name, sums);
    report.progress.show(`${name}: checking traces`);
  });
}

async function follow(
  index: number,
  running: RunningQuorate,
  sums: Sums,
  seconds: number,
): Promise<Exchange[]> {
  const client = await running.connect(index);
  for (let i = 0; i < WARM_UP; i += 1) await sums.add(client, COUNTER);
  const exchanges: Exchange[] = [];
  const end = monotonicMs() + seconds * 1_000;
  while (monotonicMs() < end) {
    const sent = monotonicMs();
    await sums.add(client, COUNTER);
    exchanges.push({ sent, answered: monotonicMs() });
  }
  await sums.verify([client]);
  client.close();
  return exchanges;
}

/** The counter's events from all nodes, in chronological order. */
function eventsOf({ cluster: { directory } }: RunningQuorate): readonly TimedEvent[] {
  const files = readdirSync(directory).filter((name) => name.endsWith('.ndjson'));
  const events: TimedEvent[] = [];
  for (const file of files) {
    for (const { line } of readTrace(join(directory, file))) {
      if (line?.counter === undefined || line.time === undefined) continue;
      const { time, node, event } = line;
      const vote = 'vote' in line ? line.vote : undefined;
      const accepted = line.event === 'chosen' ? line.accepted : undefined;
      events.push({ time, node, event, vote, accepted });
    }
  }
  return events.sort((a, b) => a.time - b.time);
}

function reportBreakdown(
  what: string,
  all: readonly (Breakdown | null)[],
  report: Report,
  params: Readonly<Record<string, string>>,
): void {
  const complete = all.filter((one) => one !== null);
  report.figure(`${what}, traced: incomplete`, all.length - complete.length, `of ${all.length}`, params);
  if (complete.length === 0) return;
  const { quorum, ...parts } = typical(complete);
  const whole = Object.values(parts).reduce((sum, part) => sum + part, 0);
  const figure = (name: string, ms: number) => report.figure(`${what}, traced: ${name}`, ms, 'ms', params);
  figure('total', whole);
  for (const [part, ms] of Object.entries(parts)) figure(part, ms);
  figure('of which waiting for a quorum', quorum);
}

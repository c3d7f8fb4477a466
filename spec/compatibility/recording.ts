/** Plays scenario.ts on the nodes of any release, and writes down their answers. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { eventually, NodeProcess } from '../../testbed/cluster/processes.ts';
import { FEATURES, POLICIES, type Request, reportAt, send } from './scenario.ts';

/** Makes `new Date()` follow the settable clock too, which dates a backup. */
const DATES =
  'data:text/javascript,Date=new Proxy(Date,{construct:(D,given)=>new D(...(given.length&&given||[D.now()]))})';

/** Gives all nodes that start from now on the scenario's policies, and a clock at `time`. Returns a function that sets that clock. */
export async function setStage(directory: string, time: string): Promise<(time: string) => Promise<void>> {
  const [clock, policies] = [join(directory, 'clock'), join(directory, 'policies.yaml')];
  await writeFile(clock, time);
  await writeFile(policies, POLICIES);
  // Version 1.0 has no policies, and would reject the option.
  Object.assign(process.env, { CLOCK_FILE: clock, QUORATE_POLICIES: policies });
  const preloaded = [import.meta.resolve('../../examples/saas/clock.mjs'), DATES];
  NodeProcess.nodeFlags = [...NodeProcess.nodeFlags, ...preloaded.flatMap((one) => ['--import', one])];
  return (later) => writeFile(clock, later);
}

export function featuresOf(version: number) {
  return FEATURES.filter(({ since, until = Infinity }) => since <= version && version <= until);
}

/** Sends the requests of one month, once the cluster's time is in it. `version` is that of the release's backups. */
export async function play(
  { url }: NodeProcess,
  version: number,
  month: 'earlier' | 'requests',
): Promise<void> {
  // The probe fits once per month, so it shows when the node has a cluster time, and when that has moved.
  const probe: Request = ['POST /counter/probe?limit=1/month', '1'];
  await eventually('the cluster time is in a new month', async () => /^200/.exec(await send(url, probe)));
  for (const request of featuresOf(version).flatMap((feature) => feature[month] ?? [])) {
    const response = await send(url, request);
    if (!response.startsWith('200')) throw new Error(`${request.join(' ')}: ${response}`);
  }
}

export type Report = readonly [path: string, lines: object[]];

/** Every report on the counters of `backup`. */
export async function reportsOn(backup: string, { url }: NodeProcess): Promise<Report[]> {
  const names = new Set<string>(
    backup
      .trim()
      .split('\n')
      .flatMap((line) => JSON.parse(line).name ?? []),
  );
  const paths = [...names].flatMap((name) =>
    [
      'consistent_value',
      ...(name.includes(':') ? ['plan', 'quota', 'usage', 'credits', 'holds', 'activity'] : []),
    ].map((report) => `/counter/${encodeURIComponent(name)}/${report}`),
  );
  const reports: Report[] = [];
  for (const path of ['/usage', '/usage?ended=2030-01-01..2030-02-02', ...paths]) {
    const report = await reportAt(url, path);
    if (report !== null) reports.push([path, report]);
  }
  return reports;
}

/** Drops the fields of `value` that `model` lacks, because later releases may add fields, but no rows. */
export function withFieldsOf(model: unknown, value: unknown): unknown {
  if (!(model instanceof Object && value instanceof Object)) return value;
  const at = (key: string | number) => withFieldsOf(Reflect.get(model, key), Reflect.get(value, key));
  if (Array.isArray(value)) return value.map((_, index) => at(index));
  return Object.fromEntries(Object.keys(model).map((key) => [key, at(key)]));
}

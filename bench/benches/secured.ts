import { alternate } from '../load/alternate.ts';
import { burnIn } from '../load/burn-in.ts';
import { Increments } from '../load/increments.ts';
import { perSecond, ratioOf } from '../load/measured.ts';
import type { Durability, QuorateOptions } from '../load/quorate.ts';
import { withTokens } from '../load/tokens.ts';
import type { Report } from '../report/report.ts';
import { Certificates } from '../soak/certificates.ts';
import { type Bench, reportAll, type Settings, verify, withQuorate } from './bench.ts';

const CLIENTS = 64;
const COUNTERS = 100;
const ROUNDS = 6;

interface Variant extends Pick<QuorateOptions, 'extraFlags' | 'tokens'> {
  readonly name: string;
}

export const secured: Bench = {
  name: 'secured',
  description: `throughput of ${CLIENTS} clients with a token, and with a token and TLS, vs. an open cluster`,
  seconds: 18,
  run: (settings, report) =>
    withTokens((tokens) =>
      Certificates.with(async ({ flags }) => {
        const variants = [
          { name: 'open' },
          { name: 'a token', tokens },
          { name: 'a token and TLS', tokens, extraFlags: flags },
        ];
        for (const durability of settings.durabilities)
          await start(variants, [], durability, settings, report);
      }),
    ),
};

/** Starts one cluster per variant, and compares them once all are running. */
function start(
  [variant, ...others]: readonly Variant[],
  loads: readonly Increments[],
  durability: Durability,
  settings: Settings,
  report: Report,
): Promise<void> {
  if (variant === undefined) return compare(loads, durability, settings, report);
  return withQuorate(settings, { ...variant, nodes: settings.nodes, durability }, async (running) => {
    const name = `${durability}, ${variant.name}`;
    await burnIn(name, running, settings, report.progress);
    const load = await Increments.open({ ...settings, name, running, clients: CLIENTS, counters: COUNTERS });
    await start(others, [...loads, load], durability, settings, report);
  });
}

async function compare(
  loads: readonly Increments[],
  durability: Durability,
  settings: Settings,
  report: Report,
): Promise<void> {
  const measured = await alternate(loads, { ...settings, rounds: ROUNDS }, report.progress);
  reportAll(loads, measured, report, { clients: CLIENTS, durability });
  const [open, token, tls] = measured;
  if (open === undefined || token === undefined || tls === undefined) return;
  report.atLeast(0.95, `${durability}, token vs. open`, ratioOf(perSecond, token, open));
  report.atLeast(0.6, `${durability}, token and TLS vs. open`, ratioOf(perSecond, tls, open));
  for (const load of loads) await verify(load, report);
}

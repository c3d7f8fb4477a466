/**
 * Sends random, truncated and replayed data to a node of an open cluster, and to one with TLS and tokens, all on
 * loopback.
 */
import { randomInt } from 'node:crypto';
import { loadavg } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { Command } from 'commander';
import { Certificates } from '../../testbed/cluster/certificates.ts';
import { HEAP_SAMPLES, withHeapProbe } from '../../testbed/cluster/heap.ts';
import { PolicyFile } from '../../testbed/cluster/policy-file.ts';
import { withTokens } from '../../testbed/cluster/tokens.ts';
import { integer } from '../../testbed/command-line.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { stopAll } from '../../testbed/resources.ts';
import { type Call, callOf, send } from './calls.ts';
import { type Finding, FuzzedCluster } from './fuzzed-cluster.ts';
import { POLICIES, ROUTE_NAMES } from './requests.ts';

const DESCRIPTOR_SAMPLES = 120;
/** The pause between the client's increments, and between bursts of fuzzed connections. */
const PAUSE_MS = 20;

const { connections, rate, seed } = new Command('fuzz')
  .description('Start local clusters, send them malformed input, and check that they keep working.')
  .option('--connections <count>', 'connections to each of the two nodes', integer(1, 100_000_000), 120_000)
  .option(
    '--rate <count>',
    'maximum connections per second to each of the two nodes',
    integer(1, 10_000),
    200,
  )
  .option('--seed <number>', 'seed for the generated input', integer(0, 1_000_000), randomInt(1_000_000))
  .parse()
  .opts<{ connections: number; rate: number; seed: number }>();

/** What became of the complete requests. */
class Responses {
  readonly #statuses = new Map<number | string, number>();
  readonly #served = new Set<string>();
  #failed: string | null = null;

  record({ route, bytes }: Call, status: number | null): void {
    if (route === undefined) return;
    const outcome = status ?? `no response in time to ${route}`;
    this.#statuses.set(outcome, (this.#statuses.get(outcome) ?? 0) + 1);
    if (status === 200) this.#served.add(route);
    if (status === 500) this.#failed ??= bytes.toString();
  }

  finding(): Finding {
    const statuses = [...this.#statuses].map(([outcome, count]) => `${outcome} ${count}`).sort();
    const never = ROUTE_NAMES.filter((route) => !this.#served.has(route));
    const served = `${this.#served.size} routes returned a 200, and these never did: ${never.join(', ') || 'none'}`;
    const failed = this.#failed === null ? '' : `; this got a 500: ${JSON.stringify(this.#failed)}`;
    return [this.#failed === null, `odd values: ${statuses.join(', ')}; ${served}${failed}`];
  }
}

for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, () => void stopAll().finally(() => process.exit(130)));
}

console.log(`seed ${seed}, ${connections} connections to each of two nodes, up to ${rate} per second`);
const holds = await withHeapProbe(() =>
  withTokens((tokens) =>
    Certificates.with((certificates) =>
      PolicyFile.with(POLICIES, ({ flags }) =>
        FuzzedCluster.with({ name: 'open', flags }, (open) =>
          FuzzedCluster.with(
            { name: 'TLS and tokens', flags: [...flags, ...certificates.flags], tokens },
            async (secured) => {
              // Replay only one peer's link. Posing as both peers would legitimately isolate an open node.
              const link = open.tap.recordings.findLast((bytes) => bytes.includes('GET /peer/link'));
              if (link === undefined) throw new Error('no link was recorded');
              const tls = secured.tap.recordings.filter(({ length }) => length > 0);
              return (await Promise.all([open, secured].map((fuzzed) => visit(fuzzed, link, tls)))).every(
                Boolean,
              );
            },
          ),
        ),
      ),
    ),
  ),
);
console.log(`\n${holds ? 'passed' : 'FAILED'} with seed ${seed}, load average ${loadavg()[0]?.toFixed(1)}`);
process.exitCode = holds ? 0 : 1;

async function visit(fuzzed: FuzzedCluster, link: Buffer, tls: readonly Buffer[]): Promise<boolean> {
  const random = new SeededRandom(seed);
  const target = { ...fuzzed.target, link, tls };
  const sent = new Map<string, number>();
  const responses = new Responses();
  const inFlight = new Set<Promise<void>>();
  const since = performance.now();
  const now = () => (performance.now() - since) / 1_000;
  let calls = 0;
  const repeat = async (step: () => unknown) => {
    for (; calls < connections; await pause(PAUSE_MS)) await step();
  };
  // The client's increments take turns with the measurements of the heap, or the node would be blamed for their pauses.
  let turn = Promise.resolve();
  const inTurn = (step: () => Promise<void>) => {
    turn = turn.then(step);
    return turn;
  };
  const isSampleDue = (samples: number) => calls % Math.ceil(connections / samples) === 0;
  const call = async () => {
    // Send less on a busy machine. Catching up in one burst would stall the taps, and with them the links.
    const due = Math.min(connections, now() * rate, calls + (2 * rate * PAUSE_MS) / 1_000);
    for (; calls < due; calls += 1) {
      if (isSampleDue(DESCRIPTOR_SAMPLES)) fuzzed.sampleDescriptors();
      // A leak follows the connections, and not the clock.
      if (isSampleDue(HEAP_SAMPLES)) await inTurn(() => fuzzed.sampleHeap(calls));
      const next = callOf(random, target, calls);
      sent.set(next.kind, (sent.get(next.kind) ?? 0) + 1);
      const sending = send(next).then((status) => responses.record(next, status));
      inFlight.add(sending);
      void sending.then(() => inFlight.delete(sending));
    }
  };
  await Promise.all([repeat(() => inTurn(() => fuzzed.count())), repeat(call)]);
  await Promise.all(inFlight);
  await fuzzed.sampleHeap(calls);
  const findings = [...(await fuzzed.findings()), responses.finding()];
  const kinds = [...sent].map(([kind, count]) => `${kind} ${count}`).sort();
  console.log(`\n${fuzzed.name}: ${calls} connections: ${kinds.join(', ')}`);
  for (const [holds, text] of findings) console.log(`  ${holds ? 'ok    ' : 'FAILED'} ${text}`);
  return findings.every(([holds]) => holds);
}

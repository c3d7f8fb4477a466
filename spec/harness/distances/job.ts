/** The process that runs one scenario on a cluster of its own, and sends the rows to its parent. */
import { cleanUpOnInterrupt, keep } from '../command.ts';
import { Deployment } from '../deployment.ts';
import { type Layout, NODES, roundTrip } from './layout.ts';
import { REDIS_PORT, type Row, SCENARIOS, type Scenario } from './scenarios.ts';

export interface Job {
  readonly name: string;
  readonly layout: Layout;
  readonly seconds: number;
  readonly tarball: string;
  readonly keepsLogs: boolean;
}

const { name, layout, seconds, tarball, keepsLogs }: Job = JSON.parse(process.argv[2] as string);

cleanUpOnInterrupt();
process.once('disconnect', () => process.exit());

const deployment = await Deployment.create(tarball, NODES.length, {
  isTraced: false,
  env: { QUORATE_REDIS: `0.0.0.0:${REDIS_PORT}` },
});
let rows: Row[] | null = null;
try {
  await deployment.network.delay({ roundTrip: (a, b) => roundTrip(layout, a, b) });
  await Promise.all(deployment.instances.map((node) => node.start()));
  const started = performance.now();
  await Promise.all(
    deployment.instances.map((node) => node.configure(deployment.instances.map(({ node }) => node))),
  );
  await Promise.all(deployment.instances.map((node) => node.ready()));
  rows = await (SCENARIOS[name] as Scenario).run({ deployment, layout, seconds, started });
} finally {
  if (keepsLogs || !rows?.every(({ isPassed }) => isPassed)) {
    const logs = await Promise.all(deployment.instances.map((node) => deployment.log(node)));
    console.error(`logs of ${layout.join(', ')}: ${await keep(logs)}`);
  }
  await deployment.remove();
}
process.send?.(rows, () => process.exit());

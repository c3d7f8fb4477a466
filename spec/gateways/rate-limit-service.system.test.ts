/** Envoy's rate limit service on three real nodes. The client stands in for Envoy, and tries the next node after an error. */
import test from 'ava';
import { eventually, grpcFlags, type ProcessCluster } from '../../testbed/cluster/processes.ts';
import { FAULTS, pickVictim, startCluster } from '../../testbed/gateways/faults.ts';
import { fullTest } from '../extent.ts';
import { descriptor, rateLimitClient } from '../protocols/grpc/rate-limit-client.ts';

const LIMIT = 20;
const LANES = 4;

const stack = new AsyncDisposableStack();
let cluster: ProcessCluster;

test.before(async () => {
  cluster = await startCluster({ teardown: (stop) => stack.defer(stop) }, grpcFlags);
});
test.after.always(() => stack.disposeAsync());

for (const fault of FAULTS) {
  const run = ['killed', 'frozen', 'cut off'].includes(fault.name) ? test : fullTest;
  run(`limits hold while the leader is ${fault.name}`, async (t) => {
    const { victim } = await pickVictim(cluster, 'the leader');
    const clients = [...new Set([victim, ...cluster.nodes])].map((node) =>
      rateLimitClient(t, node.grpcAddress),
    );
    let failures = 0;
    /** A caller that starts at the bad node, and stays with a node that works. */
    const lane =
      (at = 0) =>
      (user: string, amount: number) =>
        eventually('a node decides', async () => {
          const call = clients[at % clients.length] as (typeof clients)[number];
          const { code } = await call([descriptor(`${fault.name}=${user}`, amount, `${LIMIT}/YEAR`)], {
            timeoutMs: 1_000,
          });
          if (code === 'OK' || code === 'OVER_LIMIT') return code;
          t.regex(code, /^(UNAVAILABLE|DEADLINE_EXCEEDED)$/);
          at += 1;
          failures += 1;
          return null;
        });
    await lane()('spent', LIMIT);
    await fault.inject(cluster, victim);
    t.teardown(() => fault.heal(cluster, victim));
    t.deepEqual(await Promise.all([lane()('spent', 1), lane()('spent', 0)]), ['OVER_LIMIT', 'OVER_LIMIT']);
    t.true(failures > 0);

    failures = 0;
    let admitted = 0;
    await Promise.all(
      Array.from({ length: LANES }, async (_, index) => {
        const hit = lane(index);
        while (admitted <= LIMIT && (await hit('fresh', 1)) === 'OK') admitted += 1;
      }),
    );
    t.true(
      LIMIT - failures <= admitted && admitted <= LIMIT,
      `${admitted} admitted, and ${failures} attempts failed`,
    );
  });
}

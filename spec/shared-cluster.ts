/**
 * Three nodes with the example policies, for system tests that neither stop nor reconfigure a node. The extended tier runs all files that
 * import this module in one process, so each must use counter names of its own. The full tier runs them apart, so a `fullTest` may stop a node.
 */
import { join } from 'node:path';
import test from 'ava';
import { ProcessCluster, toleratePauses } from '../testbed/cluster/processes.ts';

toleratePauses();
export const cluster = await ProcessCluster.start(3, [
  '--policies',
  join(import.meta.dirname, '../examples/policies.yaml'),
]);
test.after.always(() => cluster.dispose());

/** Runs the system tests that share a cluster. The first of them starts it. */
import { include } from './declare.ts';
import { filesSharingCluster } from './kinds.ts';

await include(filesSharingCluster());

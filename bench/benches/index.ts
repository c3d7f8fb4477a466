import type { Bench } from './bench.ts';
import { capacity } from './capacity.ts';
import { changes } from './changes.ts';
import { check } from './check.ts';
import { churn } from './churn.ts';
import { compare } from './compare.ts';
import { dashboard } from './dashboard.ts';
import { entries } from './entries.ts';
import { failover } from './failover.ts';
import { grpc } from './grpc.ts';
import { hot } from './hot.ts';
import { join } from './join.ts';
import { keys } from './keys.ts';
import { keyspace } from './keyspace.ts';
import { latency } from './latency.ts';
import { pairs } from './pairs.ts';
import { policies, usage } from './policies.ts';
import { reads } from './reads.ts';
import { recipes } from './recipes.ts';
import { redis } from './redis.ts';
import { gateway, routes } from './routes.ts';
import { scale } from './scale.ts';
import { scripts } from './scripts.ts';
import { secured } from './secured.ts';
import { soak } from './soak.ts';
import { tail } from './tail.ts';
import { throughput } from './throughput.ts';
import { upgrade } from './upgrade.ts';

export const benches: readonly Bench[] = [
  latency,
  throughput,
  keyspace,
  reads,
  hot,
  changes,
  keys,
  entries,
  secured,
  failover,
  recipes,
  scale,
  capacity,
  join,
  compare,
  redis,
  scripts,
  pairs,
  routes,
  gateway,
  grpc,
  policies,
  usage,
  dashboard,
  check,
  tail,
  churn,
  upgrade,
  soak,
];

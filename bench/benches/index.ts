import type { Bench } from './bench.ts';
import { changes } from './changes.ts';
import { check } from './check.ts';
import { compare } from './compare.ts';
import { dashboard } from './dashboard.ts';
import { failover } from './failover.ts';
import { hot } from './hot.ts';
import { join } from './join.ts';
import { latency } from './latency.ts';
import { pairs } from './pairs.ts';
import { reads } from './reads.ts';
import { redis } from './redis.ts';
import { scale } from './scale.ts';
import { secured } from './secured.ts';
import { soak } from './soak.ts';
import { throughput } from './throughput.ts';

export const benches: readonly Bench[] = [
  latency,
  throughput,
  reads,
  hot,
  changes,
  secured,
  failover,
  scale,
  join,
  compare,
  redis,
  pairs,
  dashboard,
  check,
  soak,
];

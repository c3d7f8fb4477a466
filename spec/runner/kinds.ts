/**
 * A test file's name says how it runs:
 *
 * | Name               | Runs in                 | Its process | Time |
 * | ------------------ | ----------------------- | ----------- | ---- |
 * | `*.test.ts`        | `npm test`              | a shard     | fake |
 * | `*.solo.test.ts`   | `npm test`              | its own     | real |
 * | `*.slow.test.ts`   | `npm run test:extended` | its own     | fake |
 * | `*.system.test.ts` | `npm run test:extended` | its own     | real |
 *
 * The system tests that import spec/shared-cluster.ts run in one shard, on one cluster.
 */
import { globSync, readFileSync } from 'node:fs';

export type Kind = 'unit' | 'solo' | 'slow' | 'system';

const ALL = 'spec/**/*.test.ts';
const SHARDS = 'spec/runner/shards/*.ts';
const CLUSTER_SHARD = 'spec/runner/cluster-shard.ts';
/** The imports of a file whose cases depend on the seed. */
const SEEDED = /from '(fast-check|.*\/(extent|properties|seed)\.ts)'/;

export function kindOf(file: string): Kind {
  if (file === CLUSTER_SHARD) return 'system';
  return (/\.(solo|slow|system)\.test\.ts$/.exec(file)?.[1] as Kind | undefined) ?? 'unit';
}

/** The test files of these kinds, relative to the repository, and in order. */
export function filesOfKind(...kinds: readonly Kind[]): string[] {
  return globSync(ALL)
    .filter((file) => kinds.includes(kindOf(file)))
    .sort();
}

export function filesSharingCluster(): string[] {
  return filesOfKind('system').filter((file) => readFileSync(file, 'utf8').includes("/shared-cluster.ts';"));
}

export function shards(): string[] {
  return globSync(SHARDS).sort();
}

/** What AVA runs for a value of QUORATE_TESTS. */
export function filesOf(tier: string | undefined): string[] {
  switch (tier) {
    case 'quick':
      return [SHARDS, ...filesOfKind('solo')];
    case 'extended': {
      const sharing = filesSharingCluster();
      return [CLUSTER_SHARD, ...filesOfKind('slow', 'system').filter((file) => !sharing.includes(file))];
    }
    case 'search':
      return globSync(ALL).filter((file) => SEEDED.test(readFileSync(file, 'utf8')));
    case 'full':
    case undefined:
      return [ALL];
    default:
      throw new RangeError(`QUORATE_TESTS must be quick, extended, search or full, but is "${tier}"`);
  }
}

import type { NodeEnvironment } from '../cluster/environment.ts';
import type { Engine } from '../engine/engine.ts';

/**
 * What this node has, without asking its peers. It may be stale and not durable. Whatever reads the store must run in a hook or
 * in `attempt`, which stops the node if the store fails.
 */
export interface LocalState extends Pick<Engine, 'failure' | 'attempt' | 'schedule'> {
  readonly counters: Pick<Engine['counters'], 'size' | 'chosen' | 'page' | 'inFlight'>;
  readonly entries: Pick<Engine['entries'], 'peek' | 'page' | 'follow' | 'horizon' | 'isStoredByAll'>;
  readonly store: Pick<Engine['store'], 'unfinished'>;
  readonly shared: Readonly<Pick<Engine['shared'], 'commitPoint' | 'durable'>>;
  readonly environment: Pick<
    NodeEnvironment,
    'nodes' | 'now' | 'time' | 'isSynchronized' | 'readTimeout' | 'isResponsive' | 'horizon' | 'raiseHorizon'
  >;
}

import type { LoadOptions } from '../../history/load.ts';
import type { Stage } from '../stage.ts';

export interface Scenario {
  readonly name: string;
  /** The purpose of the scenario, and its method. */
  readonly goal: string;
  readonly nodes: number;
  /** Deviations from the usual load. */
  readonly load?: Partial<LoadOptions>;
  /** This many instances, the last ones, are at first neither started nor configured. */
  readonly late?: number;
  /** This many instances, the last ones, are started but join the cluster only by a change. */
  readonly spare?: number;
  /** Runs before the clients begin. */
  prepare?(stage: Stage): Promise<void>;
  run(stage: Stage): Promise<void>;
}

/** The counter that is written most, or alone. */
export const HOT = 'hot';

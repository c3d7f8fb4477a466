import type { LoadOptions } from '../../history/load.ts';
import type { Stage } from '../stage.ts';

export interface Scenario {
  readonly name: string;
  /** What the scenario does, and what it expects. */
  readonly goal: string;
  readonly nodes: number;
  /** Overrides for the default load. */
  readonly load?: Partial<LoadOptions>;
  /** How many instances, counted from the end, are initially neither started nor configured. */
  readonly late?: number;
  /** How many instances, counted from the end, are started but join only through a membership change. */
  readonly spare?: number;
  /** Set if the membership changes even without spare instances. */
  readonly changesMembers?: boolean;
  /** Runs before the load starts. */
  prepare?(stage: Stage): Promise<void>;
  run(stage: Stage): Promise<void>;
}

/** The counter that gets most or all of the writes. */
export const HOT = 'hot';

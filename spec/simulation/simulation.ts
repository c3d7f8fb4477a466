/** What all simulations have in common, so that their failures are shrunk, printed and replayed in the same way. */
import { describeValue, type Log } from './journal.ts';
import { type AnyStep, describeStep } from './steps.ts';
import { Violation } from './violation.ts';
import type { World } from './world.ts';

/** Plain data that determines a run. Correct code must pass with any subset of the steps, and with any seed. */
export interface AnyPlan {
  /** Determines all randomness in the network, the disks and the nodes. */
  readonly seed: number;
  /** The name of the function that generated the steps, if the simulation has several. */
  readonly profile?: string;
  readonly steps: readonly AnyStep[];
}

export interface Report {
  readonly seed: number;
  readonly nodes: number;
  readonly events: number;
  /** Counts of operation outcomes and faults, such as `increment counted` and `crash`. */
  readonly counts: Readonly<Record<string, number>>;
  /** Milliseconds from the end of the faults until the cluster converged. */
  readonly convergedIn: number;
  readonly virtualMs: number;
}

export interface Observer {
  readonly log?: Log;
  readonly tracing?: World['tracing'];
}

export interface Simulation<Plan extends AnyPlan = AnyPlan> {
  draw(seed: number): Plan;
  /** Like `draw`, but some nodes also lose their disks. */
  drawWithLostDisks?(seed: number): Plan;
  /** Throws a Violation on failure. */
  run(plan: Plan, observer?: Observer): Report;
  /**
   * For clients that draw their requests during the run. Returns a plan for the same run with those choices in its steps, so
   * that removing one request doesn't change all later ones.
   */
  pin?(plan: Plan): Plan;
  /** Variants of the plan that each lack one complication other than a step, such as message loss. */
  simplify?(plan: Plan): Plan[];
}

export function violationIn(run: () => unknown): Violation | null {
  try {
    run();
    return null;
  } catch (error) {
    if (error instanceof Violation) return error;
    throw error;
  }
}

/** Formats a run for people: its configuration, its steps and their effects. */
export function transcribe<Plan extends AnyPlan>(
  simulation: Simulation<Plan>,
  plan: Plan,
  withMessages: boolean,
): string {
  const { steps, ...settings } = plan;
  const lines = [
    ...Object.entries(settings).map(([name, value]) => `# ${name}: ${describeValue(value)}`),
    ...steps
      .toSorted((a, b) => a.at - b.at)
      .map((step) => `# ${Math.round(step.at)} ms: ${describeStep(step)}`),
  ];
  const violation = violationIn(() => simulation.run(plan, { log: { lines, withMessages } }));
  return [...lines, violation?.message ?? 'no violation'].join('\n');
}

import type { Journal } from './journal.ts';
import type { Plan } from './plan.ts';
import { run } from './run.ts';
import { describeStep } from './steps.ts';
import { Violation } from './violation.ts';

/** The run budget for shrinking, and the seeds to try per candidate, since a failure may depend on timing. */
const MAX_TRIES = 4_000;
const SEEDS_PER_CANDIDATE = 8;

/**
 * Finds a shorter run that violates the same invariant, by removing ever smaller groups of steps and then the
 * network faults (Zeller and Hildebrandt, Simplifying and Isolating Failure-Inducing Input).
 */
export function shrink(
  plan: Plan,
  invariant: string,
  breaks: (plan: Plan) => string | null = brokenBy,
): { readonly plan: Plan; readonly tries: number } {
  let tries = 0;
  let shortest = plan;
  function fails(candidate: Plan): boolean {
    for (let attempt = 0; attempt < SEEDS_PER_CANDIDATE && tries < MAX_TRIES; attempt += 1) {
      tries += 1;
      const seeded = { ...candidate, seed: candidate.seed + attempt * 1_000_003 };
      if (breaks(seeded) !== invariant) continue;
      shortest = seeded;
      return true;
    }
    return false;
  }
  for (const counter of plan.counters) {
    const counters = shortest.counters.filter((other) => other !== counter);
    const steps = shortest.steps.filter((step) => !('counter' in step && step.counter === counter));
    if (counters.length > 0) fails({ ...shortest, counters, steps });
  }
  for (let size = Math.ceil(shortest.steps.length / 2); tries < MAX_TRIES; size = Math.ceil(size / 2)) {
    const before = shortest.steps.length;
    for (let from = 0; from < shortest.steps.length; ) {
      const steps = shortest.steps.toSpliced(from, size);
      if (!fails({ ...shortest, steps })) from += size;
    }
    if (size === 1 && before === shortest.steps.length) break;
  }
  for (const calmer of [{ loss: 0 }, { duplication: 0 }, { delay: 2 }, { flush: 1 }])
    fails({ ...shortest, faultRates: { ...shortest.faultRates, ...calmer } });
  return { plan: shortest, tries };
}

function brokenBy(plan: Plan): string | null {
  try {
    run(plan);
    return null;
  } catch (error) {
    if (error instanceof Violation) return error.invariant;
    throw error;
  }
}

/** Formats a run for people: its configuration, its steps and their effects. */
export function transcribe(plan: Plan, withMessages: boolean): string {
  const { nodes, faultRates, minority, steps } = plan;
  const lines: string[] = [];
  let journal: Journal | null = null;
  try {
    run(plan, { withMessages, journal: (kept) => (journal = kept) });
  } catch (error) {
    if (!(error instanceof Violation)) throw error;
    lines.push(error.message);
  }
  const happened = (journal as Journal | null)?.lines ?? [];
  return [
    `# ${nodes.length} nodes, ${minority} without a majority; loss ${faultRates.loss}, duplication ${faultRates.duplication},`,
    `# a message takes up to ${faultRates.delay} ms, a flush up to ${faultRates.flush} ms; seed ${plan.seed}`,
    ...steps.map((step) => `# ${Math.round(step.at)} ms: ${describeStep(step)}`),
    ...happened,
    ...lines,
  ].join('\n');
}

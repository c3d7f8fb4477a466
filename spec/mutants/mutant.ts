import { registerHooks } from 'node:module';
import type { Workload } from '../counter/account-runs.ts';
import type { SimulationName } from '../simulation/table.ts';

/** A deliberate bug in the protocol code. */
export interface Mutant {
  readonly name: string;
  /** The rule in docs/internals/protocol.md or state-machine.md that it breaks. */
  readonly breaks: string;
  /** The file in src/ in which `from` is replaced by `to`. `from` must occur exactly once. */
  readonly file: string;
  readonly from: string;
  readonly to: string;
  /** The simulation that must catch it, `basic` by default. `operations` and the workloads of an account stand for short runs on one counter. */
  readonly simulation?: SimulationName | 'operations' | Workload;
}

/** Gives `mutants` another default simulation. */
export function inSimulation(
  simulation: Required<Mutant>['simulation'],
  mutants: readonly Mutant[],
): Mutant[] {
  return mutants.map((mutant) => ({ simulation, ...mutant }));
}

/** A mutant that a particular test must catch, instead of a simulation. */
export interface TestedMutant extends Pick<Mutant, 'name' | 'breaks' | 'file' | 'from' | 'to'> {
  /** A file in spec/, and the start of the test's title. */
  readonly test: readonly [file: string, title: string];
}

/** Applies the patch. Throws if the text to replace does not occur exactly once. */
export function mutate(mutant: Pick<Mutant, 'name' | 'file' | 'from' | 'to'>, source: string): string {
  const pieces = source.split(mutant.from);
  if (pieces.length !== 2)
    throw new Error(
      `mutant "${mutant.name}": its text occurs in src/${mutant.file} ${pieces.length - 1} times, not once`,
    );
  return pieces.join(mutant.to);
}

/** Patches the source as it is loaded, without modifying any file. Returns a check of whether that has happened. */
export function patchOnLoad(mutant: Parameters<typeof mutate>[0]): () => boolean {
  let isPatched = false;
  const url = new URL(`../../src/${mutant.file}`, import.meta.url).href;
  registerHooks({
    load(loaded, context, nextLoad) {
      const result = nextLoad(loaded, context);
      if (loaded !== url) return result;
      isPatched = true;
      return { ...result, source: mutate(mutant, Buffer.from(result.source as Uint8Array).toString()) };
    },
  });
  return () => isPatched;
}

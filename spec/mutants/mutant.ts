/** One way to break the code of the protocol. */
export interface Mutant {
  readonly name: string;
  /** The rule that it breaks, by its place in docs/protocol.md. */
  readonly breaks: string;
  /** A file of src/, in which `from` is replaced by `to`. `from` has to be there exactly once. */
  readonly file: string;
  readonly from: string;
  readonly to: string;
  /** Whether its runs are those in which nodes are added, removed and replaced. */
  readonly areNodesChanged?: boolean;
  /** Whether its runs are the short ones of one counter, with bounds and keys. */
  readonly isOfOperations?: boolean;
  /** Whether its runs are those with wrong clocks, windows and TTLs. */
  readonly isOfTime?: boolean;
  /** A seed at which the simulation catches it, and the invariant that fails. */
  readonly seed: number;
  readonly caughtBy: string;
}

/** The source with the mutation. Throws if the code no longer has the text to replace. */
export function mutate(mutant: Pick<Mutant, 'name' | 'file' | 'from' | 'to'>, source: string): string {
  const pieces = source.split(mutant.from);
  if (pieces.length !== 2)
    throw new Error(
      `mutant "${mutant.name}": its text is in src/${mutant.file} ${pieces.length - 1} times, not once`,
    );
  return pieces.join(mutant.to);
}

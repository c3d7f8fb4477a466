/** The trace checker does not allow the event, because the rule `guard` does not hold. */
export class RuleViolation extends Error {
  override readonly name = 'RuleViolation';
  readonly guard: string;

  constructor(guard: string, detail: string) {
    super(detail);
    this.guard = guard;
  }
}

/** Throws unless `holds`. `detail` is evaluated only on failure. */
export function demand(holds: boolean, guard: string, detail: () => string): asserts holds {
  if (!holds) throw new RuleViolation(guard, detail());
}

/** Which counters a policy file bills, without its plans. Nodes compare these, because each applies its own file. */
import * as z from 'zod';
import { MAX_POLICIES } from '../../base/limits.ts';
import { type DefinedPolicy, Policies } from './policies.ts';
import { typicalName } from './reload.ts';

export const outlineSchema = z
  .array(
    z.object({
      name: z.string(),
      prefix: z.string(),
      pattern: z.object({ keys: z.array(z.string()), values: z.array(z.string().nullable()) }).optional(),
      isBilled: z.boolean(),
    }),
  )
  .max(MAX_POLICIES);

/** The policies that aren't in shadow mode, or none if nothing is billed. An unbilled one matters if it is the more specific. */
export type Outline = z.infer<typeof outlineSchema>;

export function outlineOf(policies: Policies | null): Outline {
  const outline = (policies?.all ?? [])
    .filter(({ mode }) => mode !== 'shadow')
    .map(({ name, prefix, pattern, billingUnit }) => ({
      name,
      prefix,
      ...(pattern && { pattern: { keys: [...pattern.keys], values: [...pattern.values] } }),
      isBilled: billingUnit !== null,
    }));
  return outline.some(({ isBilled }) => isBilled) ? outline : [];
}

/** Policies that match names as the outlined ones do. They have no plans, and their billing unit only says that they have one. */
export function matcherOf(outline: Outline): Policies {
  const definitions = outline.map(({ isBilled, ...rule }) => ({
    ...rule,
    mode: 'enforce' as const,
    expiry: { type: 'never' as const },
    billingUnit: isBilled ? ('month' as const) : null,
    defaultPlan: null,
    plans: new Map<string, string>(),
  }));
  return new Policies({ definitions, digest: '' });
}

/** The policy by which `theirs` bills the counter `name`, unless `own` bills it too. */
export function lackedFor(name: string, theirs: Policies, own: Policies | null): DefinedPolicy | null {
  const policy = theirs.match(name);
  return policy?.billingUnit && !own?.match(name)?.billingUnit ? policy : null;
}

/** A name for each rule of either file under which only `theirs` bills. */
export function unbilledNames(theirs: Policies, own: Policies | null): string[] {
  const names = [...theirs.all, ...(own?.all ?? [])].map(typicalName);
  return names.filter((name) => lackedFor(name, theirs, own) !== null);
}

/** Whether the file says what becomes of the counter `name`, even if that is not to bill it. */
export function covers(policies: Policies | null, name: string): boolean {
  return (policies?.match(name) ?? policies?.matchShadow(name) ?? null) !== null;
}

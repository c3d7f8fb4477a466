/** `quorate policies check`, which reads the file as a node would, without contacting one. */
import { boundsJson } from '../policy/bounds.ts';
import { type Policies, planBounds } from '../policy/policies.ts';
import { loadPolicies } from '../policy/reload.ts';
import { table } from './output.ts';

export async function checkPolicies(
  file: string,
  names: readonly string[],
  { json }: { readonly json?: true },
): Promise<void> {
  const { policies } = await loadPolicies(file);
  const { all, planCount: plans, digest } = policies;
  const matches = names.map((name) => matchOf(policies, name));
  if (json) return console.log(JSON.stringify({ file, digest, policies: all.length, plans, names: matches }));
  const counts = `${all.length} ${all.length === 1 ? 'policy' : 'policies'}, ${plans} ${plans === 1 ? 'plan' : 'plans'}`;
  console.log([`${file} is valid: ${counts}, digest ${digest}`, ...matches.map(formatMatch)].join('\n\n'));
}

function matchOf(policies: Policies, name: string) {
  const policy = policies.match(name);
  if (policy === null) return { name, policy };
  const { prefix, mode, defaultPlan } = policy;
  const plans = policy.plans
    .keys()
    .map((plan) => [plan, boundsJson(planBounds(policy, policy.fieldsOf(plan) ?? {}))] as const);
  return { name, policy: policy.name, prefix, mode, default: defaultPlan, plans: Object.fromEntries(plans) };
}

function formatMatch(match: ReturnType<typeof matchOf>): string {
  if (match.policy === null) return `${match.name} has no policy`;
  const rows = Object.entries(match.plans).map(([plan, bounds]) => [
    '',
    plan === match.default ? `${plan} (default)` : plan,
    Object.entries(bounds)
      .flatMap(([field, value]) => [value].flat().map((one) => `${field}=${one}`))
      .join(' '),
  ]);
  return [
    `${match.name} has the policy ${match.policy} (prefix ${JSON.stringify(match.prefix)}, mode ${match.mode})`,
    table(rows),
    ...(match.default === null ? ['  There is no default, so it needs an assignment.'] : []),
  ].join('\n');
}

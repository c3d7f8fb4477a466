/** `quorate policies check`, which reads the file as a node would. It contacts one only with `--node`. */
import type { Command } from 'commander';
import table from 'text-table';
import { type Assigned, endOf } from '../../counter/policy/assignment.ts';
import { boundsJson, unlimitedAllowanceWarning } from '../../counter/policy/bounds.ts';
import { type DefinedPolicy, type Policies, planBounds, ruleOf } from '../../counter/policy/policies.ts';
import { billingWarning, loadPolicies, removalWarning } from '../../counter/policy/reload.ts';
import { customersOf, printable } from './customers.ts';
import { formatCounters } from './output.ts';
import { ForbiddenError } from './request.ts';
import type { Targets } from './targets.ts';

export async function checkPolicies(
  file: string,
  names: readonly string[],
  { json, node }: { readonly json?: true; readonly node: Targets },
  command: Command,
): Promise<void> {
  const { policies } = await loadPolicies(file);
  const { all, planCount: plans, digest } = policies;
  const matches = names.map((name) => matchOf(policies, name));
  // QUORATE_NODES must not make an offline check depend on a cluster.
  const impact = command.getOptionValueSource('node') === 'cli' ? await impactOf(policies, node) : null;
  if (impact !== null && impact.broken.length > 0) process.exitCode = 1;
  const warnings = [...all.flatMap(planWarnings), ...(impact?.warnings ?? [])];
  if (json)
    return console.log(
      JSON.stringify({ file, digest, policies: all.length, plans, names: matches, ...impact, warnings }),
    );
  const counts = `${all.length} ${all.length === 1 ? 'policy' : 'policies'}, ${plans} ${plans === 1 ? 'plan' : 'plans'}`;
  console.log(
    [
      `${file} is valid: ${counts}, digest ${digest}`,
      ...matches.map(formatMatch),
      ...warnings.map((warning) => `Warning: ${warning}`),
      ...(impact ? formatImpact(impact) : []),
    ].join('\n\n'),
  );
}

function planWarnings(policy: DefinedPolicy): string[] {
  return [...policy.plans.keys()].flatMap((plan) => {
    const { bounds } = policy.effectOf({ subscription: { plan }, overrides: [] }, Date.now());
    return unlimitedAllowanceWarning(`The plan ${plan} of the policy ${policy.name}`, bounds) ?? [];
  });
}

interface Impact {
  /** How many counters the file would govern, or would leave unbilled without a policy. */
  checked: number;
  readonly broken: { name: string; code: 'plan-unknown' | 'no-plan' | 'no-policy'; reason: string }[];
  readonly ignored: { name: string; fields: readonly string[] }[];
  readonly warnings: string[];
}

/** What the file would do to the counters that a cluster has now. */
async function impactOf(policies: Policies, nodes: Targets): Promise<Impact> {
  const impact: Impact = { checked: 0, broken: [], ignored: [], warnings: [] };
  const warn = (warning: string | null) => {
    if (warning !== null && !impact.warnings.includes(warning)) impact.warnings.push(warning);
  };
  for await (const customer of readableCustomers(policies, nodes, warn)) {
    const { name, mode, plan, assignment, overrides, bill, history } = customer;
    // A shadow policy never rejects a write, so it can't break a counter.
    const policy = policies.match(name);
    const unit = mode === 'shadow' ? null : bill;
    warn(
      policy
        ? billingWarning(unit, history ?? 0, policy)
        : customer.policy && removalWarning(unit, customer.policy),
    );
    if (unit !== null && policy === null && policies.matchShadow(name)?.name !== customer.policy) {
      impact.checked += 1;
      const reason = `the policy ${customer.policy} bills it now, and none would match it`;
      impact.broken.push({ name, code: 'no-policy', reason });
    }
    if (policy === null) continue;
    impact.checked += 1;
    const found = worstOf(policy, { subscription: assignment ?? {}, overrides }, Date.now());
    const isRejectedAlready = plan === null && mode !== null && mode !== 'shadow';
    const { bounds, reason = '', ignored } = found;
    if (ignored.length > 0) impact.ignored.push({ name, fields: ignored });
    if (bounds.mode === 'plan unknown') impact.broken.push({ name, code: 'plan-unknown', reason });
    else if (bounds.mode === 'no plan' && !isRejectedAlready)
      impact.broken.push({ name, code: 'no-plan', reason });
  }
  return impact;
}

/** All counters, because the file doesn't say which ones it leaves without a policy. A token may limit that to the file's own. */
async function* readableCustomers(policies: Policies, nodes: Targets, warn: (warning: string) => void) {
  try {
    return yield* customersOf(nodes, '');
  } catch (error) {
    if (!(error instanceof ForbiddenError)) throw error;
  }
  warn("The token can't read all counters, so those that would lose their policy were not checked.");
  const enforced = policies.all.filter(({ mode }) => mode !== 'shadow');
  // A start before every name keeps the node from doubting a rule that has no counters yet.
  for (const prefix of new Set(enforced.map((policy) => policy.prefix)))
    for await (const customer of customersOf(nodes, prefix, '\0'))
      if (policies.match(customer.name)?.prefix === prefix) yield customer;
}

/** What an assignment gets now, unless the plan of its `then` would be unknown. */
function worstOf(policy: DefinedPolicy, assigned: Assigned, now: number) {
  const later = policy.effectOf(assigned, endOf(assigned.subscription));
  return later.bounds.mode === 'plan unknown' ? later : policy.effectOf(assigned, now);
}

function formatImpact({ checked, broken, ignored }: Impact): string[] {
  const unused = ignored.map(({ name, fields }) => `  ${printable(name)}: ${fields.join(', ')}`);
  const failing = broken.map(({ name, code, reason }) => `  ${printable(name)}: ${code}, because ${reason}`);
  return [
    ...(unused.length > 0
      ? [
          ['These fields of subscriptions would have nothing to apply to, and be ignored:', ...unused].join(
            '\n',
          ),
        ]
      : []),
    [
      `It would break ${broken.length || 'none'} of ${formatCounters(checked)}${broken.length > 0 ? ':' : '.'}`,
      ...failing,
    ].join('\n'),
  ];
}

function matchOf(policies: Policies, name: string) {
  const policy = policies.match(name) ?? policies.matchShadow(name);
  if (policy === null) return { name, policy };
  const { mode, defaultPlan } = policy;
  const [field, text] = ruleOf(policy);
  const plans = policy.plans
    .keys()
    .map(
      (plan) => [plan, boundsJson(planBounds(policy, policy.fieldsOf(plan) ?? {}), policy.history)] as const,
    );
  const shadow = mode === 'shadow' ? undefined : policies.matchShadow(name)?.name;
  return {
    name,
    policy: policy.name,
    prefix: field === 'prefix' ? text : undefined,
    pattern: field === 'name' ? text : undefined,
    mode,
    default: defaultPlan,
    plans: Object.fromEntries(plans),
    shadow,
  };
}

function formatMatch(match: ReturnType<typeof matchOf>): string {
  if (match.policy === null) return `${match.name} has no policy`;
  const rule = `${match.pattern === undefined ? 'prefix' : 'name'} ${JSON.stringify(match.pattern ?? match.prefix)}`;
  const rows = Object.entries(match.plans).map(([plan, bounds]) => [
    '',
    plan === match.default ? `${plan} (default)` : plan,
    Object.entries(bounds)
      .flatMap(([field, value]) => [value].flat().map((one) => `${field}=${one}`))
      .join(' '),
  ]);
  return [
    `${match.name} has the policy ${match.policy} (${rule}, mode ${match.mode})`,
    table(rows),
    ...(match.default === null ? ['  There is no default, so it needs a subscription.'] : []),
    ...(match.shadow === undefined ? [] : [`  The shadow policy ${match.shadow} runs beside it.`]),
  ].join('\n');
}

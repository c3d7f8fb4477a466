/** What support can do for a customer. Each action turns its form into one idempotent request, and into the preview of that. */
import type { Customer, CustomerReport } from '../src/http/routes/customers.ts';
import { limitsOf, mainLimitOf, overridesOf, periodOf, type Status } from './customer.ts';
import { type Child, h } from './dom.ts';
import { digits } from './format.ts';
import { type Assignment, type Cause, instant, listFields, type PlanBounds, sizeOf } from './plan.ts';

export interface Change {
  /** The query of `GET /dashboard/customers/NAME/preview`. */
  readonly preview: Readonly<Record<string, string>>;
  readonly method: string;
  /** `id` is the same for all attempts. */
  path(name: string, id: string): string;
  readonly body?: object;
}

export interface Action {
  readonly label: string;
  /** What the page says afterward. */
  readonly done: string;
  /** The consequences that a preview can't show. */
  readonly note: string;
  /** The causes for which it is the obvious choice. */
  readonly remedies: readonly Cause[];
  isAvailable(customer: Customer): boolean;
  /** `form` has the current values, and is empty at first. */
  fields?(report: CustomerReport, status: Status, form: FormData): Child;
  /** A string says what is missing. */
  change(form: FormData, customer: Customer): Change | string;
}

const DAY_MS = 86_400_000;
const MAX_RADIO_BUTTONS = 6;

const counterPath = (name: string) => `/counter/${encodeURIComponent(name)}`;
const boundsOf = ({ plan }: Customer): PlanBounds => plan?.bounds ?? {};
const hasPlan = ({ isKnown, plan, planUnknown }: Customer) => isKnown && Boolean(plan?.plan) && !planUnknown;
const isEnforced = (customer: Customer) => hasPlan(customer) && customer.plan?.mode !== 'shadow';

function patch(body: object): Change {
  const preview = { patch: JSON.stringify(body) };
  return { preview, method: 'PATCH', path: (name) => `${counterPath(name)}/plan`, body };
}

const field = (label: string, control: Child) =>
  h('label', { class: 'field' }, h('span', { class: 'label' }, label), control);

const amountField = (label: string, name: string) =>
  field(label, h('input', { name, inputmode: 'numeric', autocomplete: 'off', autofocus: true }));

/** Accepts thousands separators, because the page shows them. Null unless it is a positive integer. */
function amountIn(form: FormData, name: string): bigint | null {
  const text = `${form.get(name) ?? ''}`.trim();
  const amount = /^(\d+|\d{1,3}(,\d{3})+)$/.test(text) ? BigInt(text.replaceAll(',', '')) : 0n;
  return amount > 0n ? amount : null;
}

/** Radio buttons take one click, and a list takes two. */
function choice(
  label: string,
  name: string,
  options: readonly (readonly [string, string])[],
  chosen?: string,
): Child {
  if (options.length > MAX_RADIO_BUTTONS) {
    const items = options.map(([value, text]) => h('option', { value, selected: value === chosen }, text));
    return field(
      label,
      h('select', { name }, chosen === undefined ? h('option', { value: '' }, 'Choose…') : null, items),
    );
  }
  const radio = ([value, text]: readonly [string, string]) =>
    h('label', {}, h('input', { type: 'radio', name, value, checked: value === chosen }), text);
  return h('fieldset', {}, h('legend', {}, label), options.map(radio));
}

function sizeOverrides(customer: Customer): Assignment {
  const { blocked: _, ...sizes } = overridesOf(customer);
  return sizes;
}

const changePlan: Action = {
  label: 'Change plan',
  done: 'The plan was changed.',
  note: "It applies to the next request. This period's usage counts against the new limits, and is still billed under the plan that admitted it.",
  remedies: ['No plan', 'Unknown plan', 'Allowance spent'],
  isAvailable: ({ plan }) => plan !== null,
  fields({ customer, plans }) {
    const current = customer.plan?.plan;
    const overrides = listFields(sizeOverrides(customer), '');
    return [
      choice(
        'Plan',
        'plan',
        plans.map((plan) => [plan, plan === current ? `${plan} (current)` : plan]),
      ),
      overrides === ''
        ? null
        : h(
            'label',
            {},
            h('input', { type: 'checkbox', name: 'clear' }),
            `Remove the overrides: ${overrides}`,
          ),
    ];
  },
  change(form, customer) {
    const plan = form.get('plan');
    if (!plan) return 'Choose a plan.';
    const cleared = form.has('clear') ? Object.keys(sizeOverrides(customer)) : [];
    return patch({ plan, ...Object.fromEntries(cleared.map((name) => [name, null])) });
  },
};

const raisable = (customer: Customer) => limitsOf(customer).filter(({ max }) => max !== null);

/**
 * An assignment has only one `until`. If that ends a trial or a block, or starts a downgrade, a raise must not move it. Nor may it
 * move the end of another limit's raise.
 */
function fixedEnd(customer: Customer, policy: string): string | null {
  const stored: Assignment = customer.plan?.assignment ?? {};
  const { until, then = { plan: stored.plan } } = stored;
  if (until === undefined || Date.parse(until) <= customer.time) return null;
  const others = ({ plan, limit = [], max, rate, burst, overage, blocked }: Assignment) =>
    JSON.stringify([
      [plan, overage, blocked],
      [limit].flat().filter((one) => !one.endsWith(`/${policy}`)),
      policy === 'total' || max,
      policy === 'rate' || [rate, burst],
    ]);
  return others(stored) === others(then) ? null : until;
}

const dayOf = (time: number) => new Date(time).toISOString().slice(0, 'YYYY-MM-DD'.length);

/** By default, a raise neither ends within a long period, which would block the customer again, nor reaches into the next one. */
function usualEnd({ periods, time }: Customer, policy: string): number {
  const period = periods.findLast(
    ({ open, unit }) => open && unit === policy && /^(week|month|year)$/.test(unit),
  );
  return period === undefined ? Date.parse(dayOf(time)) + 8 * DAY_MS : Date.parse(period.end);
}

/** Null if the date is missing or has passed. */
function endOf(date: string, customer: Customer, policy: string): string | null {
  const usual = usualEnd(customer, policy);
  const end = date === dayOf(usual - 1) ? usual : Date.parse(date) + DAY_MS;
  return end > customer.time ? new Date(end).toISOString() : null;
}

const raiseLimit: Action = {
  label: 'Raise a limit',
  done: 'The limit was raised.',
  note: 'The current limit returns by itself afterward. What a higher allowance admits is billed as included.',
  remedies: ['Limit reached', 'Call too large', 'Rate limited'],
  isAvailable: (customer) => hasPlan(customer) && raisable(customer).length > 0,
  fields({ customer }, status, form) {
    const options = raisable(customer).map(({ policy, max }): [string, string] => [
      policy,
      policy === 'rate' ? `${sizeOf(policy, boundsOf(customer))}` : `${digits(`${max}`)} ${periodOf(policy)}`,
    ]);
    const likely = [status.limit, mainLimitOf(customer)?.policy, options[0]?.[0]].find((policy) =>
      options.some(([one]) => one === policy),
    );
    const policy = `${form.get('limit') ?? likely}`;
    const end = fixedEnd(customer, policy);
    const date = {
      type: 'date',
      name: 'through',
      value: dayOf(usualEnd(customer, policy) - 1),
      min: dayOf(customer.time),
    };
    const per = policy === 'rate' ? `per ${boundsOf(customer).rate?.split('/')[1]}` : periodOf(policy);
    return [
      choice('Limit', 'limit', options, likely),
      amountField(`New limit ${per}`, 'size'),
      end === null
        ? field('Through (UTC)', h('input', date))
        : h(
            'p',
            {},
            `It lasts until the change that is scheduled for ${instant(Date.parse(end), 'UTC')} UTC.`,
          ),
    ];
  },
  change(form, customer) {
    const [policy, size] = [`${form.get('limit')}`, amountIn(form, 'size')];
    const { rate = '', burst } = boundsOf(customer);
    const current = BigInt(sizeOf(policy, boundsOf(customer))?.split('/')[0] ?? 0);
    if (size === null || size <= current) return `Enter a whole number above ${digits(`${current}`)}.`;
    const until = fixedEnd(customer, policy) ?? endOf(`${form.get('through')}`, customer, policy);
    if (until === null) return 'Choose today or a later date.';
    if (policy === 'total') return patch({ max: `${size}`, until });
    if (policy === 'rate') {
      const larger = burst !== undefined && BigInt(burst) < size && { burst: `${size}` };
      return patch({ rate: `${size}/${rate.split('/')[1]}`, ...larger, until });
    }
    // A list replaces the stored one.
    const kept = [overridesOf(customer).limit ?? []].flat().filter((one) => !one.endsWith(`/${policy}`));
    return patch({ limit: [...kept, `${size}/${policy}`], until });
  },
};

const grantCredits: Action = {
  label: 'Grant credits',
  done: 'The credits were granted.',
  note: 'Credits pay for usage after the allowance, and before any overage.',
  remedies: ['Credits spent'],
  isAvailable: (customer) => isEnforced(customer) && customer.plan?.bill !== null,
  fields: () => [
    amountField('Credits', 'amount'),
    choice(
      'They expire',
      'expires',
      [
        ['', 'never'],
        ['period-end', 'at the end of this period'],
      ],
      '',
    ),
  ],
  change(form) {
    const [amount, expires] = [amountIn(form, 'amount'), form.get('expires')];
    if (amount === null) return 'Enter a whole number above 0.';
    return {
      preview: { credits: `${amount}` },
      method: 'PUT',
      path: (name, id) => `${counterPath(name)}/credits/${id}`,
      body: { amount: `${amount}`, ...(expires && { expires }) },
    };
  },
};

const resetQuota: Action = {
  label: 'Reset quota',
  done: 'The quota was reset.',
  note: "All limits start over, and the counter's value becomes 0. Usage history and invoices don't change.",
  remedies: [],
  isAvailable: isEnforced,
  change: () => ({
    preview: { reset: '' },
    method: 'POST',
    path: (name) => `/dashboard/customers/${encodeURIComponent(name)}/reset`,
  }),
};

const block: Action = {
  label: 'Block',
  done: 'The customer was blocked.',
  note: 'New calls and holds are rejected until you unblock the customer. Work that is already reserved is still billed.',
  remedies: [],
  isAvailable: (customer) => hasPlan(customer) && !boundsOf(customer).blocked,
  change: () => patch({ blocked: true }),
};

/** It doesn't override a blocked plan, because that override would also defeat every later suspension. */
const unblock: Action = {
  label: 'Unblock',
  done: 'The block was lifted.',
  note: "The plan's limits apply again.",
  remedies: ['Blocked'],
  isAvailable: (customer) => overridesOf(customer).blocked === true,
  change: () => patch({ blocked: null }),
};

export const ACTIONS: readonly Action[] = [changePlan, raiseLimit, grantCredits, resetQuota, block, unblock];

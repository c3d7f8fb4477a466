/** What support can do for a customer. Each action turns its form into one idempotent request, and into the preview of that. */
import type { Customer, CustomerReport } from '../src/http/routes/customers.ts';
import { limitsOf, mainLimitOf, overridesOf, periodOf, type Status, scheduleOf } from './customer.ts';
import { type Child, h } from './dom.ts';
import { digits } from './format.ts';
import { type Assignment, type Cause, instant, listFields, type PlanBounds, sizeOf } from './plan.ts';
import { customerPath } from './request.ts';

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
const SIZES = ['limit', 'max', 'rate', 'burst', 'overage'] as const;
const MAX_RADIO_BUTTONS = 6;

const boundsOf = ({ plan }: Customer): PlanBounds => plan?.bounds ?? {};
const hasPlan = ({ isKnown, plan, planUnknown }: Customer) => isKnown && Boolean(plan?.plan) && !planUnknown;
const isEnforced = (customer: Customer) => hasPlan(customer) && customer.plan?.mode !== 'shadow';

function patch({ plan }: Customer, body: object): Change {
  const query = new URLSearchParams({ expected: JSON.stringify(plan?.assignment) });
  const preview = { patch: JSON.stringify(body) };
  return { preview, method: 'PATCH', path: (name) => `${customerPath(name)}/plan?${query}`, body };
}

const checkbox = (name: string, text: string, checked = false) =>
  h('label', {}, h('input', { type: 'checkbox', name, checked }), text);

const timeOf = (time: string) => `${instant(Date.parse(time), 'UTC')} UTC`;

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

/** The sizes that override the plan's: those that end with the assignment, and those that stay, or take their place then. */
function sizeOverrides(customer: Customer) {
  const current = overridesOf(customer);
  const next = scheduleOf(customer)?.next ?? current;
  const of = (phase: Assignment, fields: readonly (typeof SIZES)[number][]) =>
    Object.fromEntries(fields.flatMap((name) => (phase[name] === undefined ? [] : [[name, phase[name]]])));
  const temporary = of(
    current,
    SIZES.filter((name) => `${current[name]}` !== `${next[name]}`),
  );
  return { temporary, lasting: of(next, SIZES) };
}

const changePlan: Action = {
  label: 'Change plan',
  done: 'The plan was changed.',
  note: "It applies to the next request. This period's usage counts against the new limits, and is still billed under the plan that admitted it.",
  remedies: ['No plan', 'Unknown plan', 'Allowance spent'],
  isAvailable: ({ plan }) => plan !== null,
  fields({ customer, plans }) {
    const current = customer.plan?.plan;
    const options = plans.map((plan) => [plan, plan === current ? `${plan} (current)` : plan] as const);
    const { temporary, lasting } = sizeOverrides(customer);
    const [ending, staying] = [listFields(temporary, ''), listFields(lasting, '')];
    return [
      choice('Plan', 'plan', options),
      // An earlier raise would otherwise cap a larger plan.
      ending === '' ? null : checkbox('end', `End the temporary overrides: ${ending}`, true),
      staying === '' ? null : checkbox('remove', `Remove the lasting overrides: ${staying}`),
    ];
  },
  change(form, customer) {
    const { temporary, lasting } = sizeOverrides(customer);
    const plan = form.get('plan');
    const body = Object.fromEntries([
      // A plan applies after a scheduled change too, so the current one would make a trial last.
      ...(plan && plan !== customer.plan?.plan ? [['plan', plan]] : []),
      ...Object.keys(form.has('end') ? temporary : {}).map((name) => [name, lasting[name] ?? null]),
      ...Object.keys(form.has('remove') ? lasting : {}).map((name) => [name, null]),
    ]);
    return Object.keys(body).length === 0 ? 'Choose another plan.' : patch(customer, body);
  },
};

const raisable = (customer: Customer) => limitsOf(customer).filter(({ max }) => max !== null);

const dayOf = (time: number) => new Date(time).toISOString().slice(0, 'YYYY-MM-DD'.length);

/** By default, a raise neither ends within a long period, which would block the customer again, nor reaches into the next one. */
function usualEnd(customer: Customer, policy: string): number {
  const { time } = customer;
  const left = limitsOf(customer).find((limit) => limit.policy === policy)?.resetsInMs;
  const isLong = /^(week|month|year)$/.test(policy);
  return isLong && left ? Math.round((time + left) / 1_000) * 1_000 : Date.parse(dayOf(time)) + 8 * DAY_MS;
}

/** Null if the date is missing or has passed. */
function endOf(date: string, customer: Customer, policy: string): string | null {
  const usual = usualEnd(customer, policy);
  const end = date === dayOf(usual - 1) ? usual : Date.parse(date) + DAY_MS;
  return end > customer.time ? new Date(end).toISOString() : null;
}

/** An assignment has only one `until`, so a raise must share that of a trial, a downgrade or an earlier raise. */
const raiseLimit: Action = {
  label: 'Raise a limit',
  done: 'The limit was raised.',
  note: 'What a higher allowance admits is billed as included.',
  remedies: ['Limit reached', 'Reserved by holds', 'Call too large', 'Rate limited'],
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
    const end = scheduleOf(customer)?.until ?? null;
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
        : h('p', {}, `It lasts until the change that is scheduled for ${timeOf(end)}.`),
    ];
  },
  change(form, customer) {
    const [policy, size] = [`${form.get('limit')}`, amountIn(form, 'size')];
    const { rate = '', burst } = boundsOf(customer);
    const current = BigInt(sizeOf(policy, boundsOf(customer))?.split('/')[0] ?? 0);
    if (size === null || size <= current) return `Enter a whole number above ${digits(`${current}`)}.`;
    const until = scheduleOf(customer)?.until ?? endOf(`${form.get('through')}`, customer, policy);
    if (until === null) return 'Choose today or a later date.';
    if (policy === 'total') return patch(customer, { max: `${size}`, until });
    if (policy === 'rate') {
      const larger = burst !== undefined && BigInt(burst) < size && { burst: `${size}` };
      return patch(customer, { rate: `${size}/${rate.split('/')[1]}`, ...larger, until });
    }
    // A list replaces the stored one.
    const kept = [overridesOf(customer).limit ?? []].flat().filter((one) => !one.endsWith(`/${policy}`));
    return patch(customer, { limit: [...kept, `${size}/${policy}`], until });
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
      path: (name, id) => `/counter/${encodeURIComponent(name)}/credits/${id}`,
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
    path: (name) => `${customerPath(name)}/reset`,
  }),
};

const block: Action = {
  label: 'Block',
  done: 'The customer was blocked.',
  note: 'New calls and holds are rejected until you unblock the customer. Work that is already reserved is still billed.',
  remedies: [],
  isAvailable: (customer) => hasPlan(customer) && !boundsOf(customer).blocked,
  change: (_, customer) => patch(customer, { blocked: true }),
};

/** It doesn't override a blocked plan, because that override would also defeat every later suspension. */
const unblock: Action = {
  label: 'Unblock',
  done: 'The block was lifted.',
  note: "The plan's limits apply again.",
  remedies: ['Blocked'],
  isAvailable: (customer) => overridesOf(customer).blocked === true,
  // A block applies after a scheduled change too, so it hides whether that change was going to suspend the customer.
  fields({ customer }) {
    const { until = '', then }: Assignment = customer.plan?.assignment ?? {};
    const isPending = then?.blocked === true && Date.parse(until) > customer.time;
    return isPending
      ? checkbox('again', `Block again with the change that is scheduled for ${timeOf(until)}`)
      : null;
  },
  change(form, customer) {
    const { until }: Assignment = customer.plan?.assignment ?? {};
    return patch(customer, { blocked: null, ...(form.has('again') && { until }) });
  },
};

export const ACTIONS: readonly Action[] = [changePlan, raiseLimit, grantCredits, resetQuota, block, unblock];

/** What support can do for a customer. Each action turns its form into one idempotent request, and into the preview of that. */
import type { Customer, CustomerReport } from '../src/protocols/http/routes/customers.ts';
import { effectOf, type Grant } from './account.ts';
import { limitsOf, periodOf, type Status, scheduledChange, subscriptionOf, termsOf } from './customer.ts';
import { type Child, h } from './dom.ts';
import { digits, escapeName } from './format.ts';
import { listFields, type Override, type PlanBounds, sizeOf } from './plan.ts';
import { customerPath, load } from './request.ts';

export interface Change {
  /** The query of `GET /dashboard/customers/NAME/preview`. */
  readonly preview: Readonly<Record<string, string>>;
  readonly method: string;
  /** `id` is the same for all attempts. */
  path(name: string, id: string): string;
  readonly body?: object;
  /** Why it would not do what the action promises, given the customer afterward. */
  obstacle?(after: Customer): string | null;
  /** Replaces the action's `done`, if the response shows that there is more to say. */
  outcome?(response: WriteResponse): string | null;
}

/** The fields that matter here, of a change of plan or of a revocation. */
export interface WriteResponse {
  readonly bounds?: PlanBounds | null;
  readonly revoked?: string | null;
}

type Mode = NonNullable<Customer['plan']>['mode'];

export interface Action {
  readonly label: string;
  /** What the page says afterward. */
  readonly done: string;
  /** The consequences that a preview can't show. */
  readonly note: string | Readonly<Record<Mode, string>>;
  /** Whether the customer's calls alter its effect, so that the preview must follow them. */
  readonly isLive?: boolean;
  /** Whether it is the obvious choice for a customer in this state. */
  isRemedy?(status: Status, customer: Customer): boolean;
  isAvailable(customer: Customer): boolean;
  /** `form` has the current values, and is empty at first. */
  fields?(report: CustomerReport, status: Status, form: FormData): Child;
  /** A string says what is missing. */
  change(form: FormData, customer: Customer): Change | string | Promise<Change | string>;
}

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MAX_RADIO_BUTTONS = 6;

const boundsOf = ({ plan }: Customer): PlanBounds => plan?.bounds ?? {};
const hasPlan = ({ isKnown, plan, planUnknown }: Customer) => isKnown && Boolean(plan?.plan) && !planUnknown;
const isEnforced = (customer: Customer) => hasPlan(customer) && customer.plan?.mode !== 'shadow';

const pathOf = (name: string) => `/counter/${encodeURIComponent(name)}`;

/** Whether the customer has too little of their allowance, their credits and their overage. */
const lacksBalance = ({ cause, limit }: Status, { plan }: Customer) =>
  cause !== null && limit !== undefined && limit === plan?.bill;

function replacing({ plan }: Customer, body: object): Change {
  const query = new URLSearchParams({ expected: JSON.stringify(plan?.assignment) });
  const preview = { subscription: JSON.stringify(body) };
  return { preview, method: 'PUT', path: (name) => `${customerPath(name)}/plan?${query}`, body };
}

function overriding(body: Omit<Override, 'id'>): Change {
  const preview = { override: JSON.stringify(body) };
  return { preview, method: 'PUT', path: (name, id) => `${pathOf(name)}/overrides/${id}`, body };
}

function ending({ id }: Override): Change {
  return { preview: { end: id }, method: 'DELETE', path: (name) => `${pathOf(name)}/overrides/${id}` };
}

const checkbox = (name: string, text: string, checked = false) =>
  h('label', {}, h('input', { type: 'checkbox', name, checked }), text);

export const field = (label: string, control: Child) =>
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

const changePlan: Action = {
  label: 'Change plan',
  done: 'The plan was changed.',
  note:
    "This replaces the whole subscription, until your payment system replaces it again. This period's usage counts against the new " +
    'limits, and is still billed under the plan that admitted it.',
  isRemedy: ({ cause }) => cause === 'No plan' || cause === 'Unknown plan' || cause === 'Allowance spent',
  isAvailable: ({ plan }) => plan !== null,
  fields({ customer, plans }) {
    const current = customer.plan?.plan;
    const options = plans.map((plan) => [plan, plan === current ? `${plan} (current)` : plan] as const);
    const { blocked, ...sizes } = termsOf(customer);
    const [terms, scheduled] = [listFields(sizes, ''), scheduledChange(customer)];
    return [
      choice('Plan', 'plan', options),
      terms === '' ? null : checkbox('terms', `Keep the subscription's terms: ${terms}`),
      blocked ? checkbox('blocked', 'Keep the customer blocked', true) : null,
      scheduled === null
        ? null
        : checkbox('schedule', `Keep the change that is scheduled for ${scheduled}`, true),
    ];
  },
  change(form, customer) {
    const [plan, { blocked, ...sizes }, { until, then }] = [
      form.get('plan'),
      termsOf(customer),
      subscriptionOf(customer),
    ];
    if (!plan) return 'Choose a plan.';
    return replacing(customer, {
      plan,
      ...(form.has('terms') && sizes),
      ...(form.has('blocked') && { blocked }),
      ...(form.has('schedule') && { until, then }),
    });
  },
};

/** More allowance is a grant. */
const raisable = (customer: Customer) =>
  limitsOf(customer).filter(({ max, policy }) => max !== null && policy !== customer.plan?.bill);

const dayOf = (time: number) => new Date(time).toISOString().slice(0, 'YYYY-MM-DD'.length);

/** By default, a raise neither ends within a long period, which would get the customer rejected again, nor reaches into the next one. */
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

const amountOf = (policy: string, bounds: PlanBounds) => BigInt(sizeOf(policy, bounds)?.split('/')[0] ?? 0);

/** A cap wins over any raise, so the limit can end up anywhere from `current` to `wanted`. */
function underCaps(policy: string, current: bigint, wanted: bigint): Pick<Change, 'obstacle' | 'outcome'> {
  const kept = `a cap keeps this limit at ${digits(`${current}`)}`;
  return {
    obstacle: (after) =>
      amountOf(policy, boundsOf(after)) > current ? null : `${kept}, so end that override first`,
    outcome({ bounds }) {
      const size = bounds ? amountOf(policy, bounds) : wanted;
      if (size >= wanted) return null;
      if (size > current) return `The limit was raised only to ${digits(`${size}`)}, because of a cap.`;
      return `The override was stored, but a cap keeps this limit at ${digits(`${size}`)}.`;
    },
  };
}

const raiseLimit: Action = {
  label: 'Raise a limit',
  done: 'The limit was raised.',
  note: 'The higher limit stays in effect even if the plan changes, as long as the new plan has a limit with the same period. To give more usage than the plan includes, grant credits instead.',
  isRemedy: (status, customer) => status.limit !== undefined && !lacksBalance(status, customer),
  isAvailable: (customer) => hasPlan(customer) && raisable(customer).length > 0,
  fields({ customer }, status, form) {
    const options = raisable(customer).map(({ policy, max }): [string, string] => [
      policy,
      policy === 'rate' ? `${sizeOf(policy, boundsOf(customer))}` : `${digits(`${max}`)} ${periodOf(policy)}`,
    ]);
    const likely = [status.limit, options[0]?.[0]].find((policy) => options.some(([one]) => one === policy));
    const policy = `${form.get('limit') ?? likely}`;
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
      field('Through (UTC)', h('input', date)),
    ];
  },
  change(form, customer) {
    const [policy, size] = [`${form.get('limit')}`, amountIn(form, 'size')];
    const { rate = '', burst } = boundsOf(customer);
    const current = amountOf(policy, boundsOf(customer));
    if (size === null || size <= current) return `Enter a whole number above ${digits(`${current}`)}.`;
    const until = endOf(`${form.get('through')}`, customer, policy);
    if (until === null) return 'Choose today or a later date.';
    const raising = (raise: object) => ({
      ...overriding({ raise, until }),
      ...underCaps(policy, current, size),
    });
    if (policy === 'total') return raising({ max: `${size}` });
    if (policy !== 'rate') return raising({ limit: `${size}/${policy}` });
    const larger = burst !== undefined && BigInt(burst) < size && { burst: `${size}` };
    return raising({ rate: `${size}/${rate.split('/')[1]}`, ...larger });
  },
};

const grantCredits: Action = {
  label: 'Grant credits',
  done: 'The credits were granted.',
  note: 'Credits pay for usage after the allowance, and before any overage.',
  isRemedy: lacksBalance,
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
      path: (name, id) => `${pathOf(name)}/credits/${id}`,
      body: { amount: `${amount}`, ...(expires && { expires }) },
    };
  },
};

const resetQuota: Action = {
  label: 'Reset quota',
  done: 'The quota was reset.',
  note: "The allowance and the other limits start over, and the counter's value becomes 0. Overage that was already used still counts toward its cap. Invoices don't change.",
  isAvailable: isEnforced,
  change: () => ({
    preview: { reset: '' },
    method: 'POST',
    path: (name) => `${customerPath(name)}/reset`,
  }),
};

const BLOCKS = [
  ['', 'until I end it'],
  [`${HOUR_MS}`, 'for an hour'],
  [`${DAY_MS}`, 'for a day'],
] as const;

const block: Action = {
  label: 'Block',
  done: 'The customer was blocked.',
  note: {
    enforce:
      'New calls and holds are rejected, even if the subscription changes. Work that is already reserved is still billed.',
    soft: 'The policy is in soft mode, so calls are still counted and billed. Only new holds and checks by gateways fail, even if the subscription changes.',
    shadow: 'The policy is in shadow mode, so the block stops nothing until the policy is enforced.',
  },
  isAvailable: (customer) => hasPlan(customer) && !boundsOf(customer).blocked,
  fields: () => choice('Duration', 'duration', BLOCKS, ''),
  change(form, { time }) {
    const duration = Number(form.get('duration'));
    return overriding({
      blocked: true,
      ...(duration > 0 && { until: new Date(time + duration).toISOString() }),
    });
  },
};

const firstBlock = ({ plan }: Customer) => plan?.overrides.find(({ blocked }) => blocked);

/** It lifts one block at a time. It leaves a blocked plan alone, because that would also defeat every later suspension. */
const unblock: Action = {
  label: 'Unblock',
  done: 'The block was lifted.',
  note: "The plan's limits apply again, unless there is another block.",
  isRemedy: ({ cause }) => cause === 'Blocked',
  isAvailable: (customer) => firstBlock(customer) !== undefined || termsOf(customer).blocked === true,
  change(_, customer) {
    const override = firstBlock(customer);
    const subscription = { ...subscriptionOf(customer), plan: customer.plan?.plan, blocked: undefined };
    return {
      ...(override === undefined ? replacing(customer, subscription) : ending(override)),
      outcome: ({ bounds }) => (bounds?.blocked ? 'One block was lifted, but another still applies.' : null),
    };
  },
};

export const ACTIONS: readonly Action[] = [changePlan, raiseLimit, grantCredits, resetQuota, block, unblock];

export function endOverride(override: Override): Action {
  return {
    label: 'End an override',
    done: 'The override was ended.',
    note: `This ends ${override.id}: ${effectOf(override)}.`,
    isAvailable: () => true,
    change: () => ending(override),
  };
}

export function revokeGrant({ id }: Grant): Action {
  return {
    label: 'Revoke a grant',
    done: 'The grant was revoked.',
    note: `This takes back whatever is left of ${escapeName(`${id}`)} when you confirm. No other grant changes.`,
    isLive: true,
    isAvailable: () => true,
    async change(_, customer) {
      // The table that has this button can be seconds old.
      const { body, failure } = await load<{ readonly grants: readonly Grant[] }>(
        `${pathOf(customer.name)}/credits`,
      );
      if (body === null) return `Could not read the grant: ${failure}.`;
      const left = `${body.grants.find((one) => one.id === id)?.left ?? 0}`;
      if (left === '0') return 'Nothing is left of this grant.';
      return {
        preview: { credits: `-${left}` },
        method: 'DELETE',
        path: (name) => `${pathOf(name)}/credits/${encodeURIComponent(`${id}`)}`,
        outcome: ({ revoked }) =>
          `The grant was revoked. In all, ${digits(revoked ?? '0')} of its credits were taken back.`,
      };
    },
  };
}

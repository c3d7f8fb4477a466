/** The parts of a customer's page and of its row in the list. */
import type { Customer, CustomerReport } from '../src/protocols/http/routes/customers.ts';
import { type Child, h, textTable, wrappable } from './dom.ts';
import { digits, duration, plural } from './format.ts';
import {
  instant,
  listFields,
  PERIOD_HEADINGS,
  type PlanBounds,
  pastPeriodRows,
  type Subscription,
  splitUsage,
  UNKNOWN_PLAN,
  type Verdict,
  verdictOf,
} from './plan.ts';
import type { Trouble } from './trouble.ts';

export type Meter = Omit<Customer['meters'][number], 'type'>;

export interface Status extends Verdict {
  readonly label: string;
  readonly tone: 'good' | 'bad' | 'neutral';
}

const NOT_FOUND =
  'Nothing is recorded under this name: no usage, plan, credits or recent rejection. Check its spelling.';

/** The customer's state, which never contradicts the `trouble` of the cluster. */
export function statusOf(customer: Customer, trouble: Trouble | null): Status {
  const status = statusInCopy(customer);
  if (trouble?.isStale) {
    const known = status.cause === null ? '' : ` The last state that it knows is “${status.label}”.`;
    const text = `${trouble.reason} Its copy of this customer may be stale.${known}`;
    return { cause: null, text, label: 'Unknown', tone: 'neutral' };
  }
  if (trouble === null || status.tone !== 'good') return status;
  const text = `${trouble.reason} The customer's plan is not in the way.`;
  return { cause: null, text, label: 'Calls may fail', tone: 'bad' };
}

function statusInCopy(customer: Customer): Status {
  const { plan, planUnknown, periods, rejection, time, isKnown } = customer;
  if (plan === null || !isKnown)
    return { cause: null, text: NOT_FOUND, label: 'No such customer', tone: 'neutral' };
  const verdict = planUnknown ? UNKNOWN_PLAN : verdictOf(plan, limitsOf(customer), periods, time, rejection);
  if (verdict.cause === null) return { ...verdict, label: 'Active', tone: 'good' };
  return plan.mode === 'shadow'
    ? { ...verdict, label: `${verdict.cause} (shadow)`, tone: 'neutral' }
    : { ...verdict, label: verdict.cause, tone: 'bad' };
}

export function badge({ label, tone }: Status): Child {
  return h('span', { class: `badge ${tone}` }, label);
}

export function limitsOf({ meters }: Customer): Meter[] {
  return meters.filter(({ inPlan }) => inPlan);
}

/** The allowance, or else the plan's longest limit. */
export function mainLimitOf(customer: Customer): Meter | undefined {
  const limits = limitsOf(customer);
  const longest = ['year', 'month', 'week', 'day'].map((unit) =>
    limits.find(({ policy }) => policy === unit),
  );
  return limits.find(({ policy }) => policy === customer.plan?.bill) ?? longest.find(Boolean) ?? limits[0];
}

/** Like "per month". */
export function periodOf(policy: string): string {
  return policy === 'total'
    ? 'in total'
    : policy === 'rate'
      ? 'in a burst'
      : `per ${policy.replace(/^1([smh])$/, (_, unit: 's' | 'm' | 'h') => ({ s: 'second', m: 'minute', h: 'hour' })[unit])}`;
}

/** The bar has only the usage that counts against the limit. What credits and overage paid for follows it. */
export function usageBar(limit: Meter, { plan, periods }: Customer): Child {
  const { policy, held, max } = limit;
  const { own, beyond } = splitUsage(limit, plan, periods);
  if (max === '0' && own === '0' && beyond !== '') return beyond;
  const plus = beyond === '' ? null : h('small', { class: 'beyond' }, `plus ${beyond}`);
  if (max === null || max === '0')
    return [
      wrappable(own),
      h('small', {}, ` ${max === null ? 'of unlimited' : 'used, none included'}`),
      plus,
    ];
  return [
    wrappable(own),
    h('small', {}, ' of ', wrappable(max), ` ${periodOf(policy)}`),
    h('progress', { value: Number(own) + Number(held), max: Number(max), 'aria-hidden': 'true' }),
    plus,
  ];
}

export function verdictBox({ customer, silentNodes }: CustomerReport, trouble: Trouble | null): Child {
  const status = statusOf(customer, trouble);
  return h(
    'div',
    { class: `verdict ${status.tone}` },
    h('h2', {}, status.label),
    h('p', {}, status.text),
    customer.isKnown ? h('p', { class: 'rejection' }, describeRejection(customer, silentNodes)) : null,
  );
}

function describeRejection({ rejection, time }: Customer, silentNodes: number): Child {
  const gap =
    silentNodes === 0
      ? ''
      : ` ${plural(silentNodes, 'node')} did not respond, so a rejection there would not be shown.`;
  if (rejection === null) return `No recent rejection was found.${gap}`;
  const { amount, limits, plan, bounds, node } = rejection;
  const by = limits.map((limit) =>
    limit === 'rate' ? 'the rate limit' : limit === 'total' ? 'the maximum' : `the limit ${periodOf(limit)}`,
  );
  const isBlocked = (bounds as PlanBounds | null)?.blocked === true;
  const other =
    bounds === null
      ? ''
      : plan === null
        ? ' because the customer had no plan'
        : isBlocked
          ? ' because the customer was blocked'
          : '';
  return [
    h('b', {}, 'Last rejected '),
    `${duration(Math.max(1, time - rejection.time))} ago (${instant(rejection.time, 'UTC')} UTC, on ${node}): `,
    `an amount of ${digits(amount)} `,
    by.length === 0 ? `was not admitted${other}` : `would have exceeded ${by.join(' and ')}`,
    `.${gap}`,
  ];
}

/** The subscription as it applies now, without its cycle and its revision, which stay when it is replaced. */
export function subscriptionOf({ plan, time }: Customer): Subscription {
  const {
    zone: _zone,
    anchor: _anchor,
    revision: _revision,
    ...stored
  }: Subscription = plan?.assignment ?? {};
  return stored.until !== undefined && Date.parse(stored.until) <= time ? (stored.then ?? {}) : stored;
}

/** What the subscription has in place of its plan's fields. */
export function termsOf(customer: Customer): PlanBounds {
  const { plan: _plan, until: _until, then: _then, ...terms } = subscriptionOf(customer);
  return terms;
}

export function scheduledChange(customer: Customer): string | null {
  const { until, then = null } = subscriptionOf(customer);
  return until === undefined
    ? null
    : `${instant(Date.parse(until), 'UTC')} UTC: ${listFields(then, 'the default plan')}`;
}

export function facts(rows: readonly (readonly [string, Child])[]): Child {
  return h(
    'dl',
    {},
    rows.map(([label, value]) => (value === null ? null : [h('dt', {}, label), h('dd', {}, value)])),
  );
}

export function planFacts(customer: Customer): Child {
  const { plan, credits, value } = customer;
  if (plan === null) return null;
  const { overage, rate }: PlanBounds = plan.bounds ?? {};
  const { anchor, zone }: Subscription = plan.assignment ?? {};
  const cycle = [anchor && `from ${anchor}`, zone && `in ${zone}`].filter(Boolean).join(', ');
  return facts([
    [
      'Plan',
      `${plan.plan ?? 'none'}, of the policy ${plan.policy}${plan.mode === 'enforce' ? '' : ` (${plan.mode} mode)`}`,
    ],
    ['Subscription terms', listFields(termsOf(customer), '') || null],
    ['Billing cycle', cycle || null],
    ['Rate', rate ?? null],
    ['Credits', plan.bill === null && credits === undefined ? null : `${digits(credits ?? '0')} left`],
    [
      'Overage',
      overage === undefined ? null : `${overage === 'unlimited' ? '' : 'up to '}${digits(overage)}`,
    ],
    ['Scheduled change', scheduledChange(customer)],
    ['Counter value', wrappable(value)],
  ]);
}

const PAYERS = { included: 'Included', credited: 'Credits', over: 'Overage' } as const;
type Payer = keyof typeof PAYERS;

/** One bar for each line of an invoice, latest first. Without lines, it shows the periods of the longest limit. */
export function historyChart(customer: Customer): Child {
  const unit = mainLimitOf(customer)?.policy;
  const lines = customer.periods.filter((one) => one.plan !== null || one.unit === unit).reverse();
  if (lines.length === 0) return null;
  const payers = Object.keys(PAYERS) as Payer[];
  // A refund can make a column negative.
  const sizesOf = (line: (typeof lines)[number]) => payers.map((payer) => Math.max(0, Number(line[payer])));
  const sum = (sizes: readonly number[]) => sizes.reduce((a, b) => a + b, 0);
  const longest = Math.max(1, ...lines.map((line) => sum(sizesOf(line))));
  const rows = lines.map((line, at) => {
    const sizes = sizesOf(line).map((size) => (100 * size) / longest);
    const label = payers.map((payer) => `${PAYERS[payer]}: ${digits(line[payer])}`).join(', ');
    const bars = payers.map((payer, index) =>
      h('rect', {
        class: payer,
        x: `${sum(sizes.slice(0, index))}%`,
        width: `${sizes[index]}%`,
        height: '100%',
      }),
    );
    const start = instant(Date.parse(line.start), line.zone).slice(0, 'YYYY-MM-DD'.length);
    return h(
      'tr',
      {},
      h(
        'th',
        { scope: 'row' },
        lines[at - 1]?.start === line.start ? null : [start, line.open ? h('small', {}, ' so far') : null],
      ),
      h('td', {}, line.plan ?? '–'),
      h('td', { class: 'bar' }, h('svg', { role: 'img', 'aria-label': label }, h('title', {}, label), bars)),
      h('td', { class: 'number' }, wrappable(line.used)),
    );
  });
  const key = (payer: Payer) =>
    h(
      'small',
      {},
      h('svg', { 'aria-hidden': 'true' }, h('rect', { class: payer, width: '100%', height: '100%' })),
      PAYERS[payer],
    );
  const headings = ['Period from', 'Plan', payers.map(key), 'Used'];
  return h(
    'table',
    { class: 'history' },
    h(
      'thead',
      {},
      h(
        'tr',
        {},
        headings.map((text, at) =>
          h('th', { scope: 'col', class: [null, null, 'bar', 'number'][at] ?? null }, text),
        ),
      ),
    ),
    h('tbody', {}, rows),
  );
}

export function historyTable({ periods }: Customer): Child {
  const rows = pastPeriodRows(periods);
  if (rows.length === 0) return null;
  const scroller = { class: 'scroller', tabindex: 0, role: 'group', 'aria-label': 'Past periods' };
  return h(
    'details',
    {},
    h('summary', {}, 'All past periods'),
    h('div', scroller, textTable(PERIOD_HEADINGS, rows)),
  );
}

/** The page of one counter. Under a policy, it is a customer's page, with the verdict first and the actions next. */
import type { Details } from '../src/protocols/http/routes/activity.ts';
import type { Customer, CustomerReport } from '../src/protocols/http/routes/customers.ts';
import {
  ACTIVITY_HEADINGS,
  activityRow,
  type Change,
  GRANT_HEADINGS,
  type Grant,
  grantRow,
  OVERRIDE_HEADINGS,
  overrideRow,
} from './account.ts';
import { ActionDialog } from './action-dialog.ts';
import { ACTIONS, type Action, endOverride, revokeGrant } from './actions.ts';
import { tile } from './charts.ts';
import {
  historyChart,
  historyTable,
  limitsOf,
  type Meter,
  planFacts,
  statusOf,
  verdictBox,
} from './customer.ts';
import { type Child, h, render, STALE_MARK, textTable, wrappable } from './dom.ts';
import { count, duration, escapeName, plural } from './format.ts';
import { type FromNodes, MAX_RANGE_MS } from './model.ts';
import { instant, LIMIT_HEADINGS, limitRow } from './plan.ts';
import { plot } from './plot.ts';
import { customerPath, type Loaded, load } from './request.ts';
import { type Trouble, troubleOfFigures } from './trouble.ts';

/** The response of `GET /counter/NAME/quota`. */
interface Quota {
  readonly remaining: string | null;
  readonly limits: readonly Meter[];
}

/** A counter's meters, and the peer that reported them, or null if the serving node did. */
interface Windows {
  readonly meters: readonly Meter[];
  readonly peer: string | null;
}

/** The response of `GET /counter/NAME/holds`. */
interface Holds {
  readonly value: string;
  readonly available: string;
  readonly holds: readonly {
    readonly id: string | null;
    readonly amount: string;
    readonly expiresAt: string;
  }[];
  readonly next: string | null;
}

const NO_MAJORITY = 'this needs a node that is ready and has a majority';
const SHOWN_HOLDS = 20;
const ROUTE = '#/counter/';
const CHANGES_PER_PAGE = 20;
const MAX_SHOWN_CHANGES = 1_000;
/** A list is a linearizable read, and may have to scan many holds that have ended. */
const LIST_INTERVAL_MS = 5_000;

export const hrefOf = (name: string) => `${ROUTE}${encodeURIComponent(name)}`;

export function linkToCounter(name: string): Child {
  return h('a', { href: hrefOf(name) }, escapeName(name));
}

/** The counter that a URL's fragment refers to, or null if it is that of a view. */
export function counterIn(hash: string): string | null {
  try {
    return hash.startsWith(ROUTE) ? decodeURIComponent(hash.slice(ROUTE.length)) || null : null;
  } catch {
    return null;
  }
}

export class CounterPage {
  /** Each page has its own element, so a late response can't draw over the page of another counter. */
  readonly element = document.createElement('div');
  readonly #name: string;
  readonly #path: string;
  #report: Loaded<CustomerReport> | null = null;
  #windows: Windows = { meters: [], peer: null };
  #troubleNow: Trouble | null;
  #troubleWhenLoaded: Trouble | null = null;
  #dialog: ActionDialog | null = null;
  #points: { readonly at: number; readonly value: number }[] = [];
  /** The query of the quota that the user asked for. */
  #limits = '';
  #quota: Loaded<Quota> | null = null;
  #holds: Loaded<Holds> | null = null;
  #holdsLoadedAt = -Infinity;
  #grants: Loaded<{ readonly grants: readonly Grant[]; readonly next: string | null }> | null = null;
  #activity: Loaded<{ readonly activity: readonly Change[]; readonly next: string | null }> | null = null;
  #shownChanges = CHANGES_PER_PAGE;
  #accountLoadedAt = -Infinity;
  /** The outcome of the last action, as shown to the user. */
  #outcome = '';
  #requestId = 0;

  constructor(name: string, trouble: Trouble | null) {
    this.#troubleNow = trouble;
    this.#name = name;
    this.#path = `/counter/${encodeURIComponent(name)}`;
    this.#show();
  }

  setTrouble(trouble: Trouble | null): void {
    this.#troubleNow = trouble;
    this.#dialog?.setTrouble(trouble);
    this.#show();
  }

  get #trouble(): Trouble | null {
    return troubleOfFigures(this.#troubleNow, this.#troubleWhenLoaded);
  }

  get #isStale(): boolean {
    return this.#trouble?.isStale === true;
  }

  async refresh(): Promise<void> {
    if (this.#name === '.' || this.#name === '..') {
      this.#report = { body: null, failure: 'a browser cannot put this name in a URL' };
      this.#show();
      return;
    }
    this.#requestId += 1;
    const [requestId, trouble] = [this.#requestId, this.#troubleNow];
    const path = customerPath(this.#name);
    const [report, quota] = await Promise.all([load<CustomerReport>(path), this.#loadQuota()]);
    const details = report.body?.customer ?? null;
    const windows = await this.#loadWindows(details);
    if (requestId !== this.#requestId) return;
    [this.#report, this.#windows, this.#quota] = [report, windows, quota];
    this.#troubleWhenLoaded = trouble;
    this.#dialog?.refresh();
    if (details?.holds.count) void this.#refreshHolds();
    if (report.body?.customer.plan) void this.#refreshAccount(report.body);
    const point = { at: performance.now(), value: Number(details?.value) };
    if (Number.isFinite(point.value) && !this.#isStale)
      this.#points = [...this.#points.filter(({ at }) => point.at - at <= MAX_RANGE_MS), point];
    this.#show();
  }

  /** Only the nodes that receive a counter's writes know the sizes of the limits that come with them. */
  async #loadWindows(details: Details | null): Promise<Windows> {
    const own = { meters: outsidePlan(details), peer: null };
    if (details === null || hasMaximum(own) || (details.plan !== null && details.plan.mode !== 'shadow'))
      return own;
    const path = `/dashboard/details/${encodeURIComponent(this.#name)}`;
    const { body } = await load<FromNodes<Details>['others']>(path);
    const others = Object.entries(body ?? {}).map(([peer, one]) => ({ meters: outsidePlan(one), peer }));
    return others.find(hasMaximum) ?? own;
  }

  async #loadQuota(): Promise<Loaded<Quota> | null> {
    if (this.#limits === '') return null;
    // It is a linearizable read, which would only time out.
    if (this.#troubleNow?.isStale) return { body: null, failure: NO_MAJORITY };
    return load(`${this.#path}/quota?${this.#limits}`);
  }

  async #refreshHolds(): Promise<void> {
    if (this.#isStale || performance.now() - this.#holdsLoadedAt < LIST_INTERVAL_MS) return;
    this.#holdsLoadedAt = performance.now();
    this.#holds = await load(`${this.#path}/holds?limit=${SHOWN_HOLDS}`);
    this.#show();
  }

  async #refreshAccount({ mayAssign }: CustomerReport): Promise<void> {
    if (this.#isStale || performance.now() - this.#accountLoadedAt < LIST_INTERVAL_MS) return;
    const loadedAt = performance.now();
    this.#accountLoadedAt = loadedAt;
    const [grants, activity] = await Promise.all([
      load<never>(`${this.#path}/credits`),
      mayAssign ? load<never>(`${this.#path}/activity?limit=${this.#shownChanges}`) : null,
    ]);
    if (loadedAt !== this.#accountLoadedAt) return;
    [this.#grants, this.#activity] = [grants, activity];
    this.#show();
  }

  #show(): void {
    const { body: report = null, failure = null } = this.#report ?? {};
    const status = failure === null ? 'Loading…' : `Could not load the details: ${failure}.`;
    render(
      this.element,
      h('h1', { tabindex: -1 }, escapeName(this.#name)),
      report === null ? h('p', { class: 'empty' }, status) : this.#sections(report),
    );
  }

  #sections(report: CustomerReport): Child {
    const { customer } = report;
    const { plan, holds } = customer;
    const chart = {
      label: 'The value',
      caption: () => this.#tiles(customer),
      points: this.#points,
      lines: { counted: ({ value }: { readonly value: number }) => value },
      scale: (value: number) => (Math.abs(value) < 1e9 ? count(value) : value.toExponential(1)),
      resolution: 1,
    };
    const limits = limitsOf(customer);
    const section = (label: string, content: Child) => sectionOf(label, content, this.#isStale);
    const history = [historyChart(customer), historyTable(customer)];
    return [
      plan === null
        ? plot(chart, () => this.#show())
        : h('section', { 'aria-label': 'Verdict' }, verdictBox(report, this.#trouble), this.#actions(report)),
      section('Limits', limits.length === 0 || !customer.isKnown ? null : metersTable(limits, customer)),
      section('Plan and credits', customer.isKnown ? planFacts(customer) : null),
      section(
        'Under other policies',
        report.related.length === 0
          ? null
          : h(
              'ul',
              {},
              report.related.map((one) => h('li', {}, linkToCounter(one))),
            ),
      ),
      section('Overrides', this.#overridesTable(report)),
      section('Grants', plan === null ? null : this.#grantsTable(report)),
      section('Activity', plan === null || !report.mayAssign ? null : this.#activityTable()),
      section(
        plan === null ? 'Windows and limits' : 'Windows outside the plan',
        this.#windowsTable(customer),
      ),
      section('Live holds', holds.count > 0 ? this.#holdsTable() : null),
      section('Usage history', history.some((part) => part !== null) ? history : null),
      // A policy would replace the limit that the user enters.
      section('Remaining quota', plan && plan.mode !== 'shadow' ? null : this.#quotaForm()),
    ];
  }

  #actions(report: CustomerReport): Child {
    if (!report.mayAssign) return null;
    const status = statusOf(report.customer, this.#trouble);
    const button = (action: Action) =>
      this.#button(
        action,
        report,
        { class: action.isRemedy?.(status, report.customer) ? 'main' : null },
        action.label,
      );
    const available = ACTIONS.filter((action) => action.isAvailable(report.customer));
    return h(
      'div',
      { class: 'buttons', role: 'group', 'aria-label': 'Actions' },
      available.map(button),
      h('output', {}, this.#outcome),
    );
  }

  #button(
    action: Action,
    report: CustomerReport,
    attributes: Record<string, string | null>,
    text: string,
  ): Child {
    const onclick = (event: MouseEvent) => {
      // The second click of a double click on Confirm may land here.
      if (event.detail > 1) return;
      this.#dialog = new ActionDialog(action, report, this.#trouble, (outcome) => {
        this.#dialog = null;
        this.#finish(outcome);
      });
    };
    return report.mayAssign
      ? h('button', { type: 'button', ...attributes, disabled: this.#isStale, onclick }, text)
      : null;
  }

  #finish(outcome: string): void {
    [this.#outcome, this.#accountLoadedAt] = [outcome, -Infinity];
    void this.refresh();
  }

  #overridesTable(report: CustomerReport): Child {
    const rows = (report.customer.plan?.overrides ?? []).map((one) => [
      ...overrideRow(one),
      this.#button(endOverride(one), report, { 'aria-label': `End ${one.id}` }, 'End'),
    ]);
    return rows.length === 0
      ? null
      : scroller('Overrides', 'prose', textTable([...OVERRIDE_HEADINGS, ''], rows));
  }

  #grantsTable(report: CustomerReport): Child {
    const { body = null, failure = null } = this.#grants ?? {};
    const isBilled = report.customer.plan?.bill !== null;
    if (body === null) return isBilled ? this.#placeholder('grants', failure) : null;
    if (body.grants.length === 0)
      return isBilled
        ? h('p', { class: 'empty' }, 'No grants. Those that expired over 35 days ago are not listed.')
        : null;
    const rows = body.grants.map((one) => [
      ...grantRow(one),
      one.id === null || one.left === '0'
        ? null
        : this.#button(revokeGrant(one), report, { 'aria-label': `Revoke ${one.id}` }, 'Revoke'),
    ]);
    return [
      scroller('Grants', 'grants', textTable([...GRANT_HEADINGS, ''], rows)),
      body.next
        ? h('small', {}, 'Only some grants are shown. To list them all, run quorate credits show.')
        : null,
    ];
  }

  #activityTable(): Child {
    const { body = null, failure = null } = this.#activity ?? {};
    if (body === null) return this.#placeholder('activity', failure);
    if (body.activity.length === 0) return h('p', { class: 'empty' }, 'No changes in the last 400 days.');
    const onclick = () => {
      this.#shownChanges = Math.min(MAX_SHOWN_CHANGES, 5 * this.#shownChanges);
      this.#finish(this.#outcome);
    };
    const more =
      this.#shownChanges < MAX_SHOWN_CHANGES
        ? h('button', { type: 'button', onclick }, 'Show older changes')
        : h('small', {}, 'To list older changes, run quorate activity.');
    return [
      scroller('Activity', 'prose', textTable(ACTIVITY_HEADINGS, body.activity.map(activityRow))),
      body.next ? more : null,
    ];
  }

  #placeholder(what: string, failure: string | null): Child {
    const reason = this.#isStale ? NO_MAJORITY : failure;
    return h(
      'p',
      { class: 'empty' },
      reason === null ? 'Loading…' : `Could not list the ${what}: ${reason}.`,
    );
  }

  #windowsTable({ plan }: Customer): Child {
    const { meters, peer } = this.#windows;
    if (meters.length === 0)
      return plan === null ? h('p', { class: 'empty' }, 'No window or limit is active.') : null;
    return [
      metersTable(meters),
      h(
        'small',
        {},
        `Callers pass these limits with each request. The maximums shown are from the latest request that ${peer ?? 'this node'} received.`,
      ),
    ];
  }

  #tiles({ value, exists, held, holds, ttlMs }: Details): Child {
    const note = this.#isStale ? "this node's copy, may be stale" : exists ? '' : 'does not exist';
    return [
      tile('Value', null, [wrappable(value), ''], note, this.#isStale),
      tile(
        'Held',
        null,
        [wrappable(held), ''],
        this.#isStale ? 'may be stale' : `by ${plural(holds.count, 'hold')}`,
        this.#isStale,
      ),
      tile(
        'TTL',
        null,
        [ttlMs === null ? 'None' : duration(ttlMs), ''],
        this.#isStale ? 'may be stale' : '',
        this.#isStale,
      ),
    ];
  }

  #holdsTable(): Child {
    const { body = null, failure = null } = this.#holds ?? {};
    if (body === null || this.#isStale) return this.#placeholder('holds', failure);
    const rows = body.holds.map(({ id, amount, expiresAt }) => [
      id === null ? '–' : h('span', { class: 'hold-id' }, escapeName(id)),
      wrappable(amount),
      `${instant(Date.parse(expiresAt), 'UTC')} UTC`,
    ]);
    return [
      body.available === body.value ? null : h('p', {}, h('b', {}, wrappable(body.available)), ' available'),
      textTable(['ID', 'Amount', 'Expires'], rows),
      body.next ? h('small', {}, 'This is the first page. To list all holds, run quorate hold ls.') : null,
    ];
  }

  #quotaForm(): Child {
    const submit = (event: SubmitEvent) => {
      const text = `${formOf(event).get('limit')}`.trim();
      this.#limits = `${new URLSearchParams(text === '' || text.includes('=') ? text : { limit: text })}`;
      void this.refresh();
    };
    const { body = null, failure = null } = this.#quota ?? {};
    return [
      h(
        'p',
        { class: 'hint' },
        'To check the counter against any limit, enter one, such as 100/60s, 1000/month or max=500.',
      ),
      h(
        'form',
        { onsubmit: submit },
        h('input', { name: 'limit', placeholder: '100/60s', spellcheck: 'false', 'aria-label': 'Limit' }),
        h('button', { type: 'submit' }, 'Check'),
        // The figure changes every second, which is too often to announce.
        h(
          'output',
          { 'aria-live': body === null ? 'polite' : 'off' },
          body === null
            ? failure && `Could not check: ${failure}.`
            : [h('b', {}, wrappable(body.remaining ?? 'unlimited')), ' remaining'],
        ),
      ),
      body === null || body.limits.length === 0 ? null : metersTable(body.limits),
    ];
  }
}

function hasMaximum({ meters }: Windows): boolean {
  return meters.some(({ max, unlimited }) => max !== null || unlimited);
}

function formOf(event: SubmitEvent): FormData {
  event.preventDefault();
  return new FormData(event.currentTarget as HTMLFormElement);
}

/** Pass the `customer` if the meters are the limits of its plan. */
function metersTable(meters: readonly Meter[], customer?: Customer): Child {
  const cells = (meter: Meter) => {
    const limit = meter.unlimited ? { ...meter, max: 'unlimited', remaining: 'unlimited' } : meter;
    return limitRow(limit, customer?.plan ?? null, customer?.periods ?? []).map(amountWithNote);
  };
  return textTable(LIMIT_HEADINGS, meters.map(cells));
}

/** Puts the parenthesis of a cell like "6,500 (5,500 from credits)" in small print. */
function amountWithNote(cell: string): Child {
  const [amount = '', note] = cell.split(/(?= \()/);
  return [wrappable(amount), note === undefined ? null : h('small', { class: 'beyond' }, note)];
}

function scroller(label: string, kind: string, table: Child): Child {
  return h(
    'div',
    {
      class: `scroller ${kind}`,
      tabindex: 0,
      role: 'group',
      'aria-label': `Table of ${label.toLowerCase()}`,
    },
    table,
  );
}

/** An empty section keeps its place, so that the forms after it keep their focus and their text. */
function sectionOf(label: string, content: Child, isStale: boolean): Child {
  return h(
    'section',
    { 'aria-label': label, hidden: content === null },
    content && [h('h2', {}, label, isStale ? STALE_MARK : null), content],
  );
}

function outsidePlan(details: Details | null): Meter[] {
  return details?.meters.filter(({ inPlan }) => !inPlan) ?? [];
}

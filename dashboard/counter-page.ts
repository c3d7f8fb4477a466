/** The page of one counter: its value, plan, past periods, TTL, holds, windows and remaining quota, and a form to increment it. */
import type { Details } from '../src/http/routes/activity.ts';
import { tile } from './charts.ts';
import { type Child, h, render, textTable } from './dom.ts';
import { count, digits, duration, escapeName, plural } from './format.ts';
import { type FromNodes, MAX_RANGE_MS } from './model.ts';
import { factsOf, LIMIT_HEADINGS, PERIOD_HEADINGS, pastPeriodRows, UNKNOWN_PLAN, verdictOf } from './plan.ts';
import { plot } from './plot.ts';
import { type Loaded, load, urlOf } from './request.ts';

type Meter = Omit<Details['meters'][number], 'type'>;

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

const SHOWN_HOLDS = 20;
const ROUTE = '#/counter/';
const TOKEN_FIELD = {
  name: 'token',
  type: 'password',
  pattern: '[ -~]*',
  placeholder: 'Token',
  'aria-label': 'Token',
};

export function linkToCounter(name: string, text = escapeName(name)): Child {
  return h('a', { href: `${ROUTE}${encodeURIComponent(name)}` }, text);
}

/** The counter that a URL's fragment refers to, or null if it is the overview's. */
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
  #details: Loaded<Details> | null = null;
  #windows: Windows = { meters: [], peer: null };
  #isStale = false;
  #points: { readonly at: number; readonly value: number }[] = [];
  /** The query of the quota that the user asked for. */
  #limits = '';
  #quota: Loaded<Quota> | null = null;
  #holds: Loaded<Holds> | null = null;
  /** The outcome of the last increment, as shown to the user. */
  #outcome = '';
  /** The browser's saved login is read-only, so the form prompts for a token once the node requires one. */
  #needsToken = false;
  #requestId = 0;

  constructor(name: string) {
    this.#name = name;
    this.#path = `/counter/${encodeURIComponent(name)}`;
    this.#show();
  }

  /** The details are a local read, which succeeds even on a node that is missing writes. */
  setStale(isStale: boolean): void {
    this.#isStale = isStale;
  }

  async refresh(): Promise<void> {
    if (this.#name === '.' || this.#name === '..') {
      this.#details = { body: null, failure: 'a browser cannot put this name in a URL' };
      this.#show();
      return;
    }
    this.#requestId += 1;
    const requestId = this.#requestId;
    const [details, quota] = await Promise.all([load<Details>(`${this.#path}/details`), this.#loadQuota()]);
    const windows = await this.#loadWindows(details.body);
    if (requestId !== this.#requestId) return;
    [this.#details, this.#windows, this.#quota] = [details, windows, quota];
    const point = { at: performance.now(), value: Number(details.body?.value) };
    if (Number.isFinite(point.value))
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
    if (this.#isStale) return { body: null, failure: 'this needs a node that is ready and has a majority' };
    return load(`${this.#path}/quota?${this.#limits}`);
  }

  #show(): void {
    const { body = null, failure = null } = this.#details ?? {};
    const chart = {
      label: 'The value',
      caption: () => this.#tiles(),
      points: this.#points,
      lines: { counted: ({ value }: { readonly value: number }) => value },
      scale: (value: number) => (Math.abs(value) < 1e9 ? count(value) : value.toExponential(1)),
      resolution: 1,
    };
    const { meters, peer } = this.#windows;
    const plan = body?.plan;
    const title = plan ? 'Windows outside the plan' : 'Windows and limits';
    const windows =
      body === null
        ? h(
            'p',
            { class: 'empty' },
            failure === null ? 'Loading…' : `Could not load the details: ${failure}.`,
          )
        : meters.length === 0
          ? h('p', { class: 'empty' }, 'No window or limit is active.')
          : [
              metersTable(meters),
              h('small', {}, `Each maximum is from the latest request that ${peer ?? 'this node'} received.`),
            ];
    render(
      this.element,
      h(
        'header',
        {},
        h('a', { href: '#/' }, '← Overview'),
        h('h2', { tabindex: -1 }, escapeName(this.#name)),
      ),
      plot(chart, () => this.#show()),
      section('Plan', body && planSection(body)),
      section('Windows', plan && meters.length === 0 ? null : [h('h3', {}, title), windows]),
      section('Holds', body?.holds.count ? this.#holdsSection() : null),
      section('Usage history', body && historySection(body)),
      // A policy would replace the limit that the user enters.
      section('Remaining quota', plan && plan.mode !== 'shadow' ? null : this.#quotaSection()),
      this.#addSection(),
    );
  }

  #tiles(): Child {
    const details = this.#details?.body ?? null;
    const isStale = details !== null && this.#isStale;
    const note = isStale
      ? "this node's copy, may be stale"
      : details?.exists === false
        ? 'does not exist'
        : '';
    const ttl = details === null ? '–' : details.ttlMs === null ? 'None' : duration(details.ttlMs);
    const holds = details === null ? '' : `by ${plural(details.holds.count, 'hold')}`;
    return [
      tile('Value', null, [wrappable(details?.value ?? null), ''], note, isStale),
      tile('Held', null, [wrappable(details?.held ?? null), ''], holds, false),
      tile('TTL', null, [ttl, ''], '', false),
    ];
  }

  /** A list may have to scan many ended holds, so it is loaded only on request. */
  #holdsSection(): Child {
    const submit = async (event: SubmitEvent) => {
      event.preventDefault();
      this.#holds = await load(`${this.#path}/holds?limit=${SHOWN_HOLDS}`);
      this.#show();
    };
    const { body = null, failure = null } = this.#holds ?? {};
    const rows = body?.holds.map(({ id, amount, expiresAt }) => [
      id === null ? '–' : h('span', { class: 'hold-id' }, escapeName(id)),
      wrappable(amount),
      new Date(expiresAt).toLocaleString(),
    ]);
    const stock =
      body && body.available !== body.value ? [h('b', {}, wrappable(body.available)), ' available'] : null;
    return [
      h('h3', {}, 'Holds'),
      h(
        'form',
        { onsubmit: submit },
        h('button', { type: 'submit' }, body === null ? 'List holds' : 'Refresh'),
        h('output', {}, failure === null ? stock : `Could not list the holds: ${failure}.`),
      ),
      rows?.length ? textTable(['ID', 'Amount', 'Expires'], rows) : null,
      body?.next ? h('small', {}, 'This is the first page. To list all holds, run quorate hold ls.') : null,
    ];
  }

  #quotaSection(): Child {
    const submit = (event: SubmitEvent) => {
      const text = `${formOf(event).get('limit')}`.trim();
      this.#limits = `${new URLSearchParams(text === '' || text.includes('=') ? text : { limit: text })}`;
      void this.refresh();
    };
    const { body = null, failure = null } = this.#quota ?? {};
    return [
      h('h3', {}, 'Remaining quota'),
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

  #addSection(): Child {
    const submit = (event: SubmitEvent) => {
      const form = formOf(event);
      void this.#add(`${form.get('amount')}`, `${form.get('token') ?? ''}`);
    };
    return h(
      'section',
      {},
      h('h3', {}, 'Increment'),
      h(
        'form',
        { onsubmit: submit },
        h('input', { name: 'amount', value: '1', inputmode: 'numeric', 'aria-label': 'Amount' }),
        h('button', { type: 'submit', class: 'main' }, 'Add'),
        this.#needsToken ? h('input', TOKEN_FIELD) : null,
        h('output', {}, this.#outcome),
      ),
    );
  }

  async #add(amount: string, token: string): Promise<void> {
    try {
      const response = await fetch(urlOf(this.#path), {
        method: 'POST',
        body: amount,
        credentials: token === '' ? 'same-origin' : 'omit',
        // The custom header proves to the node that this is a same-origin request, even if a proxy rewrites Host.
        headers: { 'Quorate-Dashboard': '1', ...(token === '' ? {} : { Authorization: `Bearer ${token}` }) },
      });
      this.#outcome = describeOutcome(
        response.headers.get('Counter-Outcome'),
        (await response.text()).trim(),
      );
      if (response.status === 401 || (response.status === 403 && token === '')) {
        this.#needsToken = true;
        this.#outcome = 'Not applied: enter a token with write permission.';
      }
    } catch {
      this.#outcome = 'No response. The increment may or may not have been applied.';
    }
    this.#show();
    await this.refresh();
  }
}

function hasMaximum({ meters }: Windows): boolean {
  return meters.some(({ max, unlimited }) => max !== null || unlimited);
}

function formOf(event: SubmitEvent): FormData {
  event.preventDefault();
  return new FormData(event.currentTarget as HTMLFormElement);
}

function metersTable(meters: readonly Meter[]): Child {
  const cells = ({ policy, used, held, max, remaining, resetsInMs, unlimited }: Meter) => [
    policy,
    ...[used, held].map(wrappable),
    ...[max, remaining].map((amount) => (unlimited ? 'unlimited' : wrappable(amount))),
    resetsInMs === null ? '–' : duration(resetsInMs),
  ];
  return textTable(LIMIT_HEADINGS, meters.map(cells));
}

function planSection({ plan, planUnknown, meters, periods, credits }: Details): Child {
  if (plan === null) return null;
  const limits = meters.filter(({ inPlan }) => inPlan);
  const facts = factsOf(plan, Date.now());
  if (credits !== undefined) facts.push(['Credits left', digits(credits)]);
  const { isExhausted, text } = planUnknown ? UNKNOWN_PLAN : verdictOf(plan, limits, periods);
  return [
    h('h3', {}, 'Plan'),
    h('p', { class: isExhausted ? 'bad' : null }, text),
    h(
      'dl',
      {},
      facts.map(([label, value]) => [h('dt', {}, label), h('dd', {}, value)]),
    ),
    limits.length === 0 ? null : metersTable(limits),
  ];
}

function historySection({ periods }: Details): Child {
  const rows = pastPeriodRows(periods);
  return rows.length === 0 ? null : [h('h3', {}, 'Usage history'), textTable(PERIOD_HEADINGS, rows)];
}

/** An empty section keeps its place, so that the forms after it keep their focus and their text. */
function section(label: string, content: Child): Child {
  return h('section', { 'aria-label': label, hidden: content === null }, content);
}

function outsidePlan(details: Details | null): Meter[] {
  return details?.meters.filter(({ inPlan }) => !inPlan) ?? [];
}

/** Formats a value so that it can wrap after any thousands separator. */
export function wrappable(value: string | null): Child {
  return value === null
    ? '–'
    : digits(value)
        .split(/(?<=,)/)
        .map((group) => [group, h('wbr')]);
}

function describeOutcome(outcome: string | null, text: string): string {
  if (outcome === 'counted') return `New value: ${digits(text)}.`;
  if (outcome === 'recorded') return 'Stored on this node. It will be applied when a majority is reachable.';
  return `${outcome === 'unknown' ? 'Outcome unknown' : 'Not applied'}: ${text}.`;
}

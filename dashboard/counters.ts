/** The lower half of the page: each counter's value on each node, and a panel to watch and increment one counter. */
import { type Child, h, render } from './dom.ts';
import { digits } from './format.ts';
import type { NodeView } from './model.ts';
import { plot } from './plot.ts';

interface Page {
  readonly counters: readonly { readonly name: string; readonly value: string }[];
  readonly next: string | null;
}

interface Pages {
  readonly own: Page;
  readonly others: Readonly<Record<string, Page | null>>;
}

interface Row {
  readonly name: string;
  /** One value per node, or null if that node doesn't have the counter. */
  readonly values: readonly (string | null)[];
}

interface Watched {
  readonly name: string;
  source: EventSource;
  value: string | null;
  points: { readonly at: number; readonly value: number }[];
  /** The outcome of the last increment, as shown to the user. */
  outcome: string;
}

const PAGE_SIZE = 20;
const REFRESH_MS = 1_000;
/** The number of points kept for the watched counter's graph. */
const MAX_POINTS = 1_200;
/** In larger clusters, the table shows only the serving node's values. */
const MAX_COLUMNS = 5;
const TOKEN_FIELD = {
  name: 'token',
  type: 'password',
  pattern: '[ -~]*',
  placeholder: 'Token',
  'aria-label': 'Token',
};

export class CounterList {
  readonly #container: Element;
  #nodes: readonly NodeView[] = [];
  #prefix = '';
  #after = '';
  #pages: Pages | null = null;
  #failure: string | null = null;
  #watched: Watched | null = null;
  #requestId = 0;
  /** The browser's saved login is read-only, so the form prompts for a token once the node requires one. */
  #needsToken = false;

  constructor(container: Element) {
    this.#container = container;
    setInterval(() => document.hidden || this.#nodes.length === 0 || void this.#refresh(), REFRESH_MS);
  }

  /** Updates the table's columns. Nothing is fetched until the cluster has nodes. */
  setNodes(nodes: readonly NodeView[]): void {
    const isFirst = this.#nodes.length === 0 && nodes.length > 0;
    this.#nodes = nodes;
    if (isFirst) void this.#refresh();
  }

  async #refresh(): Promise<void> {
    this.#requestId += 1;
    const requestId = this.#requestId;
    const query = new URLSearchParams({ prefix: this.#prefix, after: this.#after, limit: `${PAGE_SIZE}` });
    try {
      const response = await fetch(`/dashboard/counters?${query}`, {
        headers: { Accept: 'application/json' },
      });
      const body = await response.json();
      if (requestId !== this.#requestId) return;
      if (response.ok) this.#pages = body;
      this.#failure = response.ok ? null : body.detail;
    } catch {
      this.#failure = 'the node is not responding';
    }
    this.#show();
  }

  #search(prefix: string, after = ''): void {
    this.#prefix = prefix;
    this.#after = after;
    void this.#refresh();
  }

  #show(): void {
    const pages = this.#pages;
    const rows = pages === null ? [] : this.#rows(pages);
    const search = (event: InputEvent) => this.#search((event.currentTarget as HTMLInputElement).value);
    render(
      this.#container,
      h(
        'header',
        {},
        h('h2', {}, 'Counters'),
        h('input', {
          type: 'search',
          placeholder: 'Filter by prefix…',
          'aria-label': 'Filter counters by prefix',
          autocomplete: 'off',
          spellcheck: 'false',
          oninput: search,
        }),
      ),
      this.#panel(),
      this.#failure === null ? null : h('p', { class: 'bad' }, `Could not load counters: ${this.#failure}.`),
      rows.length > 0 ? this.#table(rows) : pages === null ? null : this.#emptyState(),
      this.#pager(rows),
    );
  }

  #emptyState(): Child {
    const name = this.#prefix;
    if (name === '')
      return h(
        'p',
        { class: 'empty' },
        'There are no counters yet. To create one, type its name in the search field.',
      );
    return h(
      'p',
      { class: 'empty' },
      `No counters start with “${name}”. `,
      h('button', { type: 'button', onclick: () => this.#watch(name) }, 'Create it'),
    );
  }

  /** Merges the nodes' pages, and returns the first PAGE_SIZE names with each node's value. */
  #rows({ own, others }: Pages): Row[] {
    const pages = this.#nodes.map(({ address, isOwn }) => (isOwn ? own : (others[address] ?? null)));
    const names = new Set([own, ...pages].flatMap((page) => page?.counters.map(({ name }) => name) ?? []));
    return [...names]
      .sort(byBytes)
      .slice(0, PAGE_SIZE)
      .map((name) => ({
        name,
        values: pages.map((page) => page?.counters.find((one) => one.name === name)?.value ?? null),
      }));
  }

  #table(rows: readonly Row[]): Child {
    const columns = this.#nodes.filter(({ isOwn }) => isOwn || this.#nodes.length <= MAX_COLUMNS);
    const headings = columns.map(({ number, isOwn }) =>
      h('th', { class: isOwn ? 'number' : 'number wide', scope: 'col' }, `Node ${number}`),
    );
    return h(
      'table',
      { class: 'counters' },
      h('thead', {}, h('tr', {}, h('th', { class: 'name', scope: 'col' }, 'Name'), headings)),
      h(
        'tbody',
        {},
        rows.map(({ name, values }) => {
          const commonValue = mostCommon(values);
          return h(
            'tr',
            { 'aria-current': this.#watched?.name === name ? 'true' : null },
            h(
              'th',
              { class: 'name', scope: 'row' },
              h('button', { type: 'button', onclick: () => this.#watch(name) }, name),
            ),
            columns.map(({ number, isOwn }) => {
              const value = values[number - 1] ?? null;
              const kind = `number${isOwn ? '' : ' wide'}${value === commonValue ? '' : ' differs'}`;
              return h('td', { class: kind }, wrappable(value));
            }),
          );
        }),
      ),
    );
  }

  #pager(rows: readonly Row[]): Child {
    const last = rows.at(-1)?.name;
    const hasMore = this.#pages !== null && this.#pages.own.next !== null && last !== undefined;
    if (this.#after === '' && !hasMore) return null;
    const first = () => this.#search(this.#prefix);
    const next = () => this.#search(this.#prefix, last);
    return h(
      'nav',
      {},
      h('button', { type: 'button', disabled: this.#after === '', onclick: first }, 'First'),
      h('button', { type: 'button', disabled: !hasMore, onclick: next }, 'Next'),
    );
  }

  #watch(name: string): void {
    this.#watched?.source.close();
    const watched: Watched = { name, source: this.#subscribe(name), value: null, points: [], outcome: '' };
    this.#watched = watched;
    this.#show();
    this.#container.querySelector('.watched')?.scrollIntoView({ block: 'nearest' });
  }

  #subscribe(name: string): EventSource {
    const source = new EventSource(`/counter/${encodeURIComponent(name)}`);
    const show = (value: string | null) => {
      if (this.#watched?.source !== source) return;
      this.#watched.value = value;
      this.#addPoint(this.#watched);
      this.#show();
    };
    source.onmessage = ({ data }: MessageEvent<string>) => show(data);
    source.onerror = () => {
      show(null);
      // A browser never reconnects after an error status, such as the 503 of a node that has no cluster yet.
      source.close();
      setTimeout(() => {
        if (this.#watched?.source === source) this.#watched.source = this.#subscribe(name);
      }, REFRESH_MS);
    };
    return source;
  }

  #addPoint(watched: Watched): void {
    if (watched.value === null) return;
    watched.points = [...watched.points, { at: performance.now(), value: Number(watched.value) }].slice(
      -MAX_POINTS,
    );
  }

  #close(): void {
    this.#watched?.source.close();
    this.#watched = null;
    this.#show();
  }

  #panel(): Child {
    const watched = this.#watched;
    if (watched === null) return null;
    const { name, value, outcome, points } = watched;
    // Extend the graph to the present, since events arrive only when the value changes.
    const now = { at: performance.now(), value: Number(value ?? points.at(-1)?.value ?? 0) };
    const submit = (event: SubmitEvent) => {
      event.preventDefault();
      const form = new FormData(event.currentTarget as HTMLFormElement);
      void this.#add(watched, `${form.get('amount')}`, `${form.get('token') ?? ''}`);
    };
    return h(
      'section',
      { class: 'watched' },
      plot(
        {
          title: name,
          caption: () => h('b', {}, wrappable(value)),
          points: [...points, now],
          lines: [(point) => point.value],
          scale: (max) => digits(max.toFixed(0)),
        },
        () => this.#show(),
      ),
      h(
        'form',
        { onsubmit: submit },
        h('input', { name: 'amount', value: '1', inputmode: 'numeric', size: 8, 'aria-label': 'Amount' }),
        h('button', { type: 'submit', class: 'main' }, 'Add'),
        h('button', { type: 'button', onclick: () => this.#close() }, 'Close'),
        this.#needsToken ? h('input', TOKEN_FIELD) : null,
        h('output', {}, outcome),
      ),
    );
  }

  async #add(watched: Watched, amount: string, token: string): Promise<void> {
    try {
      const response = await fetch(`/counter/${encodeURIComponent(watched.name)}`, {
        method: 'POST',
        body: amount,
        credentials: token === '' ? 'same-origin' : 'omit',
        // The custom header proves to the node that this is a same-origin request, even if a proxy rewrites Host.
        headers: { 'Quorate-Dashboard': '1', ...(token === '' ? {} : { Authorization: `Bearer ${token}` }) },
      });
      watched.outcome = describeOutcome(
        response.headers.get('Counter-Outcome'),
        (await response.text()).trim(),
      );
      if (response.status === 401 || (response.status === 403 && token === '')) {
        this.#needsToken = true;
        watched.outcome = 'Not applied: enter a token with write permission.';
      }
    } catch {
      watched.outcome = 'No response. The increment may or may not have been applied.';
    }
    this.#show();
  }
}

/** Formats a value so that it can wrap after any thousands separator. */
function wrappable(value: string | null): Child {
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

/** Compares by code point, which matches the UTF-8 byte order in which nodes list names. */
function byBytes(a: string, b: string): number {
  const [one, other] = [[...a], [...b]];
  const position = one.findIndex((character, index) => character !== other[index]);
  if (position === -1) return one.length - other.length;
  return (one[position]?.codePointAt(0) ?? 0) - (other[position]?.codePointAt(0) ?? -1);
}

/** The most common value among the nodes that have the counter. */
function mostCommon(values: readonly (string | null)[]): string | null {
  const known = values.filter((value) => value !== null);
  const occurrences = (wanted: string) => known.filter((value) => value === wanted).length;
  return known.toSorted((a, b) => occurrences(b) - occurrences(a))[0] ?? null;
}

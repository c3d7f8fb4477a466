/** The lower half of the page: counters, the value of each at each node, and one to watch and to add to. */
import { type Child, h, show } from './dom.ts';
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
  /** At each node; null if the node does not know the counter. */
  readonly values: readonly (string | null)[];
}

interface Watched {
  readonly name: string;
  source: EventSource;
  value: string | null;
  points: { readonly at: number; readonly value: number }[];
  /** What became of the last increment. */
  outcome: string;
}

const A_PAGE = 20;
const REFRESH_MS = 1_000;
/** Points of a plot. */
const MOST_POINTS = 1_200;
/** More columns than these do not fit. */
const COLUMNS = 5;
const TOKEN_FIELD = {
  name: 'token',
  type: 'password',
  pattern: '[ -~]*',
  placeholder: 'Token',
  'aria-label': 'Token',
};

export class Counters {
  readonly #place: Element;
  #nodes: readonly NodeView[] = [];
  #prefix = '';
  #after = '';
  #pages: Pages | null = null;
  #failure: string | null = null;
  #watched: Watched | null = null;
  #asked = 0;
  /** The password that the browser has can only read. So the form asks for a token when the node wants one. */
  #needsToken = false;

  constructor(place: Element) {
    this.#place = place;
    setInterval(() => document.hidden || this.#nodes.length === 0 || void this.#refresh(), REFRESH_MS);
  }

  /** Shows nothing before there are nodes. */
  know(nodes: readonly NodeView[]): void {
    const isFirst = this.#nodes.length === 0 && nodes.length > 0;
    this.#nodes = nodes;
    if (isFirst) void this.#refresh();
  }

  async #refresh(): Promise<void> {
    this.#asked += 1;
    const asked = this.#asked;
    const query = new URLSearchParams({ prefix: this.#prefix, after: this.#after, limit: `${A_PAGE}` });
    try {
      const answer = await fetch(`/dashboard/counters?${query}`, { headers: { Accept: 'application/json' } });
      const body = await answer.json();
      if (asked !== this.#asked) return;
      if (answer.ok) this.#pages = body;
      this.#failure = answer.ok ? null : body.detail;
    } catch {
      this.#failure = 'the node does not answer';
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
    show(
      this.#place,
      h(
        'header',
        {},
        h('h2', {}, 'Counters'),
        h('input', {
          type: 'search',
          placeholder: 'Name begins with…',
          'aria-label': 'Show counters whose name begins with',
          autocomplete: 'off',
          spellcheck: 'false',
          oninput: search,
        }),
      ),
      this.#panel(),
      this.#failure === null ? null : h('p', { class: 'bad' }, `No counters to show: ${this.#failure}.`),
      rows.length > 0 ? this.#table(rows) : pages === null ? null : this.#nothing(),
      this.#pager(rows),
    );
  }

  #nothing(): Child {
    const name = this.#prefix;
    if (name === '')
      return h(
        'p',
        { class: 'empty' },
        'There are no counters yet. Type a name into the search field to add to it.',
      );
    return h(
      'p',
      { class: 'empty' },
      `No counter begins with “${name}”. `,
      h('button', { type: 'button', onclick: () => this.#watch(name) }, 'Add to it'),
    );
  }

  /** Each name with its value at each node; null if the node does not know it. The first ones of all nodes. */
  #rows({ own, others }: Pages): Row[] {
    const pages = this.#nodes.map(({ address, isOwn }) => (isOwn ? own : (others[address] ?? null)));
    const names = new Set([own, ...pages].flatMap((page) => page?.counters.map(({ name }) => name) ?? []));
    return [...names]
      .sort(byBytes)
      .slice(0, A_PAGE)
      .map((name) => ({
        name,
        values: pages.map((page) => page?.counters.find((one) => one.name === name)?.value ?? null),
      }));
  }

  #table(rows: readonly Row[]): Child {
    const columns = this.#nodes.filter(({ isOwn }) => isOwn || this.#nodes.length <= COLUMNS);
    const heads = columns.map(({ number, isOwn }) =>
      h('th', { class: isOwn ? 'number' : 'number wide', scope: 'col' }, `Node ${number}`),
    );
    return h(
      'table',
      { class: 'counters' },
      h('thead', {}, h('tr', {}, h('th', { class: 'name', scope: 'col' }, 'Name'), heads)),
      h(
        'tbody',
        {},
        rows.map(({ name, values }) => {
          const usual = most(values);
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
              const kind = `number${isOwn ? '' : ' wide'}${value === usual ? '' : ' differs'}`;
              return h('td', { class: kind }, wrapped(value));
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
    this.#place.querySelector('.watched')?.scrollIntoView({ block: 'nearest' });
  }

  #subscribe(name: string): EventSource {
    const source = new EventSource(`/counter/${encodeURIComponent(name)}`);
    const show = (value: string | null) => {
      if (this.#watched?.source !== source) return;
      this.#watched.value = value;
      this.#mark(this.#watched);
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

  #mark(watched: Watched): void {
    if (watched.value === null) return;
    watched.points = [...watched.points, { at: performance.now(), value: Number(watched.value) }].slice(
      -MOST_POINTS,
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
    // The value is still the same, now.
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
          caption: () => h('b', {}, wrapped(value)),
          points: [...points, now],
          lines: [(point) => point.value],
          scale: (most) => digits(most.toFixed(0)),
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
      const answer = await fetch(`/counter/${encodeURIComponent(watched.name)}`, {
        method: 'POST',
        body: amount,
        credentials: token === '' ? 'same-origin' : 'omit',
        // The custom header proves to the node that this is a same-origin request, even if a proxy rewrites Host.
        headers: { 'Quorate-Dashboard': '1', ...(token === '' ? {} : { Authorization: `Bearer ${token}` }) },
      });
      watched.outcome = outcomeOf(answer.headers.get('Counter-Outcome'), (await answer.text()).trim());
      if (answer.status === 401 || (answer.status === 403 && token === '')) {
        this.#needsToken = true;
        watched.outcome = 'Not counted: enter a token that may add.';
      }
    } catch {
      watched.outcome = 'No answer: it counts once or not at all.';
    }
    this.#show();
  }
}

/** A long value goes on in the next line after a comma. */
function wrapped(value: string | null): Child {
  return value === null
    ? '–'
    : digits(value)
        .split(/(?<=,)/)
        .map((group) => [group, h('wbr')]);
}

function outcomeOf(outcome: string | null, text: string): string {
  if (outcome === 'counted') return `Counted: ${digits(text)}.`;
  if (outcome === 'recorded') return 'Recorded here. It counts when a majority is back.';
  return `${outcome === 'unknown' ? 'Unknown' : 'Not counted'}: ${text}.`;
}

/** The order in which nodes list names. */
function byBytes(a: string, b: string): number {
  const [one, other] = [[...a], [...b]];
  const place = one.findIndex((character, index) => character !== other[index]);
  if (place === -1) return one.length - other.length;
  return (one[place]?.codePointAt(0) ?? 0) - (other[place]?.codePointAt(0) ?? -1);
}

/** The value that most nodes have, of those that know one. */
function most(values: readonly (string | null)[]): string | null {
  const known = values.filter((value) => value !== null);
  const times = (wanted: string) => known.filter((value) => value === wanted).length;
  return known.toSorted((a, b) => times(b) - times(a))[0] ?? null;
}

/** Compares the counters' values across the nodes, which shows whether a node is behind. */
import { linkToCounter } from './counter-page.ts';
import { type Child, h, render, wrappable } from './dom.ts';
import type { FromNodes, NodeView } from './model.ts';
import { load } from './request.ts';
import type { Trouble } from './trouble.ts';

interface Page {
  readonly counters: readonly { readonly name: string; readonly value: string }[];
  readonly next: string | null;
}

type Pages = FromNodes<Page>;

interface Row {
  readonly name: string;
  /** One value per node, or null if that node doesn't have the counter. */
  readonly values: readonly (string | null)[];
}

const PAGE_SIZE = 20;
/** In larger clusters, the table shows only the serving node's values. */
const MAX_COLUMNS = 5;

export class NodeValues {
  readonly #container: Element;
  #nodes: readonly NodeView[] = [];
  /** The prefixes that the token may read. */
  #readable: readonly string[] = [''];
  #filter = '';
  #after = '';
  #pages: Pages | null = null;
  #failure: string | null = null;
  #trouble: Trouble | null = null;
  #requestId = 0;

  constructor(container: Element) {
    this.#container = container;
  }

  setTrouble(trouble: Trouble | null): void {
    this.#trouble = trouble;
    this.#show();
  }

  restrictTo(prefixes: readonly string[]): void {
    if (JSON.stringify(prefixes) === JSON.stringify(this.#readable)) return;
    this.#readable = prefixes;
    this.#container.toggleAttribute('hidden', prefixes.length === 0);
    this.#search(this.#filter);
  }

  /** A node lists a prefix only if the token may read all of it, so a shorter filter is completed. */
  get #prefix(): string {
    return this.#readable.find((prefix) => prefix.startsWith(this.#filter)) ?? this.#filter;
  }

  /** `nodes` are the table's columns. */
  async refresh(nodes = this.#nodes): Promise<void> {
    this.#nodes = nodes;
    this.#requestId += 1;
    if (this.#readable.length === 0) return;
    const requestId = this.#requestId;
    const query = new URLSearchParams({ prefix: this.#prefix, after: this.#after, limit: `${PAGE_SIZE}` });
    const { body, failure } = await load<Pages>(`/dashboard/counters?${query}`);
    if (requestId !== this.#requestId) return;
    [this.#pages, this.#failure] = [body, failure];
    this.#show();
  }

  #search(filter: string, after = ''): void {
    this.#filter = filter;
    this.#after = after;
    void this.refresh();
  }

  #show(): void {
    const pages = this.#pages;
    const rows = pages === null ? [] : this.#rows(pages);
    const search = (event: InputEvent) => this.#search((event.currentTarget as HTMLInputElement).value);
    render(
      this.#container,
      h(
        'header',
        { class: 'search' },
        h('h2', {}, 'Values on each node'),
        h('input', {
          type: 'search',
          placeholder: 'Filter by prefix…',
          'aria-label': 'Filter counters by prefix',
          autocomplete: 'off',
          spellcheck: 'false',
          oninput: search,
        }),
      ),
      this.#prefixButtons(),
      this.#trouble?.isStale
        ? h('p', { class: 'stale' }, `${this.#trouble.reason} These values may be stale.`)
        : null,
      this.#failure === null ? null : h('p', { class: 'bad' }, `Could not load counters: ${this.#failure}.`),
      rows.length > 0 ? this.#table(rows) : pages === null ? null : this.#emptyState(),
      this.#pager(rows),
    );
  }

  #prefixButtons(): Child {
    if (this.#readable.length < 2) return null;
    const button = (prefix: string) => {
      const onclick = () => {
        const input = this.#container.querySelector('input');
        if (input !== null) input.value = prefix;
        this.#search(prefix);
      };
      return h('button', { type: 'button', disabled: prefix === this.#prefix, onclick }, prefix);
    };
    return h('nav', { 'aria-label': 'Prefixes' }, this.#readable.map(button));
  }

  #emptyState(): Child {
    const name = this.#prefix;
    return h(
      'p',
      { class: 'empty' },
      name === '' ? 'There are no counters yet.' : `No counters start with “${name}”.`,
    );
  }

  /** Merges the nodes' pages, and returns the first PAGE_SIZE names with each node's value. */
  #rows({ own, others }: Pages): Row[] {
    const pages = this.#nodes.map(({ address, isOwn, isLinked }) =>
      isOwn ? own : (isLinked && others[address]) || null,
    );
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
      { class: 'node-values' },
      h('thead', {}, h('tr', {}, h('th', { class: 'name', scope: 'col' }, 'Name'), headings)),
      h(
        'tbody',
        {},
        rows.map(({ name, values }) => {
          const commonValue = mostCommon(values);
          return h(
            'tr',
            {},
            h('th', { class: 'name', scope: 'row' }, linkToCounter(name)),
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
    const first = () => this.#search(this.#filter);
    const next = () => this.#search(this.#filter, last);
    return h(
      'nav',
      {},
      h('button', { type: 'button', disabled: this.#after === '', onclick: first }, 'First'),
      h('button', { type: 'button', disabled: !hasMore, onclick: next }, 'Next'),
    );
  }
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

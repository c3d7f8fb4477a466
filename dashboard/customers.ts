/** The Customers view: a search, the customers who were rejected last, and one page of all that match. */
import type { Customer, SearchResults } from '../src/protocols/http/routes/customers.ts';
import { hrefOf, linkToCounter } from './counter-page.ts';
import { badge, mainLimitOf, statusOf, usageBar } from './customer.ts';
import { type Child, h, render, wrappable } from './dom.ts';
import { escapeName, restriction } from './format.ts';
import { load } from './request.ts';

const HEADINGS = ['Customer', 'Plan', 'Usage', 'Credits', 'State'];

export class CustomerList {
  readonly #container: Element;
  #text = '';
  /** The `after` of each page up to the current one. */
  #pages = [''];
  #results: SearchResults | null = null;
  #failure: string | null = null;
  #hasPolicies = true;
  #requestId = 0;

  constructor(container: Element) {
    this.#container = container;
    this.#show();
  }

  async refresh(hasPolicies = this.#hasPolicies): Promise<void> {
    this.#hasPolicies = hasPolicies;
    this.#requestId += 1;
    const requestId = this.#requestId;
    const query = new URLSearchParams({ search: this.#text, after: this.#pages.at(-1) ?? '' });
    const { body, failure } = await load<SearchResults>(`/dashboard/customers?${query}`);
    if (requestId !== this.#requestId) return;
    [this.#results, this.#failure] = [body, failure];
    this.#show();
  }

  #go(pages: string[]): Promise<void> {
    this.#pages = pages;
    return this.refresh();
  }

  /** Enter opens the only match. */
  async #submit(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    const text = this.#text;
    const { body } = await load<SearchResults>(
      `/dashboard/customers?${new URLSearchParams({ search: text })}`,
    );
    const all = body?.customers ?? [];
    const exact = all.filter(({ name }) => body?.meant.includes(name));
    const [only, other] = exact.length > 0 ? exact : all;
    if (only !== undefined && other === undefined && text === this.#text) location.hash = hrefOf(only.name);
  }

  #show(): void {
    const results = this.#results;
    const oninput = (event: InputEvent) => {
      this.#text = (event.currentTarget as HTMLInputElement).value.trim();
      void this.#go(['']);
    };
    const note = results && restriction(results.readable);
    const rejected = results?.rejected ?? [];
    render(
      this.#container,
      h('h1', {}, 'Customers'),
      h(
        'form',
        { role: 'search', onsubmit: (event: SubmitEvent) => this.#submit(event) },
        h('input', {
          type: 'search',
          placeholder: 'Search by name…',
          'aria-label': 'Search customers',
          autocomplete: 'off',
          autocapitalize: 'off',
          spellcheck: 'false',
          oninput,
        }),
      ),
      h(
        'section',
        { 'aria-label': 'Recently rejected', hidden: rejected.length === 0 },
        h('h2', {}, 'Recently rejected'),
        // In the order of time, the rows would move under the pointer.
        table(rejected.toSorted((a, b) => a.name.localeCompare(b.name))),
      ),
      h(
        'section',
        { 'aria-label': 'Customers' },
        h('h2', { hidden: rejected.length === 0 }, 'All customers'),
        this.#failure === null
          ? results && (results.customers.length > 0 ? table(results.customers) : this.#emptyState(results))
          : h('p', { class: 'bad', role: 'alert' }, `Could not load the customers: ${this.#failure}.`),
        this.#pager(results?.next ?? null),
      ),
      note === null ? null : h('small', { class: 'restriction' }, note),
    );
  }

  #emptyState({ meant, next }: SearchResults): Child {
    const say = (...content: Child[]) => h('p', { class: 'empty', role: 'status' }, content);
    const demo = ['To see some, run ', h('code', {}, 'quorate cluster --demo'), '.'];
    if (!this.#hasPolicies)
      return say('Customers are the counters under a policy, and this node has no policies. ', demo);
    if (next !== null || this.#pages.length > 1) return say('There are no customers on this page.');
    if (this.#text === '') return say('There are no customers yet. ', demo);
    return say(
      `No customer starts with “${escapeName(this.#text)}”. Check its spelling and case. `,
      meant.map((name, at) => [at === 0 ? 'To give a new one a plan, open ' : ' or ', linkToCounter(name)]),
    );
  }

  #pager(next: string | null): Child {
    const pages = this.#pages;
    if (pages.length === 1 && next === null) return null;
    const button = (label: string, target: string[], isDisabled: boolean) =>
      h('button', { type: 'button', disabled: isDisabled, onclick: () => this.#go(target) }, label);
    return h(
      'nav',
      { 'aria-label': 'Pages' },
      button('Previous', pages.slice(0, -1), pages.length === 1),
      button('Next', [...pages, next ?? ''], next === null),
    );
  }
}

function table(customers: readonly Customer[]): Child {
  const heading = (text: string) => h('th', { scope: 'col', class: text.toLowerCase() }, text);
  return h(
    'table',
    { class: 'customers' },
    h('thead', {}, h('tr', {}, HEADINGS.map(heading))),
    h('tbody', {}, customers.map(row)),
  );
}

function row(customer: Customer): Child {
  const { name, plan, credits } = customer;
  const limit = mainLimitOf(customer);
  return h(
    'tr',
    {},
    h('th', { class: 'customer', scope: 'row' }, linkToCounter(name)),
    h('td', { class: 'plan' }, plan?.plan ?? '–'),
    h('td', { class: 'usage' }, limit === undefined ? '–' : usageBar(limit)),
    h('td', { class: credits === undefined ? 'credits none' : 'credits' }, wrappable(credits ?? null)),
    h('td', { class: 'state' }, badge(statusOf(customer))),
  );
}

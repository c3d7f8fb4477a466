/** Shows the effect of an action, and sends it once it is confirmed. */
import type { Customer, CustomerReport, Preview } from '../src/protocols/http/routes/customers.ts';
import { effectOf as describeOverride } from './account.ts';
import { type Action, type Change, field } from './actions.ts';
import { limitsOf, periodOf, scheduledChange, statusOf, termsOf } from './customer.ts';
import { type Child, h, render } from './dom.ts';
import { digits, escapeName } from './format.ts';
import { listFields, remainingText, sizeOf } from './plan.ts';
import { customerPath, load, send } from './request.ts';
import type { Trouble } from './trouble.ts';

export class ActionDialog {
  readonly #element = document.createElement('dialog');
  readonly #action: Action;
  readonly #report: CustomerReport;
  readonly #finish: (message: string) => void;
  #trouble: Trouble | null;
  #isPreviewing = false;
  /** What Confirm sends. Null until its effect is shown. */
  #change: Change | null = null;
  #effect: Child = null;
  #error: string | null = null;
  /** The idempotency key, and the ID of a grant or an override. */
  #id = newId();
  #isSending = false;
  /** Whether an attempt may have been applied. From then on, only the same request may be sent. */
  #isUnsettled = false;
  #requestId = 0;

  /** `finish` gets what the page should say about the outcome, or the empty string. */
  constructor(
    action: Action,
    report: CustomerReport,
    trouble: Trouble | null,
    finish: (message: string) => void,
  ) {
    this.#trouble = trouble;
    [this.#action, this.#report, this.#finish] = [action, report, finish];
    const element = this.#element;
    const closed = new AbortController();
    element.setAttribute('aria-labelledby', 'dialog-title');
    element.addEventListener('cancel', (event) => this.#isSending && event.preventDefault());
    element.addEventListener('close', () => {
      closed.abort();
      element.remove();
      const isOpen = this.#isSending || this.#isUnsettled;
      this.#finish(
        element.returnValue ||
          (isOpen ? `“${action.label}” may have been applied. Check before you repeat it.` : ''),
      );
    });
    addEventListener('hashchange', () => element.close(), { signal: closed.signal });
    this.#show();
    document.body.append(element);
    element.showModal();
    void this.#preview();
  }

  get #form(): FormData {
    return new FormData(this.#element.querySelector('form') ?? undefined);
  }

  setTrouble(trouble: Trouble | null): void {
    this.#trouble = trouble;
    void this.#loadEffect();
  }

  /** Call this regularly. */
  refresh(): void {
    if (this.#action.isLive && !this.#isPreviewing) void this.#loadEffect();
  }

  #preview(): Promise<void> {
    [this.#change, this.#error] = [null, null];
    // The fields depend on each other.
    this.#show();
    return this.#loadEffect();
  }

  async #loadEffect(): Promise<void> {
    this.#requestId += 1;
    const requestId = this.#requestId;
    this.#isPreviewing = true;
    const [change, effect] = await this.#evaluate();
    if (requestId !== this.#requestId) return;
    this.#isPreviewing = false;
    if (this.#isSending || this.#isUnsettled) return;
    [this.#change, this.#effect] = [change, effect];
    this.#show();
  }

  /** The change that the form asks for, or null if it can't be made, and what to show. */
  async #evaluate(): Promise<readonly [Change | null, Child]> {
    const { customer } = this.#report;
    const impossible = (text: string) => [null, h('p', { class: 'bad' }, `Not possible: ${text}.`)] as const;
    if (this.#trouble?.isStale) return impossible("this node's copy may be stale, so the effect is unknown");
    const change = await this.#action.change(this.#form, customer);
    if (typeof change === 'string') return [null, h('p', { class: 'hint' }, change)];
    const path = `${customerPath(customer.name)}/preview`;
    const { body, failure } = await load<Preview>(`${path}?${new URLSearchParams(change.preview)}`);
    if (body === null) return impossible(failure);
    if (assignmentIn(body.before) !== assignmentIn(customer))
      return impossible('the plan was changed in the meantime, so start again');
    const obstacle = change.obstacle?.(body.after) ?? null;
    if (obstacle !== null) return impossible(obstacle);
    const warning = body.warning === null ? null : h('p', { class: 'bad' }, body.warning);
    return [change, [effectOf(body, customer, this.#trouble), warning]];
  }

  async #confirm(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    const change = this.#change;
    if (this.#isSending) return;
    if (change === null) {
      this.#error = 'Not applied yet. Check the effect, and then confirm.';
      return this.#show();
    }
    [this.#isSending, this.#error] = [true, null];
    this.#show();
    const { method, body } = change;
    const path = change.path(this.#report.customer.name, this.#id);
    const note = `${this.#form.get('note') ?? ''}`.trim();
    const query = note === '' ? '' : `${path.includes('?') ? '&' : '?'}${new URLSearchParams({ note })}`;
    const { outcome, reason, body: response = {} } = await send(method, path + query, this.#id, body);
    this.#isSending = false;
    if (outcome === 'applied') return this.#element.close(change.outcome?.(response) ?? this.#action.done);
    if (outcome !== 'not applied') this.#isUnsettled = outcome === 'unknown';
    // A key keeps its rejection.
    if (!this.#isUnsettled) this.#id = newId();
    this.#error = this.#isUnsettled
      ? `It is not known whether this was applied: ${reason}. Retrying is safe, because it is applied only once.`
      : `Not applied: ${reason}.`;
    this.#show();
  }

  #show(): void {
    const [action, report] = [this.#action, this.#report];
    const fields = action.fields?.(report, statusOf(report.customer, null), this.#form) ?? null;
    const note =
      typeof action.note === 'string' ? action.note : action.note[report.customer.plan?.mode ?? 'enforce'];
    // A disabled button would lose the focus.
    const confirm = {
      type: 'submit',
      class: 'main',
      'aria-disabled': this.#change === null || this.#isSending ? 'true' : null,
      // The second click of a double click on the action must not confirm it.
      onclick: (event: MouseEvent) => event.detail <= 1,
    };
    const onclick = (event: MouseEvent) => event.detail > 1 || this.#isSending || this.#element.close();
    render(
      this.#element,
      h(
        'form',
        {
          class: 'action',
          novalidate: true,
          oninput: ({ target }: InputEvent) =>
            (target as HTMLInputElement).name === 'note' || this.#preview(),
          onsubmit: (event: SubmitEvent) => this.#confirm(event),
        },
        h('h2', { id: 'dialog-title' }, `${action.label}: ${escapeName(report.customer.name)}`),
        h(
          'div',
          { class: 'fields', inert: this.#isSending || this.#isUnsettled },
          h('div', { class: 'fields', hidden: fields === null }, fields),
          field(
            'Note for the activity (optional)',
            h('input', { name: 'note', maxlength: 200, autocomplete: 'off' }),
          ),
        ),
        h('div', { role: 'group', 'aria-label': 'Effect', 'aria-live': 'polite' }, this.#effect),
        h('p', { class: 'hint' }, note),
        h('p', { class: 'bad', role: 'alert' }, this.#error),
        h(
          'div',
          { class: 'buttons' },
          h('button', { type: 'button', onclick }, 'Cancel'),
          h('button', confirm, this.#isUnsettled ? 'Retry' : 'Confirm'),
        ),
      ),
    );
  }
}

const assignmentIn = ({ plan }: Customer) => JSON.stringify(plan?.assignment);

/** `crypto.randomUUID` is missing over plain HTTP. */
function newId(): string {
  return `dashboard-${crypto.getRandomValues(new BigUint64Array(1))[0]?.toString(36)}`;
}

/** The rows that differ, after the state. */
function effectOf({ before, after }: Preview, { rejection }: Customer, trouble: Trouble | null): Child {
  const [old, next] = [summaryOf(before, rejection, trouble), summaryOf(after, rejection, trouble)];
  const labels = [...new Set([...old.keys(), ...next.keys()])];
  const row = (label: string) =>
    h(
      'tr',
      {},
      h('th', { scope: 'row' }, label),
      [old, next].map((one) => h('td', {}, one.get(label) ?? '–')),
    );
  return h(
    'table',
    { class: 'effect' },
    h(
      'thead',
      {},
      h(
        'tr',
        {},
        h('td'),
        ['Now', 'Afterward'].map((text) => h('th', { scope: 'col' }, text)),
      ),
    ),
    h(
      'tbody',
      {},
      labels.filter((label) => label === 'State' || old.get(label) !== next.get(label)).map(row),
    ),
  );
}

function summaryOf(
  customer: Customer,
  rejection: Customer['rejection'],
  trouble: Trouble | null,
): Map<string, string | null> {
  const { plan, credits, held, isKnown } = customer;
  const limits = limitsOf(customer).flatMap(({ policy, max, remaining }): [string, string][] =>
    policy === 'rate'
      ? [['Rate', `${sizeOf(policy, plan?.bounds ?? null)}`]]
      : [
          [`Limit ${periodOf(policy)}`, digits(max ?? 'unlimited')],
          [`Remaining ${periodOf(policy)}`, remainingText(remaining)],
        ],
  );
  return new Map([
    ['State', statusOf({ ...customer, rejection, isKnown: isKnown || rejection !== null }, trouble).label],
    ['Plan', plan?.plan ?? null],
    ...limits,
    ['Credits', digits(credits ?? '0')],
    ['Held', digits(held)],
    ['Subscription terms', listFields(termsOf(customer), '') || null],
    ['Overrides', plan?.overrides.map(describeOverride).join('; ') || null],
    ['Scheduled change', scheduledChange(customer)],
  ]);
}

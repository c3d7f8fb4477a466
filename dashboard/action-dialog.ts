/** Shows the effect of an action, and sends it once it is confirmed. */
import type { Customer, CustomerReport, Preview } from '../src/protocols/http/routes/customers.ts';
import { effectOf as describeOverride } from './account.ts';
import { type Action, type Change, field } from './actions.ts';
import { limitsOf, periodOf, scheduledChange, statusOf, termsOf } from './customer.ts';
import { type Child, h, render } from './dom.ts';
import { digits, escapeName } from './format.ts';
import { listFields, remainingText, sizeOf } from './plan.ts';
import { customerPath, load, send } from './request.ts';

export class ActionDialog {
  readonly #element = document.createElement('dialog');
  readonly #action: Action;
  readonly #report: CustomerReport;
  readonly #finish: (message: string) => void;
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
  constructor(action: Action, report: CustomerReport, finish: (message: string) => void) {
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

  async #preview(): Promise<void> {
    const { customer } = this.#report;
    this.#requestId += 1;
    const requestId = this.#requestId;
    [this.#change, this.#error] = [null, null];
    // The fields depend on each other.
    this.#show();
    const change = this.#action.change(this.#form, customer);
    if (typeof change === 'string') this.#effect = h('p', { class: 'hint' }, change);
    else {
      const path = `${customerPath(customer.name)}/preview`;
      const { body, failure } = await load<Preview>(`${path}?${new URLSearchParams(change.preview)}`);
      if (requestId !== this.#requestId) return;
      const isOutdated = body !== null && assignmentIn(body.before) !== assignmentIn(customer);
      const problem = isOutdated ? 'the plan was changed in the meantime, so start again' : failure;
      this.#effect =
        body === null || isOutdated
          ? h('p', { class: 'bad' }, `Not possible: ${problem}.`)
          : [effectOf(body, customer), body.warning === null ? null : h('p', { class: 'bad' }, body.warning)];
      this.#change = problem === null ? change : null;
    }
    this.#show();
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
    const { outcome, reason } = await send(method, path + query, this.#id, body);
    this.#isSending = false;
    if (outcome === 'applied') return this.#element.close(this.#action.done);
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
    const fields = action.fields?.(report, statusOf(report.customer), this.#form) ?? null;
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
        h('p', { class: 'hint' }, action.note),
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
function effectOf({ before, after }: Preview, { rejection }: Customer): Child {
  const [old, next] = [summaryOf(before, rejection), summaryOf(after, rejection)];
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

function summaryOf(customer: Customer, rejection: Customer['rejection']): Map<string, string | null> {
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
    ['State', statusOf({ ...customer, rejection, isKnown: isKnown || rejection !== null }).label],
    ['Plan', plan?.plan ?? null],
    ...limits,
    ['Credits', digits(credits ?? '0')],
    ['Held', digits(held)],
    ['Subscription terms', listFields(termsOf(customer), '') || null],
    ['Overrides', plan?.overrides.map(describeOverride).join('; ') || null],
    ['Scheduled change', scheduledChange(customer)],
  ]);
}

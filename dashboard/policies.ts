/** What each policy decides across the cluster, which shows what a policy in shadow mode would reject. */
import { type Child, h, textTable } from './dom.ts';
import { count } from './format.ts';
import type { PolicyView, View } from './model.ts';

const HEADINGS = ['Policy', 'Mode', 'Admitted/s', 'Rejected/s', 'Over limit/s', 'Rejected or over limit'];

export function policiesTable({ policies, nodes }: View): Child {
  if (policies.length === 0) return null;
  const responding = nodes.filter(({ status }) => status !== null).length;
  const scope = responding < nodes.length ? `${responding} of ${nodes.length}` : 'all';
  return h(
    'section',
    { 'aria-label': 'Policies' },
    h('h2', {}, 'Policies'),
    textTable(HEADINGS, policies.map(cellsOf)),
    h(
      'small',
      {},
      `These figures are from ${scope} nodes. “Over limit” counts writes that exceeded a limit, but that soft or shadow mode let through. The last column is a total since each node started.`,
    ),
  );
}

function cellsOf({ name, modes, rates, totals }: PolicyView): string[] {
  const over = totals.rejected + totals['over-limit'];
  const share = over === 0 ? '' : ` (${((100 * over) / (over + totals.admitted)).toFixed(1)}%)`;
  const rate = (value: number) => (value > 0 && value < 10 ? value.toFixed(1) : count(value));
  const summary = [
    `${count(over)}${share}`,
    ...(totals.conflicts > 0 ? [`${count(totals.conflicts)} conflicting`] : []),
    ...(totals.unjudged > 0 ? [`${count(totals.unjudged)} not judged`] : []),
  ];
  const perSecond = [rates.admitted, rates.rejected, rates['over-limit']].map(rate);
  return [name, modes.join(', '), ...perSecond, summary.join(', ')];
}

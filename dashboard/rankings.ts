/** The hottest and the most rejected counters. */

import type { ClusterTop } from '../src/protocols/http/routes/dashboard.ts';
import type { Ranked } from '../src/service/statistics/top.ts';
import { linkToCounter } from './counter-page.ts';
import { type Child, h } from './dom.ts';
import { count, restriction } from './format.ts';
import type { Loaded } from './request.ts';

export function rankings({ body, failure }: Loaded<ClusterTop>): Child {
  if (body === null) return h('p', { class: 'empty' }, `Could not load the hottest counters: ${failure}.`);
  const { nodes, responding, hottest, rejected, prefixes } = body;
  const note = restriction(prefixes);
  const scope = `in the last minute${responding < nodes ? `, on ${responding} of ${nodes} nodes` : ''}`;
  return [
    ranking('Hottest counters', `Writes ${scope}`, 'counted', hottest),
    ranking('Most rejected', `Rejections ${scope}`, 'rejected', rejected),
    note === null ? null : h('small', { class: 'restriction' }, note),
  ];
}

function ranking(title: string, caption: string, series: string, rows: readonly Ranked[]): Child {
  const row = ({ name, count: writes, error }: Ranked) =>
    h(
      'tr',
      {},
      h('th', { class: 'name', scope: 'row' }, linkToCounter(name)),
      h('td', {}, h('progress', { value: writes, max: rows[0]?.count ?? 1, 'aria-hidden': 'true' })),
      h(
        'td',
        { class: 'number', title: error === 0 ? null : `At most ${count(writes + error)}` },
        `${error === 0 ? '' : '≥ '}${count(writes)}`,
      ),
    );
  return h(
    'section',
    { class: `ranking ${series}`, 'aria-label': title },
    h('header', {}, h('h2', {}, title), h('small', {}, caption)),
    rows.length === 0 ? h('p', { class: 'empty' }, 'None.') : h('table', {}, h('tbody', {}, rows.map(row))),
  );
}

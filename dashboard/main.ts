import type { ClusterTop } from '../src/protocols/http/routes/dashboard.ts';
import { charts } from './charts.ts';
import { CounterList } from './counter-list.ts';
import { CounterPage, counterIn } from './counter-page.ts';
import { type Child, h, render } from './dom.ts';
import { diagnose, type Finding } from './health.ts';
import { type History, mergeHistories } from './history.ts';
import { type ClusterStatus, MAX_GAP_MS, Model, type View } from './model.ts';
import { NodeValues } from './node-values.ts';
import { diagram, footer, health, lost, membership, nodesSection, SEVERITIES } from './overview.ts';
import { policiesTable } from './policies.ts';
import { rankings } from './rankings.ts';
import { load, poll } from './request.ts';
import { type Trouble, troubleIn } from './trouble.ts';

/** A broken link should appear within a second, and the nodes need half of that to detect it. */
const STATUS_INTERVAL_MS = 200;
/** Larger clusters are polled less often, because their responses are larger. */
const STATUS_INTERVAL_PER_NODE_MS = 40;
const VALUES_INTERVAL_MS = 1_000;
const RANKINGS_INTERVAL_MS = 3_000;
const VIEWS = { counters: 'Counters', cluster: 'Cluster' } as const;

const model = new Model();
const counters = new CounterList(byId('counters'));
const nodeValues = new NodeValues(byId('node-values'));
let view: View | null = null;
/** When `view` was loaded, as a Unix time in milliseconds. */
let updatedAt = Date.now();
/** Why the latest status couldn't be loaded. */
let failure: string | null = null;
let errorStatus: number | undefined;
let trouble: Trouble | null = null;
let needsHistory = true;
/** Null while a view is shown. */
let counterPage: CounterPage | null = null;
/** Null while a counter's page is shown, and until the first status says which view to open. */
let shown: keyof typeof VIEWS | null = null;

function byId(id: string): HTMLElement {
  const element = document.getElementById(id);
  if (element === null) throw new TypeError(`the page has no #${id}`);
  return element;
}

function redraw(): void {
  if (view === null && failure === null) return;
  updateTrouble();
  const findings = view === null || failure !== null ? null : diagnose(view);
  const severity = findings?.[0].severity ?? 'critical';
  const banner =
    view === null || findings === null
      ? lost(view, updatedAt, `${failure}`, errorStatus)
      : health(view, findings);
  // Elsewhere, a warning gets only a badge, so that a customer's verdict stays on the first screen, and nothing moves.
  render(byId('health'), shown === 'cluster' || severity === 'critical' ? banner : null);
  render(byId('views'), viewLinks(findings?.[0]));
  document.documentElement.setAttribute('data-severity', severity);
  document.title = severity === 'healthy' ? 'Quorate' : `${SEVERITIES[severity]} · Quorate`;
  document.body.classList.toggle('lost', failure !== null);
  if (view === null || view.nodes.length === 0) return;
  render(byId('footer'), footer(view));
  if (shown !== 'cluster') return;
  const availability = failure !== null ? 'lost' : severity === 'critical' ? 'outage' : 'available';
  render(byId('charts'), charts(view, availability, redraw));
  render(byId('diagram'), diagram(view));
  render(byId('nodes'), nodesSection(view));
  render(byId('policies'), policiesTable(view));
  render(byId('membership'), membership(view));
}

function updateTrouble(): void {
  const [previous, next] = [trouble, troubleIn(view, failure)];
  if (previous?.reason === next?.reason) return;
  trouble = next;
  for (const part of [counters, nodeValues, counterPage]) part?.setTrouble(trouble);
  if (previous?.isStale && !next?.isStale) refreshContent();
}

function viewLinks(finding: Finding | undefined): Child {
  const hasWarning = finding?.severity === 'warning' && shown !== 'cluster';
  const warning = hasWarning ? h('span', { class: 'badge bad', title: finding.headline }, 'Warning') : null;
  const current = counterPage === null ? shown : 'counters';
  return Object.entries(VIEWS).map(([name, label]) =>
    h(
      'a',
      { class: 'view', href: `#/${name}`, 'aria-current': name === current ? 'page' : null },
      label,
      name === 'cluster' ? warning : null,
    ),
  );
}

async function refreshStatus(): Promise<void> {
  const status = await load<ClusterStatus>('/dashboard/nodes');
  failure = status.failure;
  errorStatus = status.failure === null ? undefined : status.status;
  if (status.body !== null) {
    const isFirst = !hasCluster();
    needsHistory ||= Date.now() - updatedAt > MAX_GAP_MS;
    updatedAt = Date.now();
    view = model.update(status.body, performance.now());
    if (counterPage === null && shown === null) navigate();
    else if (isFirst && hasCluster()) refreshContent();
  }
  redraw();
}

const hasCluster = () => view !== null && view.nodes.length > 0;

/** The history is large, so it is loaded only at first and after a gap. The status polls continue it. */
async function refreshHistory(): Promise<void> {
  if (!needsHistory || shown !== 'cluster') return;
  needsHistory = false;
  const { body } = await load<History>('/dashboard/history');
  if (body === null) needsHistory = true;
  else model.backfill(mergeHistories(body, performance.now()));
}

async function refreshValues(): Promise<void> {
  if (hasCluster()) await (shown === 'cluster' ? nodeValues.refresh(view?.nodes) : counterPage?.refresh());
}

async function refreshList(): Promise<void> {
  if (hasCluster() && shown === 'counters') await counters.refresh();
}

async function refreshRankings(): Promise<void> {
  if (!hasCluster() || shown !== 'cluster') return;
  const top = await load<ClusterTop>('/dashboard/top');
  render(byId('rankings'), rankings(top));
  if (top.body !== null) nodeValues.restrictTo(top.body.prefixes);
}

function refreshContent(): void {
  void refreshValues();
  void refreshList();
  void refreshRankings();
  void refreshHistory();
}

function viewIn(hash: string): typeof shown {
  if (hash === '#/counters' || hash === '#/cluster') return hash === '#/cluster' ? 'cluster' : 'counters';
  if (view === null) return null;
  return hasCluster() ? 'counters' : 'cluster';
}

function navigate(): void {
  const name = counterIn(location.hash);
  counterPage = name === null ? null : new CounterPage(name, trouble);
  shown = name === null ? viewIn(location.hash) : null;
  for (const id of Object.keys(VIEWS)) byId(id).hidden = id !== shown;
  byId('counter').replaceChildren(...(counterPage === null ? [] : [counterPage.element]));
  if (shown !== 'cluster') scrollTo(0, 0);
  counterPage?.element.querySelector('h1')?.focus({ preventScroll: true });
  if (shown === 'counters') byId('counters').querySelector('input')?.select();
  redraw();
  refreshContent();
}

addEventListener('hashchange', navigate);
navigate();
void poll(refreshStatus, () =>
  Math.max(STATUS_INTERVAL_MS, STATUS_INTERVAL_PER_NODE_MS * (view?.nodes.length ?? 0)),
);
void poll(refreshHistory, () => VALUES_INTERVAL_MS);
void poll(refreshValues, () => VALUES_INTERVAL_MS);
void poll(refreshList, () => RANKINGS_INTERVAL_MS);
void poll(refreshRankings, () => RANKINGS_INTERVAL_MS);

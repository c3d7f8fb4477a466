import type { ClusterTop } from '../src/http/routes/dashboard.ts';
import { charts } from './charts.ts';
import { CounterPage, counterIn } from './counter-page.ts';
import { CounterList } from './counters.ts';
import { render } from './dom.ts';
import { diagnose } from './health.ts';
import { type History, mergeHistories } from './history.ts';
import { type ClusterStatus, type FromNodes, MAX_GAP_MS, Model, type View } from './model.ts';
import { diagram, footer, health, lost, membership, nodesTable, SEVERITIES } from './overview.ts';
import { policiesTable } from './policies.ts';
import { rankings } from './rankings.ts';
import { load, poll } from './request.ts';

/** A broken link should appear within a second, and the nodes need half of that to detect it. */
const STATUS_INTERVAL_MS = 200;
/** Larger clusters are polled less often, because their responses are larger. */
const STATUS_INTERVAL_PER_NODE_MS = 40;
const COUNTERS_INTERVAL_MS = 1_000;
const RANKINGS_INTERVAL_MS = 3_000;

const model = new Model();
const counters = new CounterList(byId('counters'));
let view: View | null = null;
/** When `view` was loaded, as a Unix time in milliseconds. */
let updatedAt = Date.now();
/** Why the latest status couldn't be loaded. */
let failure: string | null = null;
let errorStatus: number | undefined;
let needsHistory = true;
/** Null while the overview is shown. */
let counterPage: CounterPage | null = null;

function byId(id: string): HTMLElement {
  const element = document.getElementById(id);
  if (element === null) throw new TypeError(`the page has no #${id}`);
  return element;
}

function redraw(): void {
  const findings = view === null || failure !== null ? null : diagnose(view);
  const severity = findings?.[0].severity ?? 'critical';
  render(
    byId('health'),
    view === null || findings === null
      ? lost(view, updatedAt, `${failure}`, errorStatus)
      : health(view, findings),
  );
  document.documentElement.setAttribute('data-severity', severity);
  document.title = severity === 'healthy' ? 'Quorate' : `${SEVERITIES[severity]} · Quorate`;
  document.body.classList.toggle('lost', failure !== null);
  if (view === null || view.nodes.length === 0) return;
  render(byId('footer'), footer(view));
  counterPage?.setStale(failure !== null || !view.cluster.own.ready);
  if (counterPage !== null) return;
  const availability = failure !== null ? 'lost' : severity === 'critical' ? 'outage' : 'available';
  render(byId('charts'), charts(view, availability, redraw));
  render(byId('diagram'), diagram(view));
  render(byId('nodes'), nodesTable(view));
  render(byId('policies'), policiesTable(view));
  render(byId('membership'), membership(view));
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
    if (isFirst && hasCluster()) refreshContent();
  }
  redraw();
}

const hasCluster = () => view !== null && view.nodes.length > 0;

/** The history is large, so it is loaded only at first and after a gap. The status polls continue it. */
async function refreshHistory(): Promise<void> {
  if (!needsHistory) return;
  needsHistory = false;
  const { body } = await load<FromNodes<History>>('/dashboard/history');
  if (body === null) needsHistory = true;
  else model.backfill(mergeHistories(body, performance.now()));
}

async function refreshCounters(): Promise<void> {
  if (hasCluster()) await (counterPage?.refresh() ?? counters.refresh(view?.nodes));
}

async function refreshRankings(): Promise<void> {
  if (!hasCluster() || counterPage !== null) return;
  const top = await load<ClusterTop>('/dashboard/top');
  render(byId('rankings'), rankings(top));
  if (top.body !== null) counters.restrictTo(top.body.prefixes);
}

function refreshContent(): void {
  void refreshCounters();
  void refreshRankings();
}

function navigate(): void {
  const name = counterIn(location.hash);
  counterPage = name === null ? null : new CounterPage(name);
  byId('overview').hidden = counterPage !== null;
  byId('counter').replaceChildren(...(counterPage === null ? [] : [counterPage.element]));
  if (counterPage !== null) scrollTo(0, 0);
  counterPage?.element.querySelector('h2')?.focus({ preventScroll: true });
  refreshContent();
}

addEventListener('hashchange', navigate);
navigate();
void poll(refreshStatus, () =>
  Math.max(STATUS_INTERVAL_MS, STATUS_INTERVAL_PER_NODE_MS * (view?.nodes.length ?? 0)),
);
void poll(refreshHistory, () => COUNTERS_INTERVAL_MS);
void poll(refreshCounters, () => COUNTERS_INTERVAL_MS);
void poll(refreshRankings, () => RANKINGS_INTERVAL_MS);

import { CounterList } from './counters.ts';
import { render } from './dom.ts';
import { Model, type View } from './model.ts';
import { diagram, footer, health, membership, nodesTable, plots } from './overview.ts';

/** A broken link should appear within a second, and the nodes need half of that to detect it. */
const POLL_INTERVAL_MS = 200;
/** Larger clusters are polled less often, because their responses are larger. */
const POLL_INTERVAL_PER_NODE_MS = 40;
const TIMEOUT_MS = 2_000;

const model = new Model();
const counters = new CounterList(byId('counters'));
let view: View | null = null;
let lostSince: number | null = null;

function byId(id: string): Element {
  const element = document.getElementById(id);
  if (element === null) throw new TypeError(`the page has no #${id}`);
  return element;
}

function redraw(): void {
  render(byId('health'), health(view, lostSince));
  document.body.classList.toggle('lost', lostSince !== null);
  if (view === null || view.nodes.length === 0) return;
  render(byId('plots'), plots(view, redraw));
  render(byId('diagram'), diagram(view));
  render(byId('nodes'), nodesTable(view));
  render(byId('membership'), membership(view));
  render(byId('footer'), footer(view));
}

async function poll(): Promise<void> {
  if (!document.hidden) {
    try {
      const response = await fetch('/dashboard/nodes', {
        headers: { Accept: 'application/json' },
        signal: AbortSignal.timeout(TIMEOUT_MS),
      });
      if (!response.ok) throw new Error(response.statusText);
      view = model.update(await response.json(), performance.now());
      lostSince = null;
      counters.setNodes(view.nodes);
    } catch {
      lostSince ??= Date.now();
    }
    redraw();
  }
  setTimeout(poll, Math.max(POLL_INTERVAL_MS, POLL_INTERVAL_PER_NODE_MS * (view?.nodes.length ?? 0)));
}

void poll();

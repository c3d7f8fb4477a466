/** Checks the dashboard of a cluster under load, while links are cut and nodes are killed. */
import { strict as assert } from 'node:assert';
import { join } from 'node:path';
import type { Browser, Locator, Page } from 'playwright-core';
import { eventually, TIMEOUT_MS } from '../../testbed/cluster/processes.ts';
import { Deployment } from '../harness/deployment.ts';
import type { Instance } from '../harness/instance.ts';
import { PHONE } from './browser.ts';
import { Load } from './load.ts';

const WIDE = { width: 1_200, height: 1_010 };

/** Runs in the page, and notes each headline, for the message of a failure. */
const RECORD_HEADLINES = `globalThis.headlines = [];
  new MutationObserver(() => {
    const text = [...document.querySelectorAll('h1')].find((one) => one.checkVisibility())?.textContent ?? '';
    if (text !== headlines.at(-1)) headlines.push(text);
  }).observe(document, { subtree: true, childList: true, characterData: true })`;

/** Runs three nodes of the challenge's tarball. `states` is a directory for a screenshot of each state. */
export async function checkFaults(browser: Browser, tarball: string, states?: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const deployment = await Deployment.create(tarball, 3, { isTraced: false });
  stack.defer(() => deployment.remove());
  await deployment.open();
  const load = new Load(deployment.instances.map((instance) => instance.url));
  stack.defer(() => load.end());
  await checkHistory(deployment, browser);
  const page = await browser.newPage({ viewport: WIDE });
  stack.defer(() => page.close());
  await checkDashboard(deployment, page, states);
}

/** While its clock stands still, the page can add only one point by itself. The others must come from the nodes. */
async function checkHistory({ instances }: Deployment, browser: Browser): Promise<void> {
  for (const { url } of instances)
    await eventually('the nodes have a history', async () => {
      const { samples } = JSON.parse(await (await fetch(`${url}/status/history`)).text());
      return samples.length >= 6 || null;
    });
  await using page = await browser.newPage({ viewport: WIDE });
  page.setDefaultTimeout(TIMEOUT_MS);
  await page.addInitScript('performance.now = () => 1_000_000');
  await page.goto(`${instances[0]?.url}/#/cluster`);
  await eventually('the chart shows the history', async () => {
    const line = await page.locator('#charts .plot .line.counted').getAttribute('d');
    return (line?.match(/[ML]/g)?.length ?? 0) >= 3 || null;
  });
}

/** Saves a screenshot of the whole page, if the caller wants them. */
type Capture = (state: string) => Promise<unknown>;

async function checkDashboard(deployment: Deployment, page: Page, states?: string): Promise<void> {
  const pageErrors: string[] = [];
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on('pageerror', (error) => pageErrors.push(`${error.stack}`));
  page.on('console', (message) => {
    // The browser logs every error response, and the test provokes some.
    const isExpected = /status of (400|503)|net::ERR_(CONNECTION|EMPTY|SOCKET_NOT_CONNECTED)/.test(
      message.text(),
    );
    if (message.type() === 'error' && !isExpected) pageErrors.push(message.text());
  });
  const capture: Capture = async (state) =>
    states && page.screenshot({ path: join(states, `${state}.png`), fullPage: true });
  const serving = deployment.instances[0] as Instance;
  const { url } = serving;
  await page.addInitScript(RECORD_HEADLINES);
  await page.goto(`${url}/#/cluster`);
  await expectState(page, 'Healthy', 'All 3 nodes are connected');
  await checkActivity(page);
  // The history has no p99, so it appears with the first figures that the page measures itself.
  await page.getByText(/^p99 \d/).waitFor();
  await capture('healthy');
  await checkCounterPage(page, url, capture);
  await checkPhone(page, url, capture);
  await checkLinks(page, deployment);
  await checkOutage(page, deployment, capture);
  await serving.stop('SIGKILL');
  await expectState(page, 'Critical', /is not responding$/);
  assert.equal(await figure(page, 'Counted').textContent(), '–');
  await capture('not-responding');
  assert.deepEqual(pageErrors, []);
}

async function checkActivity(page: Page): Promise<void> {
  for (const title of ['Counted', 'Rejected', 'Mean write latency']) await expectFigure(page, title, /[1-9]/);
  await page
    .getByRole('region', { name: 'Hottest counters' })
    .getByRole('row')
    .first()
    .getByText('emails')
    .waitFor();
  await page
    .getByRole('region', { name: 'Most rejected' })
    .getByRole('link', { name: 'quota/alice' })
    .waitFor();
}

async function checkCounterPage(page: Page, url: string, capture: Capture): Promise<void> {
  const counter = `${url}/counter/tokens%2Facme`;
  const limits = 'limit=100/1h&limit=5000/month';
  for (const [method, path, body] of [
    ['PUT', '?ttl=48h', '0'],
    ['POST', `?${limits}`, '5'],
    ['PUT', `/holds/job-7?${limits}&ttl=10m`, '40'],
  ] as const)
    assert.ok((await fetch(`${counter}${path}`, { method, body })).ok, `${method} ${path}`);
  const list = page.getByRole('region', { name: 'Values on each node' });
  await page.getByRole('searchbox').fill('tokens/');
  await list.getByRole('link', { name: 'emails' }).waitFor({ state: 'detached' });
  await list.getByRole('link', { name: 'tokens/acme' }).click();
  await expectFigure(page, 'Held', /^40$/);
  await expectFigure(page, 'TTL', /^(2 d|1 d 23 h)$/);
  await page
    .getByRole('region', { name: 'Windows' })
    .getByRole('row', { name: /^1h 5 40 100 55 / })
    .waitFor();
  await checkQuota(page, 'many', /^Could not check: /);
  await checkQuota(page, '60/1h', /^15 remaining$/);
  await fetch(counter, { method: 'POST', body: '1000' });
  await expectFigure(page, 'Value', /^1,005$/);
  await capture('counter');
  await page.reload();
  await expectFigure(page, 'Value', /^1,005$/);
  await page.getByRole('link', { name: 'Cluster', exact: true }).click();
}

async function checkPhone(page: Page, url: string, capture: Capture): Promise<void> {
  const expectFits = async () =>
    assert.equal(
      await page.evaluate('document.documentElement.scrollWidth - innerWidth'),
      0,
      'the page is wider than a phone',
    );
  await page.setViewportSize(PHONE);
  const long = 'z'.repeat(100);
  await page.getByRole('searchbox').fill(long);
  await fetch(`${url}/counter/${long}`, { method: 'POST', body: '9'.repeat(40) });
  await page.getByRole('region', { name: 'Values on each node' }).getByRole('link', { name: long }).click();
  await expectFigure(page, 'Value', /^9,999,/);
  await expectFits();
  await capture('phone-counter');
  await page.goBack();
  await page.getByRole('region', { name: 'Values on each node' }).getByRole('link', { name: long }).waitFor();
  await page.evaluate('scrollTo(0, document.body.scrollHeight)');
  const [diagram, table] = await Promise.all(
    ['#diagram', '#nodes'].map((id) => page.locator(id).boundingBox()),
  );
  assert.ok(diagram && table && diagram.y + diagram.height <= table.y, 'the diagram covers the table');
  await expectFits();
  await capture('phone');
  await page.getByRole('searchbox').fill('');
  await page.setViewportSize(WIDE);
}

async function checkLinks(page: Page, deployment: Deployment): Promise<void> {
  const { network } = deployment;
  // Node 1 serves the page.
  for (const node of [2, 1]) {
    await network.cut([node], [3], 'drop');
    await network.cut([3], [node], 'drop');
    await waitForHeadline(page, new RegExp(`^Nodes ${node} and 3 `));
    await network.heal();
    await waitForHeadline(page, 'All 3 nodes are connected');
  }
}

async function checkOutage(page: Page, deployment: Deployment, capture: Capture): Promise<void> {
  const [, second, third] = deployment.instances as [Instance, Instance, Instance];
  await third.stop('SIGKILL');
  await expectState(page, 'Warning', 'Node 3 is unreachable');
  await page.getByText('A majority is available, and writes are being committed.').waitFor();
  await page.getByText('Writes in the last minute, on 2 of 3 nodes').waitFor();
  await capture('node-down');

  await second.stop('SIGKILL');
  await expectState(page, 'Critical', 'No majority: 2 of 3 nodes are unreachable');
  assert.equal(await figure(page, 'Mean write latency').textContent(), '–');
  await expectFigure(page, 'Counted', /^0$/);
  for (const title of ['Pending', 'Failed']) await expectFigure(page, title, /[1-9]/);
  await page.getByText('Writes in the last minute, on 1 of 3 nodes').waitFor();
  await capture('no-majority');
  await page
    .getByRole('region', { name: 'Most rejected' })
    .getByRole('link', { name: 'quota/alice' })
    .click();
  await page.getByText("this node's copy, may be stale").waitFor();
  await checkQuota(page, '20/1s', /^Could not check: .* majority/);
  await capture('no-majority-counter');
  await page.goBack();
}

function figure(page: Page, title: string): Locator {
  return page.getByRole('group', { name: title, exact: true }).locator('b');
}

async function expectFigure(page: Page, title: string, hasText: RegExp): Promise<void> {
  await figure(page, title).filter({ hasText }).waitFor();
}

async function checkQuota(page: Page, limit: string, expected: RegExp): Promise<void> {
  await page.getByRole('textbox', { name: 'Limit' }).fill(limit);
  await page.getByRole('button', { name: 'Check' }).click();
  await page.getByText(expected).waitFor();
}

async function expectState(page: Page, severity: string, headline: string | RegExp): Promise<void> {
  await waitForHeadline(page, headline);
  await page.getByText(severity, { exact: true }).waitFor();
}

async function waitForHeadline(page: Page, headline: string | RegExp): Promise<void> {
  try {
    await page.getByRole('heading', { level: 1, name: headline }).waitFor();
  } catch (cause) {
    const shown = await page.evaluate('headlines.slice(-10).join("\\n")');
    throw new Error(`expected the headline ${headline}, but the latest were:\n${shown}`, { cause });
  }
}

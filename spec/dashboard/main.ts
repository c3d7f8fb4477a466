/**
 * `npm run dashboard`: opens the dashboard of a real cluster in a real browser, cuts links, kills nodes, and measures how quickly
 * the page shows each fault. Needs root, iproute2, nftables and Chromium.
 */
import { strict as assert } from 'node:assert';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Command } from 'commander';
import type { Browser, Locator, Page } from 'playwright-core';
import { buildChallenge } from '../../scripts/challenge.ts';
import { number } from '../../testbed/command-line.ts';
import { missing } from '../../testbed/network/network.ts';
import { Deployment } from '../harness/deployment.ts';
import { launchBrowser, PHONE } from './browser.ts';
import { checkFiveNodes } from './five-nodes.ts';
import { Load } from './load.ts';
import { takeScreenshots } from './screenshots.ts';
import { checkTokens } from './tokens.ts';

/** The page must show a failed node or link within this time. */
const DETECTION_TIMEOUT_MS = 1_000;
const TIMEOUT_MS = 60_000;
const WIDE = { width: 1_200, height: 1_010 };

interface Options {
  readonly seconds: number;
  readonly screenshots?: string;
  readonly states?: string;
}

await new Command('dashboard')
  .description('Test the dashboard in a real browser while links are cut and nodes are killed.')
  .option('--seconds <count>', 'seconds of load before the page is opened', number(10, 600), 10)
  .option('--screenshots <directory>', 'where to write dashboard-light.png and dashboard-dark.png')
  .option('--states <directory>', 'where to write a screenshot of each state that is tested')
  .action(async (options: Options) => {
    const reason = missing();
    if (reason !== null) throw new Error(`cannot run on this machine: ${reason}`);
    const directory = await mkdtemp(join(tmpdir(), 'quorate-dashboard-'));
    const tarball = join(directory, 'challenge.tar.gz');
    await buildChallenge(tarball);
    const deployment = await Deployment.create(tarball, 3, { isTraced: false });
    const browser = await launchBrowser();
    try {
      if (options.screenshots !== undefined) await takeScreenshots(browser, options.screenshots);
      await checkTokens(browser, directory, TIMEOUT_MS);
      await checkFiveNodes(browser, TIMEOUT_MS);
      await deployment.open();
      await checkDashboard(deployment, browser, options);
    } finally {
      await browser.close();
      await deployment.remove();
      await rm(directory, { recursive: true });
    }
    process.exit();
  })
  .parseAsync();

/** Saves a screenshot of the whole page, if `--states` asks for it. */
type Capture = (state: string) => Promise<unknown>;

async function checkDashboard(
  deployment: Deployment,
  browser: Browser,
  { seconds, states }: Options,
): Promise<void> {
  const pageErrors: string[] = [];
  const page = await browser.newPage({ viewport: WIDE });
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
  const url = deployment.instances[0]?.url ?? '';
  const load = new Load(deployment.instances.map((instance) => instance.url));
  await pause(1_000 * seconds);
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
  load.end();
  await deployment.instances[0]?.stop('SIGKILL');
  await expectDetected(page, /is not responding$/, 'a crash of the serving node');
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
  const elapsed = Number(await page.evaluate('performance.now() / 1000'));
  const line = await page.locator('#charts .plot .line.counted').getAttribute('d');
  const points = line?.match(/[ML]/g)?.length ?? 0;
  // The page adds at most one point per second by itself.
  assert.ok(points > elapsed, `the chart has no history: ${points} points after ${elapsed} s`);
  console.log('the page shows the history, and the hottest and most rejected counters');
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
  console.log('the page of a counter shows its TTL, holds, windows and quota');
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
  for (const [node, what] of [
    [2, 'a cut link'],
    [1, 'a cut link at the serving node'],
  ] as const) {
    await deployment.network.cut([node], [3], 'drop');
    await deployment.network.cut([3], [node], 'drop');
    await expectDetected(page, new RegExp(`^Nodes ${node} and 3 `), what);
    await deployment.network.heal();
    await waitForHeadline(page, 'All 3 nodes are connected');
  }
}

async function checkOutage(page: Page, deployment: Deployment, capture: Capture): Promise<void> {
  await deployment.instances[2]?.stop('SIGKILL');
  await expectDetected(page, 'Node 3 is unreachable', 'a killed node');
  await expectState(page, 'Warning', 'Node 3 is unreachable');
  await page.getByText('A majority is available, and writes are being committed.').waitFor();
  await page.getByText('Writes in the last minute, on 2 of 3 nodes').waitFor();
  await capture('node-down');

  await deployment.instances[1]?.stop('SIGKILL');
  await expectDetected(page, /^No majority/, 'a lost majority');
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
  await page.getByRole('heading', { level: 1, name: headline }).waitFor();
}

async function expectDetected(page: Page, headline: string | RegExp, what: string): Promise<void> {
  const since = performance.now();
  await waitForHeadline(page, headline);
  const milliseconds = Math.round(performance.now() - since);
  console.log(`${what} appeared after ${milliseconds} ms`);
  assert.ok(milliseconds <= DETECTION_TIMEOUT_MS, `expected at most ${DETECTION_TIMEOUT_MS} ms`);
}

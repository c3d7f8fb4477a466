/** Checks the dashboard of five nodes with long host names, large values and awkward counter names. */
import { strict as assert } from 'node:assert';
import type { Browser, Locator, Page } from 'playwright-core';
import { type NodeProcess, ProcessCluster, TIMEOUT_MS } from '../../testbed/cluster/processes.ts';

const HOST = 'quorate-0.quorate.production.svc.cluster.local';
const LONG_NAME = 'ratelimit:production:api:/v1/checkout/sessions:user:1234567';
/** On both sides of each breakpoint in style.css. */
const WIDTHS = [1_200, 1_001, 1_000, 641, 640, 340];

export async function checkFiveNodes(browser: Browser): Promise<void> {
  const cluster = await ProcessCluster.start(5);
  const page = await browser.newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  try {
    const [serving, other] = cluster.nodes as [NodeProcess, NodeProcess];
    for (const name of [LONG_NAME, ' ', '\u202egnp.exe'])
      await other.request('POST', `/counter/${encodeURIComponent(name)}?limit=5000000000/1h`, '1234567890');
    await page.route(/\/dashboard\/(nodes|counters\?.*)$/, async (route) => {
      const body = await (await fetch(route.request().url())).text();
      await route.fulfill({ body: body.replaceAll('127.0.0.1', HOST) });
    });
    await page.goto(serving.url);
    await checkFirstPage(page);
    await page.getByRole('link', { name: 'Cluster' }).click();
    await cluster.nodes[4]?.stop('SIGKILL');
    await page.getByRole('heading', { name: 'Node 5 is unreachable' }).waitFor();
    await checkOverview(page);
    await checkCounterPage(page, other);
  } finally {
    await page.unrouteAll({ behavior: 'wait' });
    await page.close();
    await cluster.dispose();
  }
}

/** These nodes have no policies. */
async function checkFirstPage(page: Page): Promise<void> {
  const list = page.getByRole('region', { name: 'Counters', exact: true });
  await list.getByRole('link', { name: LONG_NAME }).waitFor();
  assert.deepEqual(await list.getByRole('columnheader').allInnerTexts(), ['Name', 'Value']);
  for (const width of WIDTHS) await expectFits(page, width);
  await page.setViewportSize({ width: WIDTHS[0] as number, height: 900 });
}

async function checkOverview(page: Page): Promise<void> {
  const hottest = page.getByRole('region', { name: 'Hottest counters' });
  for (const name of [LONG_NAME, '\\u0020', '\\u202egnp.exe'])
    await hottest.getByRole('link', { name, exact: true }).waitFor();
  const value = page.getByRole('cell', { name: /^1, ?234, ?567, ?890$/ }).first();
  await value.waitFor();
  for (const width of WIDTHS) {
    await expectFits(page, width);
    assert.equal(await linesIn(value), 1, `ten digits wrap at ${width} px`);
    assert.ok(await page.getByRole('columnheader', { name: 'Disk free' }).isVisible(), `at ${width} px`);
  }
}

/** Only `other` has received the counter's limit. */
async function checkCounterPage(page: Page, other: NodeProcess): Promise<void> {
  await page.getByRole('link', { name: '\\u0020' }).first().click();
  await page.getByRole('heading', { name: '\\u0020' }).waitFor();
  await page.getByRole('cell', { name: /^3, ?765, ?432, ?110$/ }).waitFor();
  await page.getByText(`the latest request that ${other.node} received`).waitFor();
  for (const width of WIDTHS) await expectFits(page, width);
}

async function expectFits(page: Page, width: number): Promise<void> {
  await page.setViewportSize({ width, height: 900 });
  const overflowing = await page.evaluate(`[...document.querySelectorAll('html, th, td')]
    .filter((element) => element.scrollWidth > element.clientWidth)
    .map((element) => element.localName + ' ' + element.innerText.slice(0, 30))`);
  assert.deepEqual(overflowing, [], `at ${width} px`);
}

function linesIn(cell: Locator): Promise<number> {
  return cell.evaluate((element) => {
    const range = element.ownerDocument.createRange();
    range.selectNodeContents(element);
    return new Set([...range.getClientRects()].map(({ bottom }) => Math.round(bottom))).size;
  });
}

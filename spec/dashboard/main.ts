/**
 * `npm run dashboard`: opens the dashboard of a real cluster in a real browser, cuts a link, kills a node, and measures how quickly
 * the page shows each fault. Needs root, iproute2, nftables and Chromium.
 */
import { strict as assert } from 'node:assert';
import { execFileSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Command } from 'commander';
import { type Browser, chromium, type Page } from 'playwright-core';
import { buildChallenge } from '../../scripts/challenge.ts';
import { number } from '../command-line.ts';
import { missing } from '../harness/network.ts';
import { Site } from '../harness/site.ts';
import { Load } from './load.ts';

/** The page must show a failed node or link within this time. */
const DETECTION_TIMEOUT_MS = 1_000;
const TIMEOUT_MS = 60_000;
/** These flags keep Chromium from contacting Google's servers. */
const FLAGS = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking'];
const WIDE = { width: 1_200, height: 940 };
const PHONE = { width: 390, height: 844 };

interface Options {
  readonly seconds: number;
  readonly screenshots?: string;
}

await new Command('dashboard')
  .description('Test the dashboard in a real browser while a link is cut and a node is killed.')
  .option('--seconds <count>', 'seconds of load before taking the screenshots', number(1, 600), 5)
  .option('--screenshots <directory>', 'where to write dashboard-light.png and dashboard-dark.png')
  .action(async (options: Options) => {
    const reason = missing();
    if (reason !== null) throw new Error(`cannot run on this machine: ${reason}`);
    const directory = await mkdtemp(join(tmpdir(), 'quorate-dashboard-'));
    const tarball = join(directory, 'challenge.tar.gz');
    await buildChallenge(tarball);
    const site = await Site.create(tarball, 3, false);
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: FLAGS });
    try {
      await site.open();
      await checkDashboard(site, browser, options);
    } finally {
      await browser.close();
      await site.remove();
      await rm(directory, { recursive: true });
    }
    process.exit();
  })
  .parseAsync();

function chromiumPath(): string {
  return execFileSync('sh', ['-c', 'command -v chromium || command -v google-chrome'], {
    encoding: 'utf8',
  }).trim();
}

async function checkDashboard(
  site: Site,
  browser: Browser,
  { seconds, screenshots }: Options,
): Promise<void> {
  const pageErrors: string[] = [];
  const page = await browser.newPage({ viewport: WIDE });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on('pageerror', (error) => pageErrors.push(`${error.stack}`));
  page.on('console', (message) => {
    if (message.type() === 'error') pageErrors.push(message.text());
  });
  await page.goto(`${site.instances[0]?.url}/`);
  const load = new Load(site.instances.map(({ url }) => url));
  await waitForHeadline(page, 'All 3 nodes are connected');

  await page.getByRole('searchbox').fill('shop/p');
  await page.getByRole('button', { name: 'shop/apples' }).waitFor({ state: 'detached' });
  await page.getByRole('button', { name: 'shop/pears' }).click();
  await page.getByRole('textbox', { name: 'Amount' }).fill('1000000');
  await page.getByRole('button', { name: 'Add', exact: true }).click();
  await page.getByText(/^New value: 1,0/).waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
  await page.getByRole('searchbox').fill('');
  await page.getByRole('searchbox').blur();
  console.log('searched for, watched and incremented a counter');

  await pause(1_000 * seconds);
  for (const colorScheme of screenshots === undefined ? [] : (['light', 'dark'] as const)) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: join(screenshots ?? '', `dashboard-${colorScheme}.png`) });
  }
  await page.setViewportSize(PHONE);
  const long = 'z'.repeat(100);
  await page.getByRole('searchbox').fill(long);
  await page.getByRole('button', { name: 'Create it' }).click();
  await page.getByRole('textbox', { name: 'Amount' }).fill('9'.repeat(40));
  await page.getByRole('button', { name: 'Add', exact: true }).click();
  await page.getByRole('button', { name: long }).waitFor();
  await page.evaluate('scrollTo(0, document.body.scrollHeight)');
  const [diagram, table] = await Promise.all(
    ['#diagram', '#nodes'].map((id) => page.locator(id).boundingBox()),
  );
  assert.ok(diagram && table && diagram.y + diagram.height <= table.y, 'the diagram covers the table');
  const overflow = await page.evaluate('document.documentElement.scrollWidth - innerWidth');
  assert.equal(overflow, 0, 'the page is wider than a phone');
  await page.setViewportSize(WIDE);

  await site.network.cut([2], [3], 'drop');
  await site.network.cut([3], [2], 'drop');
  await expectDetected(page, 'Nodes 2 and 3 cannot reach each other', 'a cut link');
  await site.network.heal();
  await waitForHeadline(page, 'All 3 nodes are connected');

  await site.network.cut([1], [3], 'drop');
  await site.network.cut([3], [1], 'drop');
  await expectDetected(page, 'Nodes 1 and 3 cannot reach each other', 'a cut link at the serving node');
  await site.network.heal();
  await waitForHeadline(page, 'All 3 nodes are connected');

  await site.instances[2]?.stop('SIGKILL');
  await expectDetected(page, 'Node 3 is unreachable', 'a killed node');
  await page.getByText('A majority is available, and writes are being committed.').waitFor();

  assert.deepEqual(pageErrors, []);
  load.end();
  await site.instances[0]?.stop('SIGKILL');
  await expectDetected(page, /is not responding$/, 'a crash of the serving node');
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

/**
 * `npm run dashboard`: opens the dashboard of a real cluster in a real browser, cuts a link, kills a node, and measures how soon
 * the page says so. Needs root, iproute2, nftables and Chromium.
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

/** Milliseconds in which the page has to show that a node or a link is gone. */
const SEEN_WITHIN_MS = 1_000;
const TIMEOUT_MS = 60_000;
/** Without these Chromium asks for servers of its makers. */
const FLAGS = ['--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking'];
const WIDE = { width: 1_200, height: 940 };
const PHONE = { width: 390, height: 844 };

interface Options {
  readonly seconds: number;
  readonly screenshots?: string;
}

await new Command('dashboard')
  .description('Looks at the dashboard with a real browser, while a link is cut and a node is killed.')
  .option('--seconds <count>', 'under load before the screenshots', number(1, 600), 5)
  .option('--screenshots <directory>', 'gets dashboard-light.png and dashboard-dark.png')
  .action(async (options: Options) => {
    const reason = missing();
    if (reason !== null) throw new Error(`this cannot run here: ${reason}`);
    const directory = await mkdtemp(join(tmpdir(), 'quorate-dashboard-'));
    const tarball = join(directory, 'challenge.tar.gz');
    await buildChallenge(tarball);
    const site = await Site.create(tarball, 3, false);
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: FLAGS });
    try {
      await site.open();
      await look(site, browser, options);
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

async function look(site: Site, browser: Browser, { seconds, screenshots }: Options): Promise<void> {
  const faults: string[] = [];
  const page = await browser.newPage({ viewport: WIDE });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on('pageerror', (error) => faults.push(`${error.stack}`));
  page.on('console', (message) => {
    if (message.type() === 'error') faults.push(message.text());
  });
  await page.goto(`${site.instances[0]?.url}/`);
  const load = new Load(site.instances.map(({ url }) => url));
  await says(page, 'All 3 nodes reach each other');

  await page.getByRole('searchbox').fill('shop/p');
  await page.getByRole('button', { name: 'shop/apples' }).waitFor({ state: 'detached' });
  await page.getByRole('button', { name: 'shop/pears' }).click();
  await page.getByRole('textbox', { name: 'Amount' }).fill('1000000');
  await page.getByRole('button', { name: 'Add', exact: true }).click();
  await page.getByText(/^Counted: 1,0/).waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
  await page.getByRole('searchbox').fill('');
  await page.getByRole('searchbox').blur();
  console.log('a counter was found, watched and added to');

  await pause(1_000 * seconds);
  for (const colorScheme of screenshots === undefined ? [] : (['light', 'dark'] as const)) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: join(screenshots ?? '', `dashboard-${colorScheme}.png`) });
  }
  await page.setViewportSize(PHONE);
  const long = 'z'.repeat(100);
  await page.getByRole('searchbox').fill(long);
  await page.getByRole('button', { name: 'Add to it' }).click();
  await page.getByRole('textbox', { name: 'Amount' }).fill('9'.repeat(40));
  await page.getByRole('button', { name: 'Add', exact: true }).click();
  await page.getByRole('button', { name: long }).waitFor();
  await page.evaluate('scrollTo(0, document.body.scrollHeight)');
  const [drawing, table] = await Promise.all(
    ['#drawing', '#nodes'].map((id) => page.locator(id).boundingBox()),
  );
  assert.ok(drawing && table && drawing.y + drawing.height <= table.y, 'the drawing covers the table');
  const overflow = await page.evaluate('document.documentElement.scrollWidth - innerWidth');
  assert.equal(overflow, 0, 'the page is wider than a phone');
  await page.setViewportSize(WIDE);

  await site.network.cut([2], [3], 'drop');
  await site.network.cut([3], [2], 'drop');
  await seen(page, 'Nodes 2 and 3 do not reach each other', 'a cut link');
  await site.network.heal();
  await says(page, 'All 3 nodes reach each other');

  await site.network.cut([1], [3], 'drop');
  await site.network.cut([3], [1], 'drop');
  await seen(page, 'Nodes 1 and 3 do not reach each other', 'a cut link of the node that serves the page');
  await site.network.heal();
  await says(page, 'All 3 nodes reach each other');

  await site.instances[2]?.stop('SIGKILL');
  await seen(page, 'Node 3 does not answer', 'a killed node');
  await page.getByText('Increments are counted: a majority answers.').waitFor();

  assert.deepEqual(faults, []);
  load.end();
  await site.instances[0]?.stop('SIGKILL');
  await seen(page, /does not answer$/, 'the end of the node that serves the page');
}

async function says(page: Page, headline: string | RegExp): Promise<void> {
  await page.getByRole('heading', { level: 1, name: headline }).waitFor();
}

async function seen(page: Page, headline: string | RegExp, what: string): Promise<void> {
  const since = performance.now();
  await says(page, headline);
  const milliseconds = Math.round(performance.now() - since);
  console.log(`${what} was seen after ${milliseconds} ms`);
  assert.ok(milliseconds <= SEEN_WITHIN_MS, `expected at most ${SEEN_WITHIN_MS} ms`);
}

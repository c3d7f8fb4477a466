/** The README's screenshots, which show the customers of `quorate cluster --demo`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Browser } from 'playwright-core';
import { LAUNCHER } from '../../testbed/built.ts';
import { eventually, TIMEOUT_MS } from '../../testbed/cluster/processes.ts';

const REJECTED_CUSTOMERS = 5;

export async function takeScreenshots(browser: Browser, directory: string): Promise<void> {
  const demo = spawn(process.execPath, [LAUNCHER, 'cluster', '--demo']);
  const exited = once(demo, 'exit');
  let output = '';
  for (const stream of [demo.stdout, demo.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk));
  try {
    const url = await eventually('the demo starts', async () => /Dashboard: (\S+)/.exec(output)?.[1] ?? null);
    const page = await browser.newPage({ viewport: { width: 1_120, height: 910 } });
    await page.goto(url);
    await page
      .getByRole('region', { name: 'Recently rejected' })
      .getByRole('row')
      .nth(REJECTED_CUSTOMERS)
      .waitFor();
    await page.getByRole('searchbox').blur();
    for (const colorScheme of ['dark', 'light'] as const) {
      await page.emulateMedia({ colorScheme });
      // On a busy machine, a node that has just started may be reported as slow.
      await page.locator('html[data-severity="healthy"]').waitFor({ timeout: TIMEOUT_MS });
      await page.screenshot({ path: join(directory, `dashboard-${colorScheme}.png`) });
    }
  } finally {
    demo.kill();
    await exited;
  }
}

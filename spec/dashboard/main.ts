/** `npm run dashboard`: takes screenshots of the dashboard of a real cluster. Needs Chromium. */
import { Command } from 'commander';
import { artifact } from '../../testbed/built.ts';
import { missing } from '../../testbed/network/network.ts';
import { launchBrowser } from './browser.ts';
import { checkFaults } from './faults.ts';
import { takeScreenshots } from './screenshots.ts';

interface Options {
  readonly screenshots?: string;
  readonly states?: string;
}

const program = new Command('dashboard')
  .description('Take screenshots of the dashboard. To test it, run: npx ava spec/dashboard')
  .option('--screenshots <directory>', 'where to write dashboard-light.png and dashboard-dark.png')
  .option(
    '--states <directory>',
    'where to write a screenshot of each fault (needs root, iproute2 and nftables)',
  )
  .parse();

const { screenshots, states } = program.opts<Options>();
if (screenshots === undefined && states === undefined) program.help({ error: true });
const reason = states === undefined ? null : missing();
if (reason !== null) program.error(`cannot run on this machine: ${reason}`);
await using browser = await launchBrowser();
if (screenshots !== undefined) await takeScreenshots(browser, screenshots);
if (states !== undefined) await checkFaults(browser, await artifact(), states);

/** The dashboard of real clusters, in a real browser. */
import test from 'ava';
import type { Browser } from 'playwright-core';
import { artifact, hasArtifact } from '../../testbed/built.ts';
import { missing } from '../../testbed/network/network.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { needing, unless } from '../needs.ts';
import { hasBrowser, launchBrowser } from './browser.ts';
import { checkFaults } from './faults.ts';
import { checkFiveNodes } from './five-nodes.ts';
import { checkTokens } from './tokens.ts';

const check = needing({ Chromium: hasBrowser }, test);
let browser: Browser;

test.before(async () => {
  if (hasBrowser) browser = await launchBrowser();
});
test.after.always(() => browser?.close());

check(
  'a token sees only its own counters and actions, and the page reports when it is revoked',
  async (t) => {
    await t.notThrowsAsync(checkTokens(browser, await temporaryDirectory(t)));
  },
);

check('five nodes, long names and large values fit at every width', async (t) => {
  await t.notThrowsAsync(checkFiveNodes(browser));
});

needing({ Chromium: hasBrowser, 'Linux on x64': hasArtifact, ...unless(missing()) }, test)(
  'the page shows the activity and the counters, and each cut link or killed node',
  async (t) => {
    await t.notThrowsAsync(checkFaults(browser, await artifact()));
  },
);

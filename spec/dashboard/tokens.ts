/** Checks the dashboard of a node that requires tokens. */
import { strict as assert } from 'node:assert';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { freePorts, NodeProcess, TIMEOUT_MS } from '../../testbed/cluster/processes.ts';
import { listOf } from '../service/auth/access.ts';

const TOKENS = {
  ops: { admin: true },
  shop: { read: ['shop/', 'cart/'], add: ['shop/'] },
  support: { read: ['api:'], assign: ['api:'] },
  viewer: { read: ['api:'] },
  prometheus: {},
};

export async function checkTokens(browser: Browser, directory: string): Promise<void> {
  const [file, secret] = [join(directory, 'tokens.json'), join(directory, 'secret')];
  await writeFile(file, JSON.stringify(listOf(TOKENS)));
  await writeFile(secret, 's'.repeat(32));
  const policies = join(directory, 'policies.yaml');
  await writeFile(policies, 'policies: { api: { prefix: "api:", expire: never, limit: 5/day } }');
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('tokens', port, directory, [
    '--tokens',
    file,
    '--secret',
    secret,
    '--policies',
    policies,
  ]);
  const open = async (password: string, url = `${node.url}/#/cluster`) => {
    const page = await browser.newPage({ httpCredentials: { username: '', password } });
    page.setDefaultTimeout(TIMEOUT_MS);
    await page.goto(url);
    return page;
  };
  const post = async (path: string, body: string) => {
    const headers = { Authorization: 'Bearer ops' };
    assert.equal((await fetch(`${node.url}${path}`, { method: 'POST', body, headers })).status, 200);
  };
  await node.start();
  try {
    await post('/config', JSON.stringify({ actors: [node.node] }));
    await node.ready();
    await post('/counters', 'shop/a 1\ncart/b 1\nsalaries 1\napi:acme 5');
    await checkSearch(await open('shop', node.url));
    await checkPrefixes(await open('shop'));
    await checkReadOnly(await open('viewer', `${node.url}/#/counter/api:acme`));
    await checkAction(await open('support', `http://support:support@${node.node}/#/counter/api:acme`));
    await checkDotName(await open('ops', `${node.url}/#/counter/.`));
    const page = await open('prometheus');
    await page.locator('#cluster').getByText('This token may not read any counters.').waitFor();
    await writeFile(file, JSON.stringify(listOf({ ops: TOKENS.ops })));
    await page.getByRole('heading', { level: 1, name: 'The token is no longer valid' }).waitFor();
    await page.close();
  } finally {
    await node.stop('SIGKILL');
  }
}

async function checkSearch(page: Page): Promise<void> {
  const links = page.getByRole('region', { name: 'Counters', exact: true }).getByRole('link');
  await links.first().waitFor();
  assert.deepEqual(await links.allInnerTexts(), ['cart/b', 'shop/a']);
  await page.getByRole('searchbox').fill('salaries');
  await page.getByText('No name starts with “salaries”.').waitFor();
  await page.getByText('This token may read only names that start with "cart/" or "shop/".').waitFor();
  await page.close();
}

async function checkPrefixes(page: Page): Promise<void> {
  const list = page.getByRole('region', { name: 'Values on each node' });
  await list.getByRole('link', { name: 'cart/b' }).waitFor();
  await list.getByRole('button', { name: 'shop/' }).click();
  await list.getByRole('link', { name: 'shop/a' }).waitFor();
  await page
    .getByRole('region', { name: 'Hottest counters' })
    .getByRole('link', { name: 'shop/a' })
    .waitFor();
  await page.getByText('This token may read only names that start with "cart/" or "shop/".').waitFor();
  assert.doesNotMatch(await page.content(), /salaries/);
  await page.close();
}

/** A browser would turn `/counter/./details` into the path of another counter. */
async function checkDotName(page: Page): Promise<void> {
  await page.getByText('a browser cannot put this name in a URL').waitFor();
  await page.close();
}

async function checkReadOnly(page: Page): Promise<void> {
  await page.getByRole('heading', { name: 'Limit reached' }).waitFor();
  assert.equal(await page.getByRole('button').count(), 0);
  await page.close();
}

/** One login is enough. The page's URL contains the credentials, as a bookmark's may. */
async function checkAction(page: Page): Promise<void> {
  await page.getByRole('button', { name: 'Reset quota' }).click();
  await page.getByRole('button', { name: 'Confirm' }).click();
  await page.getByRole('heading', { name: 'Active' }).waitFor();
  await page.close();
}

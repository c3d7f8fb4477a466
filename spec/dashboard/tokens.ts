/** Checks the dashboard of a node that requires tokens. */
import { strict as assert } from 'node:assert';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { listOf } from '../auth/access.ts';
import { freePorts, NodeProcess } from '../cluster/processes.ts';

const TOKENS = {
  ops: { admin: true },
  shop: { read: ['shop/', 'cart/'], add: ['shop/'] },
  prometheus: {},
};

export async function checkTokens(browser: Browser, directory: string, timeoutMs: number): Promise<void> {
  const [file, secret] = [join(directory, 'tokens.json'), join(directory, 'secret')];
  await writeFile(file, JSON.stringify(listOf(TOKENS)));
  await writeFile(secret, 's'.repeat(32));
  const [port = 0] = await freePorts(1);
  const node = new NodeProcess('tokens', port, directory, ['--tokens', file, '--secret', secret]);
  const open = async (password: string, url = node.url) => {
    const page = await browser.newPage({ httpCredentials: { username: '', password } });
    page.setDefaultTimeout(timeoutMs);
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
    await post('/counters', 'shop/a 1\ncart/b 1\nsalaries 1');
    await checkPrefixes(await open('shop'));
    await checkIncrement(await open('shop', `http://shop:shop@${node.node}/#/counter/shop%2Fa`));
    await checkDotName(await open('ops', `${node.url}/#/counter/.`));
    const page = await open('prometheus');
    await page.getByText('This token may not read any counters.').waitFor();
    await writeFile(file, JSON.stringify(listOf({ ops: TOKENS.ops })));
    await page.getByRole('heading', { level: 1, name: 'The token is no longer valid' }).waitFor();
    await page.close();
  } finally {
    await node.stop('SIGKILL');
  }
  console.log('a token sees only its own counters, and the page reports when it is revoked');
}

async function checkPrefixes(page: Page): Promise<void> {
  const list = page.getByRole('region', { name: 'Counters', exact: true });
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

/** The page's URL contains the credentials, as a bookmark's may. */
async function checkIncrement(page: Page): Promise<void> {
  await page.getByRole('heading', { level: 1, name: 'One node, ready' }).waitFor();
  const add = page.getByRole('button', { name: 'Add', exact: true });
  await add.click();
  await page.getByLabel('Token').fill('shop');
  await add.click();
  await page.getByText('New value: 2.').waitFor();
  await page.close();
}

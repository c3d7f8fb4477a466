/** Support unblocks customers in a real browser, with nothing but the dashboard of one of three nodes. */
import test, { type ExecutionContext } from 'ava';
import type { Browser, Locator, Page } from 'playwright-core';
import { CalendarCluster } from '../billing/calendar-cluster.ts';
import { eventually, type NodeProcess, TIMEOUT_MS } from '../cluster/processes.ts';
import { hasBrowser, launchBrowser, PHONE } from './browser.ts';

const POLICIES = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 100/month },
    pro: { limit: 1000000/month }, prepaid: { limit: 0/month }, slow: { limit: 1000/month, rate: 2/1h } } }
  partners: { prefix: "partner:", expire: never, plans: { standard: { limit: 500/day } } }`;
const NOW = '2030-02-10T00:00:00Z';

const check = hasBrowser ? test.serial : test.skip;
let cluster: CalendarCluster;
let browser: Browser;
let invoices: unknown;

const nodeAt = (at: number) => cluster.nodes[at] as NodeProcess;
const patch = (name: string, json: object) => cluster.succeed(`PATCH /counter/${name}/plan`, json);
const read = async (path: string) => JSON.parse(await cluster.succeed(`GET /counter/${path}`));
/** The application uses another node than support. */
const call = async (name: string, amount: number) =>
  (await nodeAt(1).request('POST', `/counter/${name}`, `${amount}`)).status;

test.before(async (t) => {
  if (!hasBrowser) return;
  t.timeout(900_000);
  cluster = await CalendarCluster.create(POLICIES, '2030-01-15T00:00:00Z');
  [browser] = await Promise.all([launchBrowser(), cluster.start()]);
  await patch('api:globex', { plan: 'prepaid' });
  await cluster.succeed('PUT /counter/api:globex/credits/pi_1', 50);
  await patch('api:initech', { plan: 'pro' });
  await patch('api:hooli', { plan: 'slow' });
  for (const name of ['acme', 'globex', 'initech', 'hooli'])
    await cluster.succeed(`POST /counter/api:${name}`, 2);
  await cluster.travelTo(NOW);
  for (const [name, amount] of Object.entries({ acme: 100, globex: 48, initech: 996_000, hooli: 2 }))
    await cluster.succeed(`POST /counter/api:${name}`, amount);
  invoices = await cluster.report('api:', '2030-02-02');
});

test.after.always(async () => {
  await browser?.close();
  await cluster?.dispose();
});

async function open(t: ExecutionContext, hash = ''): Promise<Page> {
  const page = await browser.newPage({ viewport: PHONE });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on('pageerror', (error) => t.fail(error.stack));
  t.teardown(() => page.close());
  await page.goto(`${nodeAt(0).url}/${hash}`);
  return page;
}

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const state = (page: Page, name: string) => page.getByRole('heading', { name, exact: true });
const effect = (page: Page, name: RegExp) =>
  page.getByRole('group', { name: 'Effect' }).getByRole('row', { name });

async function isOnFirstScreen(page: Page, locator: Locator): Promise<boolean> {
  const box = await locator.boundingBox();
  const fits = (await page.evaluate('document.documentElement.scrollWidth')) === PHONE.width;
  return fits && box !== null && box.y + box.height <= PHONE.height;
}

const CASES = [
  { name: 'api:acme', amount: 1, cause: 'Allowance spent', action: 'Change plan', choose: 'pro' },
  { name: 'api:globex', amount: 1, cause: 'Credits spent', action: 'Grant credits', type: '5,000' },
  { name: 'api:initech', amount: 120_000, cause: 'Call too large', action: 'Raise a limit', type: '2000000' },
  { name: 'api:hooli', amount: 1, cause: 'Rate limited', action: 'Raise a limit', type: '100' },
  { name: 'partner:umbrella', amount: 7, cause: 'No plan', action: 'Change plan', choose: 'standard' },
];

for (const { name, amount, cause, action, choose, type } of CASES)
  check(`"${cause}" is on the first screen of a phone, and four clicks unblock the customer`, async (t) => {
    t.is(await call(name, amount), 409);
    const page = await open(t);
    await page.getByRole('searchbox', { name: 'Search customers' }).fill(name.split(':')[1] as string);
    const row = page.getByRole('region', { name: 'Customers' }).getByRole('row', { name: cause });
    await row.getByRole('link', { name }).click();
    await state(page, cause).waitFor();
    const rejection = page.getByText(`an amount of ${amount.toLocaleString('en')}`);
    t.regex(`${await rejection.textContent()}`, new RegExp(` ago \\(2030-02-10 .* on ${nodeAt(1).node}\\)`));
    t.true(await isOnFirstScreen(page, rejection));
    await button(page, action).click();
    if (choose === undefined) await page.keyboard.type(type);
    else await page.getByRole('radio', { name: choose }).click();
    await effect(page, new RegExp(`^State ${cause} Active$`)).waitFor();
    await button(page, 'Confirm').click();
    await state(page, 'Active').waitFor();
    t.is(await call(name, amount), 200);
  });

check('a mistyped name is not reported as a customer', async (t) => {
  const page = await open(t, '#/counter/api:amce');
  await state(page, 'No such customer').waitFor();
  t.deepEqual(await page.getByRole('button').allInnerTexts(), ['Change plan']);
});

check('a double click grants once, even if the response is lost', async (t) => {
  const page = await open(t, '#/counter/api:acme');
  await button(page, 'Grant credits').click();
  await page.keyboard.type('700');
  await effect(page, /^Credits 0 700$/).waitFor();
  await page.route('**/credits/*', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await button(page, 'Confirm').dblclick();
  await page.getByText('It is not known whether this was applied').waitFor();
  await button(page, 'Retry').dblclick();
  await page.getByText('The credits were granted.').waitFor();
  t.is((await read('api:acme/credits')).left, '700');
  const events = nodeAt(0)
    .log.split('\n')
    .filter((line) => /"credits granted".*"api:acme"/.test(line));
  t.deepEqual(
    events.map((line) => JSON.parse(line).outcome),
    ['applied', 'replayed'],
  );
  // The audit trail is the only record of the ID, which it takes to revoke the grant.
  const { id, grant } = JSON.parse(events[0] as string);
  t.is(id, nodeAt(0).id);
  t.is(JSON.parse(await cluster.succeed(`DELETE /counter/api:acme/credits/${grant}`)).revoked, '700');
});

check('a raise neither moves a scheduled downgrade nor drops another override', async (t) => {
  const assignment = { plan: 'pro', limit: '50/day', until: 'period-end' };
  await patch('api:stark', { ...assignment, then: { plan: 'free' } });
  await eventually(
    'the node has the plan',
    async () =>
      (await nodeAt(0).request('GET', '/counter/api:stark/details')).body.includes('"until"') || null,
  );
  const page = await open(t, '#/counter/api:stark');
  await button(page, 'Raise a limit').click();
  await page.getByText('It lasts until the change that is scheduled for 2030-03-01').waitFor();
  await page.keyboard.type('3000000');
  await effect(page, /^Limit per month 1,000,000 3,000,000$/).waitFor();
  await page.keyboard.press('Enter');
  await page.getByText('The limit was raised.').waitFor();
  const { limit, until, then } = (await read('api:stark/plan')).assignment;
  t.deepEqual([limit, until, then], [['50/day', '3000000/month'], '2030-03-01T00:00:00Z', { plan: 'free' }]);
});

/** Opens an action's dialog once the page shows `text`. */
async function begin(t: ExecutionContext, name: string, text: string, action: string): Promise<Page> {
  const page = await open(t, `#/counter/${name}`);
  await page.getByText(text).first().waitFor();
  await button(page, action).click();
  return page;
}

async function confirm(page: Page, row: RegExp, outcome: string): Promise<void> {
  await effect(page, row).waitFor();
  await button(page, 'Confirm').click();
  await page.getByText(outcome).waitFor();
}

check('a plan that changes after the preview is not overwritten', async (t) => {
  await patch('api:raced', { plan: 'pro' });
  const page = await begin(t, 'api:raced', 'pro, of the policy', 'Raise a limit');
  await page.keyboard.type('2000000');
  await effect(page, /^Scheduled change – 2030-03-01 00:00:00 UTC/).waitFor();
  const contract = await patch('api:raced', { limit: '5000000/month' });
  await confirm(page, /^Limit per month/, 'Not applied: the plan was changed in the meantime');
  t.deepEqual(await read('api:raced/plan'), JSON.parse(contract));
});

check('a retry that finds the plan changed settles an unknown outcome', async (t) => {
  await patch('api:overtaken', { plan: 'pro' });
  const page = await begin(t, 'api:overtaken', 'pro, of the policy', 'Block');
  await page.route('**/plan?*', (route) => route.abort(), { times: 1 });
  await confirm(page, /^State Active Blocked$/, 'It is not known whether this was applied');
  await patch('api:overtaken', { plan: 'slow' });
  await button(page, 'Retry').click();
  const alert = page.getByRole('alert').filter({ hasText: 'the plan was changed in the meantime' });
  t.regex(`${await alert.textContent()}`, /^Not applied: /);
  await button(page, 'Cancel').click();
  await page.getByText('slow, of the policy').waitFor();
  t.is(await page.getByText('may have been applied').count(), 0);
});

check('a raise on a trial ends early without making the trial last, and caps no later plan', async (t) => {
  const until = '2030-02-20T00:00:00Z';
  for (const plan of ['slow (current)', 'pro']) {
    const name = `api:trial-${plan.slice(0, 3)}`;
    await patch(name, { plan: 'slow', limit: '2000/month', until });
    const page = await begin(t, name, 'limit 2000/month', 'Change plan');
    await page.getByRole('radio', { name: plan }).click();
    await confirm(
      page,
      plan === 'pro' ? /^Plan slow pro$/ : /^Limit per month 2,000 1,000$/,
      'The plan was changed.',
    );
    const { assignment, bounds } = await read(`${name}/plan`);
    if (plan === 'pro') t.deepEqual([bounds.limit].flat(), ['1000000/month']);
    else t.deepEqual(assignment, { plan: 'slow', until, then: {} });
  }
});

check('with a node dead, the keyboard alone finds, blocks, unblocks and resets a customer', async (t) => {
  await nodeAt(2).stop('SIGKILL');
  t.teardown(() =>
    nodeAt(2)
      .start()
      .then(() => nodeAt(2).ready()),
  );
  const page = await open(t);
  const press = async (name: string) => {
    await button(page, name).waitFor();
    while (!(await button(page, name).evaluate((one) => one.matches(':focus'))))
      await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
  };
  await page.getByTitle('Node 3 is unreachable').waitFor();
  await page.keyboard.type('Initech');
  await page.keyboard.press('Enter');
  await page.getByText('1 node could not be asked.').waitFor();
  for (const [action, row, outcome, status] of [
    ['Block', /^State Active Blocked$/, 'The customer was blocked.', 409],
    ['Unblock', /^State Blocked Active$/, 'The block was lifted.', 200],
    ['Reset quota', /^Remaining per month 883,999 2,000,000$/, 'The quota was reset.', 200],
  ] as const) {
    await press(action);
    await effect(page, row).waitFor();
    await press('Confirm');
    await page.getByText(outcome).waitFor();
    t.is(await call('api:initech', 1), status);
  }
  const { periods } = JSON.parse((await nodeAt(0).request('GET', '/counter/api:initech/usage')).body);
  t.is(periods.at(-1).used, '1116002');
  t.regex(nodeAt(0).log, /"counter set".*"api:initech"/);
});

check('past invoices are unchanged', async (t) => {
  t.is((invoices as unknown[]).length, 4);
  t.deepEqual(await cluster.report('api:', '2030-02-02'), invoices);
});

/** Support helps rejected customers in a real browser, with nothing but the dashboard of one of three nodes. */
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Browser, Locator, Page } from 'playwright-core';
import { mergeHistories } from '../../dashboard/history.ts';
import { eventually, type NodeProcess, TIMEOUT_MS } from '../../testbed/cluster/processes.ts';
import { quorate } from '../../testbed/cluster/quorate.ts';
import { CalendarCluster } from '../billing/calendar-cluster.ts';
import { needing } from '../needs.ts';
import { hasBrowser, launchBrowser, PHONE } from './browser.ts';

const POLICIES = `policies:
  api: { prefix: "api:", expire: never, history: 3, default: free, plans: { free: { limit: 100/month },
    pro: { limit: 1000000/month }, prepaid: { limit: 0/month }, slow: { limit: 1000/month, rate: 2/1h },
    bulk: { limit: 1000/month, rate: 600/1m, burst: 50 }, steady: { limit: 1000/month, rate: 5/1s } } }
  tokens: { prefix: "tokens:", expire: never, mode: soft, limit: 1000/day }
  partners: { prefix: "partner:", expire: never, plans: { standard: { limit: 500/day } } }`;
const NOW = '2030-02-10T00:00:00Z';

const check = needing({ Chromium: hasBrowser }, test);
let cluster: CalendarCluster;
let browser: Browser;
let invoices: unknown;

const nodeAt = (at: number) => cluster.nodes[at] as NodeProcess;
const subscribe = (name: string, json: object) => cluster.succeed(`PUT /counter/${name}/plan`, json);
const read = async (path: string) => JSON.parse(await cluster.succeed(`GET /counter/${path}`));
/** The application uses another node than support. */
const call = async (name: string, amount: number) =>
  (await nodeAt(1).request('POST', `/counter/${name}`, `${amount}`)).status;

test.before(async (t) => {
  if (!hasBrowser) return;
  t.timeout(900_000);
  cluster = await CalendarCluster.create(POLICIES, '2030-01-15T00:00:00Z');
  [browser] = await Promise.all([launchBrowser(), cluster.start()]);
  await subscribe('api:globex', { plan: 'prepaid' });
  await cluster.succeed('PUT /counter/api:globex/credits/pi_1', 50);
  await subscribe('api:initech', { plan: 'pro' });
  await subscribe('api:hooli', { plan: 'slow' });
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
  { name: 'api:initech', amount: 120_000, cause: 'Call too large', action: 'Grant credits', type: '1000000' },
  { name: 'api:hooli', amount: 1, cause: 'Rate limited', action: 'Raise a limit', type: '100' },
  { name: 'partner:umbrella', amount: 7, cause: 'No plan', action: 'Change plan', choose: 'standard' },
];

for (const { name, amount, cause, action, choose, type } of CASES)
  check(`"${cause}" is on the first screen of a phone, and four clicks remove the cause`, async (t) => {
    t.is(await call(name, amount), 409);
    const page = await open(t);
    await page.getByRole('searchbox', { name: 'Search counters' }).fill(name.split(':')[1] as string);
    const row = page.getByRole('region', { name: 'Counters', exact: true }).getByRole('row', { name: cause });
    await row.getByRole('link', { name }).click();
    await state(page, cause).waitFor();
    const rejection = page.getByText(`an amount of ${amount.toLocaleString('en')}`);
    t.regex(`${await rejection.textContent()}`, new RegExp(` ago \\(2030-02-10 .* on ${nodeAt(1).node}\\)`));
    t.true(await isOnFirstScreen(page, rejection));
    t.notRegex(`${await page.getByRole('region', { name: 'Verdict' }).textContent()}`, /blocked/i);
    await button(page, action).click();
    if (choose === undefined) await page.keyboard.type(type);
    else await page.getByRole('radio', { name: choose }).click();
    await effect(page, new RegExp(`^State ${cause} Active$`)).waitFor();
    await button(page, 'Confirm').click();
    await state(page, 'Active').waitFor();
    t.is(await call(name, amount), 200);
  });

check('the first page lists a counter without a plan among the customers, and finds it', async (t) => {
  await cluster.succeed('POST /counter/apples', 5);
  const page = await open(t);
  const list = page.getByRole('region', { name: 'Counters', exact: true });
  await list.getByRole('row', { name: /^api:acme .*pro .* Active$/ }).waitFor();
  await list.getByRole('row', { name: /^apples 5/ }).waitFor();
  await page.keyboard.type('Appl');
  await list.getByRole('link', { name: 'api:acme' }).waitFor({ state: 'detached' });
  await page.keyboard.press('Enter');
  await state(page, 'apples').waitFor();
  t.is(await page.getByRole('link', { name: 'Counters' }).getAttribute('aria-current'), 'page');
});

check('the list and the limits say how much of the usage credits paid for', async (t) => {
  await cluster.succeed('PUT /counter/api:tyrell/credits/pi_1', 6_400);
  await cluster.succeed('POST /counter/api:tyrell', 6_500);
  const page = await open(t);
  const row = page.getByRole('row', { name: 'api:tyrell' });
  t.regex(`${await row.textContent()}`, /100 of 100 per month.*plus 6,400 from credits/);
  await row.getByRole('link').click();
  const limits = page.getByRole('region', { name: 'Limits' });
  await limits.getByRole('cell', { name: /^6, ?500 \(6,400 from credits\)$/ }).waitFor();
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
  await page.getByRole('button', { name: /^Revoke / }).waitFor();
  t.is(
    await page
      .getByRole('group', { name: 'Table of activity' })
      .getByRole('row', { name: /Granted/ })
      .count(),
    1,
  );
});

check('a mistyped grant is undone in two clicks', async (t) => {
  const page = await open(t, '#/counter/api:acme');
  await page.getByRole('button', { name: /^Revoke / }).click();
  await confirm(page, /^Credits 700 0$/, 'The grant was revoked.');
  t.like(await read('api:acme/credits'), { left: '0', grants: [{ revoked: '700' }] });
});

check('a grant warns before it is confirmed if the allowance is unlimited', async (t) => {
  await subscribe('api:stark', { plan: 'pro', limit: 'unlimited/month' });
  const page = await open(t, '#/counter/api:stark');
  await button(page, 'Grant credits').click();
  await page.keyboard.type('700');
  await effect(page, /^Credits 0 700$/).waitFor();
  t.regex(
    `${await page.getByRole('group', { name: 'Effect' }).textContent()}`,
    /never spent.* 0\/month with overage: unlimited/,
  );
});

check('a raise leaves a scheduled downgrade alone, and can be ended early', async (t) => {
  const subscription = {
    plan: 'pro',
    limit: '50/day',
    until: '2030-03-01T00:00:00Z',
    then: { plan: 'free' },
  };
  await subscribe('api:stark', subscription);
  const page = await begin(t, 'api:stark', 'pro, of the policy', 'Raise a limit');
  await page.keyboard.type('3000');
  await confirm(page, /^Limit per day 50 3,000$/, 'The limit was raised.');
  t.like(await read('api:stark/plan'), {
    assignment: subscription,
    overrides: [{ raise: { limit: '3000/day' } }],
  });
  await page.getByRole('button', { name: /^End / }).click();
  await confirm(page, /^Limit per day 3,000 50$/, 'The override was ended.');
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

check('a raise that a cap cancels is refused, and one that it lowers says so', async (t) => {
  await subscribe('api:capped', { plan: 'pro', limit: '50/day' });
  const cap = (limit: string) =>
    cluster.succeed('PUT /counter/api:capped/overrides/budget', { cap: { limit } });
  await cap('40/day');
  const page = await begin(t, 'api:capped', 'cap at limit 40/day', 'Raise a limit');
  await page.keyboard.type('300');
  await page.getByText('Not possible: a cap keeps this limit at 40').waitFor();
  t.is(await button(page, 'Confirm').getAttribute('aria-disabled'), 'true');
  await cap('1200/day');
  await page.keyboard.type('0');
  await confirm(page, /^Limit per day 50 1,200$/, 'The limit was raised only to 1,200, because of a cap.');
});

check('the burst of a raised rate does not reach a plan with another rate', async (t) => {
  await subscribe('api:bursty', { plan: 'bulk' });
  const page = await begin(t, 'api:bursty', 'bulk, of the policy', 'Raise a limit');
  await page.keyboard.type('60000');
  await confirm(page, /^Rate /, 'The limit was raised.');
  await subscribe('api:bursty', { plan: 'steady' });
  t.is(await call('api:bursty', 6), 409);
});

check("a revocation's preview follows the credits that are spent in the meantime", async (t) => {
  await subscribe('api:spender', { plan: 'prepaid' });
  for (const id of ['first', 'second'])
    await cluster.succeed(`PUT /counter/api:spender/credits/${id}`, 1_000);
  const page = await begin(t, 'api:spender', 'prepaid, of the policy', 'Revoke first');
  await effect(page, /^Credits 2,000 1,000$/).waitFor();
  await cluster.succeed('POST /counter/api:spender', 900);
  await confirm(page, /^Credits 1,100 1,000$/, '100 of its credits were taken back');
  t.like(await read('api:spender/credits'), { left: '1000' });
});

check('a change to an unlimited plan warns that the credits will wait', async (t) => {
  await subscribe('api:waiting', { plan: 'prepaid', limit: 'unlimited/month' });
  await cluster.succeed('PUT /counter/api:waiting/credits/pi_1', 250_000);
  const page = await begin(t, 'api:waiting', 'prepaid, of the policy', 'Change plan');
  await page.getByRole('checkbox', { name: /^Keep the subscription's terms/ }).check();
  await page.getByRole('radio', { name: 'pro', exact: true }).click();
  await effect(page, /^Plan prepaid pro$/).waitFor();
  t.regex(`${await page.getByRole('group', { name: 'Effect' }).locator('p').textContent()}`, /credits/);
});

check('in soft mode, the dialog says that a block does not stop calls', async (t) => {
  await cluster.succeed('POST /counter/tokens:acme', 1);
  const page = await begin(t, 'tokens:acme', 'soft mode', 'Block');
  const text = `${await page.getByRole('dialog').textContent()}`;
  t.regex(text, /calls are still counted/);
  t.notRegex(text, /rejected/);
  await confirm(page, /^State Active Blocked$/, 'The customer was blocked.');
  t.is(await call('tokens:acme', 1), 200);
});

/** The buttons that are off the screen, and the numbers that take several lines. */
const LAYOUT_FAULTS = `(() => {
  const faults = [...document.querySelectorAll('button')]
    .filter((one) => one.getBoundingClientRect().right > innerWidth)
    .map((one) => one.textContent);
  for (const cell of document.querySelectorAll('td, dd')) {
    const texts = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT);
    for (let text; (text = texts.nextNode()); )
      for (const { 0: number, index } of text.data.matchAll(/\\d[\\d,]*/g)) {
        const range = new Range();
        range.setStart(text, index);
        range.setEnd(text, index + number.length);
        if (range.getClientRects().length > 1 || /^\\d+,$/.test(text.data)) faults.push(number);
      }
  }
  return document.documentElement.scrollWidth > innerWidth ? [...faults, 'the page'] : faults;
})()`;

check('on a phone, every button is on the screen, and no number is broken', async (t) => {
  await subscribe('api:large', { plan: 'pro', limit: ['250000000/month', '90000000/day'] });
  await cluster.succeed('PUT /counter/api:large/credits/pi_3PqRsTuVwXyZ0123456789ab', 125_000_000);
  await cluster.succeed('PUT /counter/api:large/overrides/budget', { cap: { limit: '80000000/day' } });
  await cluster.succeed('POST /counter/api:large', 12_345_678);
  const page = await open(t, '#/counter/api:large');
  await page.getByRole('button', { name: /^Revoke / }).waitFor();
  t.deepEqual(await page.evaluate(LAYOUT_FAULTS), []);
  await page.getByRole('button', { name: /^Revoke / }).click();
  await effect(page, /^Credits 125,000,000 0$/).waitFor();
  t.deepEqual(await page.evaluate(LAYOUT_FAULTS), []);
});

check('a plan that changes after the preview is not overwritten', async (t) => {
  await subscribe('api:raced', { plan: 'pro' });
  const page = await begin(t, 'api:raced', 'pro, of the policy', 'Change plan');
  await page.getByRole('radio', { name: 'slow' }).click();
  await effect(page, /^Plan pro slow$/).waitFor();
  const contract = await subscribe('api:raced', { plan: 'pro', limit: '5000000/month' });
  await confirm(page, /^Plan/, 'Not applied: the plan was changed in the meantime');
  t.deepEqual(await read('api:raced/plan'), JSON.parse(contract));
});

check('a retry that finds the plan changed settles an unknown outcome', async (t) => {
  await subscribe('api:overtaken', { plan: 'pro' });
  const page = await begin(t, 'api:overtaken', 'pro, of the policy', 'Change plan');
  await page.getByRole('radio', { name: 'free' }).click();
  await page.route('**/plan?*', (route) => route.abort(), { times: 1 });
  await confirm(page, /^Plan pro free$/, 'It is not known whether this was applied');
  await subscribe('api:overtaken', { plan: 'slow' });
  await button(page, 'Retry').click();
  const alert = page.getByRole('alert').filter({ hasText: 'the plan was changed in the meantime' });
  t.regex(`${await alert.textContent()}`, /^Not applied: /);
  await button(page, 'Cancel').click();
  await page.getByText('slow, of the policy').waitFor();
  t.is(await page.getByText('may have been applied').count(), 0);
});

check("a change of plan ends a contract's sizes, but keeps the end of a trial", async (t) => {
  const until = '2030-02-20T00:00:00Z';
  for (const plan of ['slow (current)', 'pro']) {
    const name = `api:trial-${plan.slice(0, 3)}`;
    await subscribe(name, { plan: 'slow', limit: '2000/month', until, then: {} });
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
  await page.getByText('1 node did not respond, so a rejection there would not be shown.').waitFor();
  for (const [action, row, outcome, status] of [
    ['Block', /^State Active Blocked$/, 'The customer was blocked.', 409],
    ['Unblock', /^State Blocked Active$/, 'The block was lifted.', 200],
    ['Reset quota', /^Remaining per month 883,999 1,883,999$/, 'The quota was reset.', 200],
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

check(
  "a customer's page says where the credits went and who changed the plan, also after a restore",
  async (t) => {
    const path = '/counter/api:wayne';
    await subscribe('api:wayne', { plan: 'prepaid', note: 'evt_1' });
    await subscribe('partner:wayne', { plan: 'standard' });
    await cluster.succeed(`PUT ${path}/credits/promotion`, { amount: 100, expires: '2030-02-11' });
    await cluster.succeed(`POST ${path}`, 60);
    await cluster.succeed(`PUT ${path}/credits/pi_1`, 1_000);
    await cluster.succeed(`DELETE ${path}/credits/pi_1?amount=300&note=partial+refund`);
    await cluster.succeed(`PUT ${path}/overrides/budget`, { cap: { overage: 0 } });
    await cluster.travelTo('2030-02-12T00:00:00Z');
    const backup = join(cluster.directory, 'backup.ndjson');
    for (const isRestored of [false, true]) {
      if (isRestored) await cluster.start();
      const command = isRestored ? ['import', backup] : ['export', '--output', backup];
      t.like(await quorate(...command, '--node', nodeAt(0).node), { code: 0 });
      const page = await open(t, '#/counter/api:wayne');
      for (const [table, name] of [
        ['grants', /^promotion .* 100 60 40 0 0/],
        ['grants', /^pi_1 .* 1,000 0 0 300 700/],
        ['activity', /pi_1.*partial refund/],
        ['activity', /plan prepaid.*evt_1/],
      ] as const)
        await page
          .getByRole('group', { name: `Table of ${table}` })
          .getByRole('row', { name })
          .waitFor();
      await page.getByRole('link', { name: 'partner:wayne' }).waitFor();
    }
  },
);

check('the list sorts the matches by value, keeps their states, and follows their changes', async (t) => {
  const names = Array.from({ length: 120 }, (_, at) => `views:${at}`);
  await cluster.succeed('POST /counters', { counters: names.map((name, at) => ({ name, amount: at + 1 })) });
  const page = await open(t);
  const list = page.getByRole('region', { name: 'Counters', exact: true });
  const first = (name: string) =>
    list
      .getByRole('link')
      .first()
      .filter({ hasText: new RegExp(`^${name}$`) })
      .waitFor();
  await page.getByRole('searchbox').fill('views:');
  await page.getByRole('combobox', { name: 'Sort by' }).selectOption('Highest value');
  await list.getByText('The 100 highest of 120 counters').waitFor();
  await first('views:119');
  t.true(await isOnFirstScreen(page, page.getByRole('combobox', { name: 'Sort by' })));
  await button(page, 'Next').click();
  await first('views:99');
  await page.getByRole('combobox', { name: 'Sort by' }).selectOption('Lowest value');
  await first('views:0');
  await cluster.succeed('PUT /counter/views:77', -5);
  await first('views:77');

  await subscribe('api:sorted', { plan: 'slow' });
  t.deepEqual([await call('api:sorted', 2), await call('api:sorted', 1)], [200, 409]);
  await page.getByRole('searchbox').fill('sorted');
  await list.getByText('1 counter, sorted').waitFor();
  await list.getByRole('row', { name: /^api:sorted .*Rate limited$/ }).waitFor();
});

check("a dead node's traffic stays in the history", async (t) => {
  const rejected = async () => {
    const { body } = await nodeAt(0).request('GET', '/dashboard/history');
    return mergeHistories(JSON.parse(body), 0).reduce((sum, point) => sum + 2 * point.rejected, 0);
  };
  for (let count = 0; count < 20; count += 1) await nodeAt(2).request('POST', '/counter/full?max=0', '1');
  await eventually('the node has shared its counts', async () => (await rejected()) >= 20 || null);
  await nodeAt(2).stop('SIGKILL');
  t.true((await rejected()) >= 20);
});

check('without a majority, every figure is marked as stale, and no customer is active', async (t) => {
  await eventually(
    'a counter is set',
    async () => (await nodeAt(0).request('PUT', '/counter/pears', '5')).status === 200 || null,
  );
  await nodeAt(2).stop('SIGKILL');
  const [list, customer] = [await open(t), await open(t, '#/counter/api:wayne')];
  await state(customer, 'Active').waitFor();
  await button(customer, 'Block').click();
  await effect(customer, /^State Active Blocked$/).waitFor();
  await nodeAt(1).stop('SIGKILL');
  await customer.getByText("Not possible: this node's copy may be stale").waitFor();
  await button(customer, 'Cancel').click();
  await state(customer, 'Unknown').waitFor();
  t.notRegex(`${await customer.locator('main').textContent()}`, /accepted|Active/);
  await state(customer, 'Limits may be stale').waitFor();
  t.true(await button(customer, 'Block').isDisabled());
  await list.getByRole('searchbox').fill('pea');
  await list.getByRole('row', { name: /^pears 5 may be stale/ }).waitFor();
  await list.getByRole('searchbox').fill('wayne');
  await list.getByRole('row', { name: /^api:wayne .* may be stale .*Unknown$/ }).waitFor();
  t.is(await list.getByText('Active').count(), 0);
  await nodeAt(1).start();
  await state(customer, 'Active').waitFor();
  t.is(await customer.getByText('may be stale').count(), 0);
});

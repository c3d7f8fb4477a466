/** Nothing is left of an erased customer's name once the erase is no longer listed. */
import { mock } from 'node:test';
import test from 'ava';
import { ACTIVITY_RETENTION_MS } from '../../../src/base/limits.ts';
import { NO_EXPIRY } from '../../../src/counter/accounts/credits.ts';
import { ERASED_ID } from '../../../src/counter/entries/activity.ts';
import { HISTORY_ID } from '../../../src/counter/state/history-entry.ts';
import { Sweeper } from '../../../src/service/api/sweeper.ts';
import { isEntry } from '../../../src/service/backup/records.ts';
import { backupOf, fileWith } from '../../app/cli/backups.ts';
import { type CustomerSite, customerSite, DAY, NODES } from '../../app/cli/customer-site.ts';

const ANN = 'api:ann@example.com';
const GRANTS = 40;

/** A customer with old periods, keys, a hold, a waiting revocation, and grants that never expire. */
async function addCustomer({ send, pass }: CustomerSite, name = ANN): Promise<void> {
  await send(`PUT ${name}/plan`, { plan: 'pro' });
  for (let month = 0; month < 4; month += 1) {
    pass(31 * DAY);
    await send(`POST ${name}`, '3', `month-${month}`);
  }
  for (let at = 0; at < GRANTS; at += 1) await send(`PUT ${name}/credits/pi_${at}`, '5');
  await send(`DELETE ${name}/credits/late`);
  await send(`PUT ${name}/holds/job`, '1');
}

/** The IDs of the name's rows in the node's store, and `record` if it has one. */
function leftOf({ cluster }: CustomerSite, node: string, name = ANN): string[] {
  const { store } = cluster.testNode(node);
  const ids = store
    .entriesAbove(null, null, 10_000)
    .rows.flatMap((row) => (row.counter === name ? row.id : []));
  return store.names(null, 100).includes(name) ? [...ids, 'record'] : ids;
}

function wait(site: CustomerSite, ms: number): void {
  site.pass(ms);
  for (const _ of [1, 2, 3]) site.idle();
}

test('an erased name leaves every store and the exports, and its grant IDs stay used until then', async (t) => {
  const site = await customerSite(t);
  // The rows of this one sort among Ann's grants.
  const neighbor = `${ANN}g--M`;
  for (const name of [neighbor, ANN]) await addCustomer(site, name);
  t.true(leftOf(site, NODES[0]).includes(HISTORY_ID));
  await site.send(`DELETE ${ANN}?erase`);
  site.idle();
  wait(site, ACTIVITY_RETENTION_MS - DAY);
  t.like(await site.send(`PUT ${ANN}/credits/pi_0`, '5'), { left: '0' });
  t.like(await site.send(`GET ${ANN}/credits`), { grants: { length: 0 } });
  wait(site, 2 * DAY);
  for (const node of NODES) t.deepEqual(leftOf(site, node), []);
  t.false((await site.records()).some(({ name }) => name === ANN));
  t.like(await site.send(`GET ${neighbor}/credits`), { grants: { length: GRANTS } });
});

test('a sweep spares what the customer has done since the erase', async (t) => {
  const site = await customerSite(t);
  await addCustomer(site);
  await site.send(`DELETE ${ANN}?erase`);
  const erase = (await site.records()).find((one) => isEntry(one) && one.id === ERASED_ID);
  await site.send(`PUT ${ANN}/credits/spent`, '1');
  await site.send(`POST ${ANN}`, '11');
  for (let month = 0; month < 20; month += 1) {
    site.pass(month < 16 ? 0 : 31 * DAY);
    await site.send(`PUT ${ANN}/plan`, { plan: month % 2 ? 'free' : 'pro' });
    await site.send(`POST ${ANN}`, '1');
  }
  const { periods } = await site.send(`GET ${ANN}/usage`);
  // It makes the erase look as it does in a store of 2.1.
  await site.import(await fileWith(t, await backupOf([{ ...erase, expiresAt: NO_EXPIRY } as never])));
  wait(site, 1_000);
  // This write evicts the recent entries, so that the read needs the row.
  await site.send(`POST ${ANN}`, '1');
  t.like(await site.send(`GET ${ANN}/usage`), { periods: { length: periods.length } });
  wait(site, ACTIVITY_RETENTION_MS);
  t.false(leftOf(site, NODES[0]).includes(ERASED_ID));
  t.like(await site.send(`PUT ${ANN}/credits/spent`, '1'), { left: '0' });
});

test('a name that 2.1 has erased leaves too, even after a restore years later', async (t) => {
  const [old, site] = [await customerSite(t), await customerSite(t)];
  await addCustomer(old);
  await old.send(`DELETE ${ANN}?erase`);
  const unswept = (await old.records()).map((one) =>
    isEntry(one) && (one.id === ERASED_ID || one.grant?.tag) ? { ...one, expiresAt: NO_EXPIRY } : one,
  );
  site.pass(4 * 365 * DAY);
  await site.import(await fileWith(t, await backupOf(unswept)));
  wait(site, 1_000);
  for (const node of NODES) t.deepEqual(leftOf(site, node), []);
});

test('nodes that start on a store with an erase find it, and wait for a node that missed the sweep', async (t) => {
  const site = await customerSite(t);
  const { cluster } = site;
  await addCustomer(site);
  // Nodes of 2.1 don't sweep.
  const paused = mock.method(Sweeper.prototype, 'tick', () => {});
  await site.send(`DELETE ${ANN}?erase`);
  site.idle();
  paused.mock.restore();
  cluster.crash(...NODES);
  t.is(cluster.testNode(NODES[0]).store.entry(ANN + ERASED_ID)?.expiresAt, NO_EXPIRY);
  cluster.connect([NODES[0], NODES[1]]);
  for (const ms of [3 * 365 * DAY, DAY, DAY]) wait(site, ms);
  t.not(cluster.testNode(NODES[0]).store.entry(ANN + ERASED_ID)?.expiresAt, NO_EXPIRY);
  cluster.connectAll();
  wait(site, DAY);
  for (const node of NODES) t.deepEqual(leftOf(site, node), []);
});

/**
 * Plans and bills under faults, on real processes (docs/internals/testing.md, "Billing under faults"). QUORATE_SEED repeats a run's
 * random choices, but not its timing. The pauses here shape the load and the faults, and no check depends on them.
 */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { FINAL_AFTER_MS } from '../../src/base/limits.ts';
import { eventually } from '../../testbed/cluster/processes.ts';
import { missing } from '../../testbed/network/network.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { temporaryDirectory } from '../consensus/store/temporary.ts';
import { fullTest } from '../extent.ts';
import { needing, unless } from '../needs.ts';
import { SEED } from '../seed.ts';
import { Client, INTERFACES, nameOf } from './client.ts';
import { type Invoice, invoicesIn, JOB, runJob } from './job.ts';
import { FAULTS, NamespacedCluster, type NamespacedNode } from './namespaced-cluster.ts';
import {
  accountErrors,
  activityErrors,
  type Customer,
  grantErrors,
  LIMITS,
  type Line,
  limitsExceeded,
  oldPlansUsed,
  type PlanName,
  sum,
  totalsOf,
} from './verdict.ts';

const CLIENTS = 64;
const LARGE: PlanName[] = ['suspended', 'pro', 'enterprise'];
const CUSTOMERS: Pick<Customer, 'plans' | 'actions'>[] = [
  { plans: LARGE, actions: [] },
  { plans: LARGE, actions: [] },
  { plans: LARGE, actions: ['reset', 'refund'] },
  { plans: LARGE, actions: ['reset', 'grant', 'revoke'] },
  { plans: ['free', 'starter'], actions: [] },
  { plans: ['free'], actions: [] },
  { plans: ['prepaid'], actions: ['grant'] },
  { plans: ['metered'], actions: ['grant'] },
  { plans: ['prepaid', 'metered'], actions: ['reset', 'refund', 'grant', 'grant', 'revoke'] },
];
const endOf = (month: number) => Date.UTC(2030, month + 1);

/** Repeats each step in its own loop while `during` runs, and then waits for the steps in flight. */
async function repeating(steps: readonly (() => Promise<unknown>)[], during: () => Promise<void>) {
  let isOver = false;
  const loops = steps.map(async (step) => {
    while (!isOver) await step();
  });
  const results = await Promise.allSettled([...loops, during().finally(() => (isOver = true))]);
  for (const result of results) if (result.status === 'rejected') throw result.reason;
}

/** Injects a fault that spans midnight, and moves on to when the month can be billed. */
async function crossMidnight(cluster: NamespacedCluster, month: number, random: SeededRandom) {
  await pause(Math.max(500, endOf(month) - cluster.now - random.below(800)));
  const victim = random.pick(cluster.nodes);
  const heal = await cluster.inject(FAULTS[(SEED + month) % FAULTS.length] ?? 'kill', victim);
  await pause(2_000);
  cluster.setClocks(cluster.now + FINAL_AFTER_MS);
  await pause(1_500);
  await heal();
  await victim.ready();
  await pause(1_000);
}

/** Under load, a slow machine may never complete some kind of write between two plan changes, so each kind also runs alone. */
async function tryEveryInterface(support: Client, application: Client, customers: readonly Customer[]) {
  for (const [plan, outcome] of [
    ['suspended', 'rejected'],
    ['pro', 'admitted'],
  ] as const) {
    await Promise.all(customers.map((customer) => support.changePlan(customer, plan)));
    for (const via of INTERFACES)
      await eventually(
        `a write through "${via}" is ${outcome}`,
        async () => (await application.write(customers, via)) === outcome || null,
      );
  }
}

async function run(t: ExecutionContext, months: number) {
  const random = new SeededRandom(SEED);
  const fork = () => new SeededRandom(random.below(2 ** 31));
  const directory = await temporaryDirectory(t);
  const cluster = new NamespacedCluster(directory);
  t.teardown(() => cluster.remove());
  await cluster.start(endOf(-1));

  const clientAt = (index: number) =>
    new Client(cluster, cluster.nodes[index % cluster.nodes.length] as NamespacedNode, fork());
  const clients = Array.from({ length: CLIENTS }, (_, index) => clientAt(index));
  const customers = CUSTOMERS.map((one, index): Customer => {
    const totals = { refunded: 0, resets: 0 };
    const account = { grants: new Map(), listed: new Map(), notes: new Map(), activity: [] };
    return { ...one, ...account, name: nameOf(index), changes: [], writes: [], totals };
  });
  const writers = clients.map((client) => () => client.write(customers).then(() => client.think(200)));
  const changers = customers.map((customer, index) => {
    const client = clientAt(index);
    return () => client.changePlan(customer).then(() => client.think(500));
  });
  await Promise.all(changers.map((change) => change()));
  const supporters = customers.flatMap((customer, index) => {
    const client = clientAt(index);
    return customer.actions.length === 0 ? [] : () => client.support(customer).then(() => client.think(400));
  });

  const [database, jobRandom] = [join(directory, 'invoices.db'), fork()];
  const jobs: string[] = [];
  const finalRows = new Set<string>();
  let lastErrors = '';
  const bill = async () => {
    const killAfterMs = jobRandom.chance(0.25) ? 50 + jobRandom.below(250) : undefined;
    const [{ url }, until] = [jobRandom.pick(cluster.nodes), cluster.now - FINAL_AFTER_MS];
    const { code, errors } = await runJob({
      database,
      url,
      plans: Object.keys(LIMITS).map((plan) => `${plan}=0,0,0.005`),
      until,
      killAfterMs,
    });
    // The job's primary key would turn a second bill into this error.
    t.notRegex(errors, /UNIQUE|Traceback/);
    const outcome =
      code === null ? 'killed' : code === 0 ? 'complete' : /holds/.test(errors) ? 'not final' : 'no report';
    jobs.push(outcome);
    if (outcome === 'no report') lastErrors = errors;
    const ended = `..${new Date(until).toISOString()}`;
    const rows = await fetch(`${url}/usage?prefix=api:&ended=${ended}`)
      .then((one) => one.text())
      .catch(() => '');
    for (const row of rows.split('\n')) if (row.includes('"final":true')) finalRows.add(row);
    return outcome === 'complete' || outcome === 'not final' ? until : null;
  };
  await repeating([() => bill().then(() => pause(300))], async () => {
    for (let month = 0; month < months; month += 1) {
      // Keys last for a day, so no request may be in flight while the clocks skip weeks.
      await cluster.travelTo(endOf(month) - 5_000);
      if (cluster.now > endOf(month)) t.log(`slow: the load missed the end of month ${month + 1}`);
      await repeating([...writers, ...changers, ...supporters], () => crossMidnight(cluster, month, random));
      await tryEveryInterface(clientAt(month), clients[month + 1] as Client, customers.slice(0, 2));
      await eventually('the job gets a report while holds are open', bill);
      await Promise.all(clients.map((client) => client.finish()));
      await Promise.all(customers.map((customer) => clientAt(0).readAccount(customer)));
    }
    await cluster.travelTo(endOf(months + 1));
  });
  const until = new Date(
    await eventually('everything is billed', bill).catch((error: Error) => {
      t.log(`the job's last error: ${lastErrors}`, `billing runs: ${tally(jobs)}`);
      throw error;
    }),
  ).toISOString();
  t.log('billing runs:', tally(jobs));

  const invoices = invoicesIn(database);
  const lines = (rows: Invoice[]) =>
    rows
      .map(({ name, start, end, used }) => `${name} ${Date.parse(start)} ${Date.parse(end)} ${used}`)
      .sort();
  let report: string[] = [];
  for (const node of cluster.nodes) {
    report = await cluster.report(node, `prefix=api:&ended=..${until}`);
    t.deepEqual(
      lines(invoices),
      lines(report.map((line) => JSON.parse(line))),
      'each period is billed once, and never changes',
    );
  }
  t.deepEqual(
    [...finalRows].filter((row) => !report.includes(row)),
    [],
    'no final row changes',
  );
  judge(
    t,
    customers,
    report.map((line) => JSON.parse(line)),
  );
}

function tally(words: readonly string[]): string {
  return [...Map.groupBy(words.toSorted(), String)].map(([word, all]) => `${all.length} ${word}`).join(', ');
}

function judge(t: ExecutionContext, customers: readonly Customer[], invoices: readonly Line[]) {
  const totals = customers.map((customer) => totalsOf(customer, invoices));
  t.log('writes:', tally(customers.flatMap(({ writes }) => writes.map(({ outcome }) => outcome))));
  t.log(`${sum(customers.map(({ changes }) => changes.length))} plan changes, ${invoices.length} invoices`);
  t.log(
    'units:',
    ...(['acknowledged', 'billed', 'unknown'] as const).map(
      (kind) => `${sum(totals.map((one) => one[kind]))} ${kind}`,
    ),
  );

  const all = (kind: keyof Customer['totals']) => sum(customers.map((one) => one.totals[kind]));
  const credited = sum(invoices.map((line) => Number(line.credited)));
  t.log(
    `${sum(customers.map(({ grants }) => grants.size))} grants, ${credited} credits used,`,
    ...(['refunded', 'resets'] as const).map((kind) => `${all(kind)} ${kind}`),
  );

  t.deepEqual(
    customers.flatMap((one) => [
      ...accountErrors(one, invoices),
      ...grantErrors(one, invoices),
      ...activityErrors(one),
    ]),
    [],
  );
  t.true(credited > 0 && all('resets') > 0, 'credits and resets were tested');
  t.deepEqual(customers.flatMap(oldPlansUsed), []);
  t.deepEqual(
    customers.flatMap((customer) => limitsExceeded(customer, invoices)),
    [],
  );
  t.deepEqual(
    totals.filter(
      ({ acknowledged, unknown, billed }) => billed < acknowledged || billed > acknowledged + unknown,
    ),
    [],
  );
}

const NEEDS = { ...JOB, ...unless(missing()) };
needing(NEEDS, test)(
  'plan changes bind, limits hold and bills add up through a kill, a partition and a pause',
  (t) => run(t, FAULTS.length),
);
needing(NEEDS, fullTest)('plan changes bind, limits hold and bills add up through a year of faults', (t) =>
  run(t, 12),
);

/** A merged chain equals a full export of the same snapshot, whatever has happened to the node's store in between. */
import { tmpdir } from 'node:os';
import test from 'ava';
import { ticks } from '../../../src/base/limits.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import { ERASE } from '../../../src/counter/ops/erase.ts';
import { HISTORY_ID } from '../../../src/counter/state/history-entry.ts';
import { valueAt } from '../../../src/counter/value.ts';
import { allOrNothing } from '../../../src/service/api/all-or-nothing.ts';
import type { Execute, Request } from '../../../src/service/api/execute.ts';
import { plainKey } from '../../../src/service/api/keys.ts';
import { ChangedRows } from '../../../src/service/backup/changes.ts';
import { backupOf } from '../../../src/service/backup/export.ts';
import {
  type BackupRecord,
  hasState,
  isEntry,
  recordOf,
  restoredValue,
} from '../../../src/service/backup/records.ts';
import { SeededRandom } from '../../../testbed/random.ts';
import { SETTLE_TICKS, TestCluster } from '../../consensus/engine/test-cluster.ts';
import { withClosedDays } from '../../counter/old-customer.ts';
import { seeds } from '../../extent.ts';
import { ApiCluster, all, COMMIT, faulty, keyed, onHold, part, place, VOID } from '../api/cluster.ts';
import { ChainWriter, latestRecords, MemoryArchive, storeId } from './archives.ts';

const MINUTE = 60_000;
const FILES = 30;
/** Each of these seeds has to meet every event. Any one of the additional seeds may miss one by chance. */
const USUAL_SEEDS = 4;
/** Some are prefixes of others, so their entries interleave, and the last two differ in UTF-8 and UTF-16 order. */
const NAMES = ['a', 'ah', 'ak', 'b', 'c', 'd', 'e', '\uffff', '😀'];
const STORE = storeId('c');

/** A chain has each counter as of the file that last had it, so both sides are advanced to the same time, as a restore does. */
function asOf(now: number, records: readonly BackupRecord[]): BackupRecord[] {
  return records.flatMap((record): BackupRecord[] => {
    if (isEntry(record)) return [record];
    const advanced = recordOf(record.name, valueAt(restoredValue(record), now), record.assignment);
    return hasState(advanced) ? [advanced] : [];
  });
}

/** Random requests and faults in a cluster whose node `c` writes a chain. */
class Run {
  readonly api = new ApiCluster(TestCluster.led(['a', 'b', 'c'], { absentVoterTimeout: 1_000 }));
  readonly archive = new MemoryArchive();
  readonly seen = { unfinished: 0, removals: 0, histories: 0 };
  readonly #random: SeededRandom;
  readonly #writer = new ChainWriter(this.archive, STORE);
  /** The first has the rows for the next file. */
  #recording = [new ChangedRows(tmpdir())];
  /** The next steps of the coordinators that advance only once per file. */
  readonly #slowSteps: (() => void)[] = [];
  #files = 0;
  #keys = 0;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.api.cluster.setTime(Date.UTC(2030, 0, 20, 12));
    const { store } = this.node;
    const write = store.write.bind(store);
    store.write = (rows, done) =>
      write(rows, (error) => {
        for (const changes of this.#recording) changes.record(rows, store.shared().acks.horizon);
        done(error);
      });
  }

  get node() {
    return this.api.cluster.testNode('c');
  }

  step(): void {
    const { cluster } = this.api;
    const kind = this.#random.below(20);
    if (kind < 16) for (let count = this.#random.below(4); count >= 0; count -= 1) this.#request();
    else if (kind < 18) this.#pass();
    else {
      // The others purge what it has missed, so it needs a full resync.
      cluster.isolate('c');
      for (let count = 0; count < 6; count += 1) this.#request();
      this.#pass();
      cluster.connectAll();
      cluster.settle();
    }
  }

  /** Adds a file to the chain. Resolves with the records of a full export of its snapshot. */
  async backUp(): Promise<BackupRecord[]> {
    for (const step of this.#slowSteps.splice(0)) step();
    const { core, store, time } = this.node;
    let [snapshot, outcome] = [store.snapshot(), ''];
    const [changed] = this.#recording as [ChangedRows];
    const selection = {
      only: this.#files === 0 ? null : ChangedRows.union([changed]),
      next: new ChangedRows(tmpdir()),
    };
    this.#recording = [changed, selection.next];
    const open = () => (snapshot = store.snapshot());
    core.snapshots.take(open, ({ type }) => {
      outcome = type;
    });
    for (this.api.cluster.quiet(); outcome === '';) this.api.cluster.tick(1);
    if (outcome !== 'snapshot') throw new Error(`no snapshot: ${outcome}`);
    const options = { self: null, now: time, isSynchronized: true };
    this.#recording = [selection.next];
    this.#files += 1;
    const backup = backupOf(snapshot, { ...options, selection });
    const records = [...backup.records];
    this.seen.histories += [...snapshot.entries()].filter(({ id }) => id === HISTORY_ID).length;
    this.seen.unfinished += snapshot.unfinished.length;
    this.seen.removals += records.filter((one) => one !== null && 'removed' in one).length;
    await this.#writer.add(this.#files, { ...backup, records: replay(records) });
    return [...backupOf(snapshot, options).records].filter((one) => one !== null);
  }

  /** Lets TTLs and keys expire, and gives the nodes time to purge them. */
  #pass(): void {
    const { cluster } = this.api;
    cluster.settle();
    cluster.setTime(this.node.time + this.#random.pick([5_000, MINUTE, 3 * MINUTE]));
    cluster.tick(2 * SETTLE_TICKS + ticks(500));
  }

  #request(): void {
    const random = this.#random;
    const [name, other] = [random.pick(NAMES), `${random.pick(NAMES)}/2`];
    const key = plainKey(`${this.#keys++}`, 2 * MINUTE);
    const plain = (operation: Parameters<typeof keyed>[1]) =>
      ({ type: 'operations', counter: name, operations: [operation] }) as Request;
    const expiring = { ...int64Add(1n), expiry: { type: 'in', time: MINUTE, keepsFirst: false } } as const;
    const oldCustomer = withClosedDays(3 + random.below(5), this.node.time);
    const hold = `${random.below(4)}`;
    const charge = { ...all('', part(name, 2n), part(other, 3n)), key };
    const lost = random.pick([`hold ${other}`, `commit-hold ${other}`, `commit-hold ${name}`]);
    random.pick<() => unknown>([
      () => this.api.run({ type: 'sum', counter: name, amount: 1n }),
      () => this.api.run(keyed(name, int64Add(1n), key)),
      () => this.api.run(plain(expiring)),
      () => this.api.run(plain(random.pick([DELETE, ERASE]))),
      () => this.api.run(onHold(name, hold, random.pick([place(5n), COMMIT, VOID]))),
      () => this.api.run(plain({ type: 'restore', value: oldCustomer, overwrite: true })),
      () => this.api.run(charge),
      () => this.api.run(charge, faulty(this.api, { [lost]: 'request lost' })),
      () => allOrNothing(this.#slowly, charge, () => {}),
    ])();
  }

  /** Sends one operation per file. When the last hold is placed, the records of the other counters change without a write. */
  readonly #slowly: Execute = (request, done) => {
    const step = () => done(this.api.run(request, this.api.executeAt('b')));
    // A coordinator sends its holds together, so delay some of them by another file.
    this.#slowSteps.push(this.#random.below(2) === 0 ? step : () => this.#slowSteps.push(step));
  };
}

function* replay<T>(records: readonly T[]): Generator<T, number> {
  yield* records;
  return 0;
}

for (const seed of seeds(USUAL_SEEDS, 40)) {
  test(`a merged chain equals a full export, with deletes, purges, resyncs and all-or-nothing requests (seed ${seed})`, async (t) => {
    const run = new Run(seed);
    for (let file = 1; file <= FILES; file += 1) {
      for (let step = 0; step < 3; step += 1) run.step();
      const full = await run.backUp();
      const { time } = run.node;
      t.deepEqual(asOf(time, await latestRecords(run.archive, STORE)), asOf(time, full), `file ${file}`);
    }
    if (seed > USUAL_SEEDS) return;
    const { fullResyncs, purged, purgedEntries } = run.node.core.stats;
    for (const [what, count] of Object.entries({ ...run.seen, fullResyncs, purged, purgedEntries }))
      t.true(count > 0, `the run has ${what}`);
  });
}

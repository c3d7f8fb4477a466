/** Checks that the healthy nodes serve every kind of request while a fault stays in place (docs/guarantees.md, "Availability"). */
import type { Request, Result } from '../../../src/api/execute.ts';
import { int64Add } from '../../../src/counter/ops/add.ts';
import { all, COMMIT, keyed, keyOf, onHold, part, place } from '../../api/cluster.ts';
import type { RunReport } from '../run.ts';
import { readSnapshot } from '../snapshot.ts';
import { must, Violation } from '../violation.ts';
import { rng } from '../world.ts';
import { Damage, FAULTS, type FaultName } from './faults.ts';
import { type Machine, Site } from './site.ts';

/** Milliseconds from the fault until the promise applies, and for which it is then checked. */
const [GRACE_MS, CHECKED_MS] = [5_000, 1_500];
const KINDS = ['add', 'keyed add', 'keyed add', 'hold', 'all or nothing', 'read', 'read'] as const;
const SUCCESSES: readonly Result['type'][] = ['counted', 'applied', 'all', 'read'];

interface Call {
  readonly machine: Machine;
  readonly kind: (typeof KINDS)[number] | 'export';
  readonly start: number;
  /** Infinity unless it has succeeded. */
  end: number;
  hasFailed: boolean;
}

/** Every write adds 1 to the same counter. */
export class Clients {
  readonly calls: Call[] = [];
  readonly #site: Site;
  readonly #writes = { started: 0n, acknowledged: 0n };

  /** `interval` returns the milliseconds until the next request. */
  constructor(site: Site, interval: () => number) {
    this.#site = site;
    const random = site.world.rng('clients');
    site.every(interval, () => this.call(random.pick(site.machines), random.pick(KINDS)));
  }

  call(machine: Machine, kind: Call['kind']): void {
    const { agenda } = this.#site;
    const call = { machine, kind, start: agenda.now, end: Infinity, hasFailed: false };
    const id = `call ${this.calls.push(call)}`;
    const writes = this.#writes;
    const lowest = writes.acknowledged;
    const isWrite = kind !== 'read' && kind !== 'export';
    const succeed = (total?: bigint) => {
      call.end = agenda.now;
      if (isWrite) writes.acknowledged += 1n;
      else if ((total ?? 0n) < lowest || (total ?? 0n) > writes.started)
        throw new Violation('totals', `${kind} returned ${total}, not ${lowest} to ${writes.started}`);
    };
    const send = (request: Request, next = succeed) =>
      machine.execute(request, (result) => {
        call.hasFailed = !SUCCESSES.includes(result.type);
        if (!call.hasFailed) next(result.type === 'read' ? result.vote?.state.total : undefined);
      });
    if (isWrite) writes.started += 1n;
    if (kind === 'add') send({ type: 'sum', counter: 'hot', amount: 1n });
    else if (kind === 'keyed add') send(keyed('hot', int64Add(1n), keyOf(id)));
    else if (kind === 'hold') send(onHold('hot', id, place(1n)), () => send(onHold('hot', id, COMMIT)));
    else if (kind === 'all or nothing') send(all(id, part('hot', 1n), part('other', 1n)));
    else if (kind === 'read') send({ type: 'linearizable read', counter: 'hot', all: false });
    else
      readSnapshot(machine.core, machine.host.disk, (reply) => {
        if (reply.type === 'snapshot') succeed(reply.values.get('hot')?.total);
      });
  }
}

/** Runs one seed. Throws a Violation. */
export function runPartialSeed(seed: number): Omit<RunReport, 'chosen' | 'slowestIncrement'> {
  const random = rng(seed, 'partial');
  const names = Object.keys(FAULTS) as FaultName[];
  const fault = names[seed % names.length] as FaultName;
  const site = new Site(
    seed,
    random.pick([...(fault === 'ring' ? [] : [3, 3, 3, 3, 3]), 5, 5, random.pick([4, 5, 7])]),
  );
  const { agenda, machines } = site;
  return must('no exceptions', () => {
    let pace = 400;
    const clients = new Clients(site, () => random.between(0, pace));
    clients.call(random.pick(machines), 'add');
    site.runFor(random.between(1_000, 1_300));
    const damage = new Damage(site, random);
    FAULTS[fault](damage);
    const { healthy, roundTrip } = damage;
    const [faultAt, from] = [agenda.now, agenda.now + GRACE_MS];
    const where = (machine: Machine) => `${machine.node} of ${machines.length} (${fault})`;
    site.runFor(GRACE_MS);
    pace = 150;
    const terms = healthy.map(({ core }) => core.stats.term);
    for (const machine of healthy) clients.call(machine, 'export');
    site.runFor(CHECKED_MS);
    // An export also waits for an advance and a lazy flush.
    const isLate = ({ kind, start, end }: Call) =>
      Math.min(end, agenda.now) - start > (kind === 'export' ? 400 : 80) + 12 * roundTrip;
    const poor = clients.calls.filter(
      (call) => healthy.includes(call.machine) && (call.hasFailed || isLate(call)),
    );
    const last = poor.at(-1);
    if (last !== undefined && last.start >= from)
      throw new Violation(
        'progress',
        `${last.kind} took ${last.end - last.start} ms at ${where(last.machine)}`,
      );
    for (const [at, machine] of healthy.entries())
      if (machine.core.stats.term !== terms[at]) throw new Violation('stable term', where(machine));
    for (const machine of machines) {
      const { ready, reason } = machine.readiness;
      const fails = clients.calls.some(
        (call) => call.machine === machine && call.start >= from && call.hasFailed,
      );
      if (ready ? fails && healthy.length > 0 : healthy.includes(machine))
        throw new Violation('readiness', `"${reason}" at ${where(machine)}`);
    }
    return {
      seed,
      nodes: machines.length,
      events: agenda.events,
      counts: { [fault]: healthy.length },
      convergedIn: Math.max(0, Math.round((last?.start ?? 0) - faultAt)),
      virtualMs: agenda.now,
    };
  });
}

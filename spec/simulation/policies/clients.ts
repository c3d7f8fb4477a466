/** Sends requests to the nodes' cores, and records their outcomes in each customer's account. */

import { HASH_LENGTH } from '../../../src/counter/entries/digest.ts';
import { ID_LENGTH, type Key, NAMESPACES } from '../../../src/counter/entries/entry.ts';
import { UNBOUNDED } from '../../../src/counter/limits/bounds.ts';
import type { Governed } from '../../../src/counter/limits/policy.ts';
import { usageOf } from '../../../src/counter/limits/usage.ts';
import type { BatchedOperation, Operation } from '../../../src/counter/operation.ts';
import { zero } from '../../../src/counter/register/state.ts';
import { V1_2 } from '../../../src/counter/version.ts';
import type { CoreReply } from '../../../src/engine/requests.ts';
import { FINAL_AFTER_MS, MAX_CLOCK_SKEW_MS, MAX_RETENTION_MS } from '../../../src/limits.ts';
import type { NodeId } from '../../../src/paxos/ballot.ts';
import type { Cluster } from '../cluster.ts';
import type { Host } from '../host.ts';
import { readSnapshot, type SnapshotResult } from '../snapshot.ts';
import type { World } from '../world.ts';
import { Account, type Attempts, type Charge, rowOf } from './account.ts';
import type { Request } from './plan.ts';
import { type Customer, HALF_HOUR, policyOf, UNIT } from './policy.ts';

type Applied = CoreReply & { readonly type: 'applied' };

interface Call {
  readonly operation: BatchedOperation;
  readonly attempts?: Attempts;
  readonly succeeded?: (reply: Applied) => void;
}

const ADD = { ...UNBOUNDED, type: 'add', saturates: false, only: [] } as const;

export class Clients {
  readonly accounts: ReadonlyMap<string, Account>;
  readonly #world: World;
  readonly #cluster: Cluster;
  readonly #latestTime: () => number;
  readonly #inFlight = new Set<{ readonly host: Host; readonly proc: Host['proc'] }>();
  #keys = 0;

  constructor(world: World, cluster: Cluster, customers: readonly Customer[], latestTime: () => number) {
    this.#latestTime = latestTime;
    this.#world = world;
    this.#cluster = cluster;
    this.accounts = new Map(customers.map((customer) => [customer.name, new Account(customer)]));
  }

  /** Whether every write has a response, or was sent to a process that has since crashed. */
  get isIdle(): boolean {
    return this.#inFlight.values().every(({ host, proc }) => proc === null || proc !== host.proc);
  }

  request(request: Request): void {
    const { counter, retry } = request;
    const node = request.node ?? this.#cluster.leader;
    if (node === null) return;
    const account = this.accounts.get(counter) as Account;
    if (request.type === 'read') return void this.read(node, account);
    const call = request.type === 'hold' ? this.#hold(account, request) : this.#write(account, request);
    this.#send(node, account, call);
    if (retry !== null) this.#world.agenda.after(retry.after, () => this.#send(retry.node, account, call));
  }

  read(node: NodeId, { customer, uses }: Account): void {
    const { agenda } = this.#world;
    const [host, start] = [this.#cluster.host(node), agenda.now];
    const done = (reply: CoreReply) => {
      if (reply.type === 'read')
        uses.push({ assignment: reply.vote?.state.assignment ?? '', start, end: agenda.now });
    };
    host.run(host.proc, ({ core }) => core.read(customer.name, false, done));
  }

  /** The billing job. Without `all`, it finalizes with a majority, as a read of one counter's usage does. */
  report(node: NodeId, all: boolean, succeeded?: () => void): void {
    const { agenda, history, journal } = this.#world;
    const [host, start] = [this.#cluster.host(node), agenda.now];
    const { time } = host;
    const closed = { era: 0, time: time - FINAL_AFTER_MS };
    const done = (result: SnapshotResult) => {
      history.count(result.type === 'snapshot' ? 'report served' : 'report failed');
      if (result.type !== 'snapshot') return;
      for (const [counter, { reports, uses }] of this.accounts) {
        const state = result.snapshot.register(counter)?.chosen?.state ?? zero;
        const periods = usageOf(state, time, closed);
        journal?.note(`${node} reports ${counter} as of ${time}: ${periods.map(rowOf).join(', ')}`);
        reports.push({ time, periods });
        reports.sort((a, b) => a.time - b.time);
        uses.push({ assignment: state.assignment, start, end: agenda.now });
        if (!this.#cluster.isHealed && periods.some(({ isFinal }) => isFinal)) history.count('billed');
      }
      succeeded?.();
    };
    host.run(host.proc, ({ core }) => {
      closed.era = core.closeTime(closed.time);
      if (all) readSnapshot(core, host.disk, done, true);
      else core.finalize(false, (failure) => (failure ? done(failure) : readSnapshot(core, host.disk, done)));
    });
  }

  #write(account: Account, request: Request): Call {
    const { agenda } = this.#world;
    const policy = policyOf(account.customer);
    const keyed = (operation: Operation & Governed): BatchedOperation =>
      request.retry === null ? operation : { ...operation, key: this.#key(NAMESPACES.key) };
    switch (request.type) {
      case 'assign': {
        const { assignment } = request;
        const change = { assignment, start: agenda.now, end: Infinity, possible: 0 };
        account.changes.push(change);
        const succeeded = () => {
          change.end = Math.min(change.end, agenda.now);
        };
        return { operation: keyed({ type: 'assign', assignment }), attempts: change, succeeded };
      }
      case 'set': {
        const operation = keyed({ type: 'set', total: 0n, expiry: policy.expiry, only: [] });
        return { operation, attempts: account.sets };
      }
      case 'delete':
        return { operation: keyed({ type: 'delete' }) };
      case 'intrude': {
        // If it erases history, the bills won't add up.
        const start = agenda.now;
        const succeeded = () => account.uses.push({ assignment: '', start, end: agenda.now });
        return { operation: keyed({ type: 'delete', guard: 'deny' }), succeeded };
      }
      case 'refund':
        return { operation: keyed({ ...ADD, amount: -UNIT, policy }) };
      default: {
        const charge = newCharge(account);
        const succeeded = (reply: Applied) => {
          charge.time = reply.time;
          charge.assignment ??= assignmentIn(reply);
          if (policy.mode === 'shadow' && reply.result.notices?.isOverLimit) charge.possible -= 1;
          else charge.mustBeBilled = true;
        };
        return {
          operation: keyed({ ...ADD, amount: UNIT + charge.bit, policy }),
          attempts: charge,
          succeeded,
        };
      }
    }
  }

  #hold(account: Account, { ttl, isRefund, ending }: Request & { readonly type: 'hold' }): Call {
    const [key, policy, charge] = [
      this.#key(NAMESPACES.hold),
      policyOf(account.customer),
      newCharge(account),
    ];
    const send = (call: Call) => this.#send(ending.node, account, call);
    const finish = (placed: Applied) => {
      if (ending.with === 'void') return send({ operation: { type: 'void-hold', isAbort: false, key } });
      if (ending.with !== 'commit') send({ operation: { type: 'extend-hold', ttl: HALF_HOUR, key } });
      const succeeded = ({ result }: Applied) => {
        // The commit of an expired hold is an addition of its own, which shadow mode may not charge.
        const wasLive = this.#latestTime() + MAX_CLOCK_SKEW_MS < (result.hold?.expiresAt ?? 0);
        if (wasLive) charge.time = placed.time;
        const isCharged = policy.mode !== 'shadow' || (wasLive && !placed.result.notices?.isOverLimit);
        charge.mustBeBilled = isCharged && !isRefund;
      };
      send({
        operation: { type: 'commit-hold', amount: null, force: false, key },
        attempts: charge,
        succeeded,
      });
    };
    const amount = isRefund ? -UNIT : UNIT + charge.bit;
    const succeeded = (reply: Applied) => {
      if (reply.isReplay) return;
      charge.assignment = assignmentIn(reply);
      this.#world.agenda.after(ending.after, () => finish(reply));
    };
    return {
      operation: { ...UNBOUNDED, type: 'hold', amount, ttl, scope: 'single', key, policy },
      succeeded,
    };
  }

  #send(node: NodeId, account: Account, { operation, attempts = { possible: 0 }, succeeded }: Call): void {
    if (this.#cluster.isHealed) return;
    const { agenda, history, journal } = this.#world;
    const [host, start, { name }] = [this.#cluster.host(node), agenda.now, account.customer];
    const amount = ('amount' in operation && operation.amount) || 0n;
    const sent = { host, proc: host.proc };
    this.#inFlight.add(sent);
    const done = (reply: CoreReply) => {
      this.#inFlight.delete(sent);
      const outcome = reply.type === 'applied' ? reply.result.type : reply.type;
      history.count(`${operation.type} ${outcome}`);
      journal?.note(
        `${node}: ${operation.type} 0x${amount.toString(16)} on ${name} from ${start} ms: ${outcome}`,
      );
      if (reply.type === 'operation rejected') attempts.possible -= 1;
      if (reply.type !== 'applied') return;
      if (outcome === 'counted') succeeded?.(reply);
      else attempts.possible -= 1;
      const assignment = assignmentIn(reply);
      if (assignment === undefined || outcome === 'hold ended') return;
      account.uses.push({ assignment, start, end: agenda.now });
      if (amount > 0n) account.checkDecision(assignment, reply.result);
    };
    host.run(host.proc, ({ core }) => {
      if (core.version < V1_2) return void this.#inFlight.delete(sent);
      attempts.possible += 1;
      core.apply(name, operation, done);
    });
  }

  #key(namespace: string): Key {
    this.#keys += 1;
    const id = namespace + String(this.#keys).padStart(ID_LENGTH - 1, '0');
    return { id, digest: id.slice(-HASH_LENGTH), retention: MAX_RETENTION_MS, sequence: null };
  }
}

function newCharge({ charges }: Account): Charge {
  const charge = { bit: 1n << BigInt(charges.length), possible: 0, mustBeBilled: false };
  charges.push(charge);
  return charge;
}

/** The assignment that decided the result. A replay doesn't reveal it. */
function assignmentIn({ isReplay, resolved }: Applied): string | undefined {
  return isReplay ? undefined : (resolved?.plan.name ?? undefined);
}

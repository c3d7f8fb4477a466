import type { Operation } from '../../../../src/counter/operation.ts';
import { DELETE } from '../../../../src/counter/ops/delete.ts';
import { ScriptCaller, type ScriptOutcome } from '../../../../src/protocols/resp/scripts/runner.ts';
import type { SeededRandom } from '../../../../testbed/random.ts';
import { add } from '../../../counter/operations.ts';
import { waitUntil } from '../../convergence.ts';
import { Violation } from '../../violation.ts';
import type { CounterCluster, CounterHost, CounterProcess } from '../cluster.ts';
import type { Clients, LifecycleWorld } from './clients.ts';
import type { Applied } from './ledger.ts';
import type { ScriptWorkload } from './plan.ts';
import { type Attempt, type Evaluation, type Program, ScriptHost } from './script-host.ts';
import { visibleIn } from './usage.ts';

interface Sent extends Evaluation {
  readonly host: CounterHost;
  readonly proc: CounterProcess;
  /** The previous script of its connection. */
  readonly previous: Sent | null;
  /** How many writes to the counter were chosen when it was sent. */
  readonly least: number;
  result: ScriptOutcome | null;
}

const set = (total: bigint): Operation => ({ type: 'set', total, expiry: null, only: [] });
const expire = (time: number): Operation => ({
  type: 'expire',
  expiry: { type: 'in', time, keepsFirst: false },
  only: [],
});

const INCREMENT: Program = ({ total }) => [set(total + 1n)];

const PROGRAMS: readonly Program[] = [
  INCREMENT,
  () => [],
  // A fixed window, as in rate-limit-redis.
  ({ ttl }) => (ttl === null ? [add(1n), expire(150)] : [add(1n)]),
  // A limiter that writes nothing when it rejects.
  ({ total }) => (total % 4n === 3n ? [] : [add(1n)]),
  // It changes only the TTL.
  ({ exists }) => (exists ? [expire(30_000)] : []),
  // It must leave room for holds.
  ({ total }) => [add(2n, total + 3n)],
  ({ total }) => (total % 2n === 0n ? [DELETE] : [DELETE, add(5n)]),
];

const HOT = 'hot';
const SCRIPTS_PER_CLIENT = 4;
/** The votes that may pass while a request waits for its node's previous batch, and travels to the leader and back. */
const EXTRA_VOTES = 12;
const CONTENTION_TIMEOUT_MS = 5_000;

/** Connections that send scripts, and check that they are atomic and linearizable (docs/internals/state-machine.md, "Scripts"). */
export class ScriptClients {
  readonly random: SeededRandom;
  readonly #world: LifecycleWorld;
  readonly #cluster: CounterCluster;
  readonly #clients: Clients;
  readonly #workload: ScriptWorkload;
  readonly #hosts = new WeakMap<CounterProcess, ScriptHost>();
  readonly #sent: Sent[] = [];

  constructor(world: LifecycleWorld, cluster: CounterCluster, clients: Clients, workload: ScriptWorkload) {
    this.#world = world;
    this.#cluster = cluster;
    this.#clients = clients;
    this.#workload = workload;
    this.random = world.rng('scripts');
  }

  /** Sends scripts for one counter to one or several nodes at once. */
  request(): void {
    const { random } = this;
    const counter = random.pick(this.#workload.counters);
    for (let connections = random.pick([1, 1, 3]); connections > 0; connections -= 1) {
      const host = this.#cluster.host(random.pick(this.#cluster.members));
      const caller = new ScriptCaller(this.#sent.length, () => {});
      let previous: Sent | null = null;
      for (let left = random.pick([1, 1, 3]); left > 0 && host.proc !== null; left -= 1) {
        const script = {
          counter,
          program: random.pick(PROGRAMS),
          isSlow: random.chance(this.#workload.slow),
        };
        previous = this.#send(host, caller, { ...script, previous });
      }
    }
  }

  get unanswered(): string | null {
    const sent = this.#sent.find(({ host, proc, result }) => result === null && host.proc === proc);
    return sent === undefined ? null : `${sent.name} never completes`;
  }

  /** A script takes effect at most once, and never if it has failed. A connection's scripts take effect in order. */
  check(): void {
    for (const sent of this.#sent) {
      const { name, result, previous } = sent;
      const commits = this.#commitsOf(sent);
      if (commits.length > (result?.type === 'unavailable' ? 0 : 1))
        throw new Violation('once', `${name} is ${result?.type}, and was committed ${commits.length} times`);
      const earlier = previous?.result?.type === 'done' ? this.#commitsOf(previous) : [];
      if ((commits[0] ?? Infinity) < (earlier[0] ?? 0))
        throw new Violation('order', `${name} overtakes ${previous?.name}`);
    }
  }

  /**
   * Without faults, all nodes keep sending scripts, sums and operations to one counter. No script may run more than twice,
   * and nothing may wait for more than a vote per node and a few more.
   */
  contend(): void {
    const { history } = this.#world;
    const hosts = this.#cluster.members.map((node) => this.#cluster.host(node));
    const { latest } = history;
    // An abandoned membership change may be decided at any time, and ends all reservations.
    const isChanged = () => history.latest !== latest;
    const fail = (message: string) => {
      if (!isChanged()) throw new Violation('fair', message);
    };
    const votes = () => history.chosen.get(HOT)?.length ?? 0;
    let [busy, running] = [hosts.length, 0];
    /** Sends one request after another for as long as `continues`. */
    const repeat = (
      what: string,
      continues: () => boolean,
      send: (done: (isOk: boolean) => void) => void,
    ) => {
      if (!continues() || isChanged()) return;
      const began = votes();
      running += 1;
      send((isOk) => {
        running -= 1;
        const waited = votes() - began;
        if (!isOk || waited > hosts.length + EXTRA_VOTES)
          fail(`${what} ${isOk ? 'succeeds' : 'fails'} after ${waited} votes`);
        repeat(what, continues, send);
      });
    };
    for (const host of hosts) {
      const [caller, { core }] = [new ScriptCaller(0, () => {}), host.proc as CounterProcess];
      let left = SCRIPTS_PER_CLIENT;
      repeat(
        'a script',
        () => left > 0,
        (done) =>
          this.#send(
            host,
            caller,
            { counter: HOT, program: INCREMENT, isSlow: false, previous: null },
            (sent) => {
              if (sent.attempts.length > 2) fail(`${sent.name} runs ${sent.attempts.length} times`);
              left -= 1;
              if (left === 0) busy -= 1;
              done(sent.result?.type === 'done');
            },
          ),
      );
      repeat(
        'a sum',
        () => busy > 0,
        (done) => core.increment(HOT, 1n, ({ type }) => done(type === 'counted')),
      );
      repeat(
        'an operation',
        () => busy > 0,
        (done) => this.#clients.apply(host, HOT, add(1n), ({ type }) => done(type === 'applied')),
      );
    }
    if (!waitUntil(this.#world, CONTENTION_TIMEOUT_MS, () => running === 0 || isChanged()))
      fail(`${running} requests never complete under contention`);
  }

  #send(
    host: CounterHost,
    caller: ScriptCaller,
    script: Pick<Sent, 'counter' | 'program' | 'isSlow' | 'previous'>,
    then?: (sent: Sent) => void,
  ): Sent {
    const { history, journal } = this.#world;
    const proc = host.proc as CounterProcess;
    const name = `script ${this.#sent.length + 1} on ${script.counter} at ${host.node}`;
    const least = history.truth(script.counter).length;
    const sent: Sent = { ...script, name, host, proc, least, attempts: [], result: null };
    this.#sent.push(sent);
    journal?.note(name);
    const scripts =
      this.#hosts.get(proc) ??
      new ScriptHost(this.#world, this.#cluster, this.#clients, host, this.#workload);
    this.#hosts.set(proc, scripts);
    scripts.evaluate(caller, sent, (result) => {
      if (sent.result !== null) throw new Violation('answered once', `${name} completes twice`);
      sent.result = result;
      journal?.note(`${name}: ${result.type} after ${sent.attempts.length} runs`);
      history.count(`script ${result.type}`);
      if (result.type === 'done') this.#checkReply(sent, sent.attempts[Number(result.results[0])] as Attempt);
      then?.(sent);
    });
    return sent;
  }

  /** The script must have run against a value that was current between its request and its reply. */
  #checkReply({ name, counter, least, attempts, isSlow }: Sent, attempt: Attempt): void {
    const { history } = this.#world;
    const { before, after, writes } = attempt;
    const truth = history.truth(counter);
    if (attempts.length > 1) history.count(writes.length > 0 ? 'script retried' : 'stale read retried');
    if (isSlow) history.count('slow script');
    const commit = truth.find((applied) => isCommitOf(applied, attempt));
    if (commit !== undefined) {
      if (commit.before !== visibleIn(before) || commit.total !== after.total)
        throw new Violation(
          'atomic',
          `${name} saw ${visibleIn(before)} and left ${after.total}, not ${commit.before} and ${commit.total}`,
        );
      return;
    }
    // Deleting a missing counter is only a read.
    if (writes.length > 0 && (before.exists || after.exists))
      throw new Violation('kept', `${name} got a reply, but was not committed`);
    const explains = ({ total, expiresAt }: Pick<Applied, 'total' | 'expiresAt'>) =>
      before.exists ? expiresAt > -Infinity && total === before.total : expiresAt <= history.latestTime();
    if (![{ total: 0n, expiresAt: -Infinity }, ...truth].slice(least).some(explains))
      throw new Violation('linearizable', `${name} saw ${visibleIn(before)}, which was outdated`);
  }

  /** The positions of the chosen writes that include the script. */
  #commitsOf({ counter, attempts }: Sent): number[] {
    const truth = this.#world.history.truth(counter);
    return attempts
      .filter(({ writes }) => writes.length > 0)
      .map((attempt) => truth.findIndex((applied) => isCommitOf(applied, attempt)))
      .filter((at) => at >= 0);
  }
}

function isCommitOf({ operation, answer }: Applied, { writes }: Attempt): boolean {
  return operation?.type === 'if-unchanged' && operation.writes === writes && answer.startsWith('counted');
}

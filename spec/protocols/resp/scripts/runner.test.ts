/** The runner between a fake interpreter and a node, whose every step the test controls. */
import { setImmediate as turn } from 'node:timers/promises';
import test from 'ava';
import { MAX_WAITING, SCRIPT_QUEUE_TIMEOUT_MS } from '../../../../src/base/limits.ts';
import { applyOperation } from '../../../../src/counter/operation.ts';
import { int64Add } from '../../../../src/counter/ops/add.ts';
import { GET } from '../../../../src/counter/ops/get.ts';
import type { IfUnchanged } from '../../../../src/counter/ops/if-unchanged.ts';
import type {
  JobOutcome,
  RoundOutcome,
  ScriptCall,
  ScriptRound,
  ThreadName,
} from '../../../../src/protocols/resp/scripts/round.ts';
import {
  MAX_RESERVING_ROUND_MS,
  SCRIPTS_PER_ROUND,
  ScriptCaller,
  ScriptRunner,
} from '../../../../src/protocols/resp/scripts/runner.ts';
import type { Result } from '../../../../src/service/api/execute.ts';
import { isolated } from '../../../../src/service/api/reasons.ts';
import { Client } from '../../../../src/service/auth/access.ts';
import { ProtocolMetrics, ScriptMetrics } from '../../../../src/service/statistics/metrics.ts';
import { type Intercept, plain, TestService } from '../../../app/node/test-service.ts';

const tokenNamed = (name: string) => new Client(name, { read: [''], add: [''], admin: false });
const callerNumbered = (id: number) => new ScriptCaller(id, () => {});

/** A script's name is its source. */
const namesIn = ({ jobs }: ScriptRound) => jobs.map(({ steps }) => (steps[0] as ScriptCall).script.source);

function setUp() {
  const rounds: { round: ScriptRound; thread: ThreadName; done: (outcome: RoundOutcome) => void }[] = [];
  const requests: { operation: IfUnchanged; done: (result: Result) => void }[] = [];
  const [ended, errors]: [string[], unknown[]] = [[], []];
  const [metrics, protocol] = [new ScriptMetrics(), new ProtocolMetrics()];
  const intercept: Intercept = ({ request, respond }) => {
    if (request.type !== 'operations' || request.counter === 'broken') throw new Error('a bug');
    requests.push({ operation: request.operations[0] as IfUnchanged, done: respond });
  };
  const service: TestService = new TestService({
    intercept,
    peek: () => ({ value: plain(state.known), time: 0 }),
  });
  // `total` is the counter's real value, and `known` is what this node believes.
  const state = { total: 0n, known: 0n, clock: service.clock };
  const runner = new ScriptRunner({
    execute: service.metered(protocol),
    service,
    interpreter: {
      run: (round, thread, done) => void rounds.push({ round, thread, done }),
      compile: async () => null,
      close: async () => {},
    },
    metrics,
    onError: (error) => errors.push(error),
  });
  const defaults = { caller: callerNumbered(1), client: tokenNamed('app'), counter: 'k' as string | null };
  const submit = (names: string, options: Partial<typeof defaults> = {}) => {
    for (const source of names.split(' ')) {
      const steps = [{ type: 'script', script: { sha: '', source } } as ScriptCall];
      runner.submit({
        ...defaults,
        ...options,
        steps,
        done: (end) => ended.push(`${source} ${end.type === 'done' ? end.results[0] : end.type}`),
      });
    }
  };
  /** The unfinished rounds at the end of this turn. */
  const running = async () => {
    await turn();
    return rounds.map(({ round, thread }) => `${thread} ${namesIn(round).join(' ')}`);
  };
  /** Finishes the oldest round. A script without another outcome returns the total, after adding 1 unless it is a `get`. */
  const run = (others: Readonly<Record<string, JobOutcome>> = {}) => {
    const { round, done } = rounds.shift() as (typeof rounds)[number];
    let added = 0n;
    const jobs = namesIn(round).map((name): JobOutcome => {
      if (others[name] !== undefined) return others[name];
      if (!name.startsWith('get')) added += 1n;
      return { type: 'done', results: [`:${round.value.total + added}`], usedKey: true };
    });
    done({ jobs, writes: added === 0n ? [] : [int64Add(added)] });
  };
  /** Evaluates the oldest operation, and returns it. */
  const commit = () => {
    const { operation, done } = requests.shift() as (typeof requests)[number];
    const result = applyOperation(plain(state.total), operation, 0);
    state.total = state.known = result.value.total;
    const isRead = operation.writes.length === 0 && !operation.reserves;
    const place = isRead
      ? { number: null, operation }
      : { number: { incarnation: 1, sequence: 1 }, position: 0 };
    done({ type: 'applied', replies: [{ type: 'applied', result, slot: null, time: 0, ...place }] });
    return operation;
  };
  return {
    ...defaults,
    runner,
    state,
    rounds,
    requests,
    ended,
    errors,
    metrics,
    protocol,
    submit,
    running,
    run,
    commit,
  };
}

const [SLOW, POSTPONED] = [{ type: 'slow' }, { type: 'postponed' }] as const;

test('the scripts of one turn share a round, and reply only after its commit', async (t) => {
  const { submit, running, run, commit, ended, protocol, metrics } = setUp();
  submit('a b');
  t.deepEqual(await running(), ['fast a b']);
  submit('c');
  run();
  t.deepEqual([ended, await running()], [[], []]);
  commit();
  t.deepEqual([ended, await running()], [['a :1', 'b :2'], ['fast c']]);
  t.deepEqual([protocol.changes.counted, metrics.outcomes.ok], [2, 2]);
});

test('after a conflict, scripts run again together with later ones, and count once', async (t) => {
  const { submit, running, run, commit, ended, state, protocol, metrics } = setUp();
  state.total = 10n;
  submit('a');
  await running();
  run();
  submit('b');
  t.true(commit().reserves);
  t.deepEqual([ended, await running()], [[], ['fast a b']]);
  run();
  commit();
  t.deepEqual(ended, ['a :11', 'b :12']);
  t.like(protocol.changes, { counted: 2, refused: 0 });
  t.like(metrics, { conflicts: 1, rounds: { fast: 2 }, outcomes: { ok: 2 } });
});

test('a retry uses its reservation even if it writes nothing', async (t) => {
  const { submit, running, run, commit, state, ended } = setUp();
  state.total = 10n;
  submit('a');
  await running();
  run();
  commit();
  run({ a: { type: 'done', results: ['full'], usedKey: true } });
  t.like(commit(), { reserves: true, expected: { total: 10n } });
  t.deepEqual(ended, ['a full']);
});

test('one read is enough for read-only scripts, but not for those that arrive during it', async (t) => {
  const { submit, running, run, commit, state, ended, requests, protocol } = setUp();
  state.total = 10n;
  submit('get1 get2');
  await running();
  run();
  submit('get3');
  t.like(commit(), { reserves: false, writes: [] });
  state.total = 11n;
  run();
  t.deepEqual([ended, requests], [['get1 :10', 'get2 :10'], []]);
  run();
  commit();
  run();
  t.is(ended[2], 'get3 :11');
  t.deepEqual([protocol.reads.linearizable.answered, protocol.changes.counted], [3, 0]);
});

test('a script that does not use its key needs no request', async (t) => {
  const { submit, running, run, ended, requests, metrics } = setUp();
  submit('a');
  await running();
  run({ a: { type: 'done', results: ['-ERR'], usedKey: false } });
  t.deepEqual([ended, requests, metrics.outcomes.error], [['a -ERR'], [], 1]);
});

test('failures are counted by their code, not by their text', async (t) => {
  const { submit, running, run, metrics } = setUp();
  submit('time memory imitation');
  await running();
  const imitation = {
    type: 'done',
    results: ['-ERR the script exceeded its time limit'],
    usedKey: false,
  } as const;
  run({
    time: { ...imitation, failures: { 0: 'time-limit' } },
    memory: { ...imitation, failures: { 0: 'memory-limit' } },
    imitation,
  });
  t.like(metrics.outcomes, { ok: 0, error: 1, 'time-limit': 1, 'memory-limit': 1 });
});

test('scripts without a known key share a round, and report the key that they need', async (t) => {
  const { submit, running, run, ended, metrics } = setUp();
  submit('a b', { counter: null });
  t.deepEqual(await running(), ['fast a b']);
  run({ a: { type: 'needs key', counter: 'k' }, b: { type: 'done', results: [':1'], usedKey: false } });
  t.deepEqual([ended, metrics.outcomes.ok], [['a needs key', 'b :1'], 1]);
});

test('postponed scripts keep their place behind conflicting ones', async (t) => {
  const { submit, running, run, commit, state } = setUp();
  state.total = 10n;
  submit('a b');
  await running();
  submit('c');
  run({ b: POSTPONED });
  commit();
  t.deepEqual(await running(), ['fast a b c']);
});

test('a slow script waits for earlier ones of its connection, and takes later ones with it', async (t) => {
  const { submit, running, run, commit, state, ended } = setUp();
  state.total = 10n;
  submit('a slow b');
  submit('other', { caller: callerNumbered(2) });
  await running();
  run({ slow: SLOW, b: POSTPONED });
  commit();
  t.deepEqual(await running(), ['fast a other']);
  run();
  commit();
  submit('c');
  t.deepEqual(await running(), ['slow slow b']);
  state.clock.advance(MAX_RESERVING_ROUND_MS + 1);
  run();
  t.false(commit().reserves);
  await running();
  run();
  commit();
  t.deepEqual(ended, ['a :11', 'other :12', 'slow :13', 'b :14', 'c :15']);
  submit('d');
  t.deepEqual(await running(), ['fast d']);
});

test('a short script that follows a slow one does not starve on a busy counter', async (t) => {
  const { submit, running, run, commit, state, ended } = setUp();
  submit('slow a');
  await running();
  run({ slow: SLOW, a: SLOW });
  t.deepEqual(await running(), ['slow slow a']);
  state.clock.advance(MAX_RESERVING_ROUND_MS + 1);
  run({ a: POSTPONED });
  t.false(commit().reserves);
  t.deepEqual(await running(), ['slow a']);
  state.total = 10n;
  run();
  t.true(commit().reserves);
  run();
  commit();
  t.deepEqual(ended, ['slow :1', 'a :11']);
});

test("a slow script does not take its connection's scripts on other keys with it", async (t) => {
  const { submit, running, run } = setUp();
  submit('slow');
  await running();
  run({ slow: SLOW });
  submit('a', { counter: 'other' });
  t.deepEqual(await running(), ['slow slow', 'fast a']);
});

test('a busy connection returns to the fast thread after its slow script, in order', async (t) => {
  const { submit, running, run, commit } = setUp();
  submit('slow');
  await running();
  run({ slow: SLOW });
  await running();
  submit('a b');
  t.deepEqual(await running(), ['slow slow']);
  submit('c');
  run();
  commit();
  t.deepEqual(await running(), ['fast a b c']);
});

test('a round has one token, and a connection that changes tokens stays in order', async (t) => {
  const { submit, running, run, commit, rounds } = setUp();
  const reader = new Client('reader', { read: ['k'], add: [], admin: false });
  submit('a');
  submit('get', { client: reader });
  submit('b');
  submit('c', { caller: callerNumbered(2) });
  for (const names of ['a c', 'get', 'b']) {
    t.deepEqual(await running(), [`fast ${names}`]);
    t.like(rounds[0]?.round, { mayRead: true, mayWrite: names !== 'get' });
    run();
    commit();
  }
});

test('a token that is revoked while its script waits has no permissions left', async (t) => {
  const { submit, running, rounds, client } = setUp();
  submit('a');
  client.permissions = null;
  await running();
  t.like(rounds[0]?.round, { mayRead: false, mayWrite: false });
});

test('a read does not time out along with the scripts that it has joined', async (t) => {
  const { submit, runner, caller, client, counter, state, rounds, ended } = setUp();
  submit('a');
  runner.submit({ caller, client, counter, steps: [GET], done: () => ended.push('read') });
  state.clock.advance(SCRIPT_QUEUE_TIMEOUT_MS);
  await turn();
  t.deepEqual(ended, ['a unavailable']);
  t.deepEqual(rounds[0]?.round.jobs[0]?.steps, [GET]);
});

test('a round has a limited size', async (t) => {
  const { submit, running, run, commit, ended } = setUp();
  submit(`${'a '.repeat(SCRIPTS_PER_ROUND)}last`);
  await running();
  run();
  commit();
  t.deepEqual([ended.length, await running()], [SCRIPTS_PER_ROUND, ['fast last']]);
});

test('a long pipeline on a key leaves room in each round for other connections', async (t) => {
  const { submit, running } = setUp();
  submit(`${'a '.repeat(SCRIPTS_PER_ROUND)}a`);
  submit('other', { caller: callerNumbered(2) });
  t.deepEqual(await running(), [`fast ${'a '.repeat(SCRIPTS_PER_ROUND / 2)}other`]);
});

for (const name of ['a', 'get']) {
  test(`a conflicting ${name === 'a' ? 'write' : 'read'} is not retried after its deadline`, async (t) => {
    const { submit, running, run, commit, state, ended, metrics } = setUp();
    state.total = 10n;
    submit(name);
    await running();
    run();
    state.clock.advance(SCRIPT_QUEUE_TIMEOUT_MS);
    submit('later');
    commit();
    t.deepEqual([ended, await running()], [[`${name} unavailable`], ['fast later']]);
    t.is(metrics.outcomes['queue-timeout'], 1);
  });
}

for (const result of [{ type: 'unknown' } as const, isolated('no majority')]) {
  test(`a round whose outcome is ${result.type} is not retried, and the next one runs`, async (t) => {
    const { submit, running, run, requests, ended, metrics } = setUp();
    submit('a b');
    await running();
    run({ b: POSTPONED });
    requests[0]?.done(result);
    t.deepEqual([ended, await running()], [[`a ${result.type}`], ['fast b']]);
    t.is(metrics.outcomes[result.type], 1);
  });
}

test('an internal error fails only the round that it happens in', async (t) => {
  const { submit, running, run, ended, errors } = setUp();
  submit('a', { counter: 'broken' });
  await running();
  run();
  submit('b', { counter: 'broken' });
  t.deepEqual([ended, errors.length, await running()], [['a unknown'], 1, ['fast b']]);
});

test("waiting scripts count toward their token's limit, and their rounds don't", async (t) => {
  const { submit, running, run, commit, ended, client } = setUp();
  t.is(client.acquire(MAX_WAITING / 2 - 2), null);
  submit('a b c');
  await running();
  run();
  commit();
  t.deepEqual(ended, ['c unavailable', 'a :1', 'b :2']);
  t.is(client.acquire(2), null);
  t.not(client.acquire(1), null);
});

test('the waiting scripts of all tokens together are limited', (t) => {
  const { submit, ended } = setUp();
  const perToken = 128;
  for (let at = 0; at < MAX_WAITING; at += perToken)
    submit(
      Array(Math.min(perToken, MAX_WAITING - at))
        .fill('a')
        .join(' '),
      { client: tokenNamed('any') },
    );
  submit('last');
  t.deepEqual(ended, ['last unavailable']);
});

test('replies count toward the memory of their connection until they are committed', async (t) => {
  const { submit, running, run, commit } = setUp();
  const sizes: number[] = [];
  const caller: ScriptCaller = new ScriptCaller(2, () => sizes.push(caller.bytes));
  submit('a b', { caller });
  await running();
  run({ a: { type: 'done', results: ['x'.repeat(1_000)], usedKey: true } });
  t.deepEqual(sizes, [1_000, 1_002]);
  commit();
  t.is(caller.bytes, 0);
});

test('the waiting scripts of an evicted connection never run', async (t) => {
  const { submit, running, caller, ended } = setUp();
  submit('a');
  submit('other', { caller: callerNumbered(2) });
  caller.isEvicted = true;
  t.deepEqual([await running(), ended], [['fast other'], ['a unavailable']]);
});

test('after shutdown, a round in flight finishes and no other starts', async (t) => {
  const { submit, running, run, commit, runner, ended } = setUp();
  submit('a');
  await running();
  submit('b');
  runner.close();
  run();
  commit();
  t.deepEqual([ended, await running()], [['a :1', 'b unavailable'], []]);
});

import test from 'ava';
import { KEYS_PER_BATCH, OPERATIONS_PER_BATCH, TICK_MS } from '../../../src/base/limits.ts';
import { SHORT_QUEUE } from '../../../src/consensus/batching/shedding.ts';
import { DELETE } from '../../../src/counter/ops/delete.ts';
import { keyed } from '../../counter/batches.ts';
import { add } from '../../counter/operations.ts';
import { Origin } from './origin.ts';

/** A node 250 ms from its commits, which get 60 verdicts each. `offer` is called `perTick` times per tick. Returns each request's reply. */
function flood(perTick: number, offer: (origin: Origin, request: number) => unknown): Map<number, string> {
  const origin = new Origin();
  origin.world.commitTimeout = 320;
  const effects: string[] = [];
  for (let now = 1, request = 0; now <= 1_500; now += 1) {
    for (let count = 0; now <= 1_000 && count < perTick; count += 1) offer(origin, ++request);
    effects.push(...origin.tickAt(now));
    if (now % 25 === 0) effects.push(...origin.decide(Math.min(60, origin.sent.length)));
  }
  const matches = [...effects.join('\n').matchAll(/reply (\d+): (.*)/g)];
  return new Map(matches.map(([, request, reply]) => [Number(request), reply as string]));
}

test('a counter that gets twice its capacity sheds the excess, instead of committing it too late', (t) => {
  const replies = [...flood(5, (origin, request) => origin.send(request)).values()];
  t.is(replies.length, 5_000);
  t.deepEqual(new Set(replies), new Set(['key error', 'shed']));
  t.true(replies.filter((reply) => reply !== 'shed').length >= 39 * 60);
});

/** Offers `perTick` requests in each of `ticks`, to a counter that commits 100 in every 25. Returns the replies' ages in ms. */
function load(origin: Origin, perTick: number, ticks: number) {
  const ages = { committed: [] as number[], shed: [] as number[] };
  origin.world.commitTimeout = 320;
  for (let tick = 0; tick < ticks; tick += 1) {
    const now = origin.world.now + 1;
    const effects = origin.send(...Array.from({ length: perTick }, (_, at) => 100 * now + at)).tickAt(now);
    if (now % 25 === 0) effects.push(...origin.decide(Math.min(100, origin.sent.length)));
    for (const [, request, reply] of effects.join('\n').matchAll(/reply (\d+): (.*)/g))
      ages[reply === 'shed' ? 'shed' : 'committed'].push(
        (now - Math.floor(Number(request) / 100)) * origin.tickMs,
      );
  }
  return ages;
}

for (const tickMs of [TICK_MS, 2 * TICK_MS])
  test(`with ticks of ${tickMs} ms, an overloaded counter responds before clients try another node`, (t) => {
    const origin = Object.assign(new Origin(), { tickMs });
    load(origin, 8, 6_500 / tickMs);
    const { committed, shed } = load(origin, 8, 500);
    t.is(committed.length, 2_000);
    t.true(Math.max(...committed, ...shed) < 2_000);
  });

test('soon after an overload, a counter tolerates a long queue again', (t) => {
  const origin = new Origin();
  load(origin, 8, 650);
  load(origin, 1, 2 * 320);
  t.deepEqual([load(origin, 80, 8).shed, load(origin, 1, 300).shed], [[], []]);
});

test('a stall, as during a failover, does not make a counter keep its queue short', (t) => {
  const origin = new Origin();
  load(origin, 2, 100);
  load(origin, 20, 20);
  origin.tickAt(origin.world.now + 275);
  load(origin, 1, 55);
  t.deepEqual([load(origin, 80, 8).shed, load(origin, 1, 300).shed], [[], []]);
});

test('bursts that fit the timeout do not keep a queue short forever', (t) => {
  const origin = new Origin();
  load(origin, 8, 650);
  const bursts = Array.from(
    { length: 2 * SHORT_QUEUE.longest },
    () => load(origin, 80, 8).shed.length + load(origin, 1, 292).shed.length,
  );
  t.deepEqual([bursts[1] === 0, bursts.at(-1)], [false, 0]);
});

test('a counter sheds nothing below its capacity, or from a burst that it can commit in time', (t) => {
  const burst = Array.from({ length: 500 }, (_, at) => at + 1);
  for (const replies of [
    flood(2, (origin, request) => origin.send(request)),
    flood(1, (origin, request) => request === 1 && origin.send(...burst)),
  ])
    t.deepEqual(new Set(replies.values()), new Set(['key error']));
});

test('an overloaded counter sheds adds without a key too, but neither transactions nor other operations', (t) => {
  const isSpared = (request: number) => [1, 2, 3].includes(request % 40);
  const replies = flood((2 * OPERATIONS_PER_BATCH) / 25, (origin, request) =>
    origin.enqueue(request, request % 40 === 3 ? DELETE : add(1n), request % 40 !== 1),
  );
  t.deepEqual(new Set(replies.values()), new Set(['applied', 'shed']));
  t.false([...replies].some(([request, reply]) => isSpared(request) && reply === 'shed'));
});

test('one slow commit, as during a failover, does not make a counter shed its backlog', (t) => {
  const origin = new Origin();
  origin.send(...Array.from({ length: 4 * KEYS_PER_BATCH }, (_, at) => at + 1)).turn();
  origin.tickAt(70);
  const effects = [1, 2, 3, 4].flatMap(() => origin.decide(KEYS_PER_BATCH));
  t.is(effects.filter((effect) => effect.endsWith('key error')).length, 4 * KEYS_PER_BATCH);
});

test('an operation that was sent is never shed, because it may have been applied', (t) => {
  const origin = new Origin();
  origin.send(...Array.from({ length: 2 * KEYS_PER_BATCH + 1 }, (_, at) => at + 1)).turn();
  origin.tickAt(origin.world.commitTimeout - 1);
  t.deepEqual(origin.decide(0), [`reply ${KEYS_PER_BATCH + 1}: shed`]);
});

/** A queue of five batches. The first `commits` of them commit, ten ticks apart. */
function backlog(hasKeys: boolean, commits: number): Origin {
  const origin = new Origin();
  for (let request = 1; request <= 5 * (hasKeys ? KEYS_PER_BATCH : OPERATIONS_PER_BATCH); request += 1)
    origin.enqueue(request, hasKeys ? keyed(add(1n), `${request}`) : add(1n));
  origin.turn();
  for (let batch = 1; batch <= commits; batch += 1) {
    origin.tickAt(10 * batch);
    origin.decide(origin.sent.length);
  }
  return origin;
}

for (const hasKeys of [true, false]) {
  const operation = `an operation ${hasKeys ? 'with' : 'without'} a key`;
  const firstReply = (effects: string[]) => effects[0]?.replace(/^reply \d+: /, '');

  test(`${operation} that times out behind batches that commit is reported as an overload`, (t) => {
    const origin = backlog(hasKeys, 2);
    t.is(firstReply(origin.tickAt(origin.world.commitTimeout)), 'shed');
  });

  test(`${operation} is not reported as an overload if nothing commits, or the majority is lost`, (t) => {
    const [stuck, isolated] = [backlog(hasKeys, 0), backlog(hasKeys, 2)];
    isolated.world.alive = new Set(['a']);
    for (const effects of [stuck.tickAt(stuck.world.commitTimeout), isolated.turn()])
      t.is(firstReply(effects), 'operation rejected');
  });
}

test('a stuck counter is not reported as overloaded because the commit timeout has grown', (t) => {
  const origin = new Origin();
  origin.send(1).tickAt(50);
  origin.send(2).decide(1);
  origin.send(3);
  const deadline = 50 + origin.world.commitTimeout;
  origin.world.commitTimeout += 20;
  t.true(origin.tickAt(deadline).includes('reply 3: operation rejected'));
});
